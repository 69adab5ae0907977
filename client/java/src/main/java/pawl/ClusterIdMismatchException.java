package pawl;

/**
 * A member reported a different cluster ID from the first response, for example after disaster
 * recovery. The client's locks are lost, and all its calls fail. Restart the program, or close the
 * client and create a new one.
 */
public final class ClusterIdMismatchException extends NotAppliedException {
  private static final long serialVersionUID = 1L;

  ClusterIdMismatchException(String message) {
    super(message, null);
  }
}
