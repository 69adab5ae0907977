package pawl;

import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;

/** Reads a range in pages, all at one revision. The size of a page sets the next limit. */
final class Pages implements Iterator<Pages.Page> {
  /** Pairs in key order, and the revision at which they were read. */
  record Page(long revision, List<KeyValue> pairs) {
    Snapshot toSnapshot() {
      return Snapshot.of(revision, pairs);
    }
  }

  /** The target size of a page, which must arrive within one attempt. */
  private static final long PAGE_BYTES = 1 << 20;

  private static final long FIRST_PAGE_KEYS = 16;
  private static final long MAX_PAGE_KEYS = 1000;

  private final Transport transport;
  private final Json rest; // the range that has not been read yet
  private long limit = FIRST_PAGE_KEYS;
  private long revision; // 0 requests the latest revision, for the first page.
  private boolean hasNext = true;

  Pages(Transport transport, Json range) {
    this.transport = transport;
    rest = range.copy();
  }

  /** Returns a whole range as one page. It starts again if its revision is compacted. */
  static Page readAll(Transport transport, Json range) {
    while (true) {
      Pages pages = new Pages(transport, range);
      List<KeyValue> pairs = new ArrayList<>();
      try {
        pages.forEachRemaining(page -> pairs.addAll(page.pairs()));
        return new Page(pages.revision, pairs);
      } catch (CompactedException _) {
        // The next read has a newer revision.
      }
    }
  }

  @Override
  public boolean hasNext() {
    return hasNext;
  }

  @Override
  public Page next() {
    if (!hasNext) {
      throw new NoSuchElementException();
    }
    Json page = read();
    List<KeyValue> pairs = KeyValue.allOf(page);
    if (revision == 0) {
      revision = page.revision();
    }
    hasNext = page.flag("more");
    if (!pairs.isEmpty()) {
      rest.with("key", pairs.getLast().key().append('\0'));
    }
    limit = nextLimit(pairs);
    return new Page(revision, pairs);
  }

  /** Makes a call, and halves the limit until the response is small enough. */
  private Json read() {
    while (true) {
      Call call =
          transport.newCall("kv/range", rest.with("limit", limit).with("revision", revision));
      try {
        transport.checkAcceptsWork();
        return transport.call(call);
      } catch (NotAppliedException e) {
        if (call.failedWithCode(Failure.RESOURCE_EXHAUSTED) && limit > 1) {
          limit /= 2;
        } else if (e.is("COMPACTED") && revision != 0) {
          throw new CompactedException(revision);
        } else {
          throw e;
        }
      }
    }
  }

  /** Returns the key limit for the page after this one. The limit grows at most fourfold. */
  private long nextLimit(List<KeyValue> page) {
    long size = 1 + page.stream().mapToLong(KeyValue::size).sum();
    long fitting = limit * PAGE_BYTES / size + 1;
    return Math.min(fitting, Math.min(4 * limit, MAX_PAGE_KEYS));
  }
}
