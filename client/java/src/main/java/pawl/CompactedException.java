package pawl;

/**
 * The next change, or the revision of a read in pages, has been compacted. Read the keys again, and
 * continue from the revision of that read.
 */
public final class CompactedException extends NotAppliedException {
  private static final long serialVersionUID = 1L;

  CompactedException(long required) {
    super("required revision " + required + " has been compacted", null);
  }
}
