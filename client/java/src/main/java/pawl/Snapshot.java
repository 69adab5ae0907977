package pawl;

import java.util.List;
import java.util.Optional;
import java.util.SortedMap;
import java.util.TreeMap;
import org.pcollections.TreePMap;

/**
 * All keys with a prefix, as they were at one revision. It never changes.
 *
 * @param revision the revision of the store
 * @param entries the pairs by their full keys, including the prefix
 */
public record Snapshot(long revision, SortedMap<Bytes, KeyValue> entries) {
  /** Copies the entries, unless they are immutable. */
  public Snapshot {
    entries = persistent(entries);
  }

  static Snapshot of(long revision, List<KeyValue> pairs) {
    SortedMap<Bytes, KeyValue> entries = new TreeMap<>();
    pairs.forEach(kv -> entries.put(kv.key(), kv));
    return new Snapshot(revision, entries);
  }

  private static TreePMap<Bytes, KeyValue> persistent(SortedMap<Bytes, KeyValue> entries) {
    return entries instanceof TreePMap<Bytes, KeyValue> same
        ? same
        : TreePMap.fromSortedMap(entries);
  }

  /** Returns the snapshot after the events of one revision. It shares the unchanged entries. */
  Snapshot after(long changedAt, List<Update> events) {
    TreePMap<Bytes, KeyValue> next = persistent(entries);
    for (Update event : events) {
      KeyValue kv = event.kv();
      next = event.isDelete() ? next.minus(kv.key()) : next.plus(kv.key(), kv);
    }
    return new Snapshot(changedAt, next);
  }

  /** Returns the key-value pair for a full key, including the prefix. */
  public Optional<KeyValue> get(CharSequence key) {
    return Optional.ofNullable(entries.get(Bytes.of(key)));
  }

  /** Returns the value of a full key as text. */
  public Optional<String> text(CharSequence key) {
    return get(key).map(KeyValue::text);
  }
}
