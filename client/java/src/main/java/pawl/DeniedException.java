package pawl;

/** The login failed, or the user does not have a required permission. */
public final class DeniedException extends NotAppliedException {
  private static final long serialVersionUID = 1L;

  DeniedException(String message) {
    super(message, null);
  }
}
