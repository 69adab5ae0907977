package pawl;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.io.IOException;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

/**
 * One address of an endpoint. This class distinguishes an unresponsive member from a busy one, and
 * closes the connections to an unresponsive one: see "Failover" in docs/internals/lock-protocol.md.
 * Its health checks run on the timer's thread.
 *
 * <p>If an attempt is pending and nothing arrives for the <i>health check delay</i>, a {@link
 * HealthCheck} is sent. A member that answers it is busy. One that sends nothing within the
 * <i>health check timeout</i> is unresponsive.
 */
final class Member {
  private static final long MIN_HEALTH_CHECK_DELAY_NANOS = MILLISECONDS.toNanos(150);
  private static final long MIN_HEALTH_CHECK_TIMEOUT_NANOS = MILLISECONDS.toNanos(250);
  private static final int MAX_DOUBLINGS = 4;

  /**
   * A health check needs two round trips, because it connects first. The rest is a safety margin.
   */
  private static final int ROUND_TRIPS_PER_TIMEOUT = 4;

  /**
   * A health check stays open for this many timeouts, because a late response lengthens the
   * timeout.
   */
  private static final int TIMEOUTS_PER_HEALTH_CHECK = 8;

  /** A health check's measured time is capped at this value. */
  private static final long MAX_HEALTH_CHECK_NANOS = MILLISECONDS.toNanos(1500);

  private static final Duration POLL = Duration.ofMillis(10);

  /**
   * At most this much time counts between two polls. During any excess, the client was not running.
   */
  private static final long MAX_POLL_NANOS = 3 * POLL.toNanos();

  /** A slow health check lengthens the timeout for this long. */
  private static final Duration RECENT = Duration.ofSeconds(10);

  final Endpoints.Route route;
  private final Endpoints endpoints;
  private final Background background;
  private final Set<Connection> waiting = new HashSet<>(); // connections that await a response
  // Attempts and streams that can fail over.
  private final Set<Connection> movable = new HashSet<>();

  /** When data last arrived, or when a request became pending while no other request was. */
  private volatile Deadline quietSince = Deadline.now();

  private volatile boolean isUnresponsive;
  private boolean isWatched; // whether the timer will run watch()
  private int doublings; // how many times the health check delay has doubled

  private long roundTripNanos; // This estimate falls immediately and rises slowly.
  private boolean hasResponded;
  private long slowestHealthCheckNanos;
  private Deadline slowestHealthCheckUntil = Deadline.now();

  private HealthCheck healthCheck; // the one in flight, or null
  private Deadline checkedAt;
  private Deadline polledAt;
  private long healthCheckNanos; // how long the client has been running since checkedAt

  Member(Endpoints.Route route, Endpoints endpoints, Background background) {
    this.route = route;
    this.endpoints = endpoints;
    this.background = background;
  }

  /**
   * Returns whether a health check is overdue. This is reset when the health check ends or any data
   * arrives.
   */
  boolean isUnresponsive() {
    return isUnresponsive;
  }

  /**
   * Records that an attempt is pending on a connection, which will be closed if the member becomes
   * unresponsive.
   */
  synchronized void begin(Connection connection) {
    if (waiting.isEmpty() && healthCheck == null) {
      quietSince = Deadline.now();
    }
    waiting.add(connection);
    movable.add(connection);
    if (!isWatched) {
      background.at(Deadline.in(Duration.ofNanos(MIN_HEALTH_CHECK_DELAY_NANOS)), this::watch);
      isWatched = true;
    }
  }

  /** Keeps a connection to an unresponsive member open, for a write that cannot be retried. */
  synchronized void pin(Connection connection) {
    movable.remove(connection);
  }

  /**
   * Records that a connection has become an open stream, which is not pending but can fail over.
   */
  synchronized void keepAsStream(Connection connection) {
    waiting.remove(connection);
  }

  /** Records that a connection is idle or closed. */
  synchronized void end(Connection connection) {
    waiting.remove(connection);
    movable.remove(connection);
  }

  void recordArrival() {
    quietSince = Deadline.now();
    isUnresponsive = false;
  }

  /**
   * Records the connection setup time. A response time is preferred, because a proxy may be closer
   * than the member behind it.
   */
  synchronized void recordConnect(Deadline began) {
    if (!hasResponded) {
      roundTripNanos = began.nanosAgo();
    }
  }

  /** Records the response time of a call or a health check. */
  synchronized void recordResponse(Deadline sentAt) {
    recordArrival();
    long nanos = sentAt.nanosAgo();
    long highest = roundTripNanos * 9 / 8 + MILLISECONDS.toNanos(1);
    roundTripNanos = hasResponded ? Math.min(nanos, highest) : nanos;
    hasResponded = true;
  }

  /** Records the response time of a call. A prompt response shows that the member is not busy. */
  synchronized void recordServed(Deadline sentAt) {
    if (sentAt.nanosAgo() < healthCheckDelayNanos()) {
      doublings = 0;
    }
    recordResponse(sentAt);
  }

  /** Returns the time within which a new connection must respond. */
  synchronized Duration connectLimit() {
    return Duration.ofNanos(healthCheckDelayNanos() + healthCheckTimeoutNanos());
  }

  /** Lengthens the timeout by a quarter, because the member may be slow. */
  synchronized void recordMissedHealthCheck() {
    long longer = healthCheckTimeoutNanos() * 5 / 4;
    recordHealthCheckTime(longer / 2);
  }

  private void recordHealthCheckTime(long nanos) {
    if (nanos >= recentHealthCheckNanos()) {
      slowestHealthCheckNanos = Math.min(nanos, MAX_HEALTH_CHECK_NANOS);
      slowestHealthCheckUntil = Deadline.in(RECENT);
    }
  }

  private long healthCheckDelayNanos() {
    return Math.max(MIN_HEALTH_CHECK_DELAY_NANOS, 2 * roundTripNanos);
  }

  private long recentHealthCheckNanos() {
    return slowestHealthCheckUntil.hasPassed() ? 0 : slowestHealthCheckNanos;
  }

  private long healthCheckTimeoutNanos() {
    long measured =
        Math.max(2 * recentHealthCheckNanos(), ROUND_TRIPS_PER_TIMEOUT * roundTripNanos);
    return Math.max(MIN_HEALTH_CHECK_TIMEOUT_NANOS, measured);
  }

  private long nanosUntilHealthCheck() {
    return (healthCheckDelayNanos() << doublings) - quietSince.nanosAgo();
  }

  /** Runs repeatedly in the timer's thread while a request or a health check is pending. */
  private synchronized void watch() {
    boolean isHealthCheckDue = !waiting.isEmpty() && nanosUntilHealthCheck() <= 0;
    if (healthCheck == null && isHealthCheckDue) {
      startHealthCheck();
    }
    if (healthCheck != null) {
      poll();
    }
    if (healthCheck != null) {
      background.at(Deadline.in(POLL), this::watch);
    } else if (!waiting.isEmpty()) {
      // A prompt response may shorten the delay meanwhile.
      long nanos =
          Math.max(POLL.toNanos(), Math.min(nanosUntilHealthCheck(), MIN_HEALTH_CHECK_DELAY_NANOS));
      background.at(Deadline.in(Duration.ofNanos(nanos)), this::watch);
    } else {
      isWatched = false;
    }
  }

  private void startHealthCheck() {
    checkedAt = Deadline.now();
    polledAt = checkedAt;
    healthCheckNanos = 0;
    try {
      healthCheck = new HealthCheck(this, endpoints.tls);
    } catch (IOException _) {
      // The process is out of file descriptors, which says nothing about the member.
    }
  }

  /**
   * Advances the health check, and fails over if the timeout has passed without any data arriving.
   */
  private void poll() {
    healthCheckNanos += Math.min(polledAt.nanosAgo(), MAX_POLL_NANOS);
    polledAt = Deadline.now();
    if (healthCheck.advance()) {
      recordHealthCheckTime(healthCheckNanos);
      doublings = Math.min(doublings + 1, MAX_DOUBLINGS);
      endHealthCheck();
    } else if (healthCheckNanos >= healthCheckTimeoutNanos()) {
      boolean hasFailedOver = isUnresponsive; // Newer connections may lead to another member.
      isUnresponsive = quietSince.isBefore(checkedAt);
      if (isUnresponsive && !hasFailedOver) {
        recordMissedHealthCheck();
        endpoints.failOver(this);
        List.copyOf(movable).forEach(Connection::close);
      }
      boolean mayStillRespond =
          healthCheck.isOpen()
              && healthCheckNanos < TIMEOUTS_PER_HEALTH_CHECK * healthCheckTimeoutNanos();
      boolean awaitsLateResponse = isUnresponsive && mayStillRespond && !endpoints.isClosed();
      if (!awaitsLateResponse) {
        endHealthCheck();
      }
    }
  }

  private void endHealthCheck() {
    healthCheck.close();
    healthCheck = null;
    isUnresponsive = false;
  }
}
