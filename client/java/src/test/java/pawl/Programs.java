package pawl;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import java.util.function.BooleanSupplier;
import pawl.testing.TestServer;

/** What several tests need. JUnit's timeout ends a wait for something that never happens. */
final class Programs {
  private Programs() {}

  /** A task in a thread that the test can interrupt. */
  record Running<T>(Thread thread, FutureTask<T> result) {}

  static <T> Running<T> inThread(Callable<T> task) {
    FutureTask<T> result = new FutureTask<>(task);
    Thread thread = Background.daemon("test", result);
    thread.start();
    return new Running<>(thread, result);
  }

  static void await(BooleanSupplier condition) throws InterruptedException {
    while (!condition.getAsBoolean()) {
      Thread.sleep(10);
    }
  }

  static void pawlctl(TestServer server, String... arguments) throws Exception {
    List<String> all = new ArrayList<>(List.of("--endpoints", server.endpoint()));
    all.addAll(List.of(arguments));
    pawlctl(Path.of("."), all.toArray(String[]::new));
  }

  static void pawlctl(Path directory, String... arguments) throws Exception {
    List<String> command =
        new ArrayList<>(List.of(System.getenv().getOrDefault("PAWLCTL", "pawlctl")));
    command.addAll(List.of(arguments));
    Process process =
        new ProcessBuilder(command).directory(directory.toFile()).redirectErrorStream(true).start();
    String output = new String(process.getInputStream().readAllBytes(), UTF_8);
    assertEquals(0, process.waitFor(), output);
  }
}
