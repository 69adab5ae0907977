package pawl;

/**
 * A transaction was executed once, but its response is no longer available, for example after a
 * compaction.
 */
public final class ResultLostException extends PawlException {
  private static final long serialVersionUID = 1L;

  private final boolean succeeded;

  ResultLostException(String message, boolean succeeded) {
    super(message, null);
    this.succeeded = succeeded;
  }

  /** Returns true if the comparisons held, and false if the other operations were executed. */
  public boolean succeeded() {
    return succeeded;
  }
}
