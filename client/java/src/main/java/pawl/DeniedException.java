package pawl;

/** The login has failed, or the user lacks a permission. */
public final class DeniedException extends NotAppliedException {
  private static final long serialVersionUID = 1L;

  DeniedException(String message) {
    super(message, null);
  }
}
