import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.KeyValue;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.watch.WatchResponse;
import java.io.BufferedReader;
import java.io.File;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.logging.Level;
import java.util.logging.Logger;

/** The worker for the Java library and for jetcd: see ../run.py. */
public class Worker {
  private static final int THREADS = 16;

  // These describe the current line of the input.
  private static String prefix;
  private static String key;
  private static String value;
  private static int keys;

  /** A library does each operation once. */
  private interface Library {
    void run(String operation) throws Exception;
  }

  private static void expectAll(int count) {
    if (count != keys) {
      throw new IllegalStateException("read " + count + " of " + keys + " keys");
    }
  }

  private static final class Pawl implements Library {
    private final List<pawl.Lock> held = new ArrayList<>();
    private final pawl.Client client;
    private pawl.View view;

    Pawl(String urls) {
      client = pawl.Pawl.builder().endpoints(urls).timeout(Duration.ofMinutes(1)).connect();
    }

    @Override
    public void run(String operation) throws Exception {
      switch (operation) {
        case "get" -> client.get(key).orElseThrow();
        case "put" -> client.put(key, value);
        case "prefix" -> expectAll(client.getPrefix(prefix).size());
        case "view" -> view = client.view(prefix);
        case "lock" -> client.lock("lock").close();
        case "take" -> held.add(client.lock("lock-" + held.size()));
        case "release" -> held.removeLast().close();
        case "change" -> {
          pawl.Snapshot before = view.snapshot();
          client.put(key, value);
          view.awaitChange(before);
        }
        case "backlog" -> {
          AtomicInteger count = new AtomicInteger();
          try {
            client.changes(
                prefix,
                0,
                _ -> {
                  if (count.incrementAndGet() == keys) {
                    throw new CancellationException();
                  }
                });
          } catch (CancellationException _) {
            // All events have arrived.
          }
        }
        default -> throw new IllegalArgumentException(operation);
      }
    }
  }

  private static final class Jetcd implements Library {
    private final GetOption all = GetOption.builder().isPrefix(true).build();
    private final Map<ByteSequence, KeyValue> pairs = new HashMap<>();
    private final List<ByteSequence> held = new ArrayList<>();
    private final io.etcd.jetcd.Client client;
    private BlockingQueue<WatchResponse> responses;
    private long lease; // 0 until the first lock

    Jetcd(String urls) throws Exception {
      Logger.getLogger("").setLevel(Level.WARNING);
      var builder =
          io.etcd.jetcd.Client.builder()
              .endpoints(urls.split(","))
              .maxInboundMessageSize(Integer.MAX_VALUE);
      if (urls.startsWith("https:")) {
        builder.sslContext(
            tls -> tls.trustManager(file("CACERT")).keyManager(file("CERT"), file("KEY")));
      }
      client = builder.build();
    }

    private static File file(String name) {
      return new File(System.getenv("PAWLCTL_" + name));
    }

    private static ByteSequence bytes(String text) {
      return ByteSequence.from(text, UTF_8);
    }

    private ByteSequence lock(String name) throws Exception {
      lease = lease != 0 ? lease : client.getLeaseClient().grant(600).get().getID();
      return client.getLockClient().lock(bytes(name), lease).get().getKey();
    }

    private AutoCloseable watchFrom(long revision) {
      responses = new LinkedBlockingQueue<>();
      WatchOption option = WatchOption.builder().isPrefix(true).withRevision(revision).build();
      return client.getWatchClient().watch(bytes(prefix), option, responses::add);
    }

    @Override
    public void run(String operation) throws Exception {
      var kv = client.getKVClient();
      switch (operation) {
        case "get" -> kv.get(bytes(key)).get().getKvs().get(0);
        case "put" -> kv.put(bytes(key), bytes(value)).get();
        case "prefix" -> expectAll(kv.get(bytes(prefix), all).get().getKvs().size());
        case "view" -> {
          var read = kv.get(bytes(prefix), all).get();
          read.getKvs().forEach(pair -> pairs.put(pair.getKey(), pair));
          watchFrom(read.getHeader().getRevision() + 1);
        }
        case "lock" -> client.getLockClient().unlock(lock("lock")).get();
        case "take" -> held.add(lock("lock-" + held.size()));
        case "release" -> client.getLockClient().unlock(held.removeLast()).get();
        case "change" -> {
          run("put");
          responses
              .take()
              .getEvents()
              .forEach(e -> pairs.put(e.getKeyValue().getKey(), e.getKeyValue()));
        }
        case "backlog" -> {
          AutoCloseable watch = watchFrom(1);
          for (int count = 0; count < keys; ) {
            count += responses.take().getEvents().size();
          }
          watch.close();
        }
        default -> throw new IllegalArgumentException(operation);
      }
    }
  }

  public static void main(String[] args) throws Exception {
    Thread.currentThread()
        .setUncaughtExceptionHandler(
            (_, error) -> {
              error.printStackTrace();
              System.exit(1); // The other threads would keep the process alive.
            });
    Library library = args[0].equals("pawl") ? new Pawl(args[1]) : new Jetcd(args[1]);
    var pool = Executors.newCachedThreadPool();
    var in = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    for (String line = in.readLine(); line != null; line = in.readLine()) {
      String[] words = line.split(" ");
      prefix = words[1];
      key = prefix + "0";
      keys = Integer.parseInt(words[2]);
      value = "v".repeat(Integer.parseInt(words[3]));
      boolean isParallel = words[0].equals("threads");
      Callable<Void> task =
          () -> {
            for (int left = Integer.parseInt(words[4]); left > 0; left--) {
              library.run(isParallel ? "get" : words[0]);
            }
            return null;
          };
      for (var result : pool.invokeAll(Collections.nCopies(isParallel ? THREADS : 1, task))) {
        result.get();
      }
      System.out.println("ok");
    }
    System.exit(0);
  }
}
