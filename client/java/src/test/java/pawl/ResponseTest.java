package pawl;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTimeoutPreemptively;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.DynamicTest.dynamicTest;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;
import org.junit.jupiter.api.function.Executable;

/**
 * Sends raw bytes to the parser of HTTP. The client's timeout is an hour, so only the parser can
 * end a call, and the server closes a connection only where a test asks for it.
 */
class ResponseTest {
  private static final String BODY = "{\"header\":{\"cluster_id\":\"1\"},\"text\":\"right\"}";
  private static final String SIZE = Integer.toHexString(BODY.length());
  private static final String OK = "HTTP/1.1 200 OK\r\n";
  private static final String CHUNKED = OK + "Transfer-Encoding: chunked\r\n\r\n";
  private static final String INTERIM = "HTTP/1.1 103 Early Hints\r\nContent-Length: 1\r\n\r\n";
  private static final String LAST_CHUNK = "0\r\n\r\n";
  private static final String LENGTH = "Content-Length: " + BODY.length() + "\r\n";
  private static final String LENGTH_AND_BODY = LENGTH + "\r\n" + BODY;
  private static final String IN_TWO_CHUNKS =
      CHUNKED + chunk(BODY.substring(0, 9)) + chunk(BODY.substring(9)) + "0\r\nA: b\r\n\r\n";

  private interface Reply {
    void send(OutputStream out) throws IOException;
  }

  private final AtomicInteger connections = new AtomicInteger();
  private volatile Reply reply;
  private ServerSocket server;
  private Client client;

  @BeforeEach
  void start() throws IOException {
    server = new ServerSocket(0, 50, InetAddress.getByName("127.0.0.1"));
    Programs.inThread(
        () -> {
          while (true) {
            Socket accepted = server.accept();
            Programs.inThread(() -> serve(accepted));
          }
        });
    client = builder().timeout(Duration.ofHours(1)).connect();
  }

  @AfterEach
  void stop() throws IOException {
    client.close();
    server.close();
  }

  private Pawl.Builder builder() {
    return Pawl.builder().environment(Map.of()).endpoints("127.0.0.1:" + server.getLocalPort());
  }

  /** Responds to each request of a connection, at the empty line that ends its head. */
  private Void serve(Socket socket) throws IOException {
    try (socket) {
      socket.setTcpNoDelay(true);
      var in = new BufferedReader(new InputStreamReader(socket.getInputStream(), ISO_8859_1));
      String first = in.readLine();
      if (first == null || first.startsWith("GET /version")) { // A slow test causes health checks.
        sends(OK + LENGTH_AND_BODY).send(socket.getOutputStream());
        return null;
      }
      connections.incrementAndGet();
      for (String line = in.readLine(); line != null; line = in.readLine()) {
        if (line.isEmpty()) {
          reply.send(socket.getOutputStream());
        }
      }
      return null;
    }
  }

  private static String chunk(String data) {
    return Integer.toHexString(data.length()) + "\r\n" + data + "\r\n";
  }

  private static Reply sends(String text) {
    return out -> out.write(text.getBytes(ISO_8859_1));
  }

  private static Reply sendsAndCloses(String text) {
    return out -> {
      sends(text).send(out);
      out.close();
    };
  }

  /** Returns a reply that repeats a text until the client closes the connection. */
  private static Reply endless(String start, String repeated) {
    byte[] block = repeated.repeat(1 + 8192 / repeated.length()).getBytes(ISO_8859_1);
    return out -> {
      sends(start).send(out);
      while (true) {
        out.write(block);
      }
    };
  }

  /** Returns a write that gets exactly one attempt, so that each reply has one result. */
  private Call newWrite() {
    Call call = new Call("kv/put", "", client.transport.timeout);
    call.kind = Call.Kind.PLAIN_WRITE;
    call.maxBackoff = Duration.ZERO;
    return call;
  }

  private void assertAccepted(Reply next) {
    reply = next;
    assertEquals("right", client.transport.call(newWrite()).text("text"));
  }

  private void assertRejected(Reply next, String name) {
    reply = next;
    Call call = newWrite();
    assertThrows(MaybeAppliedException.class, () -> client.transport.call(call), name);
    assertInstanceOf(IOException.class, call.failure.cause(), name);
  }

  /** JUnit's default timeout does not apply to a dynamic test. */
  private static DynamicTest row(String name, Executable test) {
    return dynamicTest(name, () -> assertTimeoutPreemptively(Duration.ofMinutes(2), test, name));
  }

  private DynamicTest accepted(String name, Reply next) {
    return row(name, () -> assertAccepted(next));
  }

  private DynamicTest rejected(String name, Reply next) {
    return row(name, () -> assertRejected(next, name));
  }

  private DynamicTest rejected(String name, String response) {
    return rejected(name, sends(response));
  }

  @Test
  void interimResponsesShareTheLimitOfTheHead() {
    assertRejected(sends(INTERIM.repeat(2000) + OK + LENGTH_AND_BODY), "many interim responses");
  }

  @TestFactory
  Stream<DynamicTest> validResponseIsAccepted() {
    Reply byteByByte =
        out -> {
          for (byte each : IN_TWO_CHUNKS.getBytes(ISO_8859_1)) {
            out.write(each);
          }
        };
    String padded = "0".repeat(20) + SIZE.toUpperCase() + " ;a=b\r\n";
    return Stream.of(
        accepted("a length", sends(OK + LENGTH_AND_BODY)),
        accepted("the same length twice", sends(OK + LENGTH + LENGTH_AND_BODY)),
        accepted(
            "interim responses", sends(INTERIM + "HTTP/1.1 100\r\n\r\n" + OK + LENGTH_AND_BODY)),
        accepted("no reason", sends("HTTP/1.1 200\r\n" + LENGTH_AND_BODY)),
        accepted("no CR", sends((OK + LENGTH_AND_BODY).replace("\r", ""))),
        accepted("odd headers", sends(OK + "A:\r\nB:\t\205:\377\r\n" + LENGTH_AND_BODY)),
        accepted("chunks and a trailer", sends(IN_TWO_CHUNKS)),
        accepted("single bytes", byteByByte),
        accepted("a padded size", sends(CHUNKED + padded + BODY + "\r\n" + LAST_CHUNK)),
        accepted("many chunks", sends(CHUNKED + chunk(" ").repeat(50_000) + chunk(BODY) + "0\n\n")),
        accepted("a large body", sends(CHUNKED + chunk(" ".repeat(4 << 20) + BODY) + LAST_CHUNK)),
        accepted("an end by a close", sendsAndCloses("HTTP/1.0 200 OK\r\n\r\n" + BODY)));
  }

  @TestFactory
  Stream<DynamicTest> badStatusLineIsRejected() {
    return Stream.of(
            "",
            "HTTP/1.1",
            "HTTP/1.1 OK",
            "HTTP/1.1 +200 OK",
            "HTTP/1.1 -200 OK",
            "HTTP/1.1 0200 OK",
            "HTTP/1.1 4294967496 OK", // It is 200 as an int.
            "HTTP/1.1 99999999999999999999 OK",
            "HTTP/1.1 101 Switching Protocols",
            "HTTP/2 200 OK",
            "RTSP/1.0 200 OK",
            "SSH-2.0-OpenSSH_9.2",
            "\0\377\25\3")
        .map(line -> rejected("status line '" + line + "'", line + "\r\n" + LENGTH_AND_BODY));
  }

  @TestFactory
  Stream<DynamicTest> badHeaderIsRejected() {
    return Stream.of(
        rejected("no colon", OK + "no colon\r\n" + LENGTH_AND_BODY),
        rejected("no colon in the last line", OK + LENGTH + "no colon\r\n" + BODY),
        rejected("only a space", OK + LENGTH + " \r\n" + BODY),
        rejected("no name", OK + ": value\r\n" + LENGTH_AND_BODY),
        rejected("a space before the colon", OK + "Name : value\r\n" + LENGTH_AND_BODY),
        rejected("two lengths", OK + "Content-Length: 1\r\n" + LENGTH_AND_BODY),
        rejected("another encoding", OK + "Transfer-Encoding: gzip\r\n" + LENGTH_AND_BODY));
  }

  @TestFactory
  Stream<DynamicTest> badContentLengthIsRejected() {
    return Stream.of("", "x", "-1", "-2", "+" + BODY.length(), "0x2c", "4 4", "9".repeat(19))
        .map(n -> rejected("length '" + n + "'", OK + "Content-Length: " + n + "\r\n\r\n" + BODY));
  }

  @TestFactory
  Stream<DynamicTest> badChunkSizeIsRejected() {
    String rest = "\r\n" + BODY + "\r\n" + LAST_CHUNK;
    return Stream.of(
            "",
            "g",
            ";a",
            "-1",
            "-" + SIZE,
            "+" + SIZE,
            "0x" + SIZE,
            "\r\n" + SIZE,
            "8000000000000000",
            "100000000000000" + SIZE, // It is the right size as a long.
            "2") // The chunk is longer.
        .map(size -> rejected("chunk size '" + size + "'", CHUNKED + size + rest));
  }

  @TestFactory
  Stream<DynamicTest> badBodyIsRejected() {
    String hugeLength = "Content-Length: " + "9".repeat(18) + "\r\n\r\n";
    return Stream.of(
        rejected("no line end after a chunk", CHUNKED + SIZE + "\r\n" + BODY + LAST_CHUNK),
        rejected("a huge length", sendsAndCloses(OK + hugeLength + BODY)),
        rejected("a huge chunk", sendsAndCloses(CHUNKED + "f".repeat(15) + "\r\n" + BODY)),
        rejected("no body", CHUNKED + LAST_CHUNK),
        rejected("no JSON", CHUNKED + chunk("<html>") + LAST_CHUNK),
        rejected("no object", CHUNKED + chunk("[]") + LAST_CHUNK),
        rejected("no cluster ID", CHUNKED + chunk("{\"header\":7}") + LAST_CHUNK),
        rejected("deep JSON", CHUNKED + chunk("{\"a\":".repeat(100_000)) + LAST_CHUNK));
  }

  @TestFactory
  Stream<DynamicTest> endlessResponseIsRejected() {
    String spaces = " ".repeat(8192);
    return Stream.of(
        rejected("status line", endless("HTTP/1.1 200 ", "x")),
        rejected("header", endless(OK + "Name: ", "x")),
        rejected("headers", endless(OK, "Name: value\r\n")),
        rejected("chunk size", endless(CHUNKED, "0")),
        rejected("chunk extension", endless(CHUNKED + "1;", "x")),
        rejected("trailers", endless(CHUNKED + chunk(BODY) + "0\r\n", "Name: value\r\n")),
        rejected("chunks", endless(CHUNKED, chunk(spaces))),
        rejected("body", endless(OK + "Content-Length: 99999999999\r\n\r\n", spaces)),
        rejected("body without a length", endless(OK + "\r\n", spaces)));
  }

  @Test
  void responseThatIsTruncatedAtAnyByteIsRejected() {
    for (String whole : List.of(OK + LENGTH_AND_BODY, IN_TWO_CHUNKS, OK + "\r\n" + BODY)) {
      for (int size = 0; size < whole.length(); size++) {
        String part = whole.substring(0, size);
        assertRejected(sendsAndCloses(part), part);
      }
    }
  }

  @TestFactory
  Stream<DynamicTest> streamEndsAtAMalformedMessage() {
    String message = "{\"result\":" + BODY + "}\n";
    String start = CHUNKED + chunk(message);
    return Map.of(
            "a negative size", sends(start + "-1\r\n" + message),
            "a truncated chunk", sendsAndCloses(start + "ff\r\n" + message.strip()),
            "endless trailers", endless(start + "0\r\n", "Name: value\r\n"),
            "an endless message", endless(start, chunk(" ".repeat(8192))))
        .entrySet()
        .stream()
        .map(each -> row(each.getKey(), () -> assertStreamHasOneMessage(each.getValue())));
  }

  private void assertStreamHasOneMessage(Reply next) throws InterruptedException {
    reply = next;
    AtomicInteger messages = new AtomicInteger();
    Call call = new Call("watch", "", client.transport.timeout);
    client.transport.stream(call, Duration.ofHours(1), _ -> messages.incrementAndGet());
    assertEquals(1, messages.get());
  }

  @Test
  void surplusBytesAreNotTakenForTheNextResponse() {
    assertAccepted(sends(OK + LENGTH_AND_BODY + OK + LENGTH_AND_BODY.replace("right", "wrong")));
    assertAccepted(sends(OK + LENGTH_AND_BODY));
    assertAccepted(sends(IN_TWO_CHUNKS));
    assertAccepted(sends(OK + LENGTH_AND_BODY));
    assertEquals(2, connections.get(), "only the connection with the surplus is replaced");
  }

  @Test
  void fieldOfTheWrongTypeIsAnErrorOfTheLibrary() {
    for (String kvs : List.of("5", "[5]", "[{'key':'?'}]", "[{'key':{}}]", "[{'version':'x'}]")) {
      String body = ("{'header':{'cluster_id':'1'},'kvs':" + kvs + "}").replace('\'', '"');
      reply = sends(CHUNKED + chunk(body) + LAST_CHUNK);
      Json ofRead = client.transport.call(new Call("kv/range", "", client.transport.timeout));
      assertThrows(UnavailableException.class, () -> KeyValue.allOf(ofRead), kvs);
      Json ofWrite = client.transport.call(newWrite());
      assertThrows(MaybeAppliedException.class, () -> KeyValue.allOf(ofWrite), kvs);
    }
  }

  @Test
  void errorQuotesOnlyTheStartOfALargePage() {
    reply = sendsAndCloses("HTTP/1.1 502 Bad Gateway\r\n\r\n" + "x".repeat(1 << 20));
    Exception e =
        assertThrows(MaybeAppliedException.class, () -> client.transport.call(newWrite()));
    assertTrue(e.getMessage().contains("502: xxx") && e.getMessage().length() < 1000);
  }

  @Test
  void tooLargeResultEndsAReadAfterOneAttempt() {
    assertAccepted(sends(OK + LENGTH_AND_BODY)); // Now an error without a name would be retried.
    Call read = newReadAfter(endless(OK + "\r\n", " "));
    var e = assertThrows(NotAppliedException.class, () -> client.transport.call(read));
    assertTrue(read.failedWithCode(Failure.RESOURCE_EXHAUSTED) && !e.isTransient());
  }

  @Test
  void readIsRetriedAfterATooLargePageOfAProxy() {
    Call read = newReadAfter(endless("HTTP/1.1 502 Bad Gateway\r\n\r\n", " "));
    assertEquals("right", client.transport.call(read).text("text"));
  }

  /** Returns a read whose first attempt gets this reply. A second attempt would succeed. */
  private Call newReadAfter(Reply first) {
    reply =
        out -> {
          reply = sends(OK + LENGTH_AND_BODY);
          first.send(out);
        };
    return new Call("kv/range", "", client.transport.timeout);
  }

  @Test
  void readOfMalformedResponsesEndsAsUnavailable() {
    reply = sends("RTSP/1.0 200 OK\r\n" + LENGTH_AND_BODY);
    try (Client shortTimeout = builder().timeout(Duration.ofMillis(300)).connect()) {
      assertThrows(UnavailableException.class, () -> shortTimeout.get("k"));
    }
  }
}
