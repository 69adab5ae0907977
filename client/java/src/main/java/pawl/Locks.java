package pawl;

import java.lang.ref.WeakReference;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * The locks of a client, which keep its engine running after {@link Client#close}. Thread-safe.
 *
 * <p>A lock of a closed client counts as released once the program has no reference to it. The
 * engine must then have no strong reference to the lock, nor to the client, through which a thread
 * can still unlock a {@link FencedLock}.
 */
final class Locks {
  private static final Duration WAITING_POLL = Duration.ofMillis(10);
  private static final Duration BACKGROUND_POLL = Duration.ofMillis(100);

  // An idle JVM may never collect garbage. The interval between two requests doubles within these
  // bounds, but is at least ten times as long as the last collection.
  private static final long MIN_GC_INTERVAL_NANOS = Duration.ofMillis(50).toNanos();
  private static final long MAX_GC_INTERVAL_NANOS = Duration.ofMinutes(5).toNanos();

  /** A lock whose holder was asked to stop, and has not released it yet. */
  private record Kept(WeakReference<Lock> lock, Lease lease, Bytes name, boolean isLeader) {}

  /** The locks that the program has not released, until the client is closed. */
  final Set<Lock> open = ConcurrentHashMap.newKeySet();

  private final WeakReference<Client> client;
  private final Transport transport;
  private final Leases leases;
  private final Subscription subscription;
  private final Session session;

  // The monitor guards the remaining fields.
  private final List<Kept> kept = new ArrayList<>();
  private Deadline waitEnd; // null until the client is closed
  private Deadline collectAt;
  private long gcIntervalNanos = MIN_GC_INTERVAL_NANOS;
  private boolean isReported;
  private boolean isInBackground;

  Locks(Client client) {
    this.client = new WeakReference<>(client);
    transport = client.transport;
    leases = client.leases;
    subscription = client.subscription;
    session = client.session;
    transport.ended.thenRun(transport.background.guarded(this::loseAll));
  }

  private void loseAll() {
    open.forEach(lock -> lock.lose(transport.ended.join().get().getMessage()));
  }

  /** Begins to close the client. Returns when the wait for the holders ends, for all callers. */
  synchronized Deadline askHoldersToStop() {
    if (waitEnd == null) {
      waitEnd = Deadline.in(transport.timeout);
      collectAt = Deadline.in(Duration.ofNanos(gcIntervalNanos));
    }
    for (Lock lock : open) {
      lock.giveUp();
      kept.add(new Kept(new WeakReference<>(lock), lock.lease, lock.name, lock.isLeader));
      open.remove(lock);
    }
    for (Lease lease : leases.byId.values()) {
      lease.changed(); // This wakes a waiter.
      lease.onChange = () -> {};
    }
    return waitEnd;
  }

  /**
   * Ends the engine once no lock is left. After the deadline, or if the caller must not wait, this
   * goes on in the background.
   */
  void drain(Deadline end, boolean mayWait) {
    for (boolean isLate = false; !sweep(isLate); isLate = end.hasPassed()) {
      if (isLate || !mayWait) {
        sweepInBackground(end);
        return;
      }
      Background.uninterruptibly(Deadline.in(WAITING_POLL)::sleep);
    }
  }

  private synchronized void sweepInBackground(Deadline end) {
    if (!isInBackground) {
      transport.repeat(
          "pawl-close",
          () -> {
            Deadline.in(BACKGROUND_POLL).sleep();
            sweep(end.hasPassed());
          });
      isInBackground = true;
    }
  }

  /**
   * Revokes the leases that no holder needs. Returns true if no lock is left, and the engine has
   * ended. A second caller waits for the first, or the program could exit before the revocations.
   */
  private synchronized boolean sweep(boolean isLate) {
    // A leadership needs no collection, because lead() always releases it.
    if (collectAt.hasPassed() && !kept.stream().allMatch(Kept::isLeader)) {
      collectGarbage();
    }
    kept.removeIf(this::isOver);
    Set<Lease> unneeded = new HashSet<>(leases.byId.values());
    if (kept.isEmpty()) {
      Lease.revokeAll(unneeded);
      transport.end(Transport::closedError);
      return true;
    }
    kept.forEach(each -> unneeded.remove(each.lease()));
    unneeded.remove(session.lease()); // A holder's write may be in flight.
    Lease.revokeAll(unneeded);
    if (isLate && !isReported) {
      Background.error(
          "the client is closed, but these locks stay held until the program releases them: "
              + String.join(", ", kept.stream().map(each -> "\"" + each.name() + "\"").toList()),
          null);
      isReported = true;
    }
    return false;
  }

  /** Returns whether a lock is lost, is being released, or has no reference left. */
  private boolean isOver(Kept each) {
    Lease lease = each.lease();
    if (lease.needsRevoke && subscription.lossOf(lease) != null) {
      lease.stop(); // It expires, because its holder may still be working.
    }
    return lease.isStopped() || !lease.needsRevoke || each.lock().refersTo(null);
  }

  private void collectGarbage() {
    forgetEndedThreads();
    Deadline began = Deadline.now();
    System.gc();
    gcIntervalNanos = Math.min(2 * gcIntervalNanos, MAX_GC_INTERVAL_NANOS);
    collectAt = Deadline.in(Duration.ofNanos(Math.max(gcIntervalNanos, 10 * began.nanosAgo())));
  }

  /** Drops the holds that no thread can unlock. Its reference must end before the collection. */
  private void forgetEndedThreads() {
    if (client.get() instanceof Client closed) {
      closed.holdsByThread.keySet().removeIf(owner -> !owner.thread().isAlive());
    }
  }
}
