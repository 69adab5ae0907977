package pawl;

/** The base of all errors of this library. The subtype tells what became of a write. */
public abstract class PawlException extends RuntimeException {
  private static final long serialVersionUID = 1L;

  PawlException(String message, Throwable cause) {
    super(message, cause);
  }
}
