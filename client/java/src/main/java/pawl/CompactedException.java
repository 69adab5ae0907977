package pawl;

/**
 * The next change has been compacted. Read the keys again, and continue from the revision of that
 * read.
 */
public final class CompactedException extends NotAppliedException {
  private static final long serialVersionUID = 1L;

  CompactedException(long after) {
    super("required revision " + (after + 1) + " has been compacted", null);
  }
}
