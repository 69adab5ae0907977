package pawl.testing;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Stream;
import pawl.Client;
import pawl.Pawl;

/**
 * A single-member cluster for a test, on a free port and in a temporary directory. The program is
 * {@code $PAWLD}, or else {@code pawld} from the PATH. For JUnit, see {@code pawl.junit}. Both
 * packages are in the jar with the classifier {@code testing}.
 */
public final class TestServer implements AutoCloseable {
  private static final Duration START_TIMEOUT = Duration.ofSeconds(60);
  private static final Duration POLL = Duration.ofMillis(10);
  private static final int PORT_TRIES = 10;
  private static final String READY = "ready to serve client requests"; // in every 1.x version

  private final Path directory;
  private final Thread atExit = new Thread(this::stop);
  private volatile Process process;
  private String endpoint;
  private Client client;

  private TestServer() throws IOException {
    directory = Files.createTempDirectory("pawl-test");
    Runtime.getRuntime().addShutdownHook(atExit);
  }

  /**
   * Starts a server, and waits until it serves.
   *
   * @param flags more flags for pawld; the log level must stay at info or debug
   * @throws UncheckedIOException if it does not start; the message has its log
   */
  public static TestServer start(String... flags) {
    TestServer server = null;
    try {
      server = new TestServer();
      server.launch(List.of(flags));
      return server;
    } catch (IOException e) {
      throw new UncheckedIOException(
          "pawld did not start (add it to PATH, or set PAWLD to its path): " + e.getMessage(), e);
    } finally {
      if (server != null && server.client == null) {
        server.close();
      }
    }
  }

  /** Returns the URL of the server. */
  public String endpoint() {
    return endpoint;
  }

  /** Returns a client of the server, which is closed with it. */
  public Client client() {
    return client;
  }

  /**
   * Returns a builder for more clients of the server. It ignores pawlctl's environment variables.
   */
  public Pawl.Builder builder() {
    return Pawl.builder().environment(Map.of()).endpoints(endpoint);
  }

  /** Closes the client, stops the server, and deletes its data. */
  @Override
  public void close() {
    if (client != null) {
      client.close();
    }
    stop();
    Runtime.getRuntime().removeShutdownHook(atExit);
  }

  /** Starts pawld. If another process has taken the port meanwhile, it tries another one. */
  private void launch(List<String> flags) throws IOException {
    Path log = directory.resolve("log");
    for (int tries = 1; ; tries++) {
      try (ServerSocket socket = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
        endpoint = "http://127.0.0.1:" + socket.getLocalPort();
      }
      List<String> command = new ArrayList<>();
      command.add(System.getenv().getOrDefault("PAWLD", "pawld"));
      command.addAll(
          List.of(
              "--data-dir",
              directory.resolve("data" + tries).toString(),
              "--disk-reserve-bytes",
              "0"));
      command.addAll(
          List.of("--listen-client-urls", endpoint, "--listen-peer-urls", "http://127.0.0.1:0"));
      command.addAll(flags);
      ProcessBuilder builder = new ProcessBuilder(command).redirectErrorStream(true);
      builder.environment().keySet().removeIf(name -> name.matches("(PAWL|ETCD)_.*"));
      process = builder.redirectOutput(log.toFile()).start();
      if (becomesReady(log)) {
        client = builder().connect();
        return;
      }
      if (tries == PORT_TRIES || !Files.readString(log).contains("already in use")) {
        throw new IOException("pawld log:\n" + Files.readString(log));
      }
    }
  }

  /** Waits for the server by reading its log, because another server could respond on the port. */
  private boolean becomesReady(Path log) throws IOException {
    long start = System.nanoTime();
    while (process.isAlive() && System.nanoTime() - start < START_TIMEOUT.toNanos()) {
      if (new String(Files.readAllBytes(log), UTF_8).contains(READY)) {
        return true;
      }
      LockSupport.parkNanos(POLL.toNanos());
    }
    return false;
  }

  private synchronized void stop() {
    if (process != null) {
      process.destroyForcibly().onExit().join(); // Unlike waitFor(), this ignores an interrupt.
    }
    if (Files.exists(directory)) {
      try (Stream<Path> files = Files.walk(directory)) {
        for (Path file : files.sorted(Comparator.reverseOrder()).toList()) {
          Files.delete(file);
        }
      } catch (IOException e) {
        throw new UncheckedIOException(e);
      }
    }
  }
}
