package pawl;

import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;

/**
 * A local copy of all keys with a prefix, which follows their changes. It never shows half a
 * transaction, and never goes back. While no member responds, it keeps its last state.
 *
 * <p>A view ends when it or its client is closed, with {@link DeniedException}, or with {@link
 * OtherClusterException}. Its methods then throw that error.
 */
public final class View implements AutoCloseable {
  private final Object monitor = new Object();
  private final Future<?> watcher;
  private SortedMap<Bytes, KeyValue> entries;
  private long revision;
  private Snapshot snapshot; // a copy of the entries; null until it is asked for
  private RuntimeException error;

  View(Transport transport, Json range) {
    Snapshot first = Watch.read(transport, range);
    Updater updater = new Updater();
    updater.reset(first);
    Watch watch = new Watch(transport, range, first.revision() + 1, updater);
    watcher =
        Background.run(
            () -> {
              try {
                watch.run();
              } catch (InterruptedException e) {
                Thread.currentThread().interrupt(); // The view was closed.
              } catch (RuntimeException e) {
                end(e);
              }
            });
  }

  /**
   * Returns the newest state, without a request. Read keys that belong together from one snapshot.
   */
  public Snapshot snapshot() {
    synchronized (monitor) {
      if (error != null) {
        throw error;
      }
      if (snapshot == null) {
        snapshot = new Snapshot(revision, entries);
      }
      return snapshot;
    }
  }

  /** Waits for a state that is newer than {@code seen}, and returns the newest one. */
  public Snapshot awaitChange(Snapshot seen) throws InterruptedException {
    return awaitChange(seen, ChronoUnit.FOREVER.getDuration());
  }

  /**
   * Waits for a state that is newer than {@code seen}, or for the timeout. Returns the newest one.
   */
  public Snapshot awaitChange(Snapshot seen, Duration timeout) throws InterruptedException {
    Deadline deadline = Deadline.in(timeout);
    synchronized (monitor) {
      while (error == null && revision <= seen.revision() && !deadline.hasPassed()) {
        TimeUnit.NANOSECONDS.timedWait(monitor, deadline.nanosLeft());
      }
      return snapshot();
    }
  }

  /** Stops following the changes. */
  @Override
  public void close() {
    end(new NotAppliedException("the view is closed", null));
    watcher.cancel(true);
  }

  private void end(RuntimeException reason) {
    synchronized (monitor) {
      error = error == null ? reason : error;
      monitor.notifyAll();
    }
  }

  private final class Updater implements Watch.Listener {
    @Override
    public void reset(Snapshot all) {
      synchronized (monitor) {
        entries = new TreeMap<>(all.entries());
        revision = all.revision();
        snapshot = all;
        monitor.notifyAll();
      }
    }

    @Override
    public void apply(long changedAt, List<Json> events) {
      synchronized (monitor) {
        Watch.update(entries, events);
        revision = changedAt;
        snapshot = null;
        monitor.notifyAll();
      }
    }
  }
}
