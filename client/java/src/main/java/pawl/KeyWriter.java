package pawl;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.function.Function;

/**
 * The write methods of a {@link Client}, a {@link Lock} and {@link Client#fenced}. The last two
 * fence them with their token.
 *
 * <p>A write is never applied twice, even if the library has to retry it on another member. It
 * throws {@link NotAppliedException} or a subtype if nothing was changed, and {@link
 * MaybeAppliedException} if the outcome is still unknown at the timeout. Keys and values are text
 * or {@link Bytes}.
 */
public abstract sealed class KeyWriter permits Client, Lock, FencedWriter {
  KeyWriter() {}

  /** Sends a write. The method is the last part of its path. */
  abstract Json write(String method, Json request);

  /** Returns the client for the calls that prepare a write. A lock that is not held throws. */
  abstract Client clientForWrite();

  /** Sets the value of a key, and returns the revision of the change. */
  public final long put(CharSequence key, CharSequence value) {
    return write("put", Json.key(key).with("value", Bytes.of(value))).revision();
  }

  /**
   * Sets the value of a key that is deleted after the TTL, rounded up to whole seconds, even if
   * this process still runs. A later put replaces or removes the expiry. Returns the revision of
   * the change.
   *
   * @throws IllegalArgumentException if the TTL is not positive
   */
  public final long put(CharSequence key, CharSequence value, Duration ttl) {
    if (ttl.isNegative() || ttl.isZero()) {
      throw new IllegalArgumentException("the TTL must be positive");
    }
    Json request = Json.key(key).with("value", Bytes.of(value));
    // Nothing renews the lease, so it expires even if the put fails.
    Transport transport = clientForWrite().transport;
    transport.checkAcceptsWork();
    Call call = transport.newCall("lease/grant", new Json().with("TTL", Leases.seconds(ttl)));
    // A member revokes such a lease once the key has left it.
    call.headers.put("grpc-metadata-pawl-single-use", "true");
    Json grant = transport.call(call);
    if (grant.number("ID") == 0) {
      throw grant.malformed("ID", null);
    }
    return write("put", request.with("lease", grant.number("ID"))).revision();
  }

  /** Deletes a key, and returns whether it existed. */
  public final boolean delete(CharSequence key) {
    return write("deleterange", Json.key(key)).number("deleted") > 0;
  }

  /**
   * Deletes all keys with a prefix, and returns their number.
   *
   * @throws IllegalArgumentException if the prefix is empty
   */
  public final long deletePrefix(CharSequence prefix) {
    return write("deleterange", Json.prefixToDelete(prefix)).number("deleted");
  }

  /** Deletes every key in the store, and returns their number. */
  public final long deleteAll() {
    return write("deleterange", Json.prefix("")).number("deleted");
  }

  /**
   * Executes {@code then} if all comparisons hold, and else {@code otherwise}, in one atomic step.
   *
   * @throws ResultLostException if the transaction was executed, but its response is lost
   */
  public final TxnResult txn(List<Compare> compare, List<Op> then, List<Op> otherwise) {
    Json request =
        new Json()
            .with("compare", compare.stream().map(condition -> condition.json).toList())
            .with("success", then.stream().map(op -> op.json).toList())
            .with("failure", otherwise.stream().map(op -> op.json).toList());
    Json response = write("txn", request);
    TxnResult result = TxnResult.from(response);
    if (result.results().size() < (result.succeeded() ? then : otherwise).size()) {
      throw response.malformed("responses", null);
    }
    return result;
  }

  /**
   * Replaces the text of a key by the result of a function, atomically, and returns the new text.
   * The function gets the old text, or nothing if the key does not exist. It is called again
   * whenever another client has changed the key meanwhile, so it should have no side effects. The
   * key keeps its lease.
   */
  public final String update(CharSequence key, Function<Optional<String>, String> function) {
    return updateBytes(key, old -> Bytes.of(function.apply(old.map(Bytes::toString)))).toString();
  }

  /** Does the same as {@link #update} for a binary value. */
  public final Bytes updateBytes(CharSequence key, Function<Optional<Bytes>, Bytes> function) {
    Optional<KeyValue> old = clientForWrite().get(key);
    while (true) {
      Bytes value = function.apply(old.map(KeyValue::value));
      Compare unchanged =
          Compare.modRevision(key, Compare.Is.EQUAL, old.map(KeyValue::modRevision).orElse(0L));
      Json put = Json.key(key).with("value", value).with("ignore_lease", old.isPresent());
      try {
        TxnResult result =
            txn(List.of(unchanged), List.of(new Op("request_put", put)), List.of(Op.get(key)));
        if (result.succeeded()) {
          return value;
        }
        old = result.results().get(0).found().stream().findFirst();
      } catch (ResultLostException e) {
        if (e.succeeded()) {
          return value;
        }
        old = clientForWrite().get(key);
      }
    }
  }
}
