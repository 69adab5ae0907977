package pawl;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The URL of a member, and the last known addresses of its host. */
final class Endpoint {
  private static final Pattern URL =
      Pattern.compile("(?:(https?)://)?([\\w.-]+|\\[[\\w:.%]+])(?::(\\d{1,5}))?/?");

  private static final int DEFAULT_PORT = 2379;

  final boolean usesTls;
  final String host;
  final int port;
  volatile List<InetAddress> addresses = List.of();
  private CompletableFuture<Void> lookup;

  Endpoint(String text, boolean tlsByDefault) {
    Matcher url = URL.matcher(text);
    if (!url.matches()) {
      throw malformed(text);
    }
    String scheme = url.group(1);
    String digits = url.group(3);
    usesTls = scheme == null ? tlsByDefault : scheme.equals("https");
    host = url.group(2);
    port = digits == null ? DEFAULT_PORT : Integer.parseInt(digits);
    if (port == 0 || port > 65535) {
      throw malformed(text);
    }
  }

  private static IllegalArgumentException malformed(String text) {
    return new IllegalArgumentException(
        "invalid endpoint \"" + text + "\": expected [http[s]://]host[:port]");
  }

  /**
   * Refreshes the addresses. A host name is resolved on the executor, because a DNS lookup has no
   * timeout.
   */
  CompletableFuture<Void> lookUp(Executor executor) {
    if (lookup == null || lookup.isDone()) {
      boolean isNumeric = host.matches("[\\d.]+|\\[.*");
      lookup = CompletableFuture.runAsync(this::resolve, isNumeric ? Runnable::run : executor);
    }
    return lookup;
  }

  private void resolve() {
    try {
      addresses = List.of(InetAddress.getAllByName(host));
    } catch (UnknownHostException | OutOfMemoryError _) {
      // The last addresses may still work.
    }
  }

  /** Returns the first lines of a request. */
  String head(String method, String path) {
    return method + " " + path + " HTTP/1.1\r\nHost: " + host + ":" + port + "\r\n";
  }

  @Override
  public String toString() {
    return (usesTls ? "https://" : "http://") + host + ":" + port;
  }
}
