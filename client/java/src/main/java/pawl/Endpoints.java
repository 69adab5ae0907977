package pawl;

import static java.util.concurrent.TimeUnit.NANOSECONDS;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.Executor;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.ReentrantLock;

/** Chooses the address to which all calls go, and keeps the idle connections. */
final class Endpoints {
  /** One address of an endpoint. */
  record Route(Endpoint endpoint, InetSocketAddress address) {}

  /**
   * With at most this many addresses, the first call skips health checks and tries the first one.
   */
  private static final int MAX_UNCHECKED = 3;

  /** The maximum delay between the start of one health check and the next. */
  private static final long MAX_STAGGER_NANOS = 250_000_000;

  /**
   * The maximum hedging delay: how much later members that have failed are checked than untried
   * ones.
   */
  private static final long MAX_HEDGING_DELAY_NANOS = 1_000_000_000;

  final List<Endpoint> all;
  final Tls tls;
  private final Background background;
  private final Executor lookups;
  private final Deque<Connection> idle = new ConcurrentLinkedDeque<>();
  // Idle connections for urgent calls.
  private final Deque<Connection> reserved = new ConcurrentLinkedDeque<>();
  private final AtomicReference<Member> current = new AtomicReference<>(); // null after a failure
  private final ReentrantLock searchLock = new ReentrantLock();

  // searchLock guards these two.
  private final Map<Route, Member> members = new HashMap<>(); // from the last search
  private Member previous; // the result of the last search, or null

  private volatile boolean isClosed;

  Endpoints(List<Endpoint> all, Tls tls, Background background) {
    this.all = all;
    this.tls = tls;
    this.background = background;
    lookups = background.growingExecutor("pawl-lookup");
  }

  /** Chooses the member for a call, and returns an idle or new connection to it. */
  Connection take(Call call) throws IOException, InterruptedException {
    call.member = null; // If no socket can be opened, failOver() must keep the current member.
    Member member = current.get();
    if (member == null) {
      member = search(call.attemptDeadline(), call.tried);
    }
    Connection connection = call.kind == Call.Kind.STREAM ? null : reuse(member, call.isUrgent);
    if (connection == null) {
      connection = new Connection(member);
    }
    call.member = member;
    if (!call.tried.add(member)) {
      call.tried.retainAll(Set.of(member)); // A new round begins.
    }
    return connection;
  }

  /** Returns an idle connection to a member, or null. Unusable connections are closed. */
  private Connection reuse(Member member, boolean isUrgent) {
    while (true) {
      Deque<Connection> pool = isUrgent && !reserved.isEmpty() ? reserved : idle;
      Connection old = pool.poll();
      if (old == null) {
        return null;
      }
      if (old.member == member && old.isReusable()) {
        return old;
      }
      old.close();
    }
  }

  void giveBack(Call call, Connection connection) {
    Deque<Connection> pool = call.isUrgent ? reserved : idle;
    pool.push(connection);
  }

  void closeIdle() {
    closeAll(idle);
    closeAll(reserved);
  }

  private static void closeAll(Deque<Connection> pool) {
    for (Connection old = pool.poll(); old != null; old = pool.poll()) {
      old.close();
    }
  }

  void close() {
    isClosed = true;
    closeIdle();
  }

  boolean isClosed() {
    return isClosed;
  }

  /**
   * Makes the next attempt search for another address, unless another call has already failed over.
   */
  void failOver(Member member) {
    current.compareAndSet(member, null);
  }

  /** Chooses the member for all calls. One thread searches, and the others get its result. */
  private Member search(Deadline deadline, Set<Member> tried)
      throws IOException, InterruptedException {
    if (!searchLock.tryLock(deadline.nanosLeft(), NANOSECONDS)) {
      throw new IOException("no endpoint responded");
    }
    try {
      if (current.get() == null) {
        List<Member> order = resolve(deadline.nanosLeft() / 4);
        int untried = sortRoundRobin(order, tried);
        boolean needsRace = order.size() > (previous == null ? MAX_UNCHECKED : 1);
        previous = needsRace ? race(order, untried, deadline) : order.get(0);
        current.set(previous);
      }
      return previous;
    } finally {
      searchLock.unlock();
    }
  }

  /**
   * Rotates the list so that it starts after the previous member, and moves the tried members and
   * then the unresponsive ones to the end. Returns the number of remaining, untried members.
   */
  private int sortRoundRobin(List<Member> order, Set<Member> tried) {
    int first = order.indexOf(previous) + 1; // 0 if that member is not in the list
    Collections.rotate(order, -first);
    List<Member> unresponsive = order.stream().filter(Member::isUnresponsive).toList();
    order.removeAll(unresponsive);
    order.sort(Comparator.comparing(tried::contains));
    int untried = (int) order.stream().filter(member -> !tried.contains(member)).count();
    order.addAll(unresponsive);
    return untried;
  }

  /** Returns a member for each address, waiting at most {@code nanos} for the DNS lookups. */
  private List<Member> resolve(long nanos) throws IOException, InterruptedException {
    Semaphore done = new Semaphore(0);
    all.forEach(endpoint -> endpoint.lookUp(lookups).thenRun(done::release));
    // The result of a slow lookup is used by a later search.
    done.tryAcquire(all.size(), nanos, NANOSECONDS);
    List<Member> found = new ArrayList<>();
    for (Endpoint each : all) {
      for (InetAddress ip : each.addresses) {
        Route route = new Route(each, new InetSocketAddress(ip, each.port));
        found.add(members.computeIfAbsent(route, key -> new Member(key, this, background)));
      }
    }
    if (found.isEmpty()) {
      throw new IOException("cannot resolve the host name of any endpoint");
    }
    members.values().retainAll(found);
    return found;
  }

  /**
   * Returns the first member that responds. The health checks are staggered over half of the
   * remaining time. As long as a health check is unanswered, members whose health checks failed are
   * retried. Untried members start earlier, by the hedging delay; otherwise a nearby member that
   * rejects every call would always win.
   */
  private Member race(List<Member> order, int untried, Deadline deadline) throws IOException {
    long hedgingDelay = Math.min(MAX_HEDGING_DELAY_NANOS, deadline.nanosLeft() / 3);
    long stagger = Math.min(MAX_STAGGER_NANOS, deadline.nanosLeft() / 2 / order.size());
    Map<Member, HealthCheck> healthChecks = new HashMap<>();
    Deadline nextStart = Deadline.now();
    int started = 0;
    try (Selector selector = Selector.open()) {
      while (!deadline.hasPassed() && !Thread.currentThread().isInterrupted()) {
        healthChecks.values().removeIf(healthCheck -> !healthCheck.isOpen());
        boolean haveAllFailed = healthChecks.isEmpty() && started >= order.size();
        if (haveAllFailed) {
          break;
        }
        if (healthChecks.isEmpty() || nextStart.hasPassed()) {
          startHealthCheck(order.get(started % order.size()), healthChecks, selector);
          started++;
          Duration lead = Duration.ofNanos(started == untried ? hedgingDelay : stagger);
          nextStart = nextStart.min(Deadline.now()).plus(lead);
          continue;
        }
        Member winner = awaitResponse(selector, nextStart.min(deadline));
        if (winner != null) {
          return winner;
        }
      }
      throw new IOException("no endpoint responded");
    } finally {
      healthChecks.values().forEach(HealthCheck::close);
    }
  }

  /** Starts a health check for a member, unless one is in flight. */
  private void startHealthCheck(
      Member member, Map<Member, HealthCheck> healthChecks, Selector selector) throws IOException {
    if (!healthChecks.containsKey(member)) {
      HealthCheck healthCheck = new HealthCheck(member, tls);
      healthChecks.put(member, healthCheck);
      healthCheck.advance();
      healthCheck.register(selector);
    }
  }

  /**
   * Waits once for the health checks, and advances them. Returns a member that has responded, or
   * null.
   */
  private static Member awaitResponse(Selector selector, Deadline until) throws IOException {
    selector.selectedKeys().clear();
    // 0 would mean no timeout.
    selector.select(Math.max(1, NANOSECONDS.toMillis(until.nanosLeft())));
    for (SelectionKey key : selector.selectedKeys()) {
      HealthCheck healthCheck = (HealthCheck) key.attachment();
      if (healthCheck.advance()) {
        return healthCheck.member;
      }
      healthCheck.register(selector);
    }
    return null;
  }
}
