package pawl;

import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Consumer;

/** A watch whose consumers run in the caller's thread. It pauses while they are far behind. */
final class Feed extends Watch {
  private static final long MAX_BACKLOG_BYTES = 4 << 20;

  /** The steps that the caller's thread has yet to run. */
  private final BlockingQueue<Runnable> backlog = new LinkedBlockingQueue<>();

  private final Watches watches;
  private final Consumer<Snapshot> onReset;
  private final Consumer<List<Update>> onEvents;
  private long backlogBytes; // since the backlog was last empty

  /** Creates a feed. If {@code onReset} is null, a missed change is an error. */
  Feed(Watches watches, Json range, Consumer<Snapshot> onReset, Consumer<List<Update>> onEvents) {
    super(range, onReset == null);
    this.watches = watches;
    this.onReset = onReset;
    this.onEvents = onEvents;
  }

  /** Runs until an interrupt, or until the watch or a consumer fails. */
  void run(long after) throws InterruptedException {
    position = after;
    watches.restart(this, Deadline.now());
    try {
      while (true) {
        backlog.take().run();
      }
    } finally {
      watches.close(this);
    }
  }

  @Override
  void reset(Snapshot snapshot) {
    backlog.add(() -> onReset.accept(snapshot));
  }

  @Override
  void apply(long revision, List<Update> events) {
    if (backlog.isEmpty()) {
      backlogBytes = 0;
    }
    events.forEach(event -> backlogBytes += event.kv().size());
    backlog.add(() -> onEvents.accept(events));
    position = revision; // The next step may fail, and these events must not be delivered again.
    if (backlogBytes > MAX_BACKLOG_BYTES && !isPaused) {
      backlog.add(() -> watches.add(this)); // The watch resumes when the consumer has caught up.
      isPaused = true;
    }
  }

  @Override
  void fail(PawlException error) {
    backlog.add(
        () -> {
          throw error;
        });
  }
}
