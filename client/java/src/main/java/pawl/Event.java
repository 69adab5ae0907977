package pawl;

import java.util.Optional;

/** A put, or a delete, which has no value. The events of a transaction have the same revision. */
public record Event(Bytes key, long revision, Optional<Bytes> value) {
  static Event from(Update event) {
    KeyValue kv = event.kv();
    Optional<Bytes> value = event.isDelete() ? Optional.empty() : Optional.of(kv.value());
    return new Event(kv.key(), kv.modRevision(), value);
  }
}
