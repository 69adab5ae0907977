package pawl;

import java.time.Instant;
import java.util.Optional;

/**
 * A put or a delete in the history of a key.
 *
 * @param revision the revision of the change
 * @param value what was put; empty for a delete
 * @param time when it happened, by the clock of the Raft leader
 * @param user who made it; empty if authentication was off, or a lease expired
 */
public record Change(long revision, Optional<Bytes> value, Instant time, String user) {
  static Change from(Json change) {
    return new Change(
        change.number("revision"),
        change.flag("deleted") ? Optional.empty() : Optional.of(change.child("kv").bytes("value")),
        Instant.ofEpochSecond(change.number("time")),
        change.text("user"));
  }
}
