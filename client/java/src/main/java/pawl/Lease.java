package pawl;

import java.time.Duration;
import java.util.concurrent.locks.ReentrantLock;

/** A lease that {@link Leases} renews, and the clock that tells how long it is valid. */
final class Lease {
  final long id;
  final Duration ttl;
  final Subscription.KeyState keyState = new Subscription.KeyState();

  /** Runs after each change of the validity or of the place, in any thread. It must not block. */
  volatile Runnable onChange = () -> {};

  /** Whether a member has responded that the lease does not exist. */
  volatile boolean isGone;

  /** Whether the renewals have ended. */
  volatile boolean isStopped;

  /** One TTL after the last successful grant or renewal was sent. */
  volatile Deadline validUntil;

  volatile Deadline renewAt;

  /** It is false after a revoke, and if the lease must be left to expire. */
  volatile boolean needsRevoke = true;

  private final Leases leases;
  private final ReentrantLock revokeLock = new ReentrantLock();
  private boolean hasLapsed; // whether it has been invalid at any time since startValidity()
  private Timer.Alarm expiry; // runs onChange at validUntil

  Lease(Leases leases, long id, Duration ttl, Deadline sentAt) {
    this.leases = leases;
    this.id = id;
    this.ttl = ttl;
    renewed(sentAt);
  }

  /** Returns whether the lease has been valid without a gap since {@link #startValidity}. */
  synchronized boolean isValid() {
    hasLapsed |= validUntil.hasPassed();
    return !hasLapsed;
  }

  /**
   * Returns whether neither the lease nor its key in the queue of a lock is known to have ended.
   */
  boolean mayBeQueued() {
    return !isGone && keyState.end == null;
  }

  /** Returns whether the lease is valid at present, whatever it was before. */
  boolean isValidNow() {
    return !isGone && !validUntil.hasPassed();
  }

  /**
   * Forgets that the lease was invalid during the wait. Returns whether the lease is valid now,
   * with enough time left for a renewal.
   */
  synchronized boolean startValidity() {
    hasLapsed = false;
    return validUntil.nanosLeft() > ttl.toNanos() / 3;
  }

  synchronized void renewed(Deadline sentAt) {
    if (isStopped) {
      return;
    }
    Deadline end = sentAt.plus(ttl);
    Timer.Alarm next = leases.transport.background.at(end, () -> onChange.run());
    if (expiry != null) {
      hasLapsed |= validUntil.hasPassed();
      expiry.cancel();
    }
    expiry = next;
    validUntil = end;
    renewAt = sentAt.plus(ttl.dividedBy(3));
  }

  /** Ends the renewals. */
  synchronized void stop() {
    isStopped = true;
    expiry.cancel();
    leases.byId.remove(id, this);
  }

  void markGone() {
    isGone = true;
    stop();
  }

  /** Ends the lease. Returns false if no member responds; the lease then expires. */
  boolean revoke() {
    revokeLock.lock(); // A second caller waits, or the program could exit too early.
    try {
      if (needsRevoke) {
        needsRevoke = false;
        leases.transport.call("lease/revoke", new Json().with("ID", id));
      }
      return true;
    } catch (PawlException e) {
      return !(e instanceof UnavailableException);
    } finally {
      stop();
      revokeLock.unlock();
    }
  }
}
