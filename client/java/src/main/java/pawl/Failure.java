package pawl;

import java.io.IOException;
import java.nio.channels.ClosedChannelException;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * Describes why an attempt failed, and how the client should react.
 *
 * @param code the status code of gRPC
 * @param name a name from docs/reference/errors.md, or an empty string
 * @param isTemporary whether another member, or this one later, may serve the request
 * @param outcome the metadata {@code pawl-outcome}, or an empty string
 * @param cause the error of the connection, or null
 */
record Failure(
    int code, String name, boolean isTemporary, String text, String outcome, Throwable cause) {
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

  /** How many characters of a proxy's error page are included in an error message. */
  private static final int MAX_QUOTED_CHARS = 200;

  /** Maps etcd's error messages to pawl's error names, because etcd sends no names. */
  private static final Map<String, String> ETCD_ERROR_NAMES =
      Map.of(
          "invalid auth token", "INVALID_AUTH_TOKEN",
          "revision of auth store is old", "AUTH_OLD_REVISION",
          "user name is empty", "USER_EMPTY",
          "authentication is not enabled", "AUTH_NOT_ENABLED",
          "authentication failed", "AUTH_FAILED",
          "permission denied", "PERMISSION_DENIED",
          "requested lease not found", "LEASE_NOT_FOUND",
          "required revision has been compacted", "COMPACTED",
          "rpc not supported for learner", "NOT_SUPPORTED_FOR_LEARNER");

  /** The codes with which a server rejects a request before it changes anything. */
  private static final Set<Integer> REJECTIONS =
      Set.of(
          INVALID_ARGUMENT,
          NOT_FOUND,
          PERMISSION_DENIED,
          FAILED_PRECONDITION,
          OUT_OF_RANGE,
          UNIMPLEMENTED,
          UNAUTHENTICATED);

  /** Returns the failure for an error from etcd or from a proxy. */
  private static Failure unnamed(int code, String text, String outcome) {
    var known =
        ETCD_ERROR_NAMES.keySet().stream()
            .filter(words -> text.startsWith("etcdserver: ") && text.contains(words))
            .findAny();
    String name = known.map(ETCD_ERROR_NAMES::get).orElse("");
    boolean isTemporary =
        List.of(UNAVAILABLE, DEADLINE_EXCEEDED, CANCELLED).contains(code)
            || name.equals("NOT_SUPPORTED_FOR_LEARNER");
    return new Failure(code, name, isTemporary, text, outcome, null);
  }

  /** Returns the failure of an attempt without a complete response. */
  static Failure of(Exception error, boolean mayHaveArrived) {
    String text =
        error instanceof ClosedChannelException ? "no response from the server" : error.toString();
    String outcome = mayHaveArrived ? "unknown" : "not-applied";
    return new Failure(UNAVAILABLE, "", true, text, outcome, error);
  }

  /**
   * Returns the failure for a read whose result is too large for this process. It is treated like
   * the server's own size limit: any member would send the same result, and only a smaller request
   * helps.
   */
  static Failure ofTooLargeRead(Exception error) {
    return new Failure(
        RESOURCE_EXHAUSTED, "RESPONSE_TOO_LARGE", false, error.getMessage(), "not-applied", error);
  }

  /** Returns the failure for an HTTP status with a body that may come from a proxy. */
  static Failure of(int status, String body, String outcome) {
    try {
      Json error = errorIn(Json.parse(body));
      if (isFromJsonApi(error)) {
        String detail = error.has("detail") ? ": " + error.text("detail") : "";
        String text = error.text("message") + detail;
        int code = (int) error.number("code");
        return error.has("name")
            ? new Failure(code, error.text("name"), error.flag("retry"), text, outcome, null)
            : unnamed(code, text, outcome);
      }
    } catch (IOException | RuntimeException _) {
      // The body is not a JSON API error, so use the HTTP status.
    }
    int code =
        switch (status) {
          case 401, 403 -> PERMISSION_DENIED;
          case 404, 501 -> UNIMPLEMENTED;
          case 400, 405, 413, 421 -> INVALID_ARGUMENT;
          default -> UNAVAILABLE;
        };
    String quoted = body.substring(0, Math.min(body.length(), MAX_QUOTED_CHARS)).strip();
    return unnamed(code, "HTTP status " + status + ": " + quoted, outcome);
  }

  /** Returns the error object, which is a field in a stream, and the whole body otherwise. */
  private static Json errorIn(Json body) {
    Json ofStream = body.child("error");
    return ofStream.has("message") ? ofStream : body;
  }

  /**
   * Returns whether an error comes from the JSON API. A proxy may use the same fields for an HTTP
   * status, and so does etcd for an unknown path.
   */
  private static boolean isFromJsonApi(Json error) {
    boolean hasGrpcCode = error.has("code") && error.number("code") <= UNAUTHENTICATED;
    return hasGrpcCode && error.has("message") && !error.text("message").equals("Not Found");
  }

  boolean is(String... names) {
    return List.of(names).contains(name);
  }

  /** Returns whether an attempt without a final outcome may have had an effect. */
  boolean mayBeApplied() {
    return outcome.isEmpty() ? !REJECTIONS.contains(code) : !outcome.equals("not-applied");
  }

  /** Returns whether the request itself may be the cause, so that a quick retry is useless. */
  boolean isCausedByRequest() {
    return code == INVALID_ARGUMENT || code == RESOURCE_EXHAUSTED;
  }

  boolean needsLogin() {
    return is("INVALID_AUTH_TOKEN", "AUTH_OLD_REVISION", "USER_EMPTY");
  }

  /** Returns the exception for a call that ends with this failure, and has changed nothing. */
  NotAppliedException toException() {
    NotAppliedException error = newException();
    error.name = name;
    return error;
  }

  private NotAppliedException newException() {
    if (is("CLUSTER_ID_MISMATCH")) {
      return new ClusterIdMismatchException(text);
    }
    if (is("FENCED", "GUARDED", "SHARED_LOCK_READ_ONLY")) {
      return new FencedException(text);
    }
    if (is("INVALID_FENCE")) {
      return new UnsupportedException(
          "the write was rejected because its pawl-* headers are missing; "
              + "configure the proxy to forward them: "
              + text);
    }
    if (code == UNIMPLEMENTED) {
      return new UnsupportedException(
          "the endpoint does not support this request "
              + "(it may be etcd or a misconfigured proxy): "
              + text);
    }
    boolean hasCodeOfDenial = code == PERMISSION_DENIED || code == UNAUTHENTICATED;
    boolean hasBadLogin = needsLogin() || is("AUTH_FAILED", "NO_PASSWORD_USER");
    if (hasCodeOfDenial || hasBadLogin) {
      return new DeniedException(text);
    }
    return isTemporary()
        ? new UnavailableException(text, cause)
        : new NotAppliedException(text, cause);
  }
}
