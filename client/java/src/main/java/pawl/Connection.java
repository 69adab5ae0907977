package pawl;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.nio.ByteBuffer;
import java.nio.channels.SocketChannel;
import java.time.Duration;
import java.util.Map;

/**
 * One connection with HTTP/1.1. Its methods block until it is closed, or the thread is interrupted.
 * The JDK's client does not fit: it tries one address of a name, rejects names such as pawl_1, and
 * cannot drop its idle connections.
 */
final class Connection {
  final Member member;

  private final SocketChannel channel;
  private Socket socket; // that of the channel, or TLS on top of it; null until it is connected
  private ResponseReader response;
  private volatile boolean isDropped;

  Connection(Member member) throws IOException {
    this.member = member;
    channel = SocketChannel.open();
  }

  /** Connects, unless that is done. */
  void connect(Tls tls) throws IOException {
    if (socket == null) {
      Deadline began = Deadline.now();
      channel.socket().connect(member.route.address(), channel.socket().getSoTimeout());
      member.recordConnect(began);
      channel.socket().setTcpNoDelay(true);
      Endpoint endpoint = member.route.endpoint();
      socket = endpoint.usesTls ? tls.secure(channel.socket(), endpoint.host) : channel.socket();
      if (endpoint.usesTls) {
        member.recordArrival();
      }
      response = new ResponseReader(socket.getInputStream(), member::recordArrival);
    }
  }

  /**
   * Connects, and waits for the response to a probe. Behind a load balancer, a {@link Probe} on
   * another connection may reach another member. The client's own CPU time does not count.
   */
  void connectAndProbe(Tls tls) throws IOException {
    try {
      channel.socket().setSoTimeout((int) member.connectLimit().toMillis());
      connect(tls);
      String request = member.route.endpoint().head("GET", "/version") + "\r\n";
      socket.getOutputStream().write(request.getBytes(UTF_8));
      response.readHead();
      response.readBody();
      channel.socket().setSoTimeout(0);
    } catch (SocketTimeoutException e) {
      member.recordMissedProbe();
      close();
      throw e;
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
    return response.readHead();
  }

  /** Returns the reader for the headers and the body of the response to the last request. */
  ResponseReader response() {
    return response;
  }

  /** Makes later reads fail if no byte arrives for this time. A large message may take longer. */
  void setIdleTimeout(Duration limit) throws IOException {
    socket.setSoTimeout((int) limit.toMillis());
  }

  /**
   * Returns whether an idle connection is open, and has received nothing since its last response. A
   * write on a closed one would be uncertain, and surplus bytes would pass for the next response.
   */
  boolean isReusable() {
    try {
      channel.configureBlocking(false);
      boolean isOpenAndQuiet = channel.read(ByteBuffer.allocate(1)) == 0;
      channel.configureBlocking(true);
      boolean willClose = response.header("connection").equalsIgnoreCase("close");
      return isOpenAndQuiet && !willClose && !response.hasSurplus();
    } catch (IOException e) {
      return false;
    }
  }

  /** Returns whether the client has closed the connection, as it does after each time limit. */
  boolean isDropped() {
    return isDropped;
  }

  /** Closes the connection without a wait. Any thread may call it. */
  void close() {
    isDropped = true;
    member.end(this);
    try {
      channel.close();
    } catch (IOException e) {
      // The channel counts as closed anyway.
    }
  }
}
