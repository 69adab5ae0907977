package pawl;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Arrays;
import java.util.Base64;

/**
 * An immutable key or value. Each parameter of the type {@link CharSequence} accepts text, which is
 * stored as UTF-8, or a {@code Bytes}, which is stored unchanged. {@link #toString()} returns the
 * text.
 */
public final class Bytes implements CharSequence, Comparable<Bytes> {
  private final byte[] bytes;
  private String text; // decoded at the first use

  private Bytes(byte[] bytes) {
    this.bytes = bytes;
  }

  /** Returns a copy of binary data. */
  public static Bytes of(byte[] bytes) {
    return new Bytes(bytes.clone());
  }

  /** Returns text as UTF-8, or the argument itself if it is a {@code Bytes}. */
  public static Bytes of(CharSequence text) {
    return text instanceof Bytes same ? same : new Bytes(text.toString().getBytes(UTF_8));
  }

  static Bytes fromBase64(String base64) {
    return new Bytes(Base64.getDecoder().decode(base64));
  }

  int size() {
    return bytes.length;
  }

  String base64() {
    return Base64.getEncoder().encodeToString(bytes);
  }

  /** Returns this key with one more byte. */
  Bytes append(char last) {
    byte[] longer = Arrays.copyOf(bytes, bytes.length + 1);
    longer[bytes.length] = (byte) last;
    return new Bytes(longer);
  }

  /** Returns the end of the range of all keys with this prefix. A zero byte means "no end". */
  Bytes prefixEnd() {
    for (int i = bytes.length - 1; i >= 0; i--) {
      if (bytes[i] != (byte) 0xff) {
        byte[] end = Arrays.copyOf(bytes, i + 1);
        end[i]++;
        return new Bytes(end);
      }
    }
    return new Bytes(new byte[1]);
  }

  /** Returns a copy of the bytes. */
  public byte[] toByteArray() {
    return bytes.clone();
  }

  /** Returns the bytes, decoded as UTF-8. */
  @Override
  public String toString() {
    String decoded = text; // Another thread may set the field, so it is read only once.
    if (decoded == null) {
      decoded = new String(bytes, UTF_8);
      text = decoded;
    }
    return decoded;
  }

  /** Returns the length of the text, which may be less than the number of bytes. */
  @Override
  public int length() {
    return toString().length();
  }

  @Override
  public char charAt(int index) {
    return toString().charAt(index);
  }

  @Override
  public CharSequence subSequence(int start, int end) {
    return toString().subSequence(start, end);
  }

  /** Compares unsigned bytes, which is the order of keys in pawl. */
  @Override
  public int compareTo(Bytes other) {
    return Arrays.compareUnsigned(bytes, other.bytes);
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof Bytes that && Arrays.equals(bytes, that.bytes);
  }

  @Override
  public int hashCode() {
    return Arrays.hashCode(bytes);
  }
}
