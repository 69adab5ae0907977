package pawl;

/** The server is not pawl, or a proxy drops the metadata that protects a write. */
public final class UnsupportedException extends NotAppliedException {
  private static final long serialVersionUID = 1L;

  UnsupportedException(String message) {
    super(message, null);
  }
}
