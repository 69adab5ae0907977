package pawl;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedInputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.net.ProtocolException;
import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.Map;
import java.util.TreeMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Reads HTTP/1.1 responses (RFC 9112) from one connection: first the head (the status line and
 * headers), and then the body.
 *
 * <p>The bytes may come from any proxy or server. A response that is malformed, incomplete or too
 * large causes an {@link IOException}, after which the connection must be closed.
 */
final class ResponseReader {
  /** The maximum size of a head, and of the lines between two chunks or after the last one. */
  private static final int MAX_FRAMING_BYTES = 64 << 10;

  /**
   * The maximum size of a body, or of one message in a stream. pawl's largest response is 256 MiB
   * before conversion to JSON. Parsing copies the text, so allowing a larger fraction of the heap
   * would exhaust it.
   */
  private static final long MAX_TEXT_BYTES =
      Math.min(1 << 30, Runtime.getRuntime().maxMemory() / 4);

  /** No request asks for another protocol, so the status 101 is an error. */
  private static final Pattern STATUS_LINE =
      Pattern.compile("HTTP/1\\.[01] (?!101)([1-9]\\d\\d)(?: .*)?", Pattern.DOTALL);

  private static final Pattern HEADER = Pattern.compile("([^\\s:]+):(.*)", Pattern.DOTALL);

  // These numbers have no sign, and too few digits to overflow a long.
  private static final Pattern CONTENT_LENGTH = Pattern.compile("(\\d{1,18})");
  private static final Pattern CHUNK_SIZE =
      Pattern.compile("0*(\\p{XDigit}{1,15})[ \t]*(?:;.*)?", Pattern.DOTALL);

  /** A body or a message exceeds {@link #MAX_TEXT_BYTES}. */
  static final class TooLargeException extends IOException {
    private static final long serialVersionUID = 1L;

    private TooLargeException() {
      super(
          "the response exceeds "
              + MAX_TEXT_BYTES
              + " bytes (the limit is 25% of the maximum heap size, up to 1 GiB)");
    }
  }

  /** How the end of the current body is determined. */
  private enum Framing {
    /** It ends after {@code bytesLeft}. */
    LENGTH,
    /** It has chunks, and the size of the first one comes next. */
    FIRST_CHUNK,
    /** The current chunk ends after {@code bytesLeft}, and the size of the next one follows. */
    CHUNK,
    /** It ends with the connection. */
    CLOSE
  }

  private final InputStream in;
  private final Runnable onArrival;
  private final Map<String, String> headers = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);

  /** The bytes of the body that have been received, but not yet returned. */
  private final ByteBuffer unread = ByteBuffer.allocate(16384).limit(0);

  private Framing framing = Framing.LENGTH;
  private long bytesLeft; // never negative
  private int framingBytesLeft; // what remains of MAX_FRAMING_BYTES

  /** Creates a reader. {@code onArrival} runs whenever a part of a body has arrived. */
  ResponseReader(InputStream in, Runnable onArrival) {
    this.in = new BufferedInputStream(in);
    this.onArrival = onArrival;
  }

  /**
   * Reads the head of the next final response, and returns its status. The previous body must have
   * been read. Interim responses are skipped (RFC 9110, section 15.2), but count towards the size
   * of the head.
   */
  int readHead() throws IOException {
    framingBytesLeft = MAX_FRAMING_BYTES;
    int status;
    do {
      status = readStatusAndHeaders();
    } while (status < 200);
    chooseFraming();
    return status;
  }

  private int readStatusAndHeaders() throws IOException {
    int status = Integer.parseInt(match(STATUS_LINE, readLine(), "status line").group(1));
    headers.clear();
    for (String line = readLine(); !line.isEmpty(); line = readLine()) {
      Matcher header = match(HEADER, line, "header");
      // Different values of one header form a list, which is not a valid length or encoding.
      headers.merge(header.group(1), header.group(2).strip(), ResponseReader::joinIfDifferent);
    }
    return status;
  }

  private static String joinIfDifferent(String first, String second) {
    return first.equals(second) ? first : first + ", " + second;
  }

  private void chooseFraming() throws ProtocolException {
    String encoding = headers.get("transfer-encoding");
    String length = headers.get("content-length");
    bytesLeft = 0;
    if (encoding != null) {
      if (!encoding.equalsIgnoreCase("chunked")) {
        throw malformed("Transfer-Encoding");
      }
      framing = Framing.FIRST_CHUNK;
    } else if (length != null) {
      bytesLeft = Long.parseLong(match(CONTENT_LENGTH, length, "Content-Length").group(1));
      framing = Framing.LENGTH;
    } else {
      framing = Framing.CLOSE;
    }
  }

  /** Returns a header of the last response, or an empty string. */
  String header(String name) {
    return headers.getOrDefault(name, "");
  }

  /** Returns the whole body. */
  String readBody() throws IOException {
    return readText(false);
  }

  /** Returns the next line of the body of a stream. At the end of the body the result is empty. */
  String readMessage() throws IOException {
    return readText(true);
  }

  /** Returns whether bytes have arrived after the body. They belong to no request. */
  boolean hasTrailingData() throws IOException {
    return in.available() > 0;
  }

  private String readText(boolean endsAtNewline) throws IOException {
    byte[] text = new byte[0];
    int size = 0;
    boolean isComplete = false;
    while (!isComplete && (unread.hasRemaining() || receive())) {
      int start = unread.position();
      int end = endsAtNewline ? endOfLine() : unread.limit();
      int count = end - start;
      isComplete = endsAtNewline && unread.get(end - 1) == '\n';
      unread.position(end);
      text = withCapacity(text, size + count);
      System.arraycopy(unread.array(), start, text, size, count);
      size += count;
    }
    return new String(text, 0, size, UTF_8);
  }

  /** Returns the position after the first newline in {@code unread}, or else its limit. */
  private int endOfLine() {
    byte[] bytes = unread.array();
    int limit = unread.limit();
    for (int i = unread.position(); i < limit; i++) {
      if (bytes[i] == '\n') {
        return i + 1;
      }
    }
    return limit;
  }

  /**
   * Grows an array to fit the data that has arrived, never to a length that the server announced.
   */
  private static byte[] withCapacity(byte[] text, int needed) throws IOException {
    if (needed > MAX_TEXT_BYTES) {
      throw new TooLargeException();
    }
    if (needed <= text.length) {
      return text;
    }
    long doubled = Math.max(needed, 2L * text.length);
    return Arrays.copyOf(text, (int) Math.min(doubled, MAX_TEXT_BYTES));
  }

  /**
   * Waits for the next part of the body, and puts it in {@code unread}. Returns false at the end of
   * the body.
   */
  private boolean receive() throws IOException {
    boolean isChunked = framing == Framing.FIRST_CHUNK || framing == Framing.CHUNK;
    if (isChunked && bytesLeft == 0) {
      beginChunk();
    }
    if (framing == Framing.CLOSE) {
      return fill(unread.capacity());
    }
    if (bytesLeft == 0) {
      return false;
    }
    if (!fill((int) Math.min(bytesLeft, unread.capacity()))) {
      throw new EOFException("the response is incomplete");
    }
    bytesLeft -= unread.remaining();
    return true;
  }

  /** Receives at least one byte. Returns false if the server has closed the connection. */
  private boolean fill(int maxBytes) throws IOException {
    int size = in.read(unread.array(), 0, maxBytes);
    if (size < 0) {
      return false;
    }
    unread.clear().limit(size);
    onArrival.run();
    return true;
  }

  /** Reads the size of the next chunk. The size 0 ends the body. */
  private void beginChunk() throws IOException {
    framingBytesLeft = MAX_FRAMING_BYTES;
    if (framing == Framing.CHUNK && !readLine().isEmpty()) {
      throw malformed("chunk terminator");
    }
    bytesLeft = Long.parseLong(match(CHUNK_SIZE, readLine(), "chunk size").group(1), 16);
    if (bytesLeft > 0) {
      framing = Framing.CHUNK;
      return;
    }
    framing = Framing.LENGTH;
    while (!readLine().isEmpty()) {
      // Trailers are ignored.
    }
  }

  /** Returns a line that is not a part of the body, without its CR and LF. */
  private String readLine() throws IOException {
    StringBuilder line = new StringBuilder();
    for (int next = readFramingByte(); next != '\n'; next = readFramingByte()) {
      line.append((char) next);
    }
    boolean endsWithCr = !line.isEmpty() && line.charAt(line.length() - 1) == '\r';
    return endsWithCr ? line.substring(0, line.length() - 1) : line.toString();
  }

  private int readFramingByte() throws IOException {
    if (framingBytesLeft == 0) {
      throw new ProtocolException(
          "the HTTP response headers or chunk headers exceed " + MAX_FRAMING_BYTES + " bytes");
    }
    framingBytesLeft--;
    int next = in.read();
    if (next < 0) {
      throw new EOFException("the server closed the connection");
    }
    return next;
  }

  private static Matcher match(Pattern pattern, String text, String part) throws ProtocolException {
    Matcher matcher = pattern.matcher(text);
    if (!matcher.matches()) {
      throw malformed(part);
    }
    return matcher;
  }

  private static ProtocolException malformed(String part) {
    return new ProtocolException("malformed HTTP response: invalid " + part);
  }
}
