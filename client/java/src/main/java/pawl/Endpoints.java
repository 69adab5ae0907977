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
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.Executor;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.ReentrantLock;

/** Chooses the address to which all calls go, and keeps the idle connections. */
final class Endpoints {
  record Route(Endpoint endpoint, InetSocketAddress address) {}

  /** With this many addresses, the first call saves the probe and tries the first one. */
  private static final int MAX_UNPROBED = 3;

  private static final long MAX_STAGGER_NANOS = 250_000_000;

  final List<Endpoint> all;
  final Tls tls;
  private final Background background;
  private final Executor lookups;
  private final Deque<Connection> idle = new ConcurrentLinkedDeque<>();
  private final Deque<Connection> reserved = new ConcurrentLinkedDeque<>(); // for urgent calls
  private final AtomicReference<Member> current = new AtomicReference<>(); // null after a failure
  private final ReentrantLock searchLock = new ReentrantLock();
  private final Map<Route, Member> members = new HashMap<>(); // of the last search
  private Member previous;
  private volatile boolean hasChoice;
  private volatile boolean isClosed;

  Endpoints(List<Endpoint> all, Tls tls, Background background) {
    this.all = all;
    this.tls = tls;
    this.background = background;
    lookups = background.new Lane("pawl-lookup", false);
  }

  /** Sets the member of a call, and returns an idle or new connection for it. */
  Connection take(Call call) throws IOException, InterruptedException {
    call.member = null; // If no socket can be opened, leave() must keep the present member.
    Member member = current.get();
    member = member != null ? member : search(call.attemptDeadline());
    Connection connection = call.kind == Call.Kind.STREAM ? null : reuse(member, call.isUrgent);
    connection = connection != null ? connection : new Connection(member);
    call.member = member;
    return connection;
  }

  private Connection reuse(Member member, boolean isUrgent) {
    while (true) {
      Connection old = (isUrgent && !reserved.isEmpty() ? reserved : idle).poll();
      if (old == null || (old.member == member && old.isReusable())) {
        return old;
      }
      old.close();
    }
  }

  void giveBack(Call call, Connection connection) {
    (call.isUrgent ? reserved : idle).push(connection);
  }

  void closeIdle() {
    for (Connection old; (old = idle.poll()) != null || (old = reserved.poll()) != null; ) {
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

  /** Returns whether there is more than one address. Otherwise a probe could change nothing. */
  boolean hasChoice() {
    return hasChoice;
  }

  /** Makes the next attempt search for an address, unless another call has done that already. */
  void leave(Member member) {
    current.compareAndSet(member, null);
  }

  private Member search(Deadline deadline) throws IOException, InterruptedException {
    if (!searchLock.tryLock(deadline.nanosLeft(), NANOSECONDS)) {
      throw new IOException("no endpoint responds");
    }
    try {
      if (current.get() == null) {
        List<Member> order = resolve(deadline.nanosLeft() / 4);
        hasChoice = order.size() > 1;
        Collections.rotate(order, -1 - order.indexOf(previous));
        List<Member> silent = order.stream().filter(Member::isSilent).toList();
        order.removeAll(silent);
        order.addAll(silent);
        boolean needsRace = order.size() > (previous == null ? MAX_UNPROBED : 1);
        previous = needsRace ? race(order, deadline) : order.get(0);
        current.set(previous);
      }
      return previous;
    } finally {
      searchLock.unlock();
    }
  }

  private List<Member> resolve(long nanos) throws IOException, InterruptedException {
    Semaphore done = new Semaphore(0);
    all.forEach(endpoint -> endpoint.lookUp(lookups).thenRun(done::release));
    done.tryAcquire(all.size(), nanos, NANOSECONDS); // A slow lookup serves a later search.
    List<Member> found = new ArrayList<>();
    for (Endpoint each : all) {
      for (InetAddress ip : each.addresses) {
        Route route = new Route(each, new InetSocketAddress(ip, each.port));
        found.add(members.computeIfAbsent(route, key -> new Member(key, this, background)));
      }
    }
    if (found.isEmpty()) {
      throw new IOException("no host name has an address");
    }
    members.values().retainAll(found);
    return found;
  }

  /**
   * Returns the first member that responds. The probes start in turn, within half of the time.
   * While one of them is silent, those that have failed are repeated.
   */
  private Member race(List<Member> order, Deadline deadline) throws IOException {
    long stagger = Math.min(MAX_STAGGER_NANOS, deadline.nanosLeft() / 2 / order.size());
    Map<Member, Probe> probes = new HashMap<>();
    Deadline next = Deadline.now();
    try (Selector selector = Selector.open()) {
      for (int turn = 0; !deadline.hasPassed() && !Thread.currentThread().isInterrupted(); ) {
        probes.values().removeIf(probe -> !probe.isOpen());
        if (probes.isEmpty() && turn >= order.size()) {
          break;
        } else if (probes.isEmpty() || next.hasPassed()) {
          Member member = order.get(turn++ % order.size());
          if (!probes.containsKey(member)) {
            Probe probe = new Probe(member, tls);
            probes.put(member, probe);
            probe.advance();
            probe.register(selector);
          }
          next = next.min(Deadline.now()).plus(Duration.ofNanos(stagger));
          continue;
        }
        selector.selectedKeys().clear();
        selector.select(Math.max(1, NANOSECONDS.toMillis(next.min(deadline).nanosLeft())));
        for (SelectionKey key : selector.selectedKeys()) {
          Probe probe = (Probe) key.attachment();
          if (probe.advance()) {
            return probe.member;
          }
          probe.register(selector);
        }
      }
      throw new IOException("no endpoint responds");
    } finally {
      probes.values().forEach(Probe::close);
    }
  }
}
