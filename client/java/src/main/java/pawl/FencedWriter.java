package pawl;

import java.util.Map;

/** Sends a given fencing token with every write. See {@link Client#fenced}. */
final class FencedWriter extends KeyWriter {
  private final Client client;
  private final Map<String, String> fence;

  FencedWriter(Client client, Bytes key, long token) {
    this.client = client;
    fence = headers(key, token);
  }

  static Map<String, String> headers(Bytes key, long token) {
    return Map.of("pawl-fence-key-bin", key.base64(), "pawl-fence-token", Long.toString(token));
  }

  @Override
  Json write(String method, Json request) {
    client.transport.checkAcceptsWork();
    return client.session.write(method, request, fence);
  }

  @Override
  Client clientForWrite() {
    return client;
  }
}
