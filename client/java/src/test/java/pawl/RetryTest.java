package pawl;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.DynamicTest.dynamicTest;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;

/** Tests the decisions of the retry loop with a fake server, which responds by a script. */
class RetryTest {
  private static final String HEADER = "\"header\":{\"cluster_id\":\"18446744073709551615\"}";

  private interface Reply {
    void send(HttpExchange exchange) throws IOException;
  }

  private static final Reply OK = exchange -> respond(exchange, 200, "{" + HEADER + "}");
  private static final Reply DROP = HttpExchange::close;
  private static final Reply STALL_IN_BODY = exchange -> exchange.sendResponseHeaders(200, 100);
  private static final Reply NO_LEADER = error(14, "NO_LEADER", "not-applied");
  private static final Reply DENIED = error(7, "PERMISSION_DENIED", "not-applied");
  private static final Reply FENCED = error(9, "FENCED", "failed");
  private static final Reply NO_SESSION = error(9, "SESSION_ENDED", "not-applied");
  private static final Reply EXPIRED = error(16, "INVALID_AUTH_TOKEN", "not-applied");
  private static final Reply RECOVERED = error(9, "CLUSTER_ID_MISMATCH", "not-applied");
  private static final Reply NO_METADATA = error(3, "INVALID_FENCE", "");
  private static final Reply BAD_GATEWAY =
      exchange -> respond(exchange, 502, "<html>\n<p>\n</html>");
  private static final Reply NO_ROUTE = exchange -> respond(exchange, 404, "no route");
  private static final Reply FORBIDDEN = exchange -> respond(exchange, 403, "permission denied");

  private static void respond(HttpExchange exchange, int status, String body) throws IOException {
    exchange.sendResponseHeaders(status, body.length());
    exchange.getResponseBody().write(body.getBytes(UTF_8));
    exchange.close();
  }

  private static Reply error(int code, String name, String outcome) {
    return exchange -> {
      if (!outcome.isEmpty()) {
        exchange.getResponseHeaders().add("Grpc-Metadata-Pawl-Outcome", outcome);
      }
      boolean retry = name.equals("NO_LEADER") || name.equals("NEW_BUSY");
      String body = "{\"name\":\"%s\",\"retry\":%b,\"code\":%d,\"message\":\"a text\"}";
      respond(exchange, code == 16 ? 401 : 400, body.formatted(name, retry, code));
    };
  }

  /** Responds to writes with the replies in their order, and then repeats the last one. */
  private static final class Fake implements AutoCloseable {
    final HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    final List<String> writes = new CopyOnWriteArrayList<>(); // session and sequence, or the path
    final AtomicInteger sessions = new AtomicInteger();
    final AtomicInteger logins = new AtomicInteger();
    volatile Reply open =
        exchange ->
            respond(
                exchange,
                200,
                "{"
                    + HEADER
                    + ",\"lease\":\"1\",\"session\":\"s"
                    + sessions.incrementAndGet()
                    + "\"}");

    Fake(Reply... replies) throws IOException {
      server.createContext(
          "/v3/",
          exchange -> {
            exchange.getRequestBody().readAllBytes();
            String path = exchange.getRequestURI().getPath();
            var headers = exchange.getRequestHeaders();
            if (path.endsWith("/open")) {
              open.send(exchange);
            } else if (path.endsWith("/authenticate")) {
              respond(
                  exchange,
                  200,
                  "{" + HEADER + ",\"token\":\"t" + logins.incrementAndGet() + "\"}");
            } else if (path.matches(".*/kv/(put|txn|deleterange)")) {
              String session = headers.getFirst("pawl-session");
              writes.add(
                  session == null ? path : session + "/" + headers.getFirst("pawl-sequence"));
              replies[Math.min(writes.size(), replies.length) - 1].send(exchange);
            } else {
              OK.send(exchange);
            }
          });
      server.start();
    }

    Pawl.Builder builder() {
      return Pawl.builder().environment(Map.of()).endpoints(endpoint()).user("u:p");
    }

    String endpoint() {
      return "127.0.0.1:" + server.getAddress().getPort();
    }

    @Override
    public void close() {
      server.stop(0);
    }
  }

  /** Returns a test of one put. It must throw exactly this type, or nothing if that is null. */
  private static DynamicTest row(String name, Class<?> expected, Reply... replies) {
    return dynamicTest(
        name,
        () -> {
          try (Fake fake = new Fake(replies);
              Client client = fake.builder().connect()) {
            Class<?> thrown = null;
            try {
              client.put("k", "v");
            } catch (PawlException e) {
              thrown = e.getClass();
            }
            assertEquals(expected, thrown, name);
            assertEquals(List.of("s1/64"), fake.writes.stream().distinct().toList(), name);
            assertEquals(replies.length, fake.writes.size(), name);
          }
        });
  }

  @TestFactory
  Stream<DynamicTest> outcomeOfAWrite() {
    return Stream.of(
        row("no leader at first", null, NO_LEADER, NO_LEADER, OK),
        row("a lost response", null, DROP, OK),
        row("a body that never comes", null, STALL_IN_BODY, OK),
        row("an expired login", null, DROP, EXPIRED, OK),
        row("a rejection", DeniedException.class, NO_LEADER, DENIED),
        row("a rejection after a lost response", MaybeAppliedException.class, DROP, DENIED),
        row(
            "a rejection after an error of a proxy",
            MaybeAppliedException.class,
            BAD_GATEWAY,
            DENIED),
        row("transient errors of a proxy", null, NO_ROUTE, FORBIDDEN, OK),
        row("a recorded error", FencedException.class, DROP, FENCED),
        row(
            "the session ends after a lost response",
            MaybeAppliedException.class,
            DROP,
            NO_SESSION),
        row("new name, retry", DeniedException.class, error(9, "NEW_BUSY", "not-applied"), DENIED),
        row("new name", NotAppliedException.class, error(14, "NEW_REJECTION", "not-applied")),
        row("the response is gone", ResultLostException.class, DROP, error(6, "gone", "applied")),
        row("another cluster", ClusterIdMismatchException.class, RECOVERED),
        row("another cluster after a lost response", MaybeAppliedException.class, DROP, RECOVERED),
        row("a proxy drops the metadata", UnsupportedException.class, NO_METADATA));
  }

  @Test
  void replacesAnEndedSessionAndAnExpiredLogin() throws Exception {
    try (Fake fake = new Fake(NO_SESSION, EXPIRED, OK);
        Client client = fake.builder().connect()) {
      client.put("k", "v");
      client.put("k", "v");
      assertEquals(List.of("s1/64", "s2/64", "s2/64", "s2/128"), fake.writes);
      assertEquals(2, fake.logins.get());
    }
  }

  @Test
  void updateGoesOnIfTheLostResponseWasOfAFailedComparison() throws Exception {
    try (Fake fake = new Fake(error(9, "gone", "comparison-failed"), error(6, "gone", "applied"));
        Client client = fake.builder().connect()) {
      assertEquals("v", client.update("k", _ -> "v"));
      assertEquals(List.of("s1/64", "s1/128"), fake.writes);
    }
  }

  @Test
  void refusedConnectionIsCertain() {
    Pawl.Builder dead = Pawl.builder().environment(Map.of()).endpoints("127.0.0.1:1");
    try (Client client = dead.timeout(Duration.ofMillis(300)).connect()) {
      Call call = client.transport.newCall("pawl/kv/put", new Json());
      call.kind = Call.Kind.SEQUENCED_WRITE;
      assertThrows(UnavailableException.class, () -> client.transport.call(call));
    }
  }

  @Test
  void goesOnAtTheNextEndpoint() throws Exception {
    try (Fake fake = new Fake(OK);
        Client client = fake.builder().endpoints("127.0.0.1:1", fake.endpoint()).connect()) {
      client.put("k", "v");
      assertEquals(1, fake.writes.size());
    }
  }

  @Test
  void sendsAWriteOnceIfTheClusterIsFull() throws Exception {
    try (Fake fake = new Fake(DROP);
        Client client = fake.builder().connect()) {
      fake.open = error(8, "NO_SPACE", "not-applied");
      assertThrows(MaybeAppliedException.class, () -> client.delete("k"));
      assertEquals(List.of("/v3/kv/deleterange"), fake.writes);
    }
  }

  @Test
  void fencedWriteOnAFullClusterUsesTheServiceThatRequiresItsHeaders() throws Exception {
    try (Fake fake = new Fake(OK);
        Client client = fake.builder().connect()) {
      fake.open = error(8, "NO_SPACE", "not-applied");
      client.fenced("l/1", 5).delete("k");
      assertEquals(List.of("/v3/pawl/kv/deleterange"), fake.writes);
    }
  }

  @Test
  void doesNotWriteToEtcd() throws Exception {
    try (Fake fake = new Fake(OK);
        Client client = fake.builder().connect()) {
      fake.open = exchange -> respond(exchange, 404, "{\"code\":5,\"message\":\"Not Found\"}");
      assertThrows(UnsupportedException.class, () -> client.put("k", "v"));
      assertEquals(List.of(), fake.writes);
    }
  }

  @Test
  void renewalDoesNotWaitForTheLoginOfACall() throws Exception {
    try (Fake fake = new Fake(EXPIRED, OK);
        Client client = fake.builder().timeout(Duration.ofHours(1)).connect()) {
      client.get("k");
      var hangs = new CompletableFuture<HttpExchange>();
      String token = "{" + HEADER + ",\"token\":\"t\"}";
      fake.server.createContext(
          "/v3/auth/",
          exchange -> {
            if (!hangs.complete(exchange)) {
              respond(exchange, 200, token);
            }
          });
      var put = CompletableFuture.runAsync(() -> client.put("k", "v"));
      HttpExchange login = hangs.get();
      Call renewal = new Call("pawl/lease/renew", "{}", Duration.ofSeconds(20));
      renewal.isUrgent = true;
      try {
        client.transport.call(renewal);
      } finally {
        respond(login, 200, token);
      }
      put.get();
    }
  }
}
