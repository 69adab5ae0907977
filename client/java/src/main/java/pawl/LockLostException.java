package pawl;

/** The reason why a lock was lost. See {@link Lock#lost()}. */
public final class LockLostException extends PawlException {
  private static final long serialVersionUID = 1L;

  LockLostException(String message) {
    super(message, null);
  }
}
