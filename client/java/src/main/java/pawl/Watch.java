package pawl;

import java.time.Instant;
import java.util.List;

/** A key range that {@link Watches} watches. The abstract methods must not block. */
abstract class Watch {
  final Json range;
  final boolean needsEachChange; // If true, a read cannot replace missed changes.
  long id;
  long position; // the revision up to which it has all changes
  long createdAt; // the revision at which the current stream created it, or 0
  Deadline confirmedAt = Deadline.now(); // when it was last known to be current
  Instant staleSince; // null while it is current
  boolean isPaused; // whether it ignores messages until Watches.add() resumes it
  volatile boolean isClosed;

  Watch(Json range, boolean needsEachChange) {
    this.range = range;
    this.needsEachChange = needsEachChange;
  }

  /** Receives all keys, initially or after changes were missed. */
  abstract void reset(Snapshot snapshot);

  /** Receives all events of one revision. */
  abstract void apply(long revision, List<Update> events);

  abstract void fail(PawlException error);

  /** Records that the stream has sent all changes for its running watches up to a revision. */
  void advance(long revision) {
    if (createdAt != 0 && !isPaused) {
      position = Math.max(position, revision);
      if (!isBehind()) {
        confirm();
      }
    }
  }

  /**
   * Returns whether the watch is running, but may still be missing changes from before its stream
   * was opened.
   */
  boolean isBehind() {
    return !isPaused && position < createdAt;
  }

  void confirm() {
    confirmedAt = Deadline.now();
    staleSince = null;
  }

  /** Handles a message for this watch, and applies its events one revision at a time. */
  void receive(Json message) {
    if (message.flag("created")) {
      createdAt = message.revision();
    }
    // All events are decoded first, because apply() must not fail halfway.
    List<Update> events = message.children("events").stream().map(Update::from).toList();
    int start = 0;
    for (int end = 1; end <= events.size(); end++) {
      long revision = events.get(start).revision();
      boolean isRevisionComplete = end == events.size() || events.get(end).revision() != revision;
      if (isRevisionComplete) {
        apply(revision, events.subList(start, end));
        position = revision;
        start = end;
      }
    }
    advance(position);
  }
}
