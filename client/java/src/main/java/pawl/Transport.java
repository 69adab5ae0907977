package pawl;

import java.io.IOException;
import java.nio.channels.UnsupportedAddressTypeException;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * The retry loop for all calls, including failover, login and the cluster ID check.
 *
 * <p>A <i>call</i> is one request together with all its <i>attempts</i>. An error is
 * <i>transient</i> if a later call may succeed; lock requests and views keep retrying after such an
 * error. See docs/internals/lock-protocol.md.
 */
final class Transport {
  /** The delay before a call that has failed with all its attempts is retried. */
  static final Duration RETRY_DELAY = Duration.ofMillis(500);

  /**
   * The maximum number of concurrent attempts, not counting urgent ones. Each needs a connection.
   */
  static final int MAX_CALLS = 8;

  /** The minimum time between two warnings of the loops that retry. */
  private static final Duration WARNING_INTERVAL = Duration.ofSeconds(5);

  /** pawl adds this header to its response to a lease grant, and etcd does not. */
  private static final String SESSION_HEADER = "grpc-metadata-pawl-session";

  private static final long FIRST_BACKOFF_NANOS = TimeUnit.MILLISECONDS.toNanos(50);
  private static final int MAX_DOUBLINGS = 4; // how many times that backoff can double

  /** The timeout for a call, including all its attempts. */
  final Duration timeout;

  /** Completes when the client terminates, with a supplier of the exception for later calls. */
  final CompletableFuture<Supplier<NotAppliedException>> ended = new CompletableFuture<>();

  /** Whether the program has closed the client. The engine runs on while a lock is held. */
  volatile boolean isClosed;

  /** A stream has failed if nothing arrives for this time. */
  final Duration idleTimeout;

  /** The usual interval of a stream's heartbeats. */
  final Duration heartbeat;

  final Background background = new Background(this::endAfterFault);
  final Signal reachable;
  private final Endpoints endpoints;
  private final Login login;
  private final Semaphore freeCalls = new Semaphore(MAX_CALLS, true);
  private final AtomicLong clusterId = new AtomicLong(); // 0 until the first response
  private final Set<Call> streams = ConcurrentHashMap.newKeySet();
  private final AtomicReference<Deadline> warnAt = new AtomicReference<>(Deadline.now());

  /** Whether a response has shown that the cluster is pawl, and not etcd. */
  private volatile boolean isPawl;

  /** When a member last responded to an attempt that had waited for a free connection. */
  private volatile Deadline queueServedAt = Deadline.now();

  /** When the current series of failed attempts began, or null after a response. */
  private Deadline failingSince;

  /** Whether an error has terminated the client. Guarded by the monitor. */
  private boolean hasFailed;

  /** Creates a transport. {@code credentials} is the login request, or null. */
  Transport(List<Endpoint> all, Tls tls, Duration timeout, Json credentials) {
    endpoints = new Endpoints(all, tls, background);
    reachable = new Signal(background.listeners);
    idleTimeout = Duration.ofMillis(Math.max(300, timeout.toMillis()));
    heartbeat = idleTimeout.dividedBy(3);
    this.timeout = timeout;
    login = new Login(this, credentials);
  }

  Call newCall(String path, Json body) {
    return new Call(path, body.toString(), timeout);
  }

  /** Runs a call of the program, unless the client is closed. */
  Json call(String path, Json body) {
    checkAcceptsWork();
    return call(newCall(path, body));
  }

  /** Runs a call to completion. An interrupt aborts only the current attempt. */
  Json call(Call call) {
    return Background.uninterruptibly(() -> callInterruptibly(call));
  }

  /** Runs a call. This is the only place that classifies a write as "maybe applied". */
  Json callInterruptibly(Call call) throws InterruptedException {
    try {
      return retry(call);
    } catch (NotAppliedException e) {
      if (call.isUncertain) {
        throw new MaybeAppliedException("the write may have been applied: " + e.getMessage(), e);
      }
      throw e;
    }
  }

  private Json retry(Call call) throws InterruptedException {
    for (int failures = 1; ; failures++) {
      if (call.deadline.hasPassed() || !call.isRetryable()) {
        throw giveUp(call);
      }
      Deadline began = Deadline.now();
      Json response = attemptWithPermit(call);
      if (response != null) {
        recordServed();
        return response;
      }
      boolean isUnnamedError = call.failure.name().isEmpty() && hasReached(call);
      if (call.failure.is("CLUSTER_ID_MISMATCH")) {
        endAfterMismatch(call.failure::toException);
      } else if (isUnnamedError || call.failure.isTemporary()) {
        recordUnserved(began);
      } else {
        recordServed(); // A rejection shows that the member is serving requests.
      }
      applyOutcome(call);
      prepareRetry(call, isUnnamedError);
      backOff(call, failures);
    }
  }

  /**
   * Throws if the failure gives the outcome of all attempts. Otherwise records whether the write
   * may have been applied.
   */
  private static void applyOutcome(Call call) {
    Failure failure = call.failure;
    switch (failure.outcome()) {
      case "applied" -> throw new ResultLostException(failure.text(), true);
      case "comparison-failed" -> throw new ResultLostException(failure.text(), false);
      case "failed" -> {
        call.isUncertain = false;
        throw failure.toException();
      }
      default -> call.isUncertain |= call.isWrite() && failure.mayBeApplied();
    }
  }

  /** Drops the token or the member of a failed attempt. Throws if a retry would be useless. */
  private void prepareRetry(Call call, boolean isUnnamedError) {
    Failure failure = call.failure;
    boolean hasUnknownOutcome = call.isWrite() && failure.outcome().equals("unknown");
    if (failure.needsLogin() && login.drop(call.token)) {
      return;
    } else if (failure.isTemporary() || hasUnknownOutcome) {
      endpoints.failOver(call.member);
    } else if (isUnnamedError) {
      endpoints.failOver(call.member);
      if (failure.isCausedByRequest()) {
        throw markTransient(failure.toException());
      }
    } else {
      throw failure.toException();
    }
  }

  /** Waits before the next attempt. Throws if that attempt would have too little time. */
  private void backOff(Call call, int failures) throws InterruptedException {
    int round = failures / endpoints.all.size();
    boolean needsBackoff = round > 0 && !call.hasTimedOut;
    long nanos = needsBackoff ? backoffNanos(round, call) : 0;
    if (nanos > call.spareNanos()) {
      throw giveUp(call);
    }
    TimeUnit.NANOSECONDS.sleep(nanos);
  }

  /**
   * Returns whether the cluster is known to serve a call's method. If so, an error without a name
   * is a <i>stray</i> error: it comes from a proxy or from the wrong server, and is transient.
   */
  private boolean hasReached(Call call) {
    return call.needsPawl() ? isPawl : clusterId.get() != 0;
  }

  private static NotAppliedException markTransient(NotAppliedException error) {
    error.isMarkedTransient = true;
    return error;
  }

  private NotAppliedException giveUp(Call call) {
    Failure last = call.failure;
    if (last != null && last.needsLogin()) {
      return markTransient(last.toException());
    }
    String text = call.isRetryable() ? "the request timed out" : "the request failed";
    Object where = call.member == null ? endpoints.all : call.member.route.endpoint();
    return last == null
        ? new UnavailableException(text, null)
        : new UnavailableException(text + ": " + where + ": " + last.text(), last.cause());
  }

  /** Returns a random backoff, whose bound doubles with each round through the endpoints. */
  private static long backoffNanos(int round, Call call) {
    long doubled = FIRST_BACKOFF_NANOS << Math.min(round - 1, MAX_DOUBLINGS);
    long bound = Math.min(doubled, call.maxBackoff.toNanos());
    return ThreadLocalRandom.current().nextLong(bound + 1);
  }

  private synchronized void recordServed() {
    failingSince = null;
    if (!isClosed) {
      reachable.set(!hasFailed);
    }
  }

  /** Records a failed attempt. The listeners are notified if the outage lasts for the timeout. */
  private synchronized void recordUnserved(Deadline began) {
    if (failingSince == null) {
      failingSince = began;
      background.at(began.plus(timeout), () -> reportOutage(began));
    }
  }

  private synchronized void reportOutage(Deadline since) {
    if (since.equals(failingSince) && !isClosed) {
      reachable.set(false);
    }
  }

  /**
   * Makes an attempt once fewer than {@link #MAX_CALLS} are running, or immediately if it is
   * urgent. A login uses the permit of the call that needs it.
   */
  private Json attemptWithPermit(Call call) throws InterruptedException {
    if (call.isUrgent || call.path.equals(Login.PATH)) {
      return attempt(call);
    }
    Deadline queuedAt = Deadline.now();
    long nanos = Math.max(call.spareNanos(), call.queuesUntil.nanosLeft());
    if (!freeCalls.tryAcquire(nanos, TimeUnit.NANOSECONDS)) {
      throw new UnavailableException(
          "timed out waiting for a free connection: too many concurrent requests", null);
    }
    try {
      long excusedNanos = queuedAt.nanosAgo() - queueServedAt.min(call.queuesUntil).nanosAgo();
      call.deadline = call.deadline.plus(Duration.ofNanos(Math.max(0, excusedNanos)));
      if (nanos > 0 && call.spareNanos() < 0) {
        throw giveUp(call); // The members have stopped responding during the wait.
      }
      Json response = attempt(call);
      if (response != null || !call.failure.isTemporary()) {
        queueServedAt = Deadline.now();
      }
      return response;
    } finally {
      freeCalls.release();
    }
  }

  /** Returns the response, or null after it has set {@code call.failure}. */
  private Json attempt(Call call) throws InterruptedException {
    checkOpen();
    call.token = login.tokenFor(call);
    boolean isStream = call.kind == Call.Kind.STREAM;
    boolean isSent = false;
    boolean hasStatusOk = false;
    boolean isIdle = false; // whether the response has been read to its end
    Connection connection = null;
    Timer.Alarm alarm = null;
    try {
      connection = endpoints.take(call);
      alarm = background.at(call.attemptDeadline(), connection::close);
      call.member.begin(connection);
      if (call.hasTimedOut) {
        connection.connectAndCheckHealth(endpoints.tls);
      } else {
        connection.connect(endpoints.tls);
      }
      if (call.kind == Call.Kind.PLAIN_WRITE) {
        call.member.pin(connection);
      }
      call.sentAt = Deadline.now();
      isSent = true;
      int status = connection.post("/v3/" + call.path, headers(call), call.body);
      hasStatusOk = status == 200;
      call.member.recordServed(call.sentAt);
      ResponseReader reader = connection.response();
      String body = isStream ? reader.readMessage() : reader.readBody();
      Json message = hasStatusOk ? Json.parse(body, call.isWrite()) : null;
      isIdle = !isStream;
      if (message == null || message.has("error")) {
        String outcome = reader.header("grpc-metadata-pawl-outcome");
        call.failure = Failure.of(status, body, outcome);
        return null;
      }
      Json response = isStream ? message.child("result") : message;
      checkCluster(call, response);
      boolean hasSession = !reader.header(SESSION_HEADER).isEmpty();
      if (call.needsPawl() || hasSession) {
        isPawl = true;
      }
      call.stream = isStream ? connection : null;
      return response;
    } catch (IOException | UnsupportedAddressTypeException e) {
      if (Thread.interrupted()) {
        call.isUncertain |= isSent && call.isWrite();
        throw new InterruptedException();
      }
      boolean hasTooLargeResult = hasStatusOk && e instanceof ResponseReader.TooLargeException;
      if (hasTooLargeResult && call.kind == Call.Kind.IDEMPOTENT) {
        call.failure = Failure.ofTooLargeRead(e);
        return null;
      }
      if (connection != null) {
        endpoints.closeIdle(); // A NAT gateway may have dropped the idle connections too.
      }
      call.failure = Failure.of(e, isSent);
      return null;
    } finally {
      call.hasTimedOut = connection != null && connection.isDropped();
      if (connection != null) {
        boolean isInTime = alarm != null && alarm.cancel();
        endAttempt(call, connection, isInTime, isIdle);
      }
    }
  }

  /** Keeps the connection of an attempt as a stream, returns it to the pool, or closes it. */
  private void endAttempt(Call call, Connection connection, boolean isInTime, boolean isIdle) {
    boolean isReusable = isInTime && isIdle && !ended.isDone();
    if (connection == call.stream) {
      call.member.keepAsStream(connection);
    } else if (isReusable) {
      call.member.end(connection);
      endpoints.giveBack(call, connection);
    } else {
      connection.close();
    }
    if (!isInTime) {
      call.lengthenAttempts();
    }
  }

  private Map<String, String> headers(Call call) {
    Map<String, String> headers = new HashMap<>(call.headers);
    headers.put("Content-Type", "application/json");
    headers.put("Pawl-Client", "pawl-java");
    if (!call.token.isEmpty()) {
      headers.put("Authorization", call.token);
    }
    if (clusterId.get() != 0) {
      headers.put("pawl-cluster-id", Long.toHexString(clusterId.get()));
    }
    return headers;
  }

  /** Stores the cluster ID from the first response. A different ID terminates the client. */
  private void checkCluster(Call call, Json response) throws IOException {
    long id;
    try {
      id = Long.parseUnsignedLong(response.child("header").text("cluster_id"));
    } catch (RuntimeException e) {
      throw new IOException("the response has no cluster ID", e);
    }
    clusterId.compareAndSet(0, id);
    if (clusterId.get() != id) {
      call.isUncertain |= call.isWrite();
      String text = "cluster ID mismatch: got %x, expected %x".formatted(id, clusterId.get());
      endAfterMismatch(() -> new ClusterIdMismatchException(text));
      checkOpen();
    }
  }

  /**
   * Opens a stream with heartbeats at an interval, and passes on its messages. Returns true when it
   * is cancelled, and false when it has failed or has reached its idle timeout.
   */
  boolean stream(Call call, Duration interval, Consumer<Json> receiver)
      throws InterruptedException {
    call.kind = Call.Kind.STREAM;
    call.isUrgent = true;
    call.headers.put("grpc-metadata-hasleader", "true");
    call.headers.put("pawl-progress-ms", Long.toString(interval.toMillis()));
    Json message = callInterruptibly(call);
    try {
      streams.add(call);
      call.stream.setIdleTimeout(idleTimeout);
      while (message.has("header") && !ended.isDone()) {
        recordServed();
        receiver.accept(message);
        message = Json.parse(call.stream.response().readMessage()).child("result");
      }
    } catch (IOException _) {
      if (call.isCancelled) {
        return true;
      }
      endpoints.closeIdle();
    } catch (UnavailableException e) { // A message is malformed.
      endpoints.failOver(call.member);
      throw e;
    } finally {
      streams.remove(call);
      call.stream.close();
    }
    endpoints.failOver(call.member);
    if (!call.hasUnresponsiveMember()) {
      TimeUnit.NANOSECONDS.sleep(FIRST_BACKOFF_NANOS); // The next stream may fail immediately too.
    }
    return false;
  }

  /** Runs one stream from when it is opened until it is closed. */
  interface Round {
    void run() throws InterruptedException;
  }

  /** Runs streams one after another in a new thread, until the client terminates. */
  void repeat(String name, Round round) {
    Runnable loop =
        () -> {
          while (!ended.isDone()) {
            try {
              round.run();
            } catch (RuntimeException | InterruptedException e) {
              warn(
                  "stream " + name + " was interrupted; watch events or lock grants may be delayed",
                  e);
              LockSupport.parkNanos(RETRY_DELAY.toNanos());
            }
          }
        };
    background.serialExecutor(name).execute(background.guarded(loop));
  }

  /** Logs a failure that is retried or harmless, unless another one has just been logged. */
  void warn(String text, Exception cause) {
    Deadline due = warnAt.get();
    if (!ended.isDone()
        && due.hasPassed()
        && warnAt.compareAndSet(due, Deadline.in(WARNING_INTERVAL))) {
      Background.warn(text + ": " + cause.getMessage(), null);
    }
  }

  static NotAppliedException closedError() {
    return new NotAppliedException("the client is closed", null);
  }

  /** Throws if the client is closed, or has terminated. */
  void checkAcceptsWork() {
    if (isClosed) {
      throw closedError();
    }
    checkOpen();
  }

  /** Throws if the engine has ended. */
  void checkOpen() {
    if (ended.isDone()) {
      throw ended.join().get();
    }
  }

  private void endAfterFault(Throwable fault) {
    String text = "the client shut down because a background task failed: " + fault;
    fail(() -> new NotAppliedException(text, fault), text, fault);
  }

  private void endAfterMismatch(Supplier<NotAppliedException> error) {
    String text =
        "the client shut down because its cluster was restored or replaced; restart this program: ";
    fail(error, text + error.get().getMessage(), null);
  }

  /** Terminates the client. Only its first error is logged. */
  private void fail(Supplier<NotAppliedException> error, String text, Throwable cause) {
    boolean isFirst;
    synchronized (this) {
      reachable.set(false);
      isFirst = !hasFailed;
      hasFailed = true;
    }
    if (isFirst) {
      Background.error(text, cause); // The program may exit as soon as a call fails.
    }
    end(error);
  }

  /** Makes all watches and all later attempts fail. */
  void end(Supplier<NotAppliedException> error) {
    ended.complete(error);
    streams.forEach(Call::cancelStream);
    endpoints.close();
    background.close();
  }
}
