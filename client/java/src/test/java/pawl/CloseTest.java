package pawl;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static pawl.Programs.await;
import static pawl.Programs.inThread;

import java.nio.file.Path;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import pawl.junit.PawlExtension;
import pawl.testing.TestServer;

/** When the locks of a closed client pass on. A needless wait outlasts JUnit's timeout. */
@ExtendWith(PawlExtension.class)
class CloseTest {
  private static final Duration HOUR = Duration.ofHours(1);
  private static final LockOptions LONG = LockOptions.defaults().withTtl(HOUR);

  private final CompletableFuture<Lock> working = new CompletableFuture<>();
  private final CompletableFuture<Void> finish = new CompletableFuture<>();

  private void work(Lock lock) {
    working.complete(lock);
    finish.join();
  }

  private Programs.Running<Object> lead(Client client, LeaderTask<RuntimeException> task) {
    return inThread(
        () -> {
          client.lead("l", "me", LONG, task);
          return null;
        });
  }

  private void assertPassesOnAfterTheTask(Client closed, Client client) throws Exception {
    Lock lock = working.get();
    Thread closer = Background.daemon("test", closed::close);
    closer.start();
    await(() -> !lock.isHeld());
    assertTrue(client.tryLock("l").isEmpty() && closer.isAlive());
    finish.complete(null);
    closer.join();
    assertTrue(client.holder("l").isEmpty());
  }

  @Test
  void releasesAtOnceIfNoTaskRuns(Client client, TestServer server) throws Exception {
    try (Client closed = server.builder().timeout(HOUR).connect()) {
      closed.lock("l/own", LONG);
      inThread(() -> closed.lock("l/ended", LONG)).thread().join();
      Lock broken = closed.lock("l/broken", LONG);
      client.delete(broken.key());
      broken.lost().get();
      broken.worker = inThread(finish::join).thread();
    }
    finish.complete(null);
    assertEquals(0, client.getPrefix("l/").size());
  }

  @Test
  void waitsForTheLeaderTask(Client client, TestServer server) throws Exception {
    Client closed = server.builder().timeout(HOUR).connect();
    lead(closed, this::work);
    assertPassesOnAfterTheTask(closed, client);
  }

  @Test
  void waitsForTheReleaseByAPooledThread(Client client, TestServer server) throws Exception {
    Client closed = server.builder().timeout(HOUR).connect();
    var idle = new CompletableFuture<Void>();
    inThread(
        () -> {
          try (Lock lock = closed.lock("l", LONG)) {
            work(lock);
          }
          return idle.join();
        });
    assertPassesOnAfterTheTask(closed, client);
    idle.complete(null);
  }

  @Test
  void wakesATaskThatWaitsForAChange(Client client, TestServer server) throws Exception {
    Client closed = server.builder().timeout(HOUR).connect();
    inThread(
        () -> {
          try (Lock lock = closed.lock("l", LONG)) {
            closed.observe("e", _ -> working.complete(lock));
          }
          return null;
        });
    working.get();
    closed.close();
    assertTrue(client.holder("l").isEmpty());
  }

  @Test
  void leavesTheLockOfASlowTaskToExpire(Client client, TestServer server) throws Exception {
    Client closed = server.builder().timeout(Duration.ofSeconds(2)).connect();
    lead(closed, this::work);
    working.get();
    closed.close();
    closed.close();
    assertFalse(client.holder("l").isEmpty());
    finish.complete(null);
  }

  @Test
  void leaderTaskMayCloseItsClient(Client client, TestServer server) throws Exception {
    Client closed = server.builder().timeout(HOUR).connect();
    var leader =
        lead(
            closed,
            lock -> {
              closed.close();
              work(lock);
            });
    assertTrue(!working.get().isHeld() && client.tryLock("l").isEmpty());
    finish.complete(null);
    leader.result().get();
    assertTrue(client.holder("l").isEmpty());
    closed.transport.ended.get();
  }

  /** Exits while it holds a lock, and closes its client in a shutdown hook. */
  public static void main(String[] args) throws InterruptedException {
    Client closed = Pawl.builder().endpoints(args[0]).timeout(Duration.ofSeconds(20)).connect();
    Runtime.getRuntime().addShutdownHook(new Thread(closed::close));
    closed.lock("l", LONG);
    System.exit(0);
  }

  @Test
  void threadThatExitsTheProgramIsNotATask(Client client, TestServer server) throws Exception {
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    String classes = System.getProperty("java.class.path");
    var program = new ProcessBuilder(java, "-cp", classes, getClass().getName(), server.endpoint());
    assertEquals(0, program.start().waitFor());
    assertTrue(client.holder("l").isEmpty());
  }
}
