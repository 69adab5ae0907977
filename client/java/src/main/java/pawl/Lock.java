package pawl;

import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;

/**
 * One grant of a lock, or one leadership. It is renewed in the background until it is released or
 * lost, and is never held again afterwards. Any thread may use and release it.
 *
 * <p>Its writes are fenced: pawl applies them only while this grant holds the lock. Otherwise they
 * throw {@link FencedException}. For a {@link java.util.concurrent.locks.Lock}, see {@link
 * FencedLock}.
 */
public final class Lock extends KeyWriter implements AutoCloseable {
  private static final String BREAK_PREFIX = "pawl-lock: ";
  private static final String RELEASED = "it was released";
  private static final String DELETED = "the lock key was deleted";
  private static final Duration TASK_POLL_INTERVAL = Duration.ofMillis(10);

  /** Completes with the reason when the lock ends. It never runs a callback of the program. */
  final CompletableFuture<String> ended = new CompletableFuture<>();

  final Lease lease;
  final LockOptions options;

  /** The thread that works under the lock: the one that acquired it, or that of the leader task. */
  volatile Thread worker = Thread.currentThread();

  /** Completes with the details of a loss, or with null after a release. */
  private final CompletableFuture<String> notification = new CompletableFuture<>();

  private final Client client;
  private final Bytes name;
  private final boolean isLeader;
  private final Bytes key;
  private final long token;
  private final long holderToken;
  private final Map<String, String> fence;

  Lock(Client client, Bytes name, Lease lease, LockOptions options, boolean isLeader, Json queued) {
    this.client = client;
    this.name = name;
    this.lease = lease;
    this.options = options;
    this.isLeader = isLeader;
    key = queued.bytes("key");
    token = queued.number("token");
    holderToken = lease.keyState.grant.number("holder_token");
    fence = Map.of("pawl-fence-key-bin", key.base64(), "pawl-fence-token", Long.toString(token));
    lease.onChange = this::review;
    review();
  }

  /**
   * Runs after each renewal, and schedules a check for when the key's confirmation expires. The
   * lease's own timer does not cover that.
   */
  private void review() {
    Deadline confirmedUntil = client.subscription.confirmedUntil(lease);
    if (isHeld() && confirmedUntil.isBefore(lease.validUntil)) {
      client.transport.background.at(confirmedUntil, this::isHeld);
    }
  }

  /** Returns the fencing token, which is higher for each new holder. */
  public long token() {
    return token;
  }

  /**
   * Returns the token of the oldest holder at the time of the grant. Another store may reject all
   * lower tokens. It differs from {@link #token()} only for shared locks and semaphores.
   */
  public long holderToken() {
    return holderToken;
  }

  /** Returns the key of this holder in the queue of the lock. */
  public Bytes key() {
    return key;
  }

  /** Returns whether the lock is still held. It reads the clock, and sends no request. */
  public boolean isHeld() {
    Subscription.KeyStatus status = lease.keyState.status;
    if (status == Subscription.KeyStatus.DELETED) {
      lose(lease.keyState.deletion.isEmpty() ? DELETED : lease.keyState.deletion);
    } else if (status == Subscription.KeyStatus.MISSING) {
      loseAndAskWhy(DELETED);
    } else if (lease.isGone()) {
      lose("the lease expired or was revoked");
    } else if (!lease.isValid()) {
      lose("the lease could not be renewed within its TTL");
    } else if (client.subscription.confirmedUntil(lease).hasPassed()) {
      lose("timed out confirming that the lock key still exists");
    }
    return !ended.isDone();
  }

  /**
   * Returns a new future that completes with the reason when the lock is lost, or is cancelled if
   * the lock is released first. Its callbacks may block. The lock retains every such future until
   * it is lost or released, so reuse one future in a loop.
   */
  public CompletableFuture<LockLostException> lost() {
    CompletableFuture<LockLostException> own = new CompletableFuture<>();
    Background background = client.transport.background;
    Runnable notifyListener = background.guarded(() -> notifyListener(own));
    // A loss is reported only once, so each step that leads to the listener must survive an
    // OutOfMemoryError.
    Runnable handOver = background.guarded(() -> background.losses.execute(notifyListener));
    notification.thenRun(notification.isDone() ? notifyListener : handOver);
    return own;
  }

  private void notifyListener(CompletableFuture<LockLostException> listener) {
    String why = notification.join();
    if (why == null) {
      listener.cancel(false);
    } else {
      listener.complete(new LockLostException(describe(why)));
    }
  }

  /** Changes the leader's value with a fenced write. The token does not change. */
  public void proclaim(CharSequence value) {
    if (!isLeader) {
      throw new IllegalStateException(
          "only an election leader can proclaim a value, but \"" + name + "\" is a lock");
    } else if (value.toString().startsWith(BREAK_PREFIX)) {
      throw new IllegalArgumentException("the value must not begin with \"" + BREAK_PREFIX + "\"");
    }
    write("put", Json.key(key).with("value", Bytes.of(value)).with("ignore_lease", true));
  }

  /**
   * Releases the lock. This is harmless if the lock is already lost or released, and it never
   * throws. If no member responds within the client's timeout, the lock expires after its TTL.
   */
  public void release() {
    giveUp();
    lease.revoke();
    client.locks.remove(this);
  }

  /** Does the same as {@link #release()}. */
  @Override
  public void close() {
    release();
  }

  /** Marks the lock as released locally. Other clients cannot acquire it yet. */
  void giveUp() {
    isHeld(); // An expired lock must be reported as lost, even if no timer has fired yet.
    if (ended.complete(RELEASED)) {
      notification.complete(null);
    }
    boolean isLost = !lease.isValid() || !ended.join().equals(RELEASED);
    if (!options.delay().isZero() && isLost) {
      lease.needsRevoke = false; // The delay protects the next holder from late requests.
    }
  }

  boolean isCalledByLeaderTask() {
    return isLeader && worker == Thread.currentThread();
  }

  /** Waits until the work under the lock has ended. At the deadline, it lets the lease expire. */
  void awaitTask(Deadline end) {
    while (hasRunningTask()) {
      if (end.hasPassed()) {
        lease.needsRevoke = false;
        return;
      }
      Background.uninterruptibly(Deadline.in(TASK_POLL_INTERVAL)::sleep);
    }
  }

  /** A thread that is in {@link System#exit} waits for the shutdown hooks, and works no more. */
  boolean hasRunningTask() {
    return client.locks.contains(this)
        && lease.mayBeQueued()
        && (isLeader || worker != Thread.currentThread())
        && worker.isAlive()
        && Stream.of(worker.getStackTrace())
            .noneMatch(frame -> frame.getClassName().equals("java.lang.Shutdown"));
  }

  void lose(String reason) {
    if (ended.complete(reason)) {
      notification.complete(reason);
      lease.stop();
    }
  }

  /**
   * Marks the lock as lost immediately, but notifies its listeners only after looking up a more
   * precise reason in the key's history.
   */
  private void loseAndAskWhy(String reason) {
    Background background = client.transport.background;
    Deadline end = Deadline.in(client.transport.timeout.dividedBy(3));
    Runnable ask = background.guarded(() -> notification.complete(askForReason(end)));
    Runnable handOver = background.guarded(() -> background.losses.execute(ask));
    if (ended.complete(reason)) {
      handOver.run();
      lease.stop();
    }
  }

  private String describe(String reason) {
    return "lock \"" + name + "\" is no longer held: " + reason;
  }

  /** Returns why the lock is not held. */
  String describeEnd() {
    return describe(ended.join());
  }

  private void checkHeld() {
    if (!isHeld()) {
      throw new FencedException(describeEnd());
    }
  }

  @Override
  Json write(String method, Json request) {
    checkHeld();
    try {
      return client.session.write(method, request, fence);
    } catch (FencedException | MaybeAppliedException e) {
      Throwable rejection = e instanceof MaybeAppliedException ? e.getCause() : e;
      if (rejection instanceof FencedException fenced && fenced.is("FENCED")) {
        loseAndAskWhy("the cluster rejected the fencing token");
      }
      throw e;
    }
  }

  @Override
  Client clientForWrite() {
    checkHeld();
    return client;
  }

  /** Reads from the key's history why it was deleted, because no report gave the reason. */
  private String askForReason(Deadline end) {
    Call call = client.transport.newCall("pawl/history/changes", Json.key(key).with("limit", 1));
    try {
      Json change = client.transport.call(call.until(end)).children("changes").get(0);
      String value = change.child("kv").bytes("value").toString();
      boolean isBreak = value.startsWith(BREAK_PREFIX + "broken by ");
      return isBreak ? value.substring(BREAK_PREFIX.length()) : DELETED;
    } catch (RuntimeException _) {
      return DELETED;
    }
  }

  @Override
  public String toString() {
    return "Lock[" + name + ", token " + token + "]";
  }
}
