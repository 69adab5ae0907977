package pawl;

import java.util.Map;
import java.util.concurrent.CompletableFuture;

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
  private static final String RELEASED = "it was released, or its client was closed";

  /** Completes with the reason when the lock ends. It never runs a callback of the program. */
  final CompletableFuture<String> ended = new CompletableFuture<>();

  final Lease lease;
  final LockOptions options;
  final Bytes name;
  final boolean isLeader;
  private final Client client;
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
    holderToken = lease.keyState.holderToken;
    fence = FencedWriter.headers(key, token);
    lease.onChange = this::review;
    review();
  }

  /**
   * Runs after each renewal, and schedules a check for when the key's confirmation expires. The
   * lease's own timer does not cover that.
   */
  private void review() {
    Deadline confirmedUntil = client.subscription.confirmedUntil(lease);
    if ((isHeld() || isKept()) && confirmedUntil.isBefore(lease.validUntil)) {
      client.transport.background.at(confirmedUntil, lease::changed);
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

  /**
   * Returns whether the lock is still held, and its client is open. It reads the clock, and sends
   * no request.
   */
  public boolean isHeld() {
    if (client.subscription.lossOf(lease) instanceof String reason) {
      lose(reason);
    }
    return !ended.isDone();
  }

  /**
   * Returns a new future that completes with the reason when the lock is lost, or is cancelled if
   * the lock is released or its client is closed first. Its callbacks may block. The lock retains
   * every such future until it is lost or released, so reuse one future in a loop.
   */
  public CompletableFuture<LockLostException> lost() {
    CompletableFuture<LockLostException> own = new CompletableFuture<>();
    Background background = client.transport.background;
    Runnable notifyListener = background.guarded(() -> notifyListener(own));
    // A loss is reported only once, so each step that leads to the listener must survive an
    // OutOfMemoryError.
    Runnable handOver = background.guarded(() -> background.losses.execute(notifyListener));
    ended.thenRun(ended.isDone() ? notifyListener : handOver);
    return own;
  }

  private void notifyListener(CompletableFuture<LockLostException> listener) {
    if (ended.join().equals(RELEASED)) {
      listener.cancel(false);
    } else {
      listener.complete(new LockLostException(describeEnd()));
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
   * Releases the lock, also after its client was closed. This is harmless if the lock is already
   * lost or released, and it never throws. If no member responds within the client's timeout, the
   * lock expires after its TTL.
   */
  public void release() {
    giveUp();
    client.locks.remove(this);
    lease.revoke();
  }

  /** Does the same as {@link #release()}. */
  @Override
  public void close() {
    release();
  }

  /** Marks the lock as released locally. Other clients cannot acquire it yet. */
  void giveUp() {
    isHeld(); // An expired lock must be reported as lost, even if no timer has fired yet.
    ended.complete(RELEASED);
    if (!options.delay().isZero() && !isKept()) {
      lease.needsRevoke = false; // The delay protects the next holder from late requests.
    }
  }

  /** Returns whether the holder was asked to stop, but the lock still excludes other holders. */
  boolean isKept() {
    return RELEASED.equals(ended.getNow(null))
        && !lease.isStopped()
        && client.subscription.lossOf(lease) == null;
  }

  /** Ends the lock, also one whose holder was asked to stop. A release in progress continues. */
  void lose(String reason) {
    if (ended.complete(reason) || lease.needsRevoke) {
      lease.stop(); // It expires, because its holder may still be working.
    }
    client.locks.remove(this);
  }

  /** Returns why the lock is not held. */
  String describeEnd() {
    return "lock \"" + name + "\" is no longer held: " + ended.join();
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
        lose("the cluster rejected the fencing token");
      }
      throw e;
    }
  }

  @Override
  Client clientForWrite() {
    checkHeld();
    return client;
  }

  @Override
  public String toString() {
    return "Lock[" + name + ", token " + token + "]";
  }
}
