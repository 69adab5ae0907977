package pawl;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.google.gson.JsonParser;
import java.io.File;
import java.lang.module.ModuleFinder;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.spi.ToolProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.io.TempDir;
import org.pcollections.TreePMap;
import pawl.junit.PawlExtension;
import pawl.testing.TestServer;

/** Compiles and runs modular applications with the built jars, and without JUnit. */
@ExtendWith(PawlExtension.class)
class ModuleIT {
  private static final String JAR = System.getProperty("pawl.jar");
  private static final String TESTING_JAR = JAR.replaceFirst("\\.jar$", "-testing.jar");

  /** Each call needs Gson, and a snapshot needs PCollections. */
  private static final String APPLICATION =
      """
      package app;

      import pawl.*;

      class Main {
        void main() throws InterruptedException {
          try (%s; View view = client.view("config/"); Lock lock = client.lock("job")) {
            Snapshot before = view.snapshot();
            lock.put("config/module", Client.class.getModule().getName());
            IO.print(view.awaitChange(before).text("config/module").orElseThrow());
          }
        }
      }
      """;

  @TempDir Path directory;

  private static String jarOf(Class<?> type) throws Exception {
    return Path.of(type.getProtectionDomain().getCodeSource().getLocation().toURI()).toString();
  }

  /** Runs the application, in which {@code resources} must declare the variable {@code client}. */
  private void run(String requires, String resources, String... jars) throws Exception {
    String classes = directory.resolve("classes").toString();
    List<String> modules = new ArrayList<>(List.of(jars));
    modules.addAll(List.of(jarOf(JsonParser.class), jarOf(TreePMap.class)));
    String path = String.join(File.pathSeparator, modules);
    Path module =
        Files.writeString(directory.resolve("module-info.java"), "module app {" + requires + "}");
    Path main = Files.writeString(directory.resolve("Main.java"), APPLICATION.formatted(resources));
    String[] arguments = {"-d", classes, "-p", path, module.toString(), main.toString()};
    assertEquals(
        0, ToolProvider.findFirst("javac").orElseThrow().run(System.out, System.err, arguments));

    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    ProcessBuilder builder =
        new ProcessBuilder(java, "-p", classes + File.pathSeparator + path, "-m", "app/app.Main");
    builder.environment().keySet().removeIf(name -> name.matches("(PAWL|ETCD)CTL_.*"));
    Path output = directory.resolve("output");
    Process process = builder.redirectErrorStream(true).redirectOutput(output.toFile()).start();
    try {
      int status = process.waitFor();
      assertEquals("pawl", Files.readString(output));
      assertEquals(0, status);
    } finally {
      process.destroy();
    }
  }

  private static String clientOf(TestServer server) {
    return "Client client = Pawl.builder().endpoints(\"" + server.endpoint() + "\").connect()";
  }

  /** A transitive dependency could leak into the API. pom.xml explains why JUnit is absent. */
  @Test
  void moduleRequiresNeitherJUnitNorAnythingTransitive() {
    var module = ModuleFinder.of(Path.of(JAR)).find("pawl").orElseThrow().descriptor();
    assertEquals(
        List.of("com.google.gson []", "java.base [MANDATED]", "org.pcollections []"),
        module.requires().stream().sorted().map(r -> r.name() + " " + r.modifiers()).toList());
  }

  @Test
  void applicationRequiresOnlyPawl(TestServer server) throws Exception {
    run("requires pawl;", clientOf(server), JAR);
  }

  @Test
  void applicationMayAlsoRequireTheDependencies(TestServer server) throws Exception {
    run(
        "requires pawl; requires com.google.gson; requires org.pcollections;",
        clientOf(server),
        JAR);
  }

  @Test
  void testServerRunsAsAModuleWithoutJUnit() throws Exception {
    run(
        "requires pawl; requires pawl.testing;",
        "var server = pawl.testing.TestServer.start(); Client client = server.client()",
        JAR,
        TESTING_JAR);
  }
}
