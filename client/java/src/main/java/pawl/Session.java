package pawl;

import java.time.Duration;
import java.util.BitSet;
import java.util.Map;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.ReentrantLock;

/**
 * Gives each write a session and a sequence number, so that it is never applied twice. See
 * docs/develop/exactly-once.md.
 */
final class Session {
  /**
   * The number of slots. Each write in flight needs a separate slot, which is its sequence number
   * modulo this value.
   */
  private static final int SLOTS = 64;

  private record OpenSession(String name, Lease lease) {}

  private final Transport transport;
  private final Leases leases;
  private final Semaphore freeSlots = new Semaphore(SLOTS, true);
  private final BitSet busySlots = new BitSet(SLOTS);
  private final ReentrantLock openLock = new ReentrantLock();
  private volatile OpenSession opened; // may be null; changed only under openLock
  private long writes; // This field and busySlots are guarded by the monitor.

  Session(Leases leases) {
    this.leases = leases;
    transport = leases.transport;
  }

  /** Returns the lease of the open session, or null. */
  Lease lease() {
    return opened instanceof OpenSession session ? session.lease() : null;
  }

  /** Sends a write. {@code fence} contains a lock's fencing headers, or is empty. */
  Json write(String method, Json request, Map<String, String> fence) {
    Deadline deadline = Deadline.in(transport.timeout);
    long sequence = takeSequence(deadline);
    try {
      while (true) {
        OpenSession session = open(deadline);
        // Unlike etcd's RPCs, pawl/kv rejects a request whose metadata was dropped in transit.
        boolean hasMetadata = session != null || !fence.isEmpty();
        String service = hasMetadata ? "pawl/kv/" : "kv/";
        Call call = transport.newCall(service + method, request).until(deadline);
        call.headers.putAll(fence);
        if (session == null) {
          call.kind = Call.Kind.PLAIN_WRITE;
          return transport.call(call);
        }
        call.kind = Call.Kind.SEQUENCED_WRITE;
        call.headers.put("pawl-session", session.name());
        call.headers.put("pawl-sequence", Long.toString(sequence));
        try {
          return transport.call(call);
        } catch (NotAppliedException e) {
          // A write with an unknown outcome is never retried in another session.
          if (!e.is("SESSION_ENDED", "SEQUENCE_TOO_OLD", "SEQUENCE_REUSED")) {
            throw e;
          }
          session.lease().markGone();
        }
      }
    } finally {
      freeSlotOf(sequence);
    }
  }

  private void freeSlotOf(long sequence) {
    synchronized (this) {
      busySlots.clear((int) (sequence % SLOTS));
    }
    freeSlots.release();
  }

  /** Returns a sequence number in the lowest free slot. It is higher than all earlier ones. */
  private long takeSequence(Deadline deadline) {
    if (!Background.uninterruptibly(
        () -> freeSlots.tryAcquire(deadline.nanosLeft(), TimeUnit.NANOSECONDS))) {
      throw new UnavailableException(
          "timed out waiting to send the write: too many concurrent writes (limit " + SLOTS + ")",
          null);
    }
    synchronized (this) {
      int slot = busySlots.nextClearBit(0);
      busySlots.set(slot);
      writes++;
      return writes * SLOTS + slot;
    }
  }

  /**
   * Returns the session, or null if the cluster has no capacity for one (RESOURCE_EXHAUSTED). Such
   * a cluster still accepts deletes.
   */
  private OpenSession open(Deadline deadline) {
    deadline.lock(openLock, "timed out opening a client session");
    try {
      // After a freeze, the session may have expired, and could not tell the outcome of a retry.
      if (opened != null && !opened.lease().isValidNow()) {
        opened.lease().stop();
        opened = null;
      }
      if (opened == null) {
        opened = openNew(deadline);
      }
      return opened;
    } finally {
      openLock.unlock();
    }
  }

  private OpenSession openNew(Deadline deadline) {
    Duration ttl = Duration.ofSeconds(2 * transport.timeout.toSeconds() + 10);
    Call call = transport.newCall("pawl/session/open", new Json().with("TTL", ttl.toSeconds()));
    try {
      Json response = transport.call(call.until(deadline));
      return new OpenSession(
          response.text("session"), leases.add(response.number("lease"), ttl, call.sentAt));
    } catch (NotAppliedException e) {
      if (call.failedWithCode(Failure.RESOURCE_EXHAUSTED)) {
        return null;
      }
      throw e;
    }
  }
}
