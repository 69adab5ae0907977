package pawl;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static pawl.Programs.await;
import static pawl.Programs.pawlctl;

import java.io.File;
import java.lang.reflect.Method;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.io.TempDir;
import pawl.junit.PawlExtension;
import pawl.testing.TestServer;

/** Compiles and runs the examples of README.md. */
@ExtendWith(PawlExtension.class)
class ReadmeTest {
  private static final String CLASS_PATH = System.getProperty("java.class.path");

  @TempDir static Path directory;
  private Process process;

  @BeforeAll
  static void compile() throws Exception {
    List<String> arguments =
        new ArrayList<>(List.of("-Xlint:all,-path", "-Werror", "-cp", CLASS_PATH));
    Pattern example = Pattern.compile("```java\n(.*?public class (\\w+).*?)```", Pattern.DOTALL);
    for (Matcher found = example.matcher(Files.readString(Path.of("README.md"))); found.find(); ) {
      arguments.add(
          Files.writeString(directory.resolve(found.group(2) + ".java"), found.group(1))
              .toString());
    }
    assertEquals(
        0,
        ToolProvider.getSystemJavaCompiler()
            .run(null, null, null, arguments.toArray(String[]::new)));
  }

  private void start(String example, TestServer server) throws Exception {
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    ProcessBuilder builder = new ProcessBuilder(java, "-XX:TieredStopAtLevel=1");
    builder.command().addAll(List.of("-cp", directory + File.pathSeparator + CLASS_PATH, example));
    builder.environment().keySet().removeIf(name -> name.matches("(PAWL|ETCD)CTL_.*"));
    builder.environment().keySet().removeIf(name -> name.startsWith("ETCDCTL_"));
    builder.environment().put("PAWLCTL_ENDPOINTS", server.endpoint());
    process = builder.redirectError(ProcessBuilder.Redirect.INHERIT).start();
  }

  @AfterEach
  void stop() throws InterruptedException {
    if (process != null) {
      process.destroyForcibly().waitFor();
    }
  }

  @Test
  void jobStopsAtABreak(Client client, TestServer server) throws Exception {
    assertTrue(Files.readAllLines(directory.resolve("Report.java")).size() <= 15);
    start("Report", server);
    await(() -> client.get("reports/today").isPresent());
    pawlctl(server, "lock-break", "report", "--reason", "test");
    assertEquals(0, process.waitFor());
  }

  @Test
  void workerFollowsItsConfiguration(Client client, TestServer server) throws Exception {
    start("Worker", server);
    await(() -> client.get("status/greeting").isPresent());
    pawlctl(server, "lock-break", "worker", "--reason", "test");
    client.put("config/greeting", "hi");
    await(() -> client.get("status/greeting").map(KeyValue::text).equals(Optional.of("hi")));
    process.toHandle().destroy(); // SIGTERM
    process.waitFor();
    assertEquals(Optional.empty(), client.leader("worker"));
    assertEquals("stopped", process.inputReader().readLine());
  }

  @Test
  void serviceSeesItselfAndItsPeer(Client client, TestServer server) throws Exception {
    start("Service", server);
    assertEquals("[web/host-1]", process.inputReader().readLine());
    client.register("web/host-2", "10.0.0.2:80");
    assertEquals("[web/host-1, web/host-2]", process.inputReader().readLine());
  }

  @Test
  void transferWritesAndUnlocks(Client client, TestServer server) throws Exception {
    start("Transfer", server);
    assertEquals(0, process.waitFor());
    assertEquals(
        List.of(Bytes.of("accounts/last")),
        client.getPrefix("accounts/").stream().map(KeyValue::key).toList());
  }

  @Test
  void exampleOfATestPasses(Client client, TestServer server) throws Exception {
    try (URLClassLoader loader = new URLClassLoader(new URL[] {directory.toUri().toURL()})) {
      Class<?> example = loader.loadClass("ReportTest");
      Method test = example.getDeclaredMethod("hasOneHolder", Client.class, TestServer.class);
      test.setAccessible(true);
      test.invoke(example.getConstructor().newInstance(), client, server);
      test = example.getDeclaredMethod("lostLockCannotWrite", Client.class);
      test.setAccessible(true);
      test.invoke(example.getConstructor().newInstance(), client);
    }
  }

  @Test
  void readmeHasTheVersionOfTheLibrary() throws Exception {
    String version = System.getProperty("pawl.version");
    assertTrue(Files.readString(Path.of("README.md")).contains("<version>" + version + "<"));
  }
}
