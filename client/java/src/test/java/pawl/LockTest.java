package pawl;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static pawl.Programs.await;
import static pawl.Programs.inThread;
import static pawl.Programs.pawlctl;

import java.io.IOException;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.function.Executable;
import pawl.junit.PawlExtension;
import pawl.testing.TestServer;

@ExtendWith(PawlExtension.class)
class LockTest {
  private static Throwable errorOf(Programs.Running<?> running) {
    return assertThrows(ExecutionException.class, running.result()::get).getCause();
  }

  @Test
  void excludesOthersAndFencesAfterTheRelease(Client client) throws Exception {
    Lock lock = client.lock("l");
    lock.put("k", "1");
    assertEquals(Optional.empty(), client.tryLock("l"));
    LockOptions brief = LockOptions.defaults().withTimeout(Duration.ofMillis(50));
    assertThrows(NotAcquiredException.class, () -> client.lock("l", brief));
    assertEquals(1, client.getPrefix("l/").size());
    lock.release();
    assertThrows(CancellationException.class, lock.lost()::get);
    assertThrows(FencedException.class, () -> lock.put("k", "2"));
    try (Lock next = client.tryLock("l").orElseThrow()) {
      assertTrue(next.token() > lock.token());
    }
  }

  @Test
  void hasSharedHoldersAndPermits(Client client) throws Exception {
    LockOptions two = LockOptions.defaults().withPermits(2);
    try (Lock first = client.lock("s", two);
        Lock second = client.lock("s", two);
        Lock _ = client.lock("r", LockOptions.defaults().withShared());
        Lock reader = client.lock("r", LockOptions.defaults().withShared())) {
      assertEquals(first.token(), second.holderToken());
      assertEquals(Optional.empty(), client.tryLock("s", two));
      assertThrows(FencedException.class, () -> reader.put("k", "v"));
      assertTrue(reader.isHeld());
    }
  }

  @Test
  void reportsTheReasonOfABreak(Client client, TestServer server) throws Exception {
    Lock lock = client.lock("l");
    pawlctl(server, "lock-break", "l", "--reason", "it hangs");
    assertTrue(lock.lost().get().getMessage().contains("it hangs"));
    assertFalse(lock.isHeld());
  }

  @Test
  void givenTokenFencesWritesAndRenewsNothing(Client client, TestServer server) throws Exception {
    pawlctl(server, "guard", "add", "reports/", "l");
    Lock lock = client.lock("l");
    try (Client job = server.builder().connect()) {
      KeyWriter writer = job.fenced(lock.key().toString(), lock.token());
      assertThrows(FencedException.class, () -> job.put("reports/k", "v"));
      writer.put("reports/k", "v", Duration.ofHours(1));
      assertEquals("vw", writer.update("reports/k", old -> old.orElseThrow() + "w"));
      assertThrows(FencedException.class, () -> job.fenced(lock.key(), 1).put("k", "v"));
      assertEquals(List.of(job.session.lease()), List.copyOf(job.leases.byId.values()));
      lock.release();
      assertThrows(FencedException.class, () -> writer.put("k", "late"));
      assertThrows(FencedException.class, () -> writer.delete("reports/k"));
      assertThrows(IllegalArgumentException.class, () -> job.fenced("", 1));
      assertThrows(IllegalArgumentException.class, () -> job.fenced("l/1", 0));
    }
  }

  @Test
  void largestTtlIsGrantedAndALargerOneIsRejected(Client client) throws Exception {
    Duration largest = Duration.ofSeconds(9_000_000_000L);
    LockOptions options = LockOptions.defaults();
    try (Lock lock = client.lock("l", options.withTtl(largest));
        Registration registration = client.register("r", "v", largest)) {
      lock.put("k", "v", largest);
      Json lease = new Json().with("ID", client.get("k").orElseThrow().lease());
      assertEquals(
          largest.toSeconds(),
          client.transport.call("lease/timetolive", lease).number("grantedTTL"));
      assertTrue(lock.isHeld() && registration.isRegistered());
    }
    for (Duration ttl : List.of(largest.plusNanos(1), ChronoUnit.FOREVER.getDuration())) {
      for (Executable call :
          List.<Executable>of(
              () -> client.put("k", "v", ttl),
              () -> client.register("r", "v", ttl),
              () -> client.lock("l", options.withTtl(ttl).withDelay(ttl)))) {
        assertTrue(assertThrows(NotAppliedException.class, call).is("LEASE_TTL_TOO_LARGE"));
      }
    }
  }

  @Test
  void blockedConsumersAndListenersDelayNoRenewal(Client client) throws Exception {
    var isBlocked = new CountDownLatch(3);
    var goOn = new CompletableFuture<Void>();
    Consumer<Object> block =
        _ -> {
          isBlocked.countDown();
          goOn.join();
        };
    try (Lock lock = client.lock("l", LockOptions.defaults().withTtl(Duration.ofSeconds(3)))) {
      client.register("k", "v").onChange(block::accept);
      Lock other = client.lock("other");
      other.lost().thenAccept(block);
      inThread(
          () -> {
            client.changes("", 0, block::accept);
            return null;
          });
      client.delete("k");
      client.delete(other.key());
      isBlocked.await();
      Deadline before = lock.lease.validUntil;
      await(() -> before.isBefore(lock.lease.validUntil));
      assertTrue(lock.isHeld());
    } finally {
      goOn.complete(null);
    }
  }

  @Test
  void isLostByTheClockWhenNoMemberResponds(TestServer server) throws Exception {
    try (Client client = server.builder().connect()) {
      Lock lock =
          client.lock(
              "l",
              LockOptions.defaults()
                  .withTtl(Duration.ofSeconds(2))
                  .withDelay(Duration.ofSeconds(9)));
      server.close();
      assertTrue(lock.lost().get().getMessage().contains("within its TTL"));
      assertThrows(FencedException.class, () -> lock.update("k", _ -> "v"));
    }
  }

  @Test
  void warnsWhileNoMemberResponds() throws Exception {
    try (Log log = new Log();
        Client client =
            Pawl.builder().endpoints("127.0.0.1:1").timeout(Duration.ofMillis(100)).connect()) {
      inThread(() -> client.lock("l"));
      await(() -> !log.warnings().isEmpty());
      assertTrue(
          log.warnings()
              .getFirst()
              .startsWith("still waiting for lock \"l\": the request timed out"));
    }
  }

  @Test
  void interruptAndCloseLeaveTheQueue(Client client, TestServer server) throws Exception {
    Lock holder = client.lock("l");
    Client other = server.builder().connect();
    var interrupted = inThread(() -> client.lock("l"));
    var closed = Stream.generate(() -> inThread(() -> other.lock("l"))).limit(20).toList();
    await(() -> client.getPrefix("l/").size() == 22);
    interrupted.thread().interrupt();
    other.close();
    assertInstanceOf(InterruptedException.class, errorOf(interrupted));
    closed.forEach(waiter -> assertInstanceOf(NotAppliedException.class, errorOf(waiter)));
    assertEquals(1, client.getPrefix("l/").size());
    holder.release();
  }

  @Test
  void interruptedThreadStillWritesAndReleases(Client client) throws Exception {
    Lock lock = client.lock("l");
    Thread.currentThread().interrupt();
    lock.put("k", "v");
    lock.release();
    assertTrue(Thread.interrupted());
    assertEquals(List.of(), client.getPrefix("l/"));
  }

  @Test
  void fencedLockIsReentrantAndOwnedByItsThread(Client client) throws Exception {
    FencedLock lock = client.getLock("l");
    assertEquals(lock.lockAndGetFence(), client.getLock("l").lockAndGetFence());
    assertFalse(inThread(() -> lock.tryLock(20, TimeUnit.MILLISECONDS)).result().get());
    assertInstanceOf(IllegalMonitorStateException.class, errorOf(inThread(lock::getFence)));

    var next = inThread(() -> lock.lockAndGetFence() > 0 && Thread.interrupted());
    await(() -> client.getPrefix("l/").size() == 2);
    next.thread().interrupt();
    lock.unlock();
    assertTrue(lock.isLockedByCurrentThread());
    lock.unlock();
    assertTrue(next.result().get());
    assertThrows(IllegalMonitorStateException.class, lock::unlock);
  }

  @Test
  void listenerOfALossNeitherFailsNorBlocksTheOthers(Client client) throws Exception {
    Lock lock = client.lock("l");
    lock.lost().cancel(false);
    var first = new CompletableFuture<Boolean>();
    var second = new CompletableFuture<Boolean>();
    lock.lost().thenApply(_ -> first.complete(true) && second.join());
    lock.lost().thenApply(_ -> second.complete(true) && first.join());
    client.delete(lock.key());
    assertTrue(first.get() && second.get());
  }

  @Test
  void threadsEndWithTheirClient(TestServer server) throws Exception {
    var before = Thread.getAllStackTraces().keySet();
    try (Client client = server.builder().connect()) {
      client.lock("l", LockOptions.defaults().withTtl(Duration.ofHours(1))).release();
      client.register("k", "v", Duration.ofHours(1));
    }
    for (Thread thread : Thread.getAllStackTraces().keySet()) {
      if (thread.getName().startsWith("pawl-") && !before.contains(thread)) {
        thread.join();
      }
    }
  }

  @Test
  void lackOfMemoryIsTransientAndAnotherFaultEndsTheClient(Client client) throws Exception {
    Background background = client.transport.background;
    Lock lock = client.lock("l");
    View view = client.view("c/");
    CountDownLatch runs = new CountDownLatch(2);
    background.at(
        Deadline.now(),
        () -> {
          runs.countDown();
          if (runs.getCount() > 0) {
            throw new OutOfMemoryError();
          }
        });
    runs.await();
    lock.put("k", "v");

    background.at(
        Deadline.now(),
        () -> {
          throw new NoClassDefFoundError("on purpose");
        });
    assertTrue(lock.lost().get().getMessage().contains("on purpose"));
    assertThrows(NotAppliedException.class, () -> view.awaitChange(view.snapshot()));
    assertThrows(NotAppliedException.class, () -> client.get("k"));
  }

  @Test
  void fencedLockReportsALossAndCanBeLockedAgain(Client client) throws Exception {
    FencedLock lock = client.getLock("l");
    lock.lock();
    client.delete(lock.held().key());
    lock.held().lost().get();
    assertThrows(LockLostException.class, lock::lock);
    assertThrows(LockLostException.class, lock::unlock);
    assertTrue(lock.tryLock());
    lock.unlock();
  }

  @Test
  void leaderCampaignsAgainAfterALoss(Client client) throws Exception {
    BlockingQueue<String> seen = new LinkedBlockingQueue<>();
    BlockingQueue<Lock> terms = new LinkedBlockingQueue<>();
    var observer =
        inThread(
            () -> {
              client.observe("e", now -> seen.add(now.map(Leader::text).orElse("-")));
              return "closed";
            });
    assertEquals("-", seen.take());
    LeaderTask<RuntimeException> task =
        lock -> {
          terms.add(lock);
          new CountDownLatch(1).await();
        };
    var candidate =
        inThread(
            () -> {
              client.lead("e", "me", task);
              return null;
            });
    client.delete(terms.take().key());
    assertEquals(terms.take().token(), client.leader("e").orElseThrow().token());
    candidate.thread().interrupt();
    assertInstanceOf(InterruptedException.class, errorOf(candidate));
    for (String expected : List.of("me", "-", "me", "-")) {
      assertEquals(expected, seen.take());
    }
    client.close();
    assertEquals("closed", observer.result().get());
  }

  @Test
  void leaderResignsWhenItsTaskEnds(Client client) throws Exception {
    client.lead("e", "me", lock -> lock.put("k", "v"));
    LeaderTask<IOException> failing =
        _ -> {
          throw new IOException();
        };
    assertThrows(IOException.class, () -> client.lead("e", "me", failing));
    assertEquals(Optional.empty(), client.leader("e"));
  }

  @Test
  void observerSeesOnlyChangesOfTheLeader(Client client) throws Exception {
    BlockingQueue<String> seen = new LinkedBlockingQueue<>();
    inThread(
        () -> {
          client.observe("e", now -> seen.add(now.map(Leader::text).orElse("-")));
          return null;
        });
    assertEquals("-", seen.take());
    client.put("e/0", "no lease");
    Lock nested = client.lock("e/nested");
    assertThrows(IllegalStateException.class, () -> nested.proclaim("v"));
    client.lead(
        "e",
        "first",
        lock -> {
          assertThrows(IllegalArgumentException.class, () -> lock.proclaim("pawl-lock: shared"));
          var waiter = inThread(() -> client.lock("e"));
          await(() -> client.queue("e").size() == 2);
          waiter.thread().interrupt();
          waiter.thread().join();
          lock.proclaim("second");
        });
    for (String expected : List.of("first", "second", "-")) {
      assertEquals(expected, seen.take());
    }
    nested.release();
  }
}
