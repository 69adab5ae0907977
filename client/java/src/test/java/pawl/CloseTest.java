package pawl;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static pawl.Programs.await;
import static pawl.Programs.inThread;

import com.sun.management.UnixOperatingSystemMXBean;
import java.lang.management.ManagementFactory;
import java.lang.ref.WeakReference;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.function.Executable;
import pawl.junit.PawlExtension;
import pawl.testing.TestServer;

/** When the locks of a closed client pass on. A needless wait outlasts JUnit's timeout. */
@ExtendWith(PawlExtension.class)
class CloseTest {
  private static final Duration HOUR = Duration.ofHours(1);
  private static final Duration BRIEF = Duration.ofSeconds(2);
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

  private static List<Long> leasesOfOthers(Client client) {
    return client.transport.call("lease/leases", new Json()).children("leases").stream()
        .map(lease -> lease.number("ID"))
        .filter(id -> !client.leases.byId.containsKey(id))
        .toList();
  }

  /** Begins to close a client, and returns when it has asked the holder of a lock to stop. */
  private static Thread beginClose(Client closed, Lock lock) throws InterruptedException {
    Thread closer = Background.daemon("test", closed::close);
    closer.start();
    await(() -> !lock.isHeld());
    return closer;
  }

  private void assertPassesOnAfterTheTask(Client closed, Client client) throws Exception {
    closed.register("k", "v", HOUR);
    Thread closer = beginClose(closed, working.get());
    await(() -> client.get("k").isEmpty());
    assertTrue(client.tryLock("l").isEmpty() && closer.isAlive());
    finish.complete(null);
    closer.join();
    assertTrue(client.holder("l").isEmpty());
  }

  @Test
  void revokesAllLeasesExceptThatOfALostLock(Client client, TestServer server) throws Exception {
    try (Log log = new Log()) {
      Lock broken;
      try (Client closed = server.builder().timeout(HOUR).connect()) {
        closed.put("k", "This opens a session.");
        closed.register("l/registered", "", HOUR);
        broken = closed.lock("l/broken", LONG);
        client.delete(broken.key());
        broken.lost().get();
      }
      assertEquals(List.of(), client.getPrefix("l/"));
      assertEquals(List.of(broken.lease.id), leasesOfOthers(client));
      assertEquals(List.of(), log.errors());
      assertEquals(List.of(), log.warnings());
    }
  }

  @Test
  void neitherRequestsNorDependsOnACollection(Client client, TestServer server) throws Exception {
    Client closed = server.builder().timeout(BRIEF).connect();
    closed.lock("l/dropped", LONG);
    inThread(() -> closed.getLock("l/ended", LONG).lockAndGetFence()).thread().join();
    var holder = new AtomicReference<>(new Object());
    var old = new WeakReference<>(holder.get());
    System.gc(); // From now on, only a full collection frees the object.
    holder.set(null);
    try (Log log = new Log()) {
      closed.close();
      String error = log.errors().getFirst();
      assertTrue(error.contains("l/dropped") && error.contains("l/ended"), error);
    }
    assertFalse(old.refersTo(null));
    System.gc();
    closed.close();
    assertEquals(2, client.getPrefix("l/").size());
    client.deletePrefix("l/");
    closed.transport.ended.get();
  }

  @Test
  void waitsForTheLeaderTask(Client client, TestServer server) throws Exception {
    Client closed = server.builder().timeout(HOUR).connect();
    lead(closed, this::work);
    assertPassesOnAfterTheTask(closed, client);
  }

  @Test
  void waitsForTheEndOfABlock(Client client, TestServer server) throws Exception {
    Client closed = server.builder().timeout(HOUR).connect();
    inThread(
        () -> {
          try (Lock lock = closed.lock("l", LONG)) {
            work(lock);
          }
          return null;
        });
    assertPassesOnAfterTheTask(closed, client);
  }

  @Test
  void waitsForALockThatAnEndedThreadHasHandedOver(Client client, TestServer server)
      throws Exception {
    Client closed = server.builder().timeout(HOUR).connect();
    inThread(() -> working.complete(closed.lock("l", LONG))).thread().join();
    finish.thenRun(working.get()::release);
    assertPassesOnAfterTheTask(closed, client);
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
  void renewsALockUntilItsLateRelease(Client client, TestServer server) throws Exception {
    Client closed = server.builder().timeout(BRIEF).connect();
    Lock lock = closed.lock("slow", LONG.withTtl(Duration.ofSeconds(3)).withDelay(HOUR));
    try (Log log = new Log()) {
      closed.close();
      assertTrue(closed.locks.askHoldersToStop().hasPassed()); // A second close() does not wait.
      assertEquals(1, log.errors().size());
      Deadline before = lock.lease.validUntil;
      closed.close();
      await(() -> before.isBefore(lock.lease.validUntil));
      assertEquals(1, log.errors().size());
      assertTrue(log.errors().getFirst().endsWith(": \"slow\""));
    }
    assertTrue(client.tryLock("slow").isEmpty() && lock.lost().isCancelled());
    lock.release();
    assertTrue(client.holder("slow").isEmpty());
    closed.transport.ended.get();
  }

  @Test
  void threadUnlocksThroughASecondHandle(Client client, TestServer server) throws Exception {
    Client closed = server.builder().timeout(BRIEF).connect();
    closed.getLock("l", LONG).lock();
    closed.getLock("l", LONG).lock();
    closed.close();
    closed.getLock("l").unlock();
    assertTrue(client.tryLock("l").isEmpty());
    assertThrows(LockLostException.class, closed.getLock("l")::lock);
    closed.getLock("l").unlock();
    assertTrue(client.holder("l").isEmpty());
  }

  @Test
  void endsWhenItsLastLockIsBroken(Client client, TestServer server) throws Exception {
    Client closed = server.builder().timeout(HOUR).connect();
    FencedLock lock = closed.getLock("l", LONG.withDelay(HOUR));
    lock.lock();
    Thread closer = beginClose(closed, lock.held());
    client.delete(lock.held().key());
    closer.join();
    assertThrows(LockLostException.class, lock::unlock);
    assertEquals(1, leasesOfOthers(client).size());
  }

  @Test
  void rejectsNewWorkWhileALockIsKept(Client client, TestServer server) throws Exception {
    Client closed = server.builder().timeout(HOUR).connect();
    try (Lock lock = closed.lock("l", LONG)) {
      beginClose(closed, lock);
      for (Executable work :
          List.<Executable>of(
              () -> closed.get("k"),
              () -> closed.getPrefix("k"),
              () -> closed.put("k", "v"),
              () -> closed.put("k", "v", HOUR),
              () -> closed.fenced(lock.key(), lock.token()).put("k", "v"),
              () -> closed.tryLock("other"),
              () -> closed.register("k", "v"),
              () -> closed.view("k"),
              () -> closed.changes("k", 0, _ -> {}))) {
        assertEquals(
            "the client is closed", assertThrows(NotAppliedException.class, work).getMessage());
      }
      assertThrows(FencedException.class, () -> lock.put("k", "v"));
      assertEquals(1, leasesOfOthers(client).size());
    }
  }

  @Test
  void writeInFlightKeepsItsSession() throws Exception {
    try (FakeMember member = new FakeMember()) {
      Client closed = member.connect(HOUR);
      var puts = member.hold("pawl/kv/put");
      Lease other = closed.leases.grant(HOUR);
      Lock lock = closed.lock("l", LONG);
      inThread(() -> lock.put("k", "v"));
      puts.take();
      beginClose(closed, lock);
      await(other::isStopped);
      synchronized (closed.locks) { // The first revocations have ended.
        assertEquals(1, member.requests("lease/revoke").size());
      }
    }
  }

  @Test
  void waitsForAReleaseInProgressBeyondTheTimeout() throws Exception {
    try (FakeMember member = new FakeMember()) {
      Client closed = member.connect(HOUR);
      var revocations = member.hold("lease/revoke");
      Lock lock = closed.lock("l", LONG);
      Background.daemon("test", lock::release).start();
      FakeMember.Request revocation = revocations.take();
      closed.locks.askHoldersToStop();
      Thread closer = Background.daemon("test", () -> closed.locks.drain(Deadline.now(), true));
      closer.start();
      await(() -> closer.getState() == Thread.State.WAITING);
      revocation.respond("");
      closer.join();
      assertTrue(closed.transport.ended.isDone());
    }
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

  @Test
  void leaderTaskWaitsForTheLocksOfAnotherClient(Client client, TestServer server)
      throws Exception {
    Client closed = server.builder().timeout(HOUR).connect();
    Lock other = closed.lock("other", LONG);
    other.lost().whenCompleteAsync((_, _) -> other.release());
    client.lead("l", "me", _ -> closed.close());
    assertTrue(closed.transport.ended.isDone());
  }

  @Test
  void workerWithAClientForEachJobLeaksNothing(TestServer server) throws Exception {
    var system = (UnixOperatingSystemMXBean) ManagementFactory.getOperatingSystemMXBean();
    var before = Thread.getAllStackTraces().keySet();
    List<Long> descriptors = new ArrayList<>();
    for (int job = 0; job < 10; job++) {
      try (Client client = server.builder().timeout(HOUR).connect();
          Lock lock = client.tryLock("l", LONG).orElseThrow()) {
        lock.put("k", "v");
      }
      for (Thread thread : Thread.getAllStackTraces().keySet()) {
        if (thread.getName().startsWith("pawl-") && !before.contains(thread)) {
          thread.join();
        }
      }
      descriptors.add(system.getOpenFileDescriptorCount());
    }
    assertTrue(descriptors.getLast() <= descriptors.getFirst(), descriptors.toString());
  }

  /** Exits while it holds a lock, and closes its client in a shutdown hook. */
  public static void main(String[] args) throws InterruptedException {
    Client closed = Pawl.builder().endpoints(args[0]).timeout(BRIEF).connect();
    Runtime.getRuntime().addShutdownHook(new Thread(closed::close));
    try (Lock _ = closed.lock("l", LONG)) {
      System.exit(0);
    }
  }

  @Test
  void exitLeavesAHeldLockToExpire(Client client, TestServer server) throws Exception {
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    String classes = System.getProperty("java.class.path");
    var program = new ProcessBuilder(java, "-cp", classes, getClass().getName(), server.endpoint());
    assertEquals(0, program.start().waitFor());
    assertFalse(client.holder("l").isEmpty());
  }
}
