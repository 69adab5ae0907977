package pawl;

import java.util.Collections;
import java.util.Optional;
import java.util.SortedMap;
import java.util.TreeMap;

/**
 * All keys with a prefix, as they were at one revision. It never changes.
 *
 * @param revision the revision of the store
 * @param entries the pairs by their full keys, including the prefix
 */
public record Snapshot(long revision, SortedMap<Bytes, KeyValue> entries) {
  /** Copies the entries. */
  public Snapshot {
    entries = Collections.unmodifiableSortedMap(new TreeMap<>(entries));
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
