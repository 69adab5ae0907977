package pawl;

/**
 * The outcome of a write is unknown: it was applied once or not at all, and it may still be applied
 * later. Read the key to find out.
 */
public final class MaybeAppliedException extends PawlException {
  private static final long serialVersionUID = 1L;

  MaybeAppliedException(String message, Throwable cause) {
    super(message, cause);
  }
}
