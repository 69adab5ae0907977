package pawl;

import java.time.Duration;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.ReentrantLock;

/** The authentication token that all calls of a client share. Thread-safe. */
final class Login {
  static final String PATH = "auth/authenticate";

  // The backoff after a rejected password doubles within these bounds. A member hashes each
  // password that it gets, which is slow on purpose.
  private static final long MIN_BACKOFF_MILLIS = 500;
  private static final long MAX_BACKOFF_MILLIS = 10_000;

  private final Transport transport;
  private final Json credentials;
  private final ReentrantLock lock = new ReentrantLock();

  /** The token: null if a login is needed, and empty while authentication is off. */
  private final AtomicReference<String> token = new AtomicReference<>();

  // The monitor guards the remaining fields.
  private boolean wasAccepted; // whether the credentials were accepted once
  private Failure rejection; // of the password; null if none has followed the last success
  private long backoffMillis;
  private Deadline retryAt;

  /** Creates an instance. {@code credentials} is the login request, or null. */
  Login(Transport transport, Json credentials) {
    this.transport = transport;
    this.credentials = credentials;
  }

  /** Drops a token that a member has rejected. Returns whether a login can replace it. */
  boolean drop(String rejected) {
    token.compareAndSet(rejected, null);
    return credentials != null;
  }

  /** Returns the token for a call, or an empty string. Concurrent calls share one login. */
  String tokenFor(Call call) throws InterruptedException {
    String known = credentials == null || call.path.equals(PATH) ? "" : token.get();
    if (known != null) {
      return known;
    }
    if (call.isUrgent) {
      // A renewal does not wait for the login of another call, which may hang for much longer.
      return logIn(call);
    }
    if (!lock.tryLock(call.deadline.nanosLeft(), TimeUnit.NANOSECONDS)) {
      throw new UnavailableException("timed out waiting for authentication", null);
    }
    try {
      known = token.get(); // The previous holder of the lock may have logged in.
      return known != null ? known : logIn(call);
    } finally {
      lock.unlock();
    }
  }

  /** Logs in within the limits of a call. Stores the token, and returns it. */
  private String logIn(Call call) throws InterruptedException {
    checkBackoff();
    Call login = transport.newCall(PATH, credentials).until(call.deadline);
    login.isUrgent = call.isUrgent;
    login.attemptLimit = call.attemptLimit;
    login.maxBackoff = call.maxBackoff;
    try {
      return accept(transport.callInterruptibly(login).text("token"));
    } catch (NotAppliedException e) {
      if (e.is("AUTH_NOT_ENABLED")) {
        return accept("");
      } else if (e.is("AUTH_FAILED", "NO_PASSWORD_USER")) {
        recordRejection(login.failure);
      }
      throw classify(e);
    }
  }

  /** Throws the last rejection, unless the caller is the first one after the backoff. */
  private synchronized void checkBackoff() {
    if (rejection != null) {
      if (!retryAt.hasPassed()) {
        throw classify(rejection.toException());
      }
      backOff(Math.min(2 * backoffMillis, MAX_BACKOFF_MILLIS));
    }
  }

  private synchronized void recordRejection(Failure failure) {
    backOff(rejection == null ? MIN_BACKOFF_MILLIS : backoffMillis);
    rejection = failure;
  }

  private void backOff(long millis) {
    backoffMillis = millis;
    retryAt = Deadline.in(Duration.ofMillis(millis));
  }

  private synchronized String accept(String granted) {
    token.set(granted);
    wasAccepted |= !granted.isEmpty();
    rejection = null;
    return granted;
  }

  /** A password that was accepted before may be accepted again, so its denial is transient. */
  private synchronized NotAppliedException classify(NotAppliedException error) {
    error.isMarkedTransient |= wasAccepted && error instanceof DeniedException;
    return error;
  }
}
