package pawl;

import java.util.HashMap;
import java.util.Map;

/**
 * The one stream with the grants and losses of all locks: "Subscribe" in docs/lock-protocol.md.
 *
 * <p>Each stream first lists the keys that exist. After that, each of its messages is a
 * <i>confirmation</i> that the keys without a report of their end still exist.
 */
final class Subscription {
  /** What is known about the key of a lease in the queue of a lock. */
  static final class KeyState {
    /** The response or report with the grant, or null. */
    volatile Json grant;

    /** The report of the key's end, or null. It is empty if no stream was open at that time. */
    volatile Json end;

    /** A permanent refusal of the stream, or null. */
    volatile NotAppliedException refusal;

    private final Map<Long, Json> reports = new HashMap<>(); // by token
    private long token; // 0 until Acquire has responded
    private volatile Deadline queuedAt; // when the response of Acquire arrived
  }

  private final Transport transport;
  private final Leases leases;
  private boolean isStarted;
  private long listed; // the revision of the present stream's list; 0 until that is complete
  private volatile Deadline heardAt = Deadline.now(); // from a stream whose list is complete

  Subscription(Leases leases) {
    this.leases = leases;
    transport = leases.transport;
  }

  /** Takes the response of Acquire. */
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

  /** Returns when the last confirmation of the key that a lease has queued expires. */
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

  /** Grants or ends a place, by the stored report for its token. */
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
