package pawl;

import java.util.HashMap;
import java.util.Map;

/**
 * The single stream that reports the grants and losses of all locks. See "Subscribe" in
 * docs/lock-protocol.md.
 *
 * <p>Each stream first lists the existing lock keys. After that, each of its messages is a
 * <i>confirmation</i> that every key whose deletion has not been reported still exists.
 */
final class Subscription {
  /** What the client knows about a lease's key in a lock's queue. */
  static final class KeyState {
    /** The response or report with the grant, or null. */
    volatile Json grant;

    /** The report of the key's deletion, or null. It is empty if no stream was open at the time. */
    volatile Json end;

    /** The error with which the stream was permanently rejected, or null. */
    volatile NotAppliedException refusal;

    private final Map<Long, Json> reports = new HashMap<>(); // by token
    private long token; // 0 until Acquire has responded
    private volatile Deadline queuedAt; // when the Acquire response arrived
  }

  private final Transport transport;
  private final Leases leases;
  private boolean isStarted;
  private long listed; // the revision of the current stream's list; 0 until it is complete
  // When a stream with a complete initial list last sent a message.
  private volatile Deadline heardAt = Deadline.now();

  Subscription(Leases leases) {
    this.leases = leases;
    transport = leases.transport;
  }

  /** Records the Acquire response. */
  synchronized void queued(Lease lease, Json response) {
    lease.keyState.queuedAt = Deadline.now();
    lease.keyState.token = response.number("token");
    lease.keyState.grant = response.flag("acquired") ? response : null;
    decide(lease);
    if (!isStarted) {
      transport.repeat("pawl-subscribe", this::subscribe);
      isStarted = true;
    }
  }

  /** Returns when the latest confirmation of a lease's lock key expires. */
  Deadline confirmedUntil(Lease lease) {
    return lease.keyState.queuedAt.max(heardAt).plus(lease.ttl.plus(transport.idleTimeout));
  }

  private void subscribe() throws InterruptedException {
    synchronized (this) {
      listed = 0;
      leases.byId.values().forEach(lease -> lease.keyState.reports.clear());
    }
    try {
      Call call = transport.newCall("pawl/lock/subscribe", new Json().with("block", leases.block));
      transport.stream(call, transport.heartbeat, this::receive);
    } catch (NotAppliedException e) {
      for (Lease lease : leases.byId.values()) {
        if (!e.isTransient()) {
          lease.keyState.refusal = e;
        }
        lease.onChange.run();
      }
      throw e;
    }
  }

  private synchronized void receive(Json message) {
    for (Json report : message.children("reports")) {
      Lease lease = leases.byId.get(report.number("lease"));
      if (lease != null) {
        lease.keyState.reports.put(report.number("token"), report);
        decide(lease);
      }
    }
    if (message.number("listed_revision") != 0) {
      listed = message.number("listed_revision");
      leases.byId.values().forEach(this::decide);
      heardAt = Deadline.now();
      // A grant may be waiting for this confirmation.
      leases.byId.values().forEach(lease -> lease.onChange.run());
    } else if (listed != 0) {
      heardAt = Deadline.now();
    }
  }

  /** Marks a lock key as granted or deleted, according to the stored report for its token. */
  private void decide(Lease lease) {
    KeyState keyState = lease.keyState;
    Json report = keyState.reports.get(keyState.token);
    if (report == null) {
      boolean isMissingFromList = keyState.token != 0 && keyState.token <= listed;
      if (isMissingFromList) {
        keyState.end = new Json();
      }
    } else if (report.flag("ended")) {
      keyState.end = report;
    } else if (report.flag("holds")) {
      keyState.grant = report;
    }
    lease.onChange.run();
  }
}
