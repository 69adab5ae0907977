package pawl;

import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/** The locks of a client, which keep its engine running after {@link Client#close}. Thread-safe. */
final class Locks {
  private final Transport transport;
  private final Leases leases;
  private final Session session;

  /** The locks that are neither released nor lost. Its monitor is never held during a request. */
  private final Set<Lock> held = new HashSet<>();

  /** Opens when the client is closed and has no lock left. */
  private final CountDownLatch drained = new CountDownLatch(1);

  // This object's monitor guards the remaining fields.
  private Deadline waitEnd; // null until the client is closed
  private boolean isReported;
  private boolean isInBackground;

  Locks(Leases leases, Session session) {
    this.leases = leases;
    this.session = session;
    transport = leases.transport;
    transport.ended.thenRun(transport.background.guarded(this::loseAll));
  }

  /** Adds a lock, unless it has been lost already, or the engine is ending. */
  void add(Lock lock) {
    synchronized (held) {
      if (!lock.lease.isStopped() && drained.getCount() > 0) {
        held.add(lock);
      }
    }
  }

  /** Removes a lock that is lost or is being released. It does not block. */
  void remove(Lock lock) {
    synchronized (held) {
      held.remove(lock);
    }
    checkDrained();
  }

  private List<Lock> list() {
    synchronized (held) {
      return List.copyOf(held);
    }
  }

  private void checkDrained() {
    synchronized (held) {
      if (transport.isClosed && held.isEmpty()) {
        drained.countDown();
      }
    }
  }

  private void loseAll() {
    list().forEach(lock -> lock.lose(transport.ended.join().get().getMessage()));
  }

  /** Begins to close the client. Returns when the wait for the holders ends, for all callers. */
  synchronized Deadline askHoldersToStop() {
    if (waitEnd == null) {
      waitEnd = Deadline.in(transport.timeout);
    }
    list().forEach(Lock::giveUp);
    leases.byId.values().forEach(Lease::changed); // This wakes the waiters.
    checkDrained();
    return waitEnd;
  }

  /**
   * Ends the engine once no lock is left. After the deadline, or if the caller must not wait, this
   * goes on in the background.
   */
  void drain(Deadline end, boolean mayWait) {
    boolean hasEnded = revokeUnneeded().isEmpty() || (mayWait && awaitLocks(end));
    if (!hasEnded) {
      drainInBackground(end);
    }
  }

  private synchronized void drainInBackground(Deadline end) {
    if (!isInBackground) {
      transport.repeat(
          "pawl-close",
          () -> {
            if (!awaitLocks(end)) {
              awaitLocks(Deadline.never());
            }
          });
      isInBackground = true;
    }
  }

  /** Returns true if the engine has ended. Otherwise it logs the locks that are left, once. */
  private boolean awaitLocks(Deadline end) {
    Background.uninterruptibly(() -> drained.await(end.nanosLeft(), TimeUnit.NANOSECONDS));
    synchronized (this) {
      List<String> names = revokeUnneeded().stream().map(lock -> "\"" + lock.name + "\"").toList();
      if (!names.isEmpty() && !isReported) {
        Background.error(
            "the client is closed, but these locks stay held until the program releases them: "
                + String.join(", ", names),
            null);
        isReported = true;
      }
      return names.isEmpty();
    }
  }

  /**
   * Revokes the leases that no holder needs, and returns the locks that are left. If there is none,
   * it ends the engine. A second caller waits for the first, or the program could exit too early.
   */
  private synchronized List<Lock> revokeUnneeded() {
    List<Lock> left = list();
    Set<Lease> unneeded = new HashSet<>(leases.byId.values());
    if (left.isEmpty()) {
      Lease.revokeAll(unneeded);
      transport.end(Transport::closedError);
    } else {
      left.forEach(lock -> unneeded.remove(lock.lease));
      unneeded.remove(session.lease()); // A holder's write may be in flight.
      Lease.revokeAll(unneeded);
    }
    return left;
  }
}
