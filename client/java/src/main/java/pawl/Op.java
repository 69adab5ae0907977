package pawl;

/** An operation of a transaction. See {@link KeyWriter#txn}. */
public final class Op {
  final Json json;

  Op(String kind, Json request) {
    json = new Json().with(kind, request);
  }

  /** Reads a key. */
  public static Op get(CharSequence key) {
    return new Op("request_range", Json.key(key));
  }

  /** Reads all keys with a prefix. */
  public static Op getPrefix(CharSequence prefix) {
    return new Op("request_range", Json.prefix(prefix));
  }

  /** Sets the value of a key. */
  public static Op put(CharSequence key, CharSequence value) {
    return new Op("request_put", Json.key(key).with("value", Bytes.of(value)));
  }

  /** Deletes a key. */
  public static Op delete(CharSequence key) {
    return new Op("request_delete_range", Json.key(key));
  }

  /** Deletes all keys with a prefix, which must not be empty. */
  public static Op deletePrefix(CharSequence prefix) {
    return new Op("request_delete_range", Json.prefixToDelete(prefix));
  }
}
