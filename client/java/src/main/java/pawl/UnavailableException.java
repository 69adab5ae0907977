package pawl;

/** No member has served the request within the timeout. */
public final class UnavailableException extends NotAppliedException {
  private static final long serialVersionUID = 1L;

  UnavailableException(String message, Throwable cause) {
    super(message, cause);
  }
}
