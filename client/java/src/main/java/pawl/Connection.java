package pawl;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedInputStream;
import java.io.ByteArrayOutputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.channels.SocketChannel;
import java.time.Duration;
import java.util.Map;
import java.util.TreeMap;

/**
 * One connection with HTTP/1.1. Its methods block until it is closed, or the thread is interrupted.
 * The JDK's client does not fit: it tries one address of a name, rejects names such as pawl_1, and
 * cannot drop its idle connections.
 */
final class Connection {
  final Member member;

  /** The headers of the last response. */
  final Map<String, String> headers = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);

  private final SocketChannel channel;
  private final ByteBuffer unread = ByteBuffer.allocate(16384).limit(0);
  private Socket socket;
  private InputStream in;
  private boolean hasMoreChunks;
  private long bytesLeft; // of the chunk or body; negative if the body ends with the connection

  Connection(Member member) throws IOException {
    this.member = member;
    channel = SocketChannel.open();
  }

  /** Connects, unless that is done. */
  void connect(Tls tls) throws IOException {
    if (socket == null) {
      Deadline began = Deadline.now();
      channel.socket().connect(member.route.address());
      member.noteConnect(began);
      channel.socket().setTcpNoDelay(true);
      Endpoint endpoint = member.route.endpoint();
      socket = endpoint.usesTls ? tls.secure(channel.socket(), endpoint.host) : channel.socket();
      if (endpoint.usesTls) {
        member.noteArrival();
      }
      in = new BufferedInputStream(socket.getInputStream());
    }
  }

  /** Sends a request, reads the headers of the response, and returns its status. */
  int post(String path, Map<String, String> metadata, String body) throws IOException {
    StringBuilder request = new StringBuilder(member.route.endpoint().head("POST", path));
    metadata.forEach((name, value) -> request.append(name + ": " + value + "\r\n"));
    request.append("Content-Length: " + body.getBytes(UTF_8).length + "\r\n\r\n").append(body);
    try {
      socket.getOutputStream().write(request.toString().getBytes(UTF_8));
    } catch (IOException e) {
      // A server may refuse a large request before its end. Without a response, the read fails.
    }
    String[] status = readProtocolLine().split(" ");
    headers.clear();
    for (String line = readProtocolLine(); line.contains(":"); line = readProtocolLine()) {
      String[] parts = line.split(":", 2);
      headers.put(parts[0], parts[1].strip());
    }
    hasMoreChunks = "chunked".equalsIgnoreCase(headers.get("transfer-encoding"));
    bytesLeft = hasMoreChunks ? 0 : number(headers.getOrDefault("content-length", "-1"), 10);
    return (int) number(status.length > 1 ? status[1] : "", 10);
  }

  /** Makes later reads fail if no byte arrives for this time. A large message may take longer. */
  void limitSilence(Duration limit) throws IOException {
    socket.setSoTimeout((int) limit.toMillis());
  }

  /** Returns the next line of the body, or else all of it. At its end the result is empty. */
  String read(boolean oneLine) throws IOException {
    ByteArrayOutputStream text = new ByteArrayOutputStream();
    boolean isComplete = false;
    while (!isComplete && (unread.hasRemaining() || receive())) {
      int start = unread.position();
      while (unread.hasRemaining() && !isComplete) {
        isComplete = unread.get() == '\n' && oneLine;
      }
      text.write(unread.array(), start, unread.position() - start);
    }
    return text.toString(UTF_8);
  }

  /** Waits for the next part of the body. Returns false at its end. */
  private boolean receive() throws IOException {
    if (bytesLeft == 0 && hasMoreChunks) {
      String line = readProtocolLine(); // An empty line ends the previous chunk.
      bytesLeft = number((line.isEmpty() ? readProtocolLine() : line).split(";", 2)[0], 16);
      hasMoreChunks = bytesLeft > 0;
      while (!hasMoreChunks && !readProtocolLine().isEmpty()) {
        // Trailers are ignored.
      }
    }
    long wanted = bytesLeft < 0 ? unread.capacity() : Math.min(bytesLeft, unread.capacity());
    int size = in.read(unread.array(), 0, (int) wanted);
    if (size < 0 && bytesLeft > 0) {
      throw new EOFException("the response is incomplete");
    }
    if (size > 0) {
      member.noteArrival();
    }
    bytesLeft -= unread.clear().limit(Math.max(0, size)).remaining();
    return size > 0;
  }

  private String readProtocolLine() throws IOException {
    StringBuilder line = new StringBuilder();
    for (int next = in.read(); next != '\n'; next = in.read()) {
      if (next < 0 || line.append((char) next).length() > unread.capacity()) {
        throw new EOFException("the server has closed the connection, or does not speak HTTP");
      }
    }
    return line.toString().strip();
  }

  private static long number(String text, int radix) throws IOException {
    try {
      return Long.parseLong(text, radix);
    } catch (NumberFormatException e) {
      throw new IOException("the response is not valid HTTP", e);
    }
  }

  /** Returns whether an idle connection is open. A write on a closed one would be uncertain. */
  boolean isReusable() {
    try {
      channel.configureBlocking(false);
      int size = channel.read(ByteBuffer.allocate(1));
      channel.configureBlocking(true);
      return size == 0 && !"close".equalsIgnoreCase(headers.get("connection"));
    } catch (IOException e) {
      return false;
    }
  }

  /** Closes the connection without a wait. Any thread may call it. */
  void close() {
    member.end(this);
    try {
      channel.close();
    } catch (IOException e) {
      // The channel counts as closed anyway.
    }
  }
}
