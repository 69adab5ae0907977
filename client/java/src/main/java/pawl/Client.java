package pawl;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;

/**
 * A connection to one cluster, from {@link Pawl#connect()}. One client serves all threads of a
 * program. Its reads are linearizable. Keys, values and names are text or {@link Bytes}.
 */
public final class Client extends KeyWriter implements AutoCloseable {
  final Transport transport;
  final Leases leases;
  final Subscription subscription;
  final Watches watches;
  final Session session;
  final Locks locks;
  final Map<FencedLock.Owner, FencedLock.Hold> holdsByThread = new ConcurrentHashMap<>();

  Client(Transport transport) {
    this.transport = transport;
    leases = new Leases(transport);
    subscription = new Subscription(leases);
    watches = new Watches(transport);
    session = new Session(leases);
    locks = new Locks(leases, session);
  }

  /** Returns a key with its value, or nothing if it does not exist. */
  public Optional<KeyValue> get(CharSequence key) {
    return KeyValue.allOf(transport.call("kv/range", Json.key(key))).stream().findFirst();
  }

  /** Returns all keys with a prefix, sorted, at a single revision. */
  public List<KeyValue> getPrefix(CharSequence prefix) {
    return List.copyOf(Pages.readAll(transport, Json.prefix(prefix)).pairs());
  }

  /**
   * Returns the keys with a prefix in sorted pages, all at one revision. A page is read only when
   * the loop asks for it. There is at least one, which may be empty. The iterator throws {@link
   * CompactedException} if the revision is compacted before the last page is read.
   */
  public Iterable<Snapshot> getPages(CharSequence prefix) {
    Json range = Json.prefix(prefix);
    return () ->
        new Iterator<>() {
          private final Pages pages = new Pages(transport, range);

          @Override
          public boolean hasNext() {
            return pages.hasNext();
          }

          @Override
          public Snapshot next() {
            return pages.next().toSnapshot();
          }
        };
  }

  /** Returns the changes of a key that are not compacted, the newest first. */
  public List<Change> history(CharSequence key) {
    List<Change> changes = new ArrayList<>();
    Json page;
    do {
      long before = changes.isEmpty() ? 0 : changes.getLast().revision();
      page = transport.call("pawl/history/changes", Json.key(key).with("before", before));
      page.children("changes").forEach(change -> changes.add(Change.from(change)));
    } while (page.flag("more"));
    return List.copyOf(changes);
  }

  /** Reads all keys with a prefix, and keeps a local copy up to date until the view is closed. */
  public View view(CharSequence prefix) {
    return new View(watches, Json.prefix(prefix));
  }

  /**
   * Calls {@code consumer} with every change under a prefix after a revision, exactly once and in
   * order. The consumer runs in the calling thread, until that thread is interrupted or the client
   * is closed.
   *
   * @throws CompactedException if the next change is compacted
   */
  public void changes(CharSequence prefix, long after, Consumer<Event> consumer)
      throws InterruptedException {
    if (after < 0) {
      throw new IllegalArgumentException("the revision must not be negative");
    }
    Consumer<List<Update>> each =
        all -> all.stream().map(Event::from).filter(e -> e.revision() > after).forEach(consumer);
    consume(new Feed(watches, Json.prefix(prefix), null, each), after);
  }

  /** Registers a key with a TTL of 10 s. */
  public Registration register(CharSequence key, CharSequence value) {
    return register(key, value, LockOptions.defaults().ttl());
  }

  /**
   * Writes an ephemeral key, which is deleted when the registration or the client is closed, or one
   * TTL after the process dies.
   */
  public Registration register(CharSequence key, CharSequence value, Duration ttl) {
    LockOptions.checkTtl(ttl);
    return new Registration(this, Bytes.of(key), Bytes.of(value), ttl);
  }

  /**
   * Adds a listener, which receives false when no member has served the client for the call
   * timeout, and true when one does again. After a cluster ID mismatch, it stays at false.
   */
  public void onConnection(Consumer<Boolean> listener) {
    transport.reachable.listen(listener);
  }

  /**
   * Returns a writer that fences every write with a given token, such as the {@code PAWL_LOCK_KEY}
   * and {@code PAWL_FENCING_TOKEN} of a job under {@code pawlctl lock}. A write throws {@link
   * FencedException} unless this key holds its lock with this token. The writer renews nothing.
   *
   * @throws IllegalArgumentException if the key is empty, or the token is below 1
   */
  public KeyWriter fenced(CharSequence key, long token) {
    if (key.isEmpty() || token < 1) {
      throw new IllegalArgumentException("a fence needs a lock key, and a token of at least 1");
    }
    return new FencedWriter(this, Bytes.of(key), token);
  }

  /** Returns the oldest holder of a lock, or nothing if the lock is free. */
  public Optional<LockKey> holder(CharSequence name) {
    return inspect(name, 1).stream().findFirst();
  }

  /** Returns the holders of a lock, and then its waiters in their order. */
  public List<LockKey> queue(CharSequence name) {
    return inspect(name, 0);
  }

  private List<LockKey> inspect(CharSequence name, long limit) {
    Json request = new Json().with("name", Bytes.of(name)).with("limit", limit);
    Json response = transport.call("pawl/lock/inspect", request);
    return response.children("keys").stream().map(LockKey::from).toList();
  }

  /** Waits for an exclusive lock with {@link LockOptions#defaults()}. */
  public Lock lock(CharSequence name) throws InterruptedException {
    return lock(name, LockOptions.defaults());
  }

  /**
   * Waits for a lock, and keeps waiting even if the cluster loses its quorum. The lock is not
   * reentrant: a second call waits for the first to be released, even in the same thread. For a
   * reentrant lock, see {@link #getLock}.
   *
   * @throws NotAcquiredException if the lock was not free within the timeout of the options
   * @throws UnavailableException if no member has queued the request within that timeout
   * @throws InterruptedException after the request has been removed from the queue
   */
  public Lock lock(CharSequence name, LockOptions options) throws InterruptedException {
    return new Waiter(this, name, null, options, true).acquire();
  }

  /** Acquires an exclusive lock if it is free. */
  public Optional<Lock> tryLock(CharSequence name) {
    return tryLock(name, LockOptions.defaults());
  }

  /** Acquires a lock if it is available immediately. The timeout in the options is ignored. */
  public Optional<Lock> tryLock(CharSequence name, LockOptions options) {
    Waiter waiter = new Waiter(this, name, null, options.withTimeout(Duration.ZERO), false);
    try {
      return Optional.of(Background.uninterruptibly(waiter::acquire));
    } catch (NotAcquiredException _) {
      return Optional.empty();
    }
  }

  /**
   * Returns an exclusive lock as a {@link java.util.concurrent.locks.Lock}, without acquiring it.
   */
  public FencedLock getLock(CharSequence name) {
    return getLock(name, LockOptions.defaults());
  }

  /** Returns a lock as a {@link java.util.concurrent.locks.Lock}, without acquiring it. */
  public FencedLock getLock(CharSequence name, LockOptions options) {
    return new FencedLock(this, Bytes.of(name), options);
  }

  /** Campaigns with {@link LockOptions#defaults()}. See the other overload for details. */
  public <E extends Exception> void lead(CharSequence name, CharSequence value, LeaderTask<E> task)
      throws E, InterruptedException {
    lead(name, value, LockOptions.defaults(), task);
  }

  /**
   * Campaigns in an election, and runs a task in a separate thread while this client is the leader.
   * Observers see {@code value} as the leader's value.
   *
   * <p>If the leadership is lost, the task's lock is no longer held and its thread is interrupted.
   * When the task has returned or thrown, the client campaigns again. This method resigns and exits
   * if the task returns or throws while the client is still the leader, or if the client is closed.
   *
   * @param options the TTL, the delay, and the timeout of each campaign
   * @throws E what the task has thrown while it was leading
   * @throws InterruptedException after the task was stopped and has returned
   */
  public <E extends Exception> void lead(
      CharSequence name, CharSequence value, LockOptions options, LeaderTask<E> task)
      throws E, InterruptedException {
    Objects.requireNonNull(value, "value");
    transport.checkAcceptsWork();
    boolean wasStopped = true;
    try {
      while (wasStopped) {
        try (Lock lock = new Waiter(this, name, value, options, true).acquire()) {
          wasStopped = Election.runWhileLeading(this, lock, task);
        }
      }
    } catch (NotAppliedException e) {
      throwUnlessClosed(e);
    }
  }

  /** Returns the leader of an election, or nothing if it has no candidate. */
  public Optional<Leader> leader(CharSequence name) {
    Json response = transport.call("pawl/election/leader", new Json().with("name", Bytes.of(name)));
    return response.has("kv")
        ? Optional.of(Leader.from(KeyValue.from(response.child("kv"))))
        : Optional.empty();
  }

  /**
   * Calls {@code consumer} with the leader of an election, and then whenever there is a new leader
   * or no leader. The consumer runs in the calling thread, until that thread is interrupted or the
   * client is closed.
   */
  public void observe(CharSequence name, Consumer<Optional<Leader>> consumer)
      throws InterruptedException {
    Election.Observer observer = new Election.Observer(name, consumer);
    consume(new Feed(watches, Json.prefix(observer.prefix), observer::reset, observer::apply), 0);
  }

  private void consume(Feed feed, long after) throws InterruptedException {
    transport.checkAcceptsWork();
    try {
      feed.run(after);
    } catch (NotAppliedException e) {
      throwUnlessClosed(e);
    }
  }

  /**
   * Cancels all pending lock requests, closes all registrations and views, and asks the holders of
   * all locks to stop: {@link Lock#isHeld} becomes false, and leader tasks are interrupted. Later
   * calls throw {@link NotAppliedException}. If no member responds, the leases expire.
   *
   * <p>A lock is renewed until the program releases it. This method waits for that for up to the
   * timeout, unless a leader task of this client calls it, and logs the remaining locks as an
   * error. They can still be released afterwards.
   */
  @Override
  public void close() {
    transport.isClosed = true;
    Deadline end = locks.askHoldersToStop();
    watches.failAll(Transport.closedError());
    locks.drain(end, !Election.isTaskOf(this));
  }

  @Override
  Json write(String method, Json request) {
    transport.checkAcceptsWork();
    return session.write(method, request, Map.of());
  }

  @Override
  Client clientForWrite() {
    return this;
  }

  /** Registers a new lock and returns it. If the client has terminated, the lock is released. */
  Lock addLock(Lock lock) {
    locks.add(lock);
    if (transport.isClosed || transport.ended.isDone()) {
      lock.release();
      transport.checkAcceptsWork();
    }
    return lock;
  }

  private void throwUnlessClosed(NotAppliedException error) {
    if (!transport.isClosed) {
      throw error;
    }
  }
}
