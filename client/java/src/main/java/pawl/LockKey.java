package pawl;

/** A holder or waiter of a lock. In an election, the owner is the candidate's value. */
public record LockKey(long token, String owner, boolean holds) {
  static LockKey from(Json json) {
    return new LockKey(json.number("token"), json.bytes("owner").toString(), json.flag("holds"));
  }
}
