package pawl;

import java.util.HashMap;
import java.util.Map;

/**
 * The single stream that reports the grants and losses of all locks. See "Subscribe" in
 * docs/internals/lock-protocol.md.
 *
 * <p>Each stream first lists the existing lock keys. After that, each of its messages is a
 * <i>confirmation</i> that every key whose deletion has not been reported still exists.
 */
final class Subscription {
  /**
   * The status of a lease's key in a lock's queue.
   *
   * <pre>{@code
   *            Acquire            report "holds"
   * UNQUEUED ----------> WAITING ----------------> GRANTED
   *                         |                         |
   *                         +------------+------------+
   *                                      |
   *                  report "ended" +----+----+ not in a stream's initial list
   *                                 v         v
   *                              DELETED   MISSING
   * }</pre>
   *
   * <p>Each Acquire response selects one of the upper three states, so a free lock is GRANTED
   * immediately. A key never returns from the lower two, but a later stream can move it from one of
   * them to the other.
   */
  enum KeyStatus {
    /** Acquire has not returned a key. */
    UNQUEUED,
    /** The key is in the queue, and no grant has arrived. */
    WAITING,
    /** The key holds the lock. */
    GRANTED,
    /** A stream has reported the key's deletion. */
    DELETED,
    /** The key was deleted while no stream was open, so the reason is unknown. */
    MISSING;

    boolean isGone() {
      return this == DELETED || this == MISSING;
    }
  }

  /**
   * The status of the stream.
   *
   * <pre>{@code
   *              first Acquire            the initial list is complete
   * NOT_STARTED ---------------> LISTING ------------------------------> LISTED
   *                                 ^                                      |
   *                                 +------- the stream is reopened -------+
   * }</pre>
   */
  private enum StreamStatus {
    NOT_STARTED,
    LISTING,
    LISTED
  }

  /** What a stream has reported about a key. Its JSON would take most of a lock's memory. */
  private record Report(boolean isEnded, String reason, boolean holds, long holderToken) {
    static Report from(Json json) {
      return new Report(
          json.flag("ended"),
          json.bytes("reason").toString(),
          json.flag("holds"),
          json.number("holder_token"));
    }
  }

  /**
   * What the client knows about a lease's key in a lock's queue. Other threads read it without a
   * lock, so {@code holderToken} and {@code deletion} are written before the status, and never
   * cleared.
   */
  static final class KeyState {
    volatile KeyStatus status = KeyStatus.UNQUEUED;

    /** The token of the oldest holder. It is valid once the key has been GRANTED. */
    volatile long holderToken;

    /** The reason for the key's deletion, if any. It is valid once the key has been DELETED. */
    volatile String deletion;

    /** The error with which the stream was permanently rejected, or null. */
    volatile NotAppliedException rejection;

    private final Map<Long, Report> reports = new HashMap<>(); // by token
    private long token; // 0 until Acquire has responded
    private volatile Deadline queuedAt; // when the Acquire response arrived

    /** Changes the status, except that a late response or report cannot revive a deleted key. */
    private void moveTo(KeyStatus next) {
      if (next.isGone() || !status.isGone()) {
        status = next;
      }
    }
  }

  private final Transport transport;
  private final Leases leases;
  private StreamStatus streamStatus = StreamStatus.NOT_STARTED;
  private long listed; // the revision of the current stream's initial list, if it is LISTED
  // When a stream with a complete initial list last sent a message.
  private volatile Deadline heardAt = Deadline.now();

  Subscription(Leases leases) {
    this.leases = leases;
    transport = leases.transport;
  }

  /** Returns whether an Acquire response has another token than the first one for this lease. */
  synchronized boolean changesToken(Lease lease, Json response) {
    return lease.keyState.token != 0 && lease.keyState.token != response.number("token");
  }

  /** Records the Acquire response. */
  synchronized void queued(Lease lease, Json response) {
    KeyState keyState = lease.keyState;
    keyState.queuedAt = Deadline.now();
    keyState.token = response.number("token");
    if (response.flag("acquired")) {
      keyState.holderToken = response.number("holder_token");
      keyState.moveTo(KeyStatus.GRANTED);
    } else {
      // A try_only request for a lock that is held gets no key.
      keyState.moveTo(keyState.token == 0 ? KeyStatus.UNQUEUED : KeyStatus.WAITING);
    }
    decide(lease);
    if (streamStatus == StreamStatus.NOT_STARTED) {
      transport.repeat("pawl-subscribe", this::subscribe);
      streamStatus = StreamStatus.LISTING;
    }
  }

  /** Returns when the latest confirmation of a lease's lock key expires. */
  Deadline confirmedUntil(Lease lease) {
    return lease.keyState.queuedAt.max(heardAt).plus(lease.ttl.plus(transport.idleTimeout));
  }

  /** Returns why the lock that was granted with this lease is lost, or null if it is not. */
  String lossOf(Lease lease) {
    KeyStatus status = lease.keyState.status;
    if (status.isGone()) {
      boolean hasReason = status == KeyStatus.DELETED && !lease.keyState.deletion.isEmpty();
      return hasReason ? lease.keyState.deletion : "the lock key was deleted";
    } else if (lease.isGone()) {
      return "the lease expired or was revoked";
    } else if (!lease.isValid()) {
      return "the lease could not be renewed within its TTL";
    } else if (confirmedUntil(lease).hasPassed()) {
      return "timed out confirming that the lock key still exists";
    }
    return null;
  }

  private void subscribe() throws InterruptedException {
    synchronized (this) {
      streamStatus = StreamStatus.LISTING;
      leases.byId.values().forEach(lease -> lease.keyState.reports.clear());
    }
    try {
      Json request = new Json().with("block", leases.block());
      Call call = transport.newCall("pawl/lock/subscribe", request);
      transport.stream(call, transport.heartbeat, this::receive);
    } catch (NotAppliedException e) {
      for (Lease lease : leases.byId.values()) {
        if (!e.isTransient()) {
          lease.keyState.rejection = e;
        }
        lease.onChange.run();
      }
      throw e;
    }
  }

  private synchronized void receive(Json message) {
    for (Json report : message.children("reports")) {
      if (!report.has("lease") || !report.has("token")) {
        throw report.malformed("reports", null);
      }
      Lease lease = leases.byId.get(report.number("lease"));
      if (lease != null) {
        lease.keyState.reports.put(report.number("token"), Report.from(report));
        decide(lease);
      }
    }
    if (message.number("listed_revision") != 0) {
      listed = message.number("listed_revision");
      streamStatus = StreamStatus.LISTED;
      leases.byId.values().forEach(this::decide);
      heardAt = Deadline.now();
      // A grant may be waiting for this confirmation.
      leases.byId.values().forEach(Lease::changed);
    } else if (streamStatus == StreamStatus.LISTED) {
      heardAt = Deadline.now();
    }
  }

  /** Marks a lock key as granted or deleted, according to the stored report for its token. */
  private void decide(Lease lease) {
    KeyState keyState = lease.keyState;
    Report report = keyState.reports.get(keyState.token);
    if (report == null) {
      boolean isMissingFromList =
          streamStatus == StreamStatus.LISTED
              && keyState.status != KeyStatus.UNQUEUED
              && keyState.token <= listed;
      if (isMissingFromList) {
        keyState.moveTo(KeyStatus.MISSING);
      }
    } else if (report.isEnded()) {
      keyState.deletion = report.reason();
      keyState.moveTo(KeyStatus.DELETED);
    } else if (report.holds()) {
      keyState.holderToken = report.holderToken();
      keyState.moveTo(KeyStatus.GRANTED);
    }
    lease.onChange.run();
  }
}
