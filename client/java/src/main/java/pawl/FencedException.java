package pawl;

/**
 * A write was rejected because it did not come from a holder of the lock. The lock was lost or
 * released, the lock is shared, or the key is under a guarded prefix.
 */
public final class FencedException extends NotAppliedException {
  private static final long serialVersionUID = 1L;

  FencedException(String message) {
    super(message, null);
  }
}
