package pawl;

import java.io.IOException;
import java.net.ConnectException;
import java.util.Arrays;
import java.util.Set;

/**
 * Why an attempt has failed, and what follows from that.
 *
 * @param code the status code of gRPC
 * @param outcome the metadata {@code pawl-outcome}, or an empty string
 * @param cause the error of the connection, or null
 */
record Failure(int code, String text, String outcome, Throwable cause) {
  static final int CANCELLED = 1;
  static final int INVALID_ARGUMENT = 3;
  static final int DEADLINE_EXCEEDED = 4;
  static final int NOT_FOUND = 5;
  static final int PERMISSION_DENIED = 7;
  static final int RESOURCE_EXHAUSTED = 8;
  static final int FAILED_PRECONDITION = 9;
  static final int OUT_OF_RANGE = 11;
  static final int UNIMPLEMENTED = 12;
  static final int UNAVAILABLE = 14;
  static final int UNAUTHENTICATED = 16;

  static final String WRONG_TOKEN = "pawl: fencing token is not the holder's";
  static final String LEASE_NOT_FOUND = "etcdserver: requested lease not found";

  /** The codes with which a server refuses a request before it changes anything. */
  private static final Set<Integer> REFUSALS =
      Set.of(
          INVALID_ARGUMENT,
          NOT_FOUND,
          PERMISSION_DENIED,
          FAILED_PRECONDITION,
          OUT_OF_RANGE,
          UNIMPLEMENTED,
          UNAUTHENTICATED);

  /** Returns the failure of an attempt without a complete response. */
  static Failure of(IOException error, boolean mayHaveArrived) {
    // The JDK's ConnectException has no message.
    String text = error instanceof ConnectException ? "cannot connect" : error.toString();
    return new Failure(UNAVAILABLE, text, mayHaveArrived ? "unknown" : "not-applied", error);
  }

  /** Returns the failure for an HTTP status with a body that may come from a proxy. */
  static Failure of(int status, String body, String outcome) {
    try {
      Json error = Json.parse(body);
      error = error.child("error").has("message") ? error.child("error") : error; // of a stream
      if (error.has("code") && error.has("message") && !error.text("message").equals("Not Found")) {
        String detail = error.has("detail") ? ": " + error.text("detail") : "";
        return new Failure(
            (int) error.number("code"), error.text("message") + detail, outcome, null);
      }
    } catch (IOException | RuntimeException e) {
      // The body is not an error of the JSON API, so the status decides.
    }
    int code =
        switch (status) {
          case 401, 403 -> PERMISSION_DENIED;
          case 404, 501 -> UNIMPLEMENTED;
          case 400, 405, 413, 421 -> INVALID_ARGUMENT;
          default -> UNAVAILABLE;
        };
    return new Failure(code, "HTTP status " + status + ": " + body.strip(), outcome, null);
  }

  /** Returns the failure of a watch that the server did not create. */
  static Failure ofWatch(String reason) {
    boolean isDenied = reason.contains("permission denied") || reason.contains("user name");
    return new Failure(isDenied ? PERMISSION_DENIED : UNAVAILABLE, reason, "", null);
  }

  boolean says(String... texts) {
    return Arrays.stream(texts).anyMatch(text::contains);
  }

  /** Returns whether this attempt may have had an effect. */
  boolean mayBeApplied() {
    if (!outcome.isEmpty()) {
      return !outcome.equals("not-applied") && !outcome.equals("failed");
    }
    return !REFUSALS.contains(code)
        && !says(
            "pawl: not applied",
            "pawl: this member is overloaded",
            "etcdserver: no leader",
            "etcdserver: too many requests",
            "raft proposal dropped");
  }

  /** Returns whether another member, or this one later, may serve the request. */
  boolean isTemporary() {
    return code == UNAVAILABLE
        || code == DEADLINE_EXCEEDED
        || code == CANCELLED
        || says("pawl: not applied", "rpc not supported for learner", "this member was removed");
  }

  boolean isFrozenOrFull() {
    return says("etcdserver: corrupt cluster", "database space exceeded");
  }

  boolean needsLogin() {
    return says("invalid auth token", "revision of auth store is old", "user name is empty");
  }

  /** Returns the exception for a call that ends with this failure, and has changed nothing. */
  NotAppliedException toException() {
    if (says("pawl: cluster ID mismatch")) {
      return new OtherClusterException(text);
    }
    if (says(
        WRONG_TOKEN,
        "pawl: the key is below a guarded prefix",
        "pawl: the token of a shared lock")) {
      return new FencedException(text);
    }
    if (says("pawl-fence-token must come together")) {
      return new UnsupportedException(
          "a proxy drops the headers that begin with pawl-, so the write was refused: " + text);
    }
    if (code == UNIMPLEMENTED) {
      return new UnsupportedException(
          "the server is not pawl, or does not serve this call of its JSON API: " + text);
    }
    if (code == PERMISSION_DENIED
        || code == UNAUTHENTICATED
        || needsLogin()
        || says("authentication failed")) {
      return new DeniedException(text);
    }
    return isTemporary()
        ? new UnavailableException(text, cause)
        : new NotAppliedException(text, cause);
  }
}
