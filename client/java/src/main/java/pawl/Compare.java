package pawl;

/** A condition of a transaction. See {@link KeyWriter#txn}. */
public final class Compare {
  /** How a property of the key must relate to the given value. */
  public enum Is {
    /** The property equals the value. */
    EQUAL,
    /** The property differs from the value. */
    NOT_EQUAL,
    /** The property is less than the value. */
    LESS,
    /** The property is greater than the value. */
    GREATER
  }

  final Json json;

  private Compare(Json keyAndValue, String target, Is is) {
    json = keyAndValue.with("target", target).with("result", is.name());
  }

  /** Holds if the key exists. */
  public static Compare exists(CharSequence key) {
    return version(key, Is.GREATER, 0);
  }

  /** Holds if the key does not exist. */
  public static Compare missing(CharSequence key) {
    return version(key, Is.EQUAL, 0);
  }

  /** Compares the value. This never holds if the key does not exist. */
  public static Compare value(CharSequence key, Is is, CharSequence value) {
    return new Compare(Json.key(key).with("value", Bytes.of(value)), "VALUE", is);
  }

  /** Compares {@link KeyValue#version()}, which is 0 if the key does not exist. */
  public static Compare version(CharSequence key, Is is, long version) {
    return new Compare(Json.key(key).with("version", version), "VERSION", is);
  }

  /** Compares {@link KeyValue#createRevision()}, which is 0 if the key does not exist. */
  public static Compare createRevision(CharSequence key, Is is, long revision) {
    return new Compare(Json.key(key).with("create_revision", revision), "CREATE", is);
  }

  /** Compares {@link KeyValue#modRevision()}, which is 0 if the key does not exist. */
  public static Compare modRevision(CharSequence key, Is is, long revision) {
    return new Compare(Json.key(key).with("mod_revision", revision), "MOD", is);
  }
}
