package pawl;

import java.util.List;

/** The base class of this library's exceptions. The subtype indicates the outcome of a write. */
public abstract class PawlException extends RuntimeException {
  private static final long serialVersionUID = 1L;

  /** The name of the server's error, from docs/reference/errors.md, or an empty string. */
  String name = "";

  /** Whether the transport knows that the error is transient, whatever its type and name. */
  boolean isMarkedTransient;

  PawlException(String message, Throwable cause) {
    super(message, cause);
  }

  boolean is(String... names) {
    return List.of(names).contains(name);
  }

  /** Returns whether an operation without a deadline keeps retrying after this error. */
  boolean isTransient() {
    return isMarkedTransient
        || this instanceof UnavailableException
        || this instanceof ResultLostException
        || is(
            "NO_SPACE", "CORRUPT", "TOO_MANY_LEASES", "CLIENT_LIMIT_EXCEEDED", "RESPONSE_DROPPED");
  }
}
