package pawl;

/** The request has changed nothing, and it never will. It is safe to send it again. */
public class NotAppliedException extends PawlException {
  private static final long serialVersionUID = 1L;

  NotAppliedException(String message, Throwable cause) {
    super(message, cause);
  }
}
