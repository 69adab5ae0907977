package pawl;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;
import java.nio.channels.UnsupportedAddressTypeException;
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
  private final Executor lookups;
  private final Deque<Connection> idle = new ConcurrentLinkedDeque<>();
  private final Deque<Connection> reserved = new ConcurrentLinkedDeque<>(); // for urgent calls
  private final AtomicReference<Route> current = new AtomicReference<>(); // null after a failure
  private final ReentrantLock searchLock = new ReentrantLock();
  private Route previous;

  Endpoints(List<Endpoint> all, Tls tls, Executor lookups) {
    this.all = all;
    this.tls = tls;
    this.lookups = lookups;
  }

  /** Sets the route of a call, and returns an idle or new connection for it. */
  Connection take(Call call) throws IOException, InterruptedException {
    call.route = null; // If no socket can be opened, leave() must keep the present member.
    Route route = current.get();
    route = route != null ? route : search(call.attemptDeadline());
    Connection connection = call.kind == Call.Kind.STREAM ? null : reuse(route, call.isUrgent);
    connection = connection != null ? connection : new Connection(route);
    call.route = route;
    return connection;
  }

  private Connection reuse(Route route, boolean isUrgent) {
    while (true) {
      Connection old = (isUrgent && !reserved.isEmpty() ? reserved : idle).poll();
      if (old == null || (old.route.equals(route) && old.isReusable())) {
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

  /** Makes the next attempt search for an address, unless another call has done that already. */
  void leave(Call call) {
    current.compareAndSet(call.route, null);
  }

  private Route search(Deadline deadline) throws IOException, InterruptedException {
    if (!searchLock.tryLock(deadline.nanosLeft(), NANOSECONDS)) {
      throw new IOException("no endpoint responds");
    }
    try {
      if (current.get() == null) {
        List<Route> routes = resolve(deadline.nanosLeft() / 4);
        Collections.rotate(routes, -1 - routes.indexOf(previous));
        boolean needsRace = routes.size() > (previous == null ? MAX_UNPROBED : 1);
        previous = needsRace ? race(routes, deadline) : routes.get(0);
        current.set(previous);
      }
      return previous;
    } finally {
      searchLock.unlock();
    }
  }

  private List<Route> resolve(long nanos) throws IOException, InterruptedException {
    Semaphore done = new Semaphore(0);
    all.forEach(endpoint -> endpoint.lookUp(lookups).thenRun(done::release));
    done.tryAcquire(all.size(), nanos, NANOSECONDS); // A slow lookup serves a later search.
    List<Route> routes = new ArrayList<>();
    for (Endpoint each : all) {
      each.addresses.forEach(
          ip -> routes.add(new Route(each, new InetSocketAddress(ip, each.port))));
    }
    if (routes.isEmpty()) {
      throw new IOException("no host name has an address");
    }
    return routes;
  }

  /**
   * Returns the first route that responds. The probes start in turn, within half of the time. While
   * one of them is silent, those that have failed are repeated.
   */
  private Route race(List<Route> routes, Deadline deadline) throws IOException {
    long stagger = Math.min(MAX_STAGGER_NANOS, deadline.nanosLeft() / 2 / routes.size());
    Map<Route, SocketChannel> probes = new HashMap<>();
    Deadline next = Deadline.now();
    try (Selector selector = Selector.open()) {
      for (int turn = 0; !deadline.hasPassed() && !Thread.currentThread().isInterrupted(); ) {
        probes.values().removeIf(probe -> !probe.isOpen());
        if (probes.isEmpty() && turn >= routes.size()) {
          break;
        } else if (probes.isEmpty() || next.hasPassed()) {
          Route route = routes.get(turn++ % routes.size());
          if (!probes.containsKey(route)) {
            probes.put(route, SocketChannel.open());
            advance(probes.get(route).configureBlocking(false).register(selector, 0, route));
          }
          next = next.min(Deadline.now()).plus(Duration.ofNanos(stagger));
          continue;
        }
        selector.selectedKeys().clear();
        selector.select(Math.max(1, NANOSECONDS.toMillis(next.min(deadline).nanosLeft())));
        for (SelectionKey key : selector.selectedKeys()) {
          if (advance(key)) {
            return (Route) key.attachment();
          }
        }
      }
      throw new IOException("no endpoint responds");
    } finally {
      for (SocketChannel probe : probes.values()) {
        probe.close();
      }
    }
  }

  /** Returns whether a probe has a response. Even a member that hangs accepts connections. */
  private boolean advance(SelectionKey key) throws IOException {
    SocketChannel probe = (SocketChannel) key.channel();
    Route route = (Route) key.attachment();
    try {
      if (!probe.isConnected()) {
        if (probe.isConnectionPending() ? probe.finishConnect() : probe.connect(route.address())) {
          Endpoint to = route.endpoint();
          probe.write(
              to.usesTls ? tls.hello(to) : UTF_8.encode(to.head("GET", "/version") + "\r\n"));
        }
        key.interestOps(probe.isConnected() ? SelectionKey.OP_READ : SelectionKey.OP_CONNECT);
        return false;
      } else if (probe.read(ByteBuffer.allocate(1)) > 0) {
        return true;
      }
    } catch (IOException | UnsupportedAddressTypeException e) {
      // The other probes go on.
    }
    probe.close();
    return false;
  }
}
