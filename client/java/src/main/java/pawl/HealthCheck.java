package pawl;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;
import java.nio.channels.UnsupportedAddressTypeException;

/**
 * Checks whether a member is alive, by sending {@code GET /version} or a TLS ClientHello on a new
 * connection. Connecting is not enough, because even a member that hangs accepts connections. No
 * method blocks, so a health check needs no thread.
 */
final class HealthCheck {
  final Member member;
  private final Tls tls;
  private final SocketChannel channel;
  private Deadline sentAt; // null until it is connected

  HealthCheck(Member member, Tls tls) throws IOException {
    this.member = member;
    this.tls = tls;
    channel = SocketChannel.open();
    channel.configureBlocking(false);
  }

  /**
   * Makes as much progress as is possible without blocking. Returns true if a response has arrived.
   * A failure closes the health check.
   */
  boolean advance() {
    try {
      if (sentAt == null) {
        sendIfConnected();
        return false;
      }
      int size = channel.read(ByteBuffer.allocate(1024)); // Unread bytes would cause a reset.
      if (size > 0) {
        member.recordResponse(sentAt);
        return true;
      }
      if (size == 0) {
        return false;
      }
    } catch (IOException | UnsupportedAddressTypeException _) {
      // This is not a liveness signal.
    }
    close();
    return false;
  }

  private void sendIfConnected() throws IOException {
    if (!channel.isConnected() && !channel.isConnectionPending()) {
      channel.connect(member.route.address());
    }
    if (channel.finishConnect()) {
      Endpoint to = member.route.endpoint();
      channel.write(to.usesTls ? tls.hello(to) : UTF_8.encode(to.head("GET", "/version") + "\r\n"));
      sentAt = Deadline.now();
    }
  }

  /** Makes a selector wake up when {@link #advance} has more to do. */
  void register(Selector selector) throws IOException {
    if (isOpen()) {
      int event = sentAt == null ? SelectionKey.OP_CONNECT : SelectionKey.OP_READ;
      channel.register(selector, event, this);
    }
  }

  boolean isOpen() {
    return channel.isOpen();
  }

  void close() {
    try {
      channel.close();
    } catch (IOException _) {
      // The channel counts as closed anyway.
    }
  }
}
