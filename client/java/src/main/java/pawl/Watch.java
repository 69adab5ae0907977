package pawl;

import java.time.Instant;
import java.util.List;
import java.util.SortedMap;
import java.util.TreeMap;

/** A key range that {@link Watches} watches. The abstract methods must not block. */
abstract class Watch {
  /** The target size of a page, which must arrive within one attempt. */
  private static final long PAGE_BYTES = 1 << 20;

  private static final long FIRST_PAGE_KEYS = 16;
  private static final long MAX_PAGE_KEYS = 1000;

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
  abstract void apply(long revision, List<Json> events);

  abstract void fail(PawlException error);

  /** Reads a range in pages, all at one revision. The size of a page sets the next limit. */
  static Snapshot read(Transport transport, Json range) {
    SortedMap<Bytes, KeyValue> entries = new TreeMap<>();
    long limit = FIRST_PAGE_KEYS;
    long revision = 0; // 0 requests the latest revision, for the first page.
    while (true) {
      Json request = range.copy().with("limit", limit).with("revision", revision);
      if (!entries.isEmpty()) {
        request.with("key", entries.lastKey().append('\0'));
      }
      Call call = transport.newCall("kv/range", request);
      try {
        Json page = transport.call(call);
        KeyValue.allOf(page).forEach(kv -> entries.put(kv.key(), kv));
        if (revision == 0) {
          revision = page.revision();
        }
        if (!page.flag("more")) {
          return new Snapshot(revision, entries);
        }
        limit = nextLimit(limit, page);
      } catch (NotAppliedException e) {
        if (call.failedWithCode(Failure.RESOURCE_EXHAUSTED) && limit > 1) {
          limit /= 2;
        } else if (e.is("COMPACTED") && revision != 0) {
          entries.clear();
          revision = 0;
        } else {
          throw e;
        }
      }
    }
  }

  /**
   * Returns the key limit for the next page, from the key sizes in this one. The limit grows at
   * most fourfold.
   */
  private static long nextLimit(long limit, Json page) {
    long size = 1 + page.children("kvs").stream().mapToLong(Watch::size).sum();
    long fitting = limit * PAGE_BYTES / size + 1;
    return Math.min(fitting, Math.min(4 * limit, MAX_PAGE_KEYS));
  }

  /** Applies events to a copy of the range. */
  static void update(SortedMap<Bytes, KeyValue> entries, List<Json> events) {
    for (Json event : events) {
      KeyValue kv = KeyValue.from(event.child("kv"));
      if (isDelete(event)) {
        entries.remove(kv.key());
      } else {
        entries.put(kv.key(), kv);
      }
    }
  }

  static boolean isDelete(Json event) {
    return event.text("type").equals("DELETE");
  }

  /** Returns the approximate size of a key-value pair in a message, in bytes. */
  static long size(Json kv) {
    return 100 + kv.text("key").length() + kv.text("value").length();
  }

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
    List<Json> events = message.children("events");
    long[] revisions = events.stream().mapToLong(Watch::revisionOf).toArray();
    int start = 0;
    for (int end = 1; end <= events.size(); end++) {
      long revision = revisions[start];
      boolean isRevisionComplete = end == events.size() || revisions[end] != revision;
      if (isRevisionComplete) {
        apply(revision, events.subList(start, end));
        position = revision;
        start = end;
      }
    }
    advance(position);
  }

  /** Also checks the whole event, because {@link #apply} must not fail halfway. */
  private static long revisionOf(Json event) {
    if (!List.of("", "PUT", "DELETE").contains(event.text("type"))) {
      throw event.malformed("type", null);
    }
    return KeyValue.from(event.child("kv")).modRevision();
  }
}
