package pawl;

import java.time.Duration;
import java.time.Instant;
import java.util.ArrayDeque;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.Executor;

/**
 * The single stream that carries all watches: see "Watch" in docs/internals/lock-protocol.md. Its
 * monitor also guards the watches' state.
 *
 * <p>Adding a watch requires a new stream, so a series of additions could starve the existing
 * watches. If a stream is replaced while a watch is behind, the next one is therefore a <i>catch-up
 * stream</i>, which has frequent heartbeats and stays open until no watch is behind.
 */
final class Watches {
  /** The minimum lifetime of a stream, so that many new watches are batched into one new stream. */
  private static final Duration MIN_LIFETIME = Duration.ofMillis(50);

  /** A new stream creates all watches again. This bounds the share of time that is spent on it. */
  private static final Duration LIFETIME_PER_WATCH = Duration.ofNanos(500_000);

  private static final Duration CATCH_UP_HEARTBEAT = Duration.ofMillis(100);

  /** The watch ID in a heartbeat, which applies to all running watches. */
  private static final long ALL_WATCHES = -1;

  /** The prefix of the cancel reason if a permission is missing or a login is invalid. */
  private static final String DENIAL = "rpc error";

  private final Transport transport;
  private final Background background;
  // A separate executor, so that a large read cannot delay re-creating a registered key.
  private final Executor reads;
  private final Map<Long, Watch> byId = new HashMap<>();
  // The IDs that await "created", in request order.
  private final Queue<Long> uncreated = new ArrayDeque<>();
  private long lastId;
  private boolean isStarted;
  private Call call; // the call of the latest stream
  private Deadline openedAt; // when its first message arrived, or null
  private Duration lifetime; // for how long it stays open at least
  private boolean isOutdated; // whether a watch is missing from the stream, or none is left
  private boolean isCatchingUp; // whether it is a catch-up stream

  Watches(Transport transport) {
    this.transport = transport;
    background = transport.background;
    reads = background.serialExecutor("pawl-read");
    transport.ended.thenRun(background.guarded(() -> failAll(transport.ended.join().get())));
  }

  /**
   * Starts or resumes a watch after its position, with a new ID that the current stream does not
   * have.
   */
  synchronized void add(Watch watch) {
    if (transport.ended.isDone()) {
      fail(watch, transport.ended.join().get());
    } else if (transport.isClosed) {
      fail(watch, Transport.closedError());
    } else if (!watch.isClosed) {
      byId.remove(watch.id);
      lastId++;
      watch.id = lastId;
      byId.put(watch.id, watch);
      watch.createdAt = 0;
      watch.isPaused = false;
      isOutdated = true;
      notifyAll();
      replaceIfDue();
      if (!isStarted) {
        transport.repeat("pawl-watch", this::follow);
        isStarted = true;
      }
    }
  }

  /** Reads a watch's keys, and watches them from that revision. */
  void load(Watch watch) {
    Snapshot snapshot = Pages.readAll(transport, watch.range).toSnapshot();
    synchronized (this) {
      if (!watch.isClosed) {
        watch.reset(snapshot);
        watch.position = snapshot.revision();
        watch.confirm();
        add(watch);
      }
    }
  }

  /**
   * Starts a watch in the background, after a read that renews the login or fails with a named
   * error.
   */
  synchronized void restart(Watch watch, Deadline when) {
    markStale(watch);
    background.at(when, () -> reads.execute(background.guarded(() -> repair(watch))));
    watch.isPaused = true;
  }

  private void repair(Watch watch) {
    try {
      if (watch.isClosed) {
        return;
      } else if (watch.needsEachChange) {
        long now = transport.call("kv/range", watch.range.copy().with("limit", 1)).revision();
        // A watch that starts at a future revision would stop the heartbeats of the whole stream.
        watch.position = Math.min(watch.position, now);
        add(watch);
      } else {
        load(watch);
      }
    } catch (PawlException e) {
      if (e.isTransient()) {
        restart(watch, Deadline.in(Transport.RETRY_DELAY));
      } else {
        fail(watch, e);
      }
    } catch (RuntimeException | OutOfMemoryError e) { // The response is malformed or too large.
      Background.warn("failed to read the watched keys; retrying", e);
      restart(watch, Deadline.in(Transport.RETRY_DELAY));
    }
  }

  synchronized void close(Watch watch) {
    markStale(watch);
    watch.isClosed = true;
    if (byId.remove(watch.id) != null) {
      isOutdated |= byId.isEmpty();
      replaceIfDue();
    }
  }

  /** Returns when a watch was last known to be current, or nothing if it is. */
  synchronized Optional<Instant> staleSince(Watch watch) {
    if (watch.confirmedAt.plus(transport.idleTimeout).hasPassed()) {
      markStale(watch);
    }
    return Optional.ofNullable(watch.staleSince);
  }

  private void markStale(Watch watch) {
    if (watch.staleSince == null) {
      watch.staleSince = Instant.now().minusNanos(watch.confirmedAt.nanosAgo());
    }
  }

  private void fail(Watch watch, PawlException error) {
    close(watch);
    watch.fail(error);
  }

  synchronized void failAll(PawlException error) {
    List.copyOf(byId.values()).forEach(watch -> fail(watch, error));
    notifyAll();
  }

  /** Closes a stream that is outdated, or a catch-up stream whose watches have caught up. */
  private synchronized void replaceIfDue() {
    boolean isOldEnough = openedAt != null && openedAt.plus(lifetime).hasPassed();
    if (!isOldEnough || call.isCancelled) {
      return;
    }
    boolean isDue = isCatchingUp ? !hasWatchBehind() : isOutdated;
    if (isDue) {
      isCatchingUp = hasWatchBehind();
      call.cancelStream();
    }
  }

  private boolean hasWatchBehind() {
    return !uncreated.isEmpty() || byId.values().stream().anyMatch(Watch::isBehind);
  }

  /**
   * Closes an outdated stream after one heartbeat interval, so that new watches do not wait forever
   * for one that cannot catch up. That watch has made some progress by then.
   */
  private void replaceIfOverdue() {
    if (isOutdated && openedAt.plus(transport.heartbeat).hasPassed()) {
      call.cancelStream();
    }
  }

  private void follow() throws InterruptedException {
    Call next = awaitRequest();
    boolean isReplaced = false;
    try {
      isReplaced = transport.stream(next, heartbeat(), this::receive);
    } catch (NotAppliedException e) {
      if (!e.isTransient()) {
        failAll(e);
      }
      throw e;
    } finally {
      if (!isReplaced) {
        markAllStale();
      }
    }
  }

  private synchronized void markAllStale() {
    byId.values().forEach(this::markStale);
  }

  private synchronized Duration heartbeat() {
    return isCatchingUp ? CATCH_UP_HEARTBEAT : transport.heartbeat;
  }

  /** Waits until any watch needs a stream, and returns the call that creates all of them. */
  private synchronized Call awaitRequest() throws InterruptedException {
    while (byId.values().stream().allMatch(watch -> watch.isPaused)) {
      transport.checkOpen();
      wait();
    }
    StringBuilder body = new StringBuilder();
    uncreated.clear();
    for (Watch watch : byId.values()) {
      watch.createdAt = 0;
      if (!watch.isPaused) {
        Json create = watch.range.copy().with("start_revision", watch.position + 1);
        body.append(new Json().with("create_request", create.with("watch_id", watch.id)));
        uncreated.add(watch.id);
      }
    }
    isOutdated = false;
    openedAt = null;
    // A new view must not become stale while it waits for the next stream.
    Duration scaled = LIFETIME_PER_WATCH.multipliedBy(uncreated.size());
    lifetime =
        Collections.max(
            List.of(MIN_LIFETIME, Collections.min(List.of(scaled, transport.heartbeat))));
    call = new Call("watch", body.toString(), transport.timeout);
    return call;
  }

  private synchronized void receive(Json message) {
    if (openedAt == null) {
      openedAt = Deadline.now();
      background.at(openedAt.plus(lifetime), this::replaceIfDue);
    }
    // A rejection has no ID, but the responses to create requests arrive in request order.
    long id = message.flag("created") ? uncreated.remove() : message.number("watch_id");
    Watch watch = byId.get(id);
    if (id == ALL_WATCHES) {
      byId.values().forEach(each -> each.advance(message.revision()));
    } else if (watch == null || watch.isPaused) {
      // The watch is closed, or will get this message again.
    } else if (message.flag("canceled")) {
      restartOrFail(watch, message);
    } else {
      watch.receive(message);
    }
    replaceIfDue();
    if (message.has("events")) {
      replaceIfOverdue();
    }
  }

  /** Handles the message with which a member has cancelled a watch. */
  private void restartOrFail(Watch watch, Json end) {
    String reason = end.text("cancel_reason");
    boolean isRejection = end.flag("created") || reason.startsWith(DENIAL);
    if (isRejection || !watch.needsEachChange) {
      restart(watch, Deadline.in(Transport.RETRY_DELAY));
    } else if (end.number("compact_revision") != 0) {
      fail(watch, new CompactedException(watch.position + 1));
    } else {
      fail(watch, new NotAppliedException("the server cancelled the watch: " + reason, null));
    }
  }
}
