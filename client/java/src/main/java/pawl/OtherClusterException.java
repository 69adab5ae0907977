package pawl;

/**
 * A member belongs to another cluster than the first response did, for example after a recovery.
 * The locks of the client are lost, and all its calls fail. Close it, and connect again.
 */
public final class OtherClusterException extends NotAppliedException {
  private static final long serialVersionUID = 1L;

  OtherClusterException(String message) {
    super(message, null);
  }
}
