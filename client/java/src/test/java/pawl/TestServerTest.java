package pawl;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import pawl.testing.TestServer;

/** Starts a test server in another JVM, because Java cannot change its own environment. */
class TestServerTest {
  public static void main(String[] args) throws InterruptedException {
    try (TestServer server = TestServer.start()) {
      server.client().put("k", "v");
    }
  }

  @Test
  void needsOnlyThePromisedLogLineAndIgnoresVariables(@TempDir Path directory) throws Exception {
    String text =
        """
        #!/usr/bin/env bash
        exec "$REAL_PAWLD" "$@" 2> >(grep --line-buffered -E 'ready to serve client requests|in use')
        """;
    Path script = Files.writeString(directory.resolve("pawld"), text);
    assertTrue(script.toFile().setExecutable(true));
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    String classPath = System.getProperty("java.class.path");
    ProcessBuilder builder = new ProcessBuilder(java, "-cp", classPath, getClass().getName());
    builder.environment().put("REAL_PAWLD", System.getenv("PAWLD"));
    builder.environment().put("PAWLD", script.toString());
    builder.environment().put("ETCD_INITIAL_CLUSTER", "other=http://127.0.0.1:1");
    builder.environment().put("PAWL_CONFIG_FILE", "/nonexistent");
    assertEquals(0, builder.redirectError(ProcessBuilder.Redirect.INHERIT).start().waitFor());
  }
}
