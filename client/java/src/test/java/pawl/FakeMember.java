package pawl;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.Headers;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Consumer;

/**
 * A member whose responses and stream messages a test writes. They are given as the fields of a
 * JSON object, with single quotes. A path without a handler gets an empty response.
 */
final class FakeMember implements AutoCloseable {
  /** A request, which stays open until the test responds. */
  final class Request {
    final String path;
    final String body;
    final Headers headers;
    private final HttpExchange exchange;

    private Request(HttpExchange exchange) throws IOException {
      this.exchange = exchange;
      path = exchange.getRequestURI().getPath().replace("/v3/", "");
      body = new String(exchange.getRequestBody().readAllBytes(), UTF_8);
      headers = exchange.getRequestHeaders();
    }

    long number(String field) {
      return Long.parseLong(body.replaceFirst(".*?\"" + field + "\":\\[?\"(\\d+)\".*", "$1"));
    }

    void respond(String fields) {
      write(200, message(revision, fields));
      end();
    }

    void fail(int code, String name) {
      write(
          400,
          "{'name':'%s','retry':%b,'code':%d,'message':'%1$s'}"
              .formatted(name, code == Failure.UNAVAILABLE, code));
      end();
    }

    /** Sends one message of a stream. */
    void send(long at, String fields) {
      write(200, "{'result':" + message(at, fields) + "}\n");
    }

    void end() {
      exchange.close();
    }

    private String message(long at, String fields) {
      String header = "'header':{'cluster_id':%d,'revision':%d}".formatted(clusterId, at);
      return "{" + header + (fields.isEmpty() ? "" : "," + fields) + "}";
    }

    private void write(int status, String text) {
      try {
        if (exchange.getResponseCode() < 0) {
          exchange.sendResponseHeaders(status, 0);
        }
        exchange.getResponseBody().write(text.replace('\'', '"').getBytes(UTF_8));
        exchange.getResponseBody().flush();
      } catch (IOException _) {
        // The client has closed the connection.
      }
    }
  }

  static {
    System.setProperty("sun.net.httpserver.nodelay", "true");
  }

  volatile long clusterId = 1;
  volatile long revision = 10;
  private final HttpServer server;
  private final List<Request> requests = new CopyOnWriteArrayList<>();
  private final Map<String, Consumer<Request>> handlers = new ConcurrentHashMap<>();
  private final List<Client> clients = new CopyOnWriteArrayList<>();

  FakeMember() {
    try {
      server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
    on("pawl/session/open", request -> request.respond("'lease':1,'session':'s'"));
    on("auth/authenticate", request -> request.respond("'token':'t'"));
    on("pawl/lock/acquire", request -> request.respond("'key':'bA==','token':5,'acquired':true"));
    hold("pawl/lease/renew");
    hold("pawl/lock/subscribe");
    hold("watch");
    server.setExecutor(Executors.newVirtualThreadPerTaskExecutor());
    server.createContext(
        "/",
        exchange -> {
          Request request = new Request(exchange);
          requests.add(request);
          handlers.getOrDefault(request.path, each -> each.respond("")).accept(request);
        });
    server.start();
  }

  void on(String path, Consumer<Request> handler) {
    handlers.put(path, handler);
  }

  /** Returns a queue that gets all later requests for a path. */
  BlockingQueue<Request> hold(String path) {
    BlockingQueue<Request> held = new LinkedBlockingQueue<>();
    on(path, held::add);
    return held;
  }

  List<Request> requests(String path) {
    return requests.stream().filter(request -> request.path.equals(path)).toList();
  }

  /** Returns a client that ends with this member. */
  Client connect(Duration timeout) {
    String endpoint = "127.0.0.1:" + server.getAddress().getPort();
    Pawl.Builder builder = Pawl.builder().environment(Map.of()).endpoints(endpoint);
    Client client = builder.user("u:p").timeout(timeout).connect();
    clients.add(client);
    return client;
  }

  @Override
  public void close() {
    clients.forEach(client -> client.transport.end(Transport::closedError));
    server.stop(0);
  }
}
