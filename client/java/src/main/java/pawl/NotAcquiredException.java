package pawl;

/** The lock was not free within the timeout. The request has been removed from the queue. */
public final class NotAcquiredException extends NotAppliedException {
  private static final long serialVersionUID = 1L;

  NotAcquiredException(String message) {
    super(message, null);
  }
}
