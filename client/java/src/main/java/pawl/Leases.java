package pawl;

import java.security.SecureRandom;
import java.time.Duration;
import java.time.Instant;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Grants a client's leases, and renews them in batches in one thread. See "Leases" in
 * docs/internals/lock-protocol.md.
 */
final class Leases {
  private static final int MAX_PER_CALL = 1000;

  /**
   * The minimum timeout of a renewal attempt. It outlasts a leader election, even with a 1 s TTL.
   */
  private static final Duration MIN_ATTEMPT = Duration.ofMillis(600);

  private static final Duration MAX_BACKOFF = Duration.ofMillis(250);

  private static final SecureRandom RANDOM = new SecureRandom();

  /** A lease ID consists of the block number, followed by a counter with this many bits. */
  private static final int COUNTER_BITS = 24;

  private static final int COUNTER_MASK = (1 << COUNTER_BITS) - 1;

  final Map<Long, Lease> byId = new ConcurrentHashMap<>();
  final Transport transport;
  private final AtomicInteger counter = new AtomicInteger(RANDOM.nextInt());
  private final Thread renewer = Background.daemon("pawl-renew", this::run);
  private long block; // 0 until block() has chosen it
  private Deadline wakeAt = Deadline.now();
  private Duration shortest = Duration.ZERO; // the shortest TTL, or 3 call timeouts if less

  Leases(Transport transport) {
    this.transport = transport;
    renewer.start();
    transport.ended.thenRun(renewer::interrupt);
  }

  /**
   * Returns the high bits of this client's lease IDs. One Subscribe stream covers a whole block.
   * The first grant chooses it, so that copies of an unused client differ. They may share the state
   * of SecureRandom, so the time is mixed in.
   */
  synchronized long block() {
    if (block == 0) {
      long bits = RANDOM.nextLong() ^ Duration.between(Instant.EPOCH, Instant.now()).toNanos();
      block = 1 + Math.floorMod(bits, Long.MAX_VALUE >> COUNTER_BITS);
    }
    return block;
  }

  /** Returns a time in whole seconds, rounded up. A huge time stays above the cluster's limit. */
  static long seconds(Duration time) {
    return capped(time).plusNanos(999_999_999).toSeconds();
  }

  private static Duration capped(Duration time) {
    return Duration.ofNanos(TimeUnit.NANOSECONDS.convert(time));
  }

  /** Grants a lease that no lock request waits for. */
  Lease grant(Duration ttl) {
    return Background.uninterruptibly(() -> grant(ttl, Duration.ZERO, Deadline.now()));
  }

  /** Grants a lease in this client's block. The lock-delay does not count towards its validity. */
  Lease grant(Duration ttl, Duration delay, Deadline queuesUntil) throws InterruptedException {
    transport.checkAcceptsWork();
    long seconds = seconds(capped(ttl).plus(capped(delay)));
    Deadline deadline = Deadline.in(transport.timeout);
    while (true) {
      long id = (block() << COUNTER_BITS) | (counter.incrementAndGet() & COUNTER_MASK);
      Call call = transport.newCall("lease/grant", new Json().with("ID", id).with("TTL", seconds));
      call.headers.put("pawl-exact-ttl", "true");
      call.queuesUntil = queuesUntil;
      try {
        if (!byId.containsKey(id)) {
          transport.callInterruptibly(call.until(deadline));
          return add(id, ttl, call.sentAt);
        }
      } catch (NotAppliedException e) {
        if (!e.is("LEASE_EXIST")) {
          throw e;
        }
      }
    }
  }

  /** Starts to renew a lease whose grant was sent at the given time. */
  synchronized Lease add(long id, Duration ttl, Deadline sentAt) {
    Lease lease = new Lease(this, id, ttl, sentAt);
    byId.put(id, lease);
    if (ttl.compareTo(shortest) < 0) {
      renewer.interrupt(); // The current attempt may take too long for this TTL.
    } else if (lease.renewAt.isBefore(wakeAt)) {
      notifyAll();
    }
    return lease;
  }

  private void run() {
    Runnable stopAll = transport.background.guarded(this::stopAll);
    transport.background.guarded(this::renewUntilClosed).run();
    stopAll.run();
  }

  private void renewUntilClosed() {
    while (!transport.ended.isDone()) {
      try {
        List<Lease> due = awaitDue();
        for (int i = 0; i < due.size(); i += MAX_PER_CALL) {
          renew(due.subList(i, Math.min(due.size(), i + MAX_PER_CALL)));
        }
      } catch (InterruptedException _) {
        // The client has terminated, or the attempt timeout has changed.
      }
    }
  }

  private void stopAll() {
    byId.values().forEach(Lease::changed);
    byId.values().forEach(Lease::stop);
  }

  /** Waits until a lease is due. Returns those that are due soon, the most urgent first. */
  private synchronized List<Lease> awaitDue() throws InterruptedException {
    do {
      byId.values().removeIf(Lease::isStopped); // stop() may have run out of memory.
      shortest = transport.timeout.multipliedBy(3);
      wakeAt = Deadline.in(Duration.ofDays(1));
      for (Lease lease : byId.values()) {
        wakeAt = wakeAt.min(lease.renewAt);
        shortest = lease.ttl.compareTo(shortest) < 0 ? lease.ttl : shortest;
      }
      TimeUnit.NANOSECONDS.timedWait(this, wakeAt.nanosLeft());
    } while (!wakeAt.hasPassed());
    return byId.values().stream()
        .filter(Leases::isDueSoon)
        .sorted(Comparator.comparingLong(lease -> lease.validUntil.nanoTime() - wakeAt.nanoTime()))
        .toList();
  }

  /** Returns whether to renew a lease early, so that renewals are batched into few calls. */
  private static boolean isDueSoon(Lease lease) {
    return lease.renewAt.nanosLeft() <= lease.ttl.toNanos() / 6;
  }

  /** Returns the timeout for one attempt to renew a lease with this TTL. */
  private Duration attemptLimitFor(Duration ttl) {
    Duration limit = Collections.min(List.of(ttl.dividedBy(3), transport.timeout));
    return Collections.max(List.of(limit, MIN_ATTEMPT));
  }

  private void renew(List<Lease> batch) throws InterruptedException {
    List<Long> ids = batch.stream().map(lease -> lease.id).toList();
    Json request = new Json().withNumbers("leases", ids);
    Duration longest = Collections.max(batch.stream().map(lease -> lease.ttl).toList());
    Duration timeout = attemptLimitFor(longest).multipliedBy(3);
    Call call = new Call("pawl/lease/renew", request.toString(), timeout);
    call.isUrgent = true;
    call.attemptLimit = attemptLimitFor(shortest);
    call.maxBackoff = Collections.min(List.of(shortest.dividedBy(20), MAX_BACKOFF));
    List<Long> ttls = List.of();
    try {
      ttls = transport.callInterruptibly(call).numbers("ttls");
    } catch (RuntimeException e) {
      // Keep retrying; the lease's expiry time decides when it is lost.
      transport.warn("failed to renew leases", e);
    }
    for (int i = 0; i < batch.size(); i++) {
      Lease lease = batch.get(i);
      boolean isUnknown = i >= ttls.size() || ttls.get(i) < 0;
      if (isUnknown) {
        lease.renewAt = Deadline.in(call.maxBackoff);
      } else if (ttls.get(i) == 0) {
        lease.markGone();
      } else {
        lease.renewed(call.sentAt);
      }
      lease.onChange.run();
    }
  }
}
