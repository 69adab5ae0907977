package pawl;

import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;

/**
 * Adds a key to a lock's queue and waits for the grant, in the caller's thread. Every path that
 * abandons the request revokes the lease, so a delayed duplicate of the request cannot acquire the
 * lock. The only exception is a lease that may belong to another process by now.
 */
final class Waiter {
  private final Client client;
  private final Transport transport;
  private final LockOptions options;
  private final Json request;
  private final boolean isInterruptible;
  private final Deadline deadline;
  private final Bytes name;

  /**
   * Prepares a lock request. The value is the candidate's value in an election, or null for a lock.
   */
  Waiter(
      Client client,
      CharSequence name,
      CharSequence value,
      LockOptions options,
      boolean isInterruptible) {
    this.client = client;
    this.name = Bytes.of(name);
    this.options = options;
    this.isInterruptible = isInterruptible;
    transport = client.transport;
    deadline = Deadline.in(options.timeout());
    request =
        new Json()
            .with("name", this.name)
            .with("campaign", value != null)
            .with("value", Bytes.of(value != null ? value : options.owner()))
            .with("shared", options.shared())
            .with("permits", options.permits())
            .with(options.timeout().isZero() ? "try_only" : "queue_only", true);
  }

  /** Returns the lock when it is held. */
  Lock acquire() throws InterruptedException {
    if (isInterruptible && Thread.interrupted()) {
      throw new InterruptedException();
    }
    while (true) {
      Lease lease = persist(() -> client.leases.grant(options.ttl(), options.delay(), deadline));
      Lock lock = null;
      try {
        lock = waitWith(lease);
      } finally {
        if (lock == null) {
          lease.revoke();
        }
      }
      if (lock != null) {
        return lock;
      } else if (deadline.hasPassed()) {
        throw new NotAcquiredException("lock \"" + name + "\" is already held");
      }
    }
  }

  /**
   * Returns the lock, or null if it is still held by others at the deadline, or if the lease or its
   * key is lost.
   */
  private Lock waitWith(Lease lease) throws InterruptedException {
    Semaphore changed = new Semaphore(0);
    lease.onChange = changed::release;
    request.with("lease", lease.id);
    Json queued = enqueue(lease);
    while (queued != null && lease.mayBeQueued()) {
      transport.checkAcceptsWork();
      boolean isGranted = lease.keyState.status == Subscription.KeyStatus.GRANTED;
      boolean isConfirmed =
          client.subscription.confirmedUntil(lease).nanosLeft() > lease.ttl.toNanos() / 3;
      if (isGranted && isConfirmed && lease.startValidity()) {
        return client.addLock(
            new Lock(client, name, lease, options, request.flag("campaign"), queued));
      }
      if (lease.keyState.rejection != null) {
        throw lease.keyState.rejection;
      }
      // While no reports arrive, only another Acquire can reveal a grant. This is checked after
      // each renewal.
      if (!isConfirmed) {
        queued = enqueue(lease);
        continue;
      }
      // If the lease is about to expire, the grant must wait for a renewal.
      Deadline end = isGranted ? deadline.plus(transport.timeout) : deadline;
      if (!await(() -> changed.tryAcquire(end.nanosLeft(), TimeUnit.NANOSECONDS))) {
        break;
      }
    }
    return null;
  }

  /** Returns the response of Acquire, or null if the lease or its key is lost. */
  private Json enqueue(Lease lease) throws InterruptedException {
    try {
      Json queued = persist(this::sendRequest);
      if (client.subscription.changesToken(lease, queued)) {
        lease.needsRevoke = false; // A copy of this process may own the lease and its new key.
        return null;
      }
      client.subscription.queued(lease, queued);
      return queued;
    } catch (NotAppliedException e) {
      if (e.is("LEASE_NOT_FOUND", "LOCK_LOST")) {
        return null;
      }
      throw e;
    }
  }

  private Json sendRequest() throws InterruptedException {
    Call call = transport.newCall("pawl/lock/acquire", request);
    call.queuesUntil = deadline;
    return transport.callInterruptibly(call);
  }

  /** Retries a call after each transient error, until the deadline. */
  private <T> T persist(Background.Wait<T> call) throws InterruptedException {
    while (true) {
      transport.checkAcceptsWork();
      try {
        return await(call);
      } catch (PawlException e) {
        if (!e.isTransient() || deadline.hasPassed()) {
          throw e;
        }
        transport.warn("still waiting for lock \"" + name + "\"", e);
      }
      await(Deadline.in(Transport.RETRY_DELAY).min(deadline)::sleep);
    }
  }

  private <T> T await(Background.Wait<T> wait) throws InterruptedException {
    return isInterruptible ? wait.run() : Background.uninterruptibly(wait);
  }
}
