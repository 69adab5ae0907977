package pawl;

import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.TimeUnit;

/**
 * A local copy of all keys with a prefix, which is kept up to date. It never shows part of a
 * transaction, and never goes back to an older revision. While no member responds, it keeps its
 * last state.
 *
 * <p>A view terminates when it or its client is closed, or when it fails with {@link
 * DeniedException} or {@link ClusterIdMismatchException}. It is then no longer current, and {@code
 * awaitChange} throws that error.
 */
public final class View implements AutoCloseable {
  private final Object monitor = new Object();
  private final Watches watches;
  private final Watch watch;
  private Snapshot snapshot;
  private RuntimeException error; // why the view has terminated, or null

  View(Watches watches, Json range) {
    this.watches = watches;
    watch = new Updater(range);
    watches.load(watch);
  }

  /** Returns whether the view is connected to a member, and has caught up with it. */
  public boolean isCurrent() {
    return staleSince().isEmpty();
  }

  /** Returns when the view was last known to be current, or nothing if it is current. */
  public Optional<Instant> staleSince() {
    return watches.staleSince(watch);
  }

  /**
   * Returns the newest state, without a request. Read keys that belong together from one snapshot.
   */
  public Snapshot snapshot() {
    synchronized (monitor) {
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
      while (error == null && snapshot.revision() <= seen.revision() && !deadline.hasPassed()) {
        TimeUnit.NANOSECONDS.timedWait(monitor, deadline.nanosLeft());
      }
      if (error != null) {
        throw error;
      }
      return snapshot;
    }
  }

  /** Stops updating the view. */
  @Override
  public void close() {
    watches.close(watch);
    watch.fail(new NotAppliedException("the view is closed", null));
  }

  private final class Updater extends Watch {
    Updater(Json range) {
      super(range, false);
    }

    @Override
    void fail(PawlException reason) {
      synchronized (monitor) {
        if (error == null) {
          error = reason;
        }
        monitor.notifyAll();
      }
    }

    @Override
    void reset(Snapshot all) {
      synchronized (monitor) {
        snapshot = all;
        monitor.notifyAll();
      }
    }

    @Override
    void apply(long changedAt, List<Update> events) {
      reset(snapshot().after(changedAt, events));
    }
  }
}
