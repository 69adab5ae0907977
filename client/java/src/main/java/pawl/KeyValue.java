package pawl;

import java.util.List;

/**
 * A key with its value.
 *
 * @param key the whole key
 * @param value its value; {@link #text()} returns it as a string
 * @param createRevision the revision at which the key was created
 * @param modRevision the revision of its last put
 * @param version the number of puts since it was created
 * @param lease the lease to which it is attached, or 0
 */
public record KeyValue(
    Bytes key, Bytes value, long createRevision, long modRevision, long version, long lease) {
  static KeyValue from(Json kv) {
    if (!kv.has("key") || !kv.has("mod_revision")) {
      throw kv.malformed("kv", null);
    }
    return new KeyValue(
        kv.bytes("key"),
        kv.bytes("value"),
        kv.number("create_revision"),
        kv.number("mod_revision"),
        kv.number("version"),
        kv.number("lease"));
  }

  static List<KeyValue> allOf(Json range) {
    return range.children("kvs").stream().map(KeyValue::from).toList();
  }

  /** Returns the approximate size of the pair in a message, in bytes. */
  long size() {
    return 100 + (key.size() + (long) value.size()) * 4 / 3;
  }

  /** Returns the value as text. */
  public String text() {
    return value.toString();
  }
}
