package pawl;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static pawl.Programs.pawlctl;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.io.TempDir;
import pawl.junit.PawlExtension;
import pawl.testing.TestServer;

@ExtendWith(PawlExtension.class)
class ConnectTest {
  @Test
  void parsesEndpoints() {
    assertEquals("http://db:2379", new Endpoint("db", false).toString());
    assertEquals("https://[::1]:7", new Endpoint("[::1]:7", true).toString());
    assertEquals("http://db:7", new Endpoint("http://db:7/", true).toString());
    for (String wrong : List.of("", "unix:///run/pawl", "db:0", "db:x", "db/path", "::1")) {
      assertThrows(IllegalArgumentException.class, () -> new Endpoint(wrong, false), wrong);
    }
  }

  @Test
  void logsInWithTheVariablesOfPawlctl(TestServer server) throws Exception {
    Map<String, String> variables =
        Map.of(
            "ETCDCTL_ENDPOINTS",
            server.endpoint(),
            "PAWLCTL_USER",
            "root:a:b",
            "ETCDCTL_USER",
            "nobody:x");
    try (Client client = Pawl.builder().environment(variables).connect();
        Client wrong = server.builder().user("root").password("x").connect()) {
      client.put("k", "while authentication is off");
      pawlctl(server, "user", "add", "root:a:b");
      pawlctl(server, "user", "grant-role", "root", "root");
      pawlctl(server, "auth", "enable");
      client.put("k", "v");
      assertEquals("root", client.history("k").get(0).user());
      assertThrows(DeniedException.class, () -> wrong.put("k", "v"));
      assertThrows(DeniedException.class, () -> server.client().get("k"));
    }
  }

  @Test
  void endpointVariablesMustAgreeUnlessEndpointsAreGiven(TestServer server) throws Exception {
    String url = server.endpoint();
    for (String other : List.of("ETCDCTL_ENDPOINTS", "ETCDCTL_DISCOVERY_SRV")) {
      var builder = Pawl.builder().environment(Map.of("PAWLCTL_ENDPOINTS", "a", other, "b"));
      Exception e = assertThrows(IllegalArgumentException.class, builder::connect);
      assertTrue(e.getMessage().startsWith("PAWLCTL_ENDPOINTS and " + other));
      try (Client client = builder.endpoints(url).connect()) {
        client.put("k", "v");
      }
    }
    for (String[] row : new String[][] {{url, url}, {url, ""}, {"", url}}) {
      var variables = Map.of("PAWLCTL_ENDPOINTS", row[0], "ETCDCTL_ENDPOINTS", row[1]);
      try (Client client = Pawl.builder().environment(variables).connect()) {
        client.put("k", "v");
      }
    }
    assertEquals(5, server.client().history("k").size());
  }

  @Test
  void readsKeysInAllFormats(@TempDir Path directory) throws Exception {
    for (String type : List.of("rsa:2048", "ec -pkeyopt ec_paramgen_curve:P-256")) {
      openssl(directory, "req -x509 -subj /CN=u -nodes -out crt -keyout new -newkey " + type);
      openssl(directory, "pkey -traditional -in new -out old");
      assertFalse(Files.readString(directory.resolve("old")).contains("BEGIN PRIVATE"));
      String cert = directory.resolve("crt").toString();
      assertNotNull(Tls.context(cert, cert, directory.resolve("new").toString(), false));
      assertNotNull(Tls.context(cert, cert, directory.resolve("old").toString(), false));
      Path marked = directory.resolve("marked");
      Files.writeString(marked, "\ufeff" + Files.readString(Path.of(cert)));
      assertNotNull(Tls.context(marked.toString(), null, null, false));
      Exception e =
          assertThrows(IllegalArgumentException.class, () -> Tls.context(cert, cert, cert, false));
      assertTrue(e.getMessage().contains("does not contain an unencrypted PEM private key"));
    }
  }

  @Test
  void readsEveryCaOfAFileThatHasRevocationLists(@TempDir Path directory) throws Exception {
    Files.writeString(directory.resolve("index"), "");
    Files.writeString(directory.resolve("conf"), "[ca]\ndefault_ca=d\n[d]\ndatabase=index\n");
    openssl(directory, "req -x509 -subj /CN=other -nodes -out other -keyout key -newkey ed25519");
    openssl(
        directory,
        "req -x509 -subj /CN=u -nodes -out crt -keyout key -newkey ed25519 -addext subjectAltName=IP:127.0.0.1");
    openssl(
        directory,
        "ca -config conf -gencrl -crldays 1 -md default -cert crt -keyfile key -out crl");
    String cert = directory.resolve("crt").toString();
    var factory =
        Tls.context(null, cert, directory.resolve("key").toString(), false)
            .getServerSocketFactory();
    try (ServerSocket server =
        factory.createServerSocket(0, 9, InetAddress.getByName("127.0.0.1"))) {
      Programs.inThread(
          () -> {
            while (true) {
              Socket accepted = server.accept();
              Programs.inThread(() -> respond(accepted));
            }
          });
      Pawl.Builder builder = Pawl.builder().environment(Map.of()).timeout(Duration.ofMinutes(1));
      builder.endpoints("127.0.0.1:" + server.getLocalPort());
      for (String parts : List.of("crt crl", "crl crt", "other crl crt crl")) {
        try (Client client = builder.ca(join(directory, parts)).connect()) {
          assertTrue(client.get("k").isEmpty());
        }
      }
      assertThrows(IllegalArgumentException.class, builder.ca(join(directory, "crl"))::connect);
    }
  }

  private static Path join(Path directory, String names) throws IOException {
    StringBuilder text = new StringBuilder();
    for (String name : names.split(" ")) {
      text.append(Files.readString(directory.resolve(name)));
    }
    return Files.writeString(directory.resolve("joined"), text);
  }

  @Test
  void verifiesNamesAndChecksHealthWithTls(@TempDir Path directory) throws Exception {
    openssl(
        directory,
        "req -x509 -subj /CN=u -nodes -out crt -keyout key -newkey ed25519"
            + " -addext subjectAltName=DNS:pawl_1,IP:127.0.0.1");
    String cert = directory.resolve("crt").toString();
    String key = directory.resolve("key").toString();
    Tls tls = new Tls(() -> Tls.context(cert, cert, key, false), false);
    InetAddress local = InetAddress.getByName("127.0.0.1");
    var factory = Tls.context(null, cert, key, false).getServerSocketFactory();
    try (ServerSocket server = factory.createServerSocket(0, 9, local);
        ServerSocket unresponsive = new ServerSocket(0, 9, local)) {
      Programs.inThread(
          () -> {
            while (true) {
              Socket accepted = server.accept();
              Programs.inThread(() -> respond(accepted));
            }
          });
      int port = server.getLocalPort();
      tls.secure(new Socket(local, port), "pawl_1").close();
      for (String wrong : List.of("pawl_2", "pawl")) {
        assertThrows(IOException.class, () -> tls.secure(new Socket(local, port), wrong));
        Tls trusting = new Tls(() -> Tls.context(null, null, null, true), true);
        trusting.secure(new Socket(local, port), wrong).close();
      }
      Pawl.Builder builder = Pawl.builder().environment(Map.of()).ca(Path.of(cert));
      builder.endpoints(
          "127.0.0.1:1", "127.0.0.1:" + unresponsive.getLocalPort(), "127.0.0.1:" + port);
      try (Client client = builder.timeout(Duration.ofHours(1)).connect()) {
        assertTrue(client.get("k").isEmpty());
      }
    }
  }

  /** Sends a response that ends with its connection. */
  private static Void respond(Socket socket) throws IOException {
    try (socket) {
      socket.getInputStream().read(new byte[4096]);
      String response = "HTTP/1.0 200 OK\r\n\r\n{\"header\":{\"cluster_id\":\"1\"}}";
      socket.getOutputStream().write(Bytes.of(response).toByteArray());
      return null;
    }
  }

  private static void openssl(Path directory, String arguments) throws Exception {
    ProcessBuilder builder = new ProcessBuilder(("openssl " + arguments).split(" "));
    builder.directory(directory.toFile()).redirectError(ProcessBuilder.Redirect.DISCARD);
    assertEquals(0, builder.start().waitFor(), arguments);
  }

  @Test
  void rejectsMisplacedCredentialsWithoutQuotingThem() {
    for (Pawl.Builder wrong :
        List.of(
            Pawl.builder().endpoints("http://ann:secret@db"),
            Pawl.builder().endpoints("http://ann:secret,more@db"),
            Pawl.builder().user("ann").password("secret\0more"),
            Pawl.builder().user("ann\0more:secret"))) {
      String text = assertThrows(IllegalArgumentException.class, wrong::connect).getMessage();
      assertFalse(text.contains("secret"), text);
    }
  }
}
