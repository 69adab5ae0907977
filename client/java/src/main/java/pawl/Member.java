package pawl;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.io.IOException;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

/**
 * One address of an endpoint. It tells an unresponsive member from a busy one, and closes the
 * connections to an unresponsive one: "Failover" in docs/lock-protocol.md. The timer drives its
 * probe.
 *
 * <p>If an attempt waits and nothing arrives for the <i>probe delay</i>, a {@link Probe} is sent. A
 * member that answers it is busy. One that sends nothing within the <i>probe timeout</i> is
 * unresponsive.
 */
final class Member {
  private static final long MIN_PROBE_DELAY_NANOS = MILLISECONDS.toNanos(150);
  private static final long MIN_PROBE_TIMEOUT_NANOS = MILLISECONDS.toNanos(250);
  private static final int MAX_DOUBLINGS = 4;

  /** A probe needs two round trips, because it connects first. The others are a margin. */
  private static final int ROUND_TRIPS_PER_TIMEOUT = 4;

  /** A probe stays open for this many timeouts, because a late response lengthens the timeout. */
  private static final int TIMEOUTS_PER_PROBE = 8;

  /** A slower probe counts as this. */
  private static final long MAX_PROBE_NANOS = MILLISECONDS.toNanos(1500);

  private static final Duration POLL = Duration.ofMillis(10);

  /** The rest of a longer time between two polls does not count, since the client did not run. */
  private static final long MAX_POLL_NANOS = 3 * POLL.toNanos();

  /** A slow probe lengthens the timeout for this long. */
  private static final Duration RECENT = Duration.ofSeconds(10);

  final Endpoints.Route route;
  private final Endpoints endpoints;
  private final Background background;
  private final Set<Connection> waiting = new HashSet<>(); // for a response
  private final Set<Connection> movable = new HashSet<>(); // attempts and streams

  /** When anything last arrived, or when a request began to wait while no other one did. */
  private volatile Deadline quietSince = Deadline.now();

  private volatile boolean isUnresponsive;
  private boolean isWatched; // whether the timer will run watch()
  private int doublings; // of the delay before a probe

  private long roundTripNanos; // It falls at once and rises slowly.
  private boolean hasResponded;
  private long slowestProbeNanos;
  private Deadline slowestProbeUntil = Deadline.now();

  private Probe probe; // the one in flight, or null
  private Deadline probedAt;
  private Deadline polledAt;
  private long probeNanos; // for how long the client has run since probedAt

  Member(Endpoints.Route route, Endpoints endpoints, Background background) {
    this.route = route;
    this.endpoints = endpoints;
    this.background = background;
  }

  /** Returns whether a probe is overdue. That ends with the probe, or when anything arrives. */
  boolean isUnresponsive() {
    return isUnresponsive;
  }

  /** Notes that an attempt waits on a connection, which is closed if the member is unresponsive. */
  synchronized void begin(Connection connection) {
    if (waiting.isEmpty() && probe == null) {
      quietSince = Deadline.now();
    }
    waiting.add(connection);
    movable.add(connection);
    if (!isWatched) {
      background.at(Deadline.in(Duration.ofNanos(MIN_PROBE_DELAY_NANOS)), this::watch);
      isWatched = true;
    }
  }

  /** Keeps a connection to an unresponsive member open, for a write that cannot be retried. */
  synchronized void pin(Connection connection) {
    movable.remove(connection);
  }

  /** Notes that a connection has become an open stream. It does not wait, but it can be moved. */
  synchronized void keepAsStream(Connection connection) {
    waiting.remove(connection);
  }

  /** Notes that a connection is idle or closed. */
  synchronized void end(Connection connection) {
    waiting.remove(connection);
    movable.remove(connection);
  }

  void recordArrival() {
    quietSince = Deadline.now();
    isUnresponsive = false;
  }

  /** Takes the time to connect. A proxy may be nearer than its member, so a response is better. */
  synchronized void recordConnect(Deadline began) {
    if (!hasResponded) {
      roundTripNanos = began.nanosAgo();
    }
  }

  /** Takes the time of a response to a call or to a probe. */
  synchronized void recordResponse(Deadline sentAt) {
    recordArrival();
    long nanos = sentAt.nanosAgo();
    long highest = roundTripNanos * 9 / 8 + MILLISECONDS.toNanos(1);
    roundTripNanos = hasResponded ? Math.min(nanos, highest) : nanos;
    hasResponded = true;
  }

  /** Takes the time of a response to a call. A prompt one shows that the member is not busy. */
  synchronized void recordServed(Deadline sentAt) {
    if (sentAt.nanosAgo() < probeDelayNanos()) {
      doublings = 0;
    }
    recordResponse(sentAt);
  }

  /** Returns the time within which a new connection must respond. */
  synchronized Duration connectLimit() {
    return Duration.ofNanos(probeDelayNanos() + probeTimeoutNanos());
  }

  /** Lengthens the timeout by a quarter, because the member may be slow. */
  synchronized void recordMissedProbe() {
    long longer = probeTimeoutNanos() * 5 / 4;
    recordProbeTime(longer / 2);
  }

  private void recordProbeTime(long nanos) {
    if (nanos >= recentProbeNanos()) {
      slowestProbeNanos = Math.min(nanos, MAX_PROBE_NANOS);
      slowestProbeUntil = Deadline.in(RECENT);
    }
  }

  private long probeDelayNanos() {
    return Math.max(MIN_PROBE_DELAY_NANOS, 2 * roundTripNanos);
  }

  private long recentProbeNanos() {
    return slowestProbeUntil.hasPassed() ? 0 : slowestProbeNanos;
  }

  private long probeTimeoutNanos() {
    long measured = Math.max(2 * recentProbeNanos(), ROUND_TRIPS_PER_TIMEOUT * roundTripNanos);
    return Math.max(MIN_PROBE_TIMEOUT_NANOS, measured);
  }

  private long nanosUntilProbe() {
    return (probeDelayNanos() << doublings) - quietSince.nanosAgo();
  }

  /** Runs in the timer's thread, again and again while a request or a probe waits. */
  private synchronized void watch() {
    boolean isProbeDue = !waiting.isEmpty() && nanosUntilProbe() <= 0;
    if (probe == null && isProbeDue) {
      startProbe();
    }
    if (probe != null) {
      poll();
    }
    if (probe != null) {
      background.at(Deadline.in(POLL), this::watch);
    } else if (!waiting.isEmpty()) {
      // A prompt response may shorten the delay meanwhile.
      long nanos = Math.max(POLL.toNanos(), Math.min(nanosUntilProbe(), MIN_PROBE_DELAY_NANOS));
      background.at(Deadline.in(Duration.ofNanos(nanos)), this::watch);
    } else {
      isWatched = false;
    }
  }

  private void startProbe() {
    probedAt = Deadline.now();
    polledAt = probedAt;
    probeNanos = 0;
    try {
      probe = new Probe(this, endpoints.tls);
    } catch (IOException e) {
      // The process has no descriptor left, which shows nothing about the member.
    }
  }

  /** Advances the probe, and leaves the member if the timeout has passed without any input. */
  private void poll() {
    probeNanos += Math.min(polledAt.nanosAgo(), MAX_POLL_NANOS);
    polledAt = Deadline.now();
    if (probe.advance()) {
      recordProbeTime(probeNanos);
      doublings = Math.min(doublings + 1, MAX_DOUBLINGS);
      endProbe();
    } else if (probeNanos >= probeTimeoutNanos()) {
      boolean hasFailedOver = isUnresponsive; // Newer connections may lead to another member.
      isUnresponsive = quietSince.isBefore(probedAt);
      if (isUnresponsive && !hasFailedOver) {
        recordMissedProbe();
        endpoints.failOver(this);
        List.copyOf(movable).forEach(Connection::close);
      }
      boolean mayStillRespond =
          probe.isOpen() && probeNanos < TIMEOUTS_PER_PROBE * probeTimeoutNanos();
      boolean awaitsLateResponse = isUnresponsive && mayStillRespond && !endpoints.isClosed();
      if (!awaitsLateResponse) {
        endProbe();
      }
    }
  }

  private void endProbe() {
    probe.close();
    probe = null;
    isUnresponsive = false;
  }
}
