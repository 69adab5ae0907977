package pawl;

import java.time.Duration;
import java.util.Collection;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.locks.ReentrantLock;
import java.util.stream.Stream;

/** A lease that {@link Leases} renews, together with its local expiry time. */
final class Lease {
  /**
   * The status of a lease. It changes only under the lease's monitor.
   *
   * <pre>{@code
   *           stop()            markGone()
   * RENEWING --------> STOPPED ------------> GONE
   *     |                                     ^
   *     +------------- markGone() ------------+
   * }</pre>
   */
  private enum Status {
    RENEWING,
    STOPPED,
    GONE
  }

  /** The number of leases from which {@link #revokeAll} uses several threads. */
  private static final int MANY_LEASES = 100;

  final long id;
  final Duration ttl;
  final Subscription.KeyState keyState = new Subscription.KeyState();

  /** Runs in any thread after each change of the validity or the key state. It must not block. */
  volatile Runnable onChange = () -> {};

  /** One TTL after the last successful grant or renewal was sent. */
  volatile Deadline validUntil;

  volatile Deadline renewAt;

  /** False after the lease was revoked, or if it must be left to expire. */
  volatile boolean needsRevoke = true;

  private final Leases leases;
  private final ReentrantLock revokeLock = new ReentrantLock();
  private volatile Status status = Status.RENEWING;
  private boolean hasLapsed; // whether it has been invalid at any time since startValidity()
  private Timer.Alarm expiry; // runs onChange at validUntil

  Lease(Leases leases, long id, Duration ttl, Deadline sentAt) {
    this.leases = leases;
    this.id = id;
    this.ttl = ttl;
    renewed(sentAt);
  }

  void changed() {
    onChange.run();
  }

  /** Returns whether a member has responded that the lease does not exist. */
  boolean isGone() {
    return status == Status.GONE;
  }

  /** Returns whether renewal has stopped. */
  boolean isStopped() {
    return status != Status.RENEWING;
  }

  /** Returns whether the lease has been valid without a gap since {@link #startValidity}. */
  synchronized boolean isValid() {
    hasLapsed |= validUntil.hasPassed();
    return !hasLapsed;
  }

  /** Returns true unless the lease is known to be gone, or its lock key is known to be deleted. */
  boolean mayBeQueued() {
    return !isGone() && !keyState.status.isGone();
  }

  /** Returns whether the lease is valid now, regardless of any earlier lapse. */
  boolean isValidNow() {
    return !isGone() && !validUntil.hasPassed();
  }

  /**
   * Forgets any lapse of the lease while the lock request was waiting. Returns whether the lease is
   * valid now, with enough time left for a renewal.
   */
  synchronized boolean startValidity() {
    hasLapsed = false;
    return validUntil.nanosLeft() > ttl.toNanos() / 3;
  }

  synchronized void renewed(Deadline sentAt) {
    if (isStopped()) {
      return;
    }
    Deadline end = sentAt.plus(ttl);
    Timer.Alarm next = leases.transport.background.at(end, this::changed);
    if (expiry != null) {
      hasLapsed |= validUntil.hasPassed();
      expiry.cancel();
    }
    expiry = next;
    validUntil = end;
    renewAt = sentAt.plus(ttl.dividedBy(3));
  }

  /** Stops renewing the lease. */
  synchronized void stop() {
    if (status == Status.RENEWING) {
      status = Status.STOPPED;
    }
    expiry.cancel();
    leases.byId.remove(id, this);
  }

  synchronized void markGone() {
    status = Status.GONE;
    stop();
  }

  /** Revokes the lease. Returns false if no member responds, in which case the lease expires. */
  boolean revoke() {
    revokeLock.lock(); // A second caller must wait too, or the program could exit too early.
    try {
      if (needsRevoke) {
        needsRevoke = false;
        Call call = leases.transport.newCall("lease/revoke", new Json().with("ID", id));
        call.queuesUntil = Deadline.never();
        leases.transport.call(call);
      }
      return true;
    } catch (PawlException e) {
      if (!e.is("LEASE_NOT_FOUND")) {
        leases.transport.warn("failed to revoke a lease; its lock or key will expire", e);
      }
      return !(e instanceof UnavailableException);
    } finally {
      stop();
      revokeLock.unlock();
    }
  }

  /** Revokes leases as long as members respond. Parallel requests share the log's fsyncs. */
  static void revokeAll(Collection<Lease> all) {
    Queue<Lease> left = new ConcurrentLinkedQueue<>(all);
    Runnable work =
        () -> {
          for (Lease lease = left.poll(); lease != null; lease = left.poll()) {
            if (!lease.revoke()) {
              left.clear();
            }
          }
        };
    int count = left.size() < MANY_LEASES ? 0 : Transport.MAX_CALLS - 1;
    var helpers =
        Stream.generate(() -> Background.daemon("pawl-close", work)).limit(count).toList();
    helpers.forEach(Background::tryStart);
    work.run();
    helpers.forEach(Background::join);
    all.forEach(Lease::stop);
  }
}
