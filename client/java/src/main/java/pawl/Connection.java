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
 * One HTTP/1.1 connection. Its blocking methods can be aborted by closing it or by interrupting the
 * thread. The JDK's HTTP client is unsuitable: it tries only one address per host name, rejects
 * names such as pawl_1, and cannot drop its idle connections.
 */
final class Connection {
  final Member member;

  private final SocketChannel channel;
  private Socket socket; // the channel's socket, or TLS on top of it; null until connected
  private ResponseReader response;
  private volatile boolean isDropped;

  Connection(Member member) throws IOException {
    this.member = member;
    channel = SocketChannel.open();
  }

  /** Connects, unless already connected. */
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
   * Connects, and waits for the response to a health check. Behind a load balancer, a {@link
   * HealthCheck} on another connection may reach another member. The client's own CPU time does not
   * count.
   */
  void connectAndCheckHealth(Tls tls) throws IOException {
    try {
      channel.socket().setSoTimeout((int) member.connectLimit().toMillis());
      connect(tls);
      String request = member.route.endpoint().head("GET", "/version") + "\r\n";
      socket.getOutputStream().write(request.getBytes(UTF_8));
      response.readHead();
      response.readBody();
      channel.socket().setSoTimeout(0);
    } catch (SocketTimeoutException e) {
      member.recordMissedHealthCheck();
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
    } catch (IOException _) {
      // A server may reject a large request before receiving all of it, so try to read the
      // response. If there is none, the read fails.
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
   * write on a closed connection would have an unknown outcome, and surplus bytes would be mistaken
   * for the next response.
   */
  boolean isReusable() {
    try {
      channel.configureBlocking(false);
      boolean isOpenAndQuiet = channel.read(ByteBuffer.allocate(1)) == 0;
      channel.configureBlocking(true);
      boolean willClose = response.header("connection").equalsIgnoreCase("close");
      return isOpenAndQuiet && !willClose && !response.hasTrailingData();
    } catch (IOException _) {
      return false;
    }
  }

  /** Returns whether the client has closed the connection, as it does after every timeout. */
  boolean isDropped() {
    return isDropped;
  }

  /** Closes the connection without blocking. Any thread may call this. */
  void close() {
    isDropped = true;
    member.end(this);
    try {
      channel.close();
    } catch (IOException _) {
      // The channel counts as closed anyway.
    }
  }
}
