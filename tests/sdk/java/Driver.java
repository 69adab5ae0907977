import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.stream.Collectors.joining;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.security.GeneralSecurityException;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Deque;
import java.util.LinkedList;
import java.util.List;
import java.util.Objects;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import javax.net.ssl.SSLContext;
import pawl.Bytes;
import pawl.Client;
import pawl.ClusterIdMismatchException;
import pawl.CompactedException;
import pawl.Compare;
import pawl.DeniedException;
import pawl.Event;
import pawl.FencedException;
import pawl.FencedLock;
import pawl.KeyValue;
import pawl.KeyWriter;
import pawl.Leader;
import pawl.Lock;
import pawl.LockOptions;
import pawl.MaybeAppliedException;
import pawl.NotAcquiredException;
import pawl.NotAppliedException;
import pawl.Op;
import pawl.Pawl;
import pawl.Registration;
import pawl.ResultLostException;
import pawl.Snapshot;
import pawl.UnsupportedException;
import pawl.View;

/** The Java driver of the conformance suite. ../README.md describes its commands. */
public final class Driver {
  private static final PrintStream OUT = new PrintStream(System.out, true, UTF_8);
  private static final String OWN_THREAD = "driver";
  private static final long FULL_HEAP_NANOS = TimeUnit.SECONDS.toNanos(7);
  private static final Set<Thread> EARLIER_THREADS = Thread.getAllStackTraces().keySet();

  private final Client client;
  private final Set<Lock> unreleased = ConcurrentHashMap.newKeySet();
  private final Queue<Lock> bulkLocks = new ConcurrentLinkedQueue<>();
  private final List<View> bulkViews = new ArrayList<>();
  private final Acquirer[] acquirers = new Acquirer[4];
  private Registration registration;
  private volatile View lastView;
  private volatile Lock lastLeadership;
  private Lock lock;
  private Thread leader;
  private volatile boolean isClosing;

  private Driver(Client client) {
    this.client = client;
  }

  /** Executes the commands of the standard input. The argument is the timeout in milliseconds. */
  public static void main(String[] args)
      throws IOException, GeneralSecurityException, InterruptedException {
    BufferedReader in = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    Duration timeout = Duration.ofMillis(Long.parseLong(args[0]));
    Defaults.weaken(System.getProperty("driver.defaults", ""));
    Pawl.Builder builder = Pawl.builder().timeout(timeout);
    if (Boolean.getBoolean("driver.ownContext")) {
      builder.sslContext(SSLContext.getDefault());
    }
    try (Client client = builder.connect()) {
      Driver driver = new Driver(client);
      for (String line = in.readLine(); line != null; line = in.readLine()) {
        try {
          OUT.println(("ok " + driver.execute(line.split(" "))).strip());
        } catch (RuntimeException | InterruptedException e) {
          OUT.println("error " + describe(e));
        }
      }
      driver.finish();
    }
  }

  /** Closes the client, and releases the locks, also one that a thread receives meanwhile. */
  private void finish() throws InterruptedException {
    isClosing = true;
    Thread closer = inBackground(client::close);
    do {
      Queue<Lock> left = new ConcurrentLinkedQueue<>(unreleased);
      inParallel(
          Math.min(left.size(), 16),
          () -> Stream.generate(left::poll).takeWhile(Objects::nonNull).forEach(this::release));
    } while (!closer.join(Duration.ofMillis(10)));
  }

  private Lock remember(Lock granted) {
    unreleased.add(granted);
    return granted;
  }

  private void release(Lock granted) {
    unreleased.remove(granted);
    granted.release();
  }

  private void close() {
    client.close();
    OUT.println("event closed");
  }

  private Object execute(String[] words) throws InterruptedException {
    switch (words[0]) {
      case "put" -> client.put(words[1], words[2]);
      case "fenced-put" -> lock.put(words[1], words[2]);
      case "unlock" -> release(lock);
      case "close" -> inBackground(this::close);
      case "lead" -> lead(words[1], words[2], options(words, 3));
      case "resign" -> {
        leader.interrupt();
        leader.join();
      }
      case "observe" ->
          inBackground(
              () ->
                  client.observe(
                      words[1],
                      now -> OUT.println("event leader " + now.map(Leader::text).orElse("-"))));
      case "peek" -> peek(words[1], Long.parseLong(words[2]));
      case "sabotage" -> fillHeap();
      case "view" -> inBackground(() -> view(words[1]));
      case "changes" ->
          inBackground(() -> client.changes(words[1], Long.parseLong(words[2]), Driver::print));
      case "register" -> register(words[1], words[2], options(words, 3).ttl());
      case "update" -> registration.update(words[1]);
      case "unregister" -> registration.close();
      case "proclaim" -> lastLeadership.proclaim(words[1]);
      case "listen" -> listen();
      case "gets" -> inParallel(Integer.parseInt(words[2]), () -> client.get(words[1]));
      case "bulk" -> bulk(words);
      case "take" -> acquirer(words[1]).take(client.getLock(words[2], options(words, 3)));
      case "drop" -> acquirer(words[1]).drop();
      case "cancel" -> acquirer(words[1]).cancel();
      default -> {
        return query(words);
      }
    }
    return "";
  }

  private Object query(String[] words) throws InterruptedException {
    return switch (words[0]) {
      case "get" -> client.get(words[1]).map(KeyValue::text).orElse("-");
      case "delete" -> client.delete(words[1]) ? 1 : 0;
      case "swap" ->
          client
              .txn(List.of(), List.of(Op.get(words[1]), Op.put(words[1], words[2])), List.of())
              .succeeded();
      case "create" ->
          client
              .txn(
                  List.of(Compare.missing(words[1])),
                  List.of(Op.put(words[1], words[2])),
                  List.of())
              .succeeded();
      case "increment" -> increment(client, words);
      case "fenced-increment" -> increment(lock, words);
      case "history" ->
          client.history(words[1]).stream()
              .map(change -> change.value().map(Bytes::toString).orElse("-"))
              .collect(joining(" "));
      case "lock" -> lock(words[1], options(words, 2));
      case "stale" ->
          lastView
              .staleSince()
              .map(since -> "" + Duration.between(since, Instant.now()).toMillis())
              .orElse("-");
      case "queue" ->
          client.holder(words[1]).map(holder -> "" + holder.token()).orElse("-")
              + client.queue(words[1]).stream()
                  .map(key -> " " + key.token() + ":" + key.holds())
                  .collect(joining());
      case "bulk-stats" -> bulkStats();
      case "held" -> lock != null && lock.isHeld();
      default -> throw new IllegalArgumentException("unknown command " + words[0]);
    };
  }

  private static String increment(KeyWriter writer, String[] words) {
    String last = "";
    for (int left = words.length > 2 ? Integer.parseInt(words[2]) : 1; left > 0; left--) {
      last = writer.update(words[1], old -> Long.toString(Long.parseLong(old.orElse("0")) + 1));
    }
    return last;
  }

  private static LockOptions options(String[] words, int first) {
    LockOptions options = LockOptions.defaults();
    for (String word : Arrays.copyOfRange(words, first, words.length)) {
      String[] parts = word.split("=");
      int number = parts.length > 1 ? Integer.parseInt(parts[1]) : 0;
      options =
          switch (parts[0]) {
            case "ttl" -> options.withTtl(Duration.ofSeconds(number));
            case "delay" -> options.withDelay(Duration.ofSeconds(number));
            case "timeout" -> options.withTimeout(Duration.ofMillis(number));
            case "try" -> options.withTimeout(Duration.ZERO);
            case "shared" -> options.withShared();
            case "permits" -> options.withPermits(number);
            default -> throw new IllegalArgumentException("unknown option " + word);
          };
    }
    return options;
  }

  private long lock(String name, LockOptions options) throws InterruptedException {
    lock = remember(client.lock(name, options));
    lock.lost().orTimeout(1, TimeUnit.MILLISECONDS);
    lock.lost().thenAccept(reason -> OUT.println("event lost " + oneLine(reason)));
    return lock.token();
  }

  private void lead(String name, String value, LockOptions options) {
    leader = inBackground(() -> client.lead(name, value, options, this::work));
  }

  private void work(Lock leadership) throws InterruptedException {
    lastLeadership = leadership;
    OUT.println("event leading " + leadership.token());
    try {
      new CountDownLatch(1).await();
    } finally {
      OUT.println("event stopped");
    }
  }

  private void view(String prefix) throws InterruptedException {
    try (View view = client.view(prefix)) {
      lastView = view;
      for (Snapshot now = view.snapshot(); ; now = view.awaitChange(now)) {
        String pairs =
            now.entries().values().stream()
                .map(kv -> " " + kv.key() + "=" + kv.value())
                .collect(joining());
        OUT.println("event view " + now.revision() + pairs);
      }
    }
  }

  private void peek(String prefix, long millis) throws InterruptedException {
    View view = client.view(prefix);
    Thread.sleep(millis);
    view.close();
  }

  private static void fillHeap() {
    List<byte[]> ballast = new LinkedList<>();
    for (int size = 1 << 20; size > 0; size /= 32) {
      fill(ballast, size);
    }
    for (long start = System.nanoTime(); System.nanoTime() - start < FULL_HEAP_NANOS; ) {
      fill(ballast, 0);
    }
    ballast.clear();
  }

  private static void fill(List<byte[]> ballast, int size) {
    try {
      while (true) {
        ballast.add(new byte[size]);
      }
    } catch (OutOfMemoryError _) {
      // No gap of this size is left.
    }
  }

  private static void print(Event event) {
    String value = event.value().map(Bytes::toString).orElse("-").replace('\n', ' ');
    OUT.println("event change " + event.revision() + " " + event.key() + " " + value);
  }

  private static void failAsListener(boolean state) {
    throw new IllegalStateException("this listener fails on purpose");
  }

  private void register(String key, String value, Duration ttl) {
    registration = client.register(key, value, ttl);
    registration.onChange(Driver::failAsListener);
    registration.onChange(state -> OUT.println("event registered " + state));
  }

  private void listen() {
    client.onConnection(Driver::failAsListener);
    client.onConnection(
        isReachable -> {
          if (isReachable) {
            client.get("k");
          }
          OUT.println("event reachable " + isReachable);
        });
  }

  private void bulk(String[] words) throws InterruptedException {
    LockOptions options = options(words, 4);
    int locks = Integer.parseInt(words[1]);
    AtomicInteger next = new AtomicInteger();
    inParallel(
        Math.min(locks, 16),
        () -> {
          for (int n = next.getAndIncrement(); n < locks; n = next.getAndIncrement()) {
            bulkLocks.add(remember(client.lock("bulk/" + n, options)));
          }
        });
    for (int n = Integer.parseInt(words[2]); n > 0; n--) {
      inBackground(() -> bulkLocks.add(remember(client.lock("gate", options.withShared()))));
    }
    for (int n = Integer.parseInt(words[3]); n > 0; n--) {
      bulkViews.add(client.view("config/"));
    }
  }

  /** The JDK starts its delay scheduler for the driver's call of orTimeout. */
  private String bulkStats() {
    Set<String> own = Set.of(OWN_THREAD, "ForkJoinPool.commonPool-delayScheduler");
    long held = bulkLocks.stream().filter(Lock::isHeld).count();
    long views = bulkViews.stream().filter(view -> !view.snapshot().entries().isEmpty()).count();
    long threads =
        Thread.getAllStackTraces().keySet().stream()
            .filter(thread -> !EARLIER_THREADS.contains(thread) && !own.contains(thread.getName()))
            .count();
    return held + " " + views + " " + threads;
  }

  private Acquirer acquirer(String word) {
    int number = Integer.parseInt(word);
    if (acquirers[number] == null) {
      acquirers[number] = new Acquirer("event thread " + number + " ");
    }
    return acquirers[number];
  }

  /** A thread that takes and drops reentrant locks. */
  private final class Acquirer {
    private final ExecutorService thread = Executors.newSingleThreadExecutor(Driver::newThread);
    private final Deque<FencedLock> held = new ArrayDeque<>();
    private final String event;
    private CompletableFuture<Thread> taking;

    Acquirer(String event) {
      this.event = event;
    }

    void take(FencedLock wanted) {
      CompletableFuture<Thread> started = new CompletableFuture<>();
      thread.execute(
          () -> {
            started.complete(Thread.currentThread());
            OUT.println(event + resultOf(wanted));
          });
      taking = started;
    }

    private String resultOf(FencedLock wanted) {
      try {
        wanted.lockInterruptibly();
        held.push(wanted);
        remember(wanted.held());
        return Long.toString(wanted.getFence());
      } catch (InterruptedException _) {
        return "cancelled";
      } catch (RuntimeException e) {
        return describe(e).split(" ")[0];
      }
    }

    void drop() {
      thread.execute(
          () -> {
            held.pop().unlock();
            OUT.println(event + "dropped");
          });
    }

    /** The executor clears a late interrupt before its next task. */
    void cancel() {
      taking.join().interrupt();
    }
  }

  /** Runs a job in this thread and in count - 1 others, and throws the first error. */
  private void inParallel(int count, Job job) throws InterruptedException {
    Queue<RuntimeException> errors = new ConcurrentLinkedQueue<>();
    Job guarded =
        () -> {
          try {
            job.run();
          } catch (RuntimeException e) {
            errors.add(e);
          }
        };
    List<Thread> others = new ArrayList<>();
    for (int n = 1; n < count; n++) {
      others.add(inBackground(guarded));
    }
    guarded.run();
    for (Thread other : others) {
      other.join();
    }
    if (!errors.isEmpty()) {
      throw errors.peek();
    }
  }

  private static Thread newThread(Runnable task) {
    Thread thread = new Thread(task, OWN_THREAD);
    thread.setDaemon(true);
    return thread;
  }

  private interface Job {
    void run() throws InterruptedException;
  }

  private Thread inBackground(Job job) {
    Thread thread =
        newThread(
            () -> {
              try {
                job.run();
              } catch (InterruptedException _) {
                Thread.currentThread().interrupt(); // This is the command resign.
              } catch (RuntimeException e) {
                if (!isClosing) {
                  OUT.println("event failed " + describe(e));
                }
              }
            });
    thread.start();
    return thread;
  }

  private static String describe(Exception e) {
    String kind = "other";
    if (e instanceof FencedException) {
      kind = "fenced";
    } else if (e instanceof NotAcquiredException) {
      kind = "not-acquired";
    } else if (e instanceof DeniedException) {
      kind = "denied";
    } else if (e instanceof UnsupportedException) {
      kind = "unsupported";
    } else if (e instanceof ClusterIdMismatchException) {
      kind = "cluster-id-mismatch";
    } else if (e instanceof CompactedException) {
      kind = "compacted";
    } else if (e instanceof NotAppliedException) {
      kind = "not-applied";
    } else if (e instanceof MaybeAppliedException) {
      kind = "maybe-applied";
    } else if (e instanceof ResultLostException) {
      kind = "result-lost";
    }
    return kind + " " + oneLine(e);
  }

  private static String oneLine(Exception e) {
    return String.valueOf(e.getMessage()).replace('\n', ' ');
  }
}
