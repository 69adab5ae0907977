package pawl;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.function.Function;

/**
 * A message of the JSON API. Bytes are in base64, and a missing field has its default value. A
 * field that cannot be converted throws a {@link PawlException}.
 */
final class Json {
  private static final Map<String, Boolean> FLAGS = Map.of("true", true, "false", false);

  private static final Bytes NO_BYTES = Bytes.of("");

  private final JsonObject object;

  /** Whether this is the response to a write, or a part of one. */
  private final boolean isWriteResponse;

  Json() {
    this(new JsonObject(), false);
  }

  private Json(JsonObject object, boolean isWriteResponse) {
    this.object = object;
    this.isWriteResponse = isWriteResponse;
  }

  static Json parse(String text) throws IOException {
    return parse(text, false);
  }

  static Json parse(String text, boolean isWriteResponse) throws IOException {
    try {
      return new Json(JsonParser.parseString(text).getAsJsonObject(), isWriteResponse);
    } catch (RuntimeException e) {
      throw new IOException("the response is not a JSON object", e);
    }
  }

  /** Returns the fields that select all keys with a prefix. */
  static Json prefix(CharSequence prefix) {
    Bytes start = Bytes.of(prefix);
    return new Json()
        .with("key", start.isEmpty() ? start.append('\0') : start)
        .with("range_end", start.prefixEnd());
  }

  /** Does the same, but rejects the empty prefix, which is usually a missing setting. */
  static Json prefixToDelete(CharSequence prefix) {
    if (Bytes.of(prefix).isEmpty()) {
      throw new IllegalArgumentException(
          "the prefix is empty; to delete all keys, use deleteAll()");
    }
    return prefix(prefix);
  }

  /** Returns the field that selects one key. */
  static Json key(CharSequence key) {
    return new Json().with("key", Bytes.of(key));
  }

  Json with(String name, String value) {
    object.addProperty(name, value);
    return this;
  }

  Json with(String name, Bytes value) {
    return with(name, value.base64());
  }

  Json with(String name, long value) {
    return with(name, Long.toString(value));
  }

  Json with(String name, boolean value) {
    object.addProperty(name, value);
    return this;
  }

  Json with(String name, Json value) {
    object.add(name, value.object);
    return this;
  }

  Json with(String name, List<Json> values) {
    JsonArray array = new JsonArray();
    values.forEach(value -> array.add(value.object));
    object.add(name, array);
    return this;
  }

  Json withNumbers(String name, List<Long> values) {
    JsonArray array = new JsonArray();
    values.forEach(value -> array.add(value.toString()));
    object.add(name, array);
    return this;
  }

  Json copy() {
    return new Json(object.deepCopy(), isWriteResponse);
  }

  boolean has(String name) {
    return object.has(name);
  }

  String text(String name) {
    return field(name, JsonElement::getAsString, "");
  }

  Bytes bytes(String name) {
    return field(name, value -> Bytes.fromBase64(value.getAsString()), NO_BYTES);
  }

  long number(String name) {
    return field(name, JsonElement::getAsLong, 0L);
  }

  boolean flag(String name) {
    return field(name, value -> FLAGS.get(value.toString()).booleanValue(), false);
  }

  Json child(String name) {
    return object.get(name) instanceof JsonObject child
        ? new Json(child, isWriteResponse)
        : new Json();
  }

  List<Json> children(String name) {
    return list(name, element -> new Json(element.getAsJsonObject(), isWriteResponse));
  }

  List<Long> numbers(String name) {
    return list(name, JsonElement::getAsLong);
  }

  private <T> List<T> list(String name, Function<JsonElement, T> convert) {
    return field(
        name, array -> array.getAsJsonArray().asList().stream().map(convert).toList(), List.of());
  }

  private <T> T field(String name, Function<JsonElement, T> convert, T ifMissing) {
    try {
      JsonElement value = object.get(name);
      return value == null ? ifMissing : convert.apply(value);
    } catch (RuntimeException e) {
      throw malformed(name, e);
    }
  }

  PawlException malformed(String name, Exception cause) {
    String text = "malformed field \"" + name + "\" in the response";
    return isWriteResponse
        ? new MaybeAppliedException("the write may have been applied: " + text, cause)
        : new UnavailableException(text, cause);
  }

  /** Returns the revision in the header of a response. */
  long revision() {
    return child("header").number("revision");
  }

  @Override
  public String toString() {
    return object.toString();
  }
}
