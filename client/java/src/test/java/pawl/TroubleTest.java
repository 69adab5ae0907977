package pawl;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static pawl.Programs.await;
import static pawl.Programs.inThread;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;

/** A client whose cluster is replaced, rejects its password, or has more work than connections. */
class TroubleTest {
  private static final Duration HOUR = Duration.ofHours(1);
  private static final LockOptions LONG = LockOptions.defaults().withTtl(HOUR);
  private static final String LOGIN = "auth/authenticate";

  @AutoClose private final FakeMember member = new FakeMember();
  @AutoClose private final Log log = new Log();

  private void assertMismatchEndsTheClient(Runnable replaceCluster) throws Exception {
    Client client = member.connect(HOUR);
    List<Boolean> states = new CopyOnWriteArrayList<>();
    client.onConnection(states::add);
    Lock lock = client.lock("l", LONG);
    replaceCluster.run();
    var calls =
        IntStream.range(0, 4)
            .mapToObj(
                _ ->
                    inThread(
                        () ->
                            assertThrows(ClusterIdMismatchException.class, () -> client.get("k"))))
            .toList();
    for (var call : calls) {
      call.result().get();
    }
    lock.lost().get();
    var late = new LinkedBlockingQueue<Boolean>();
    client.onConnection(late::add);
    assertFalse(late.take());
    assertEquals(List.of(false), states);
    assertEquals(1, log.errors().size());
    assertTrue(log.errors().getFirst().contains("restart this program"));
    assertEquals(List.of(), log.warnings());
    client.close();
  }

  @Test
  void rejectedClusterIdEndsTheClient() throws Exception {
    assertMismatchEndsTheClient(() -> member.on("kv/range", r -> r.fail(9, "CLUSTER_ID_MISMATCH")));
  }

  @Test
  void responseOfAnotherClusterEndsTheClient() throws Exception {
    assertMismatchEndsTheClient(() -> member.clusterId = 2);
  }

  @Test
  void lateResponseAfterAMismatchIsNoRecovery() throws Exception {
    Client client = member.connect(HOUR);
    var reads = member.hold("kv/range");
    var slow = inThread(() -> client.get("k"));
    FakeMember.Request first = reads.take();
    member.on("kv/range", request -> request.fail(9, "CLUSTER_ID_MISMATCH"));
    assertThrows(ClusterIdMismatchException.class, () -> client.get("k"));
    first.respond("");
    slow.result().get();
    var states = new LinkedBlockingQueue<Boolean>();
    client.onConnection(states::add);
    assertFalse(states.take());
  }

  @Test
  void responseAfterACloseIsNoRecovery() throws Exception {
    Client client = member.connect(HOUR);
    var states = new LinkedBlockingQueue<Boolean>();
    client.leases.add(7, HOUR, Deadline.now()); // The close revokes it.
    client.transport.reachable.set(false);
    client.close();
    client.transport.reachable.listen(states::add);
    assertFalse(states.take());
  }

  @Test
  void rejectedPasswordBacksOffInAllLoopsUntilItIsAcceptedAgain() throws Exception {
    Client client = member.connect(HOUR);
    client.get("k");
    List<Deadline> logins = new CopyOnWriteArrayList<>();
    member.on(
        LOGIN,
        request -> {
          logins.add(Deadline.now());
          request.fail(3, "AUTH_FAILED");
        });
    member.on("kv/range", request -> request.fail(16, "INVALID_AUTH_TOKEN"));
    assertThrows(DeniedException.class, () -> client.get("k"));
    client.leases.add(7, Duration.ofSeconds(1), Deadline.now());
    var waiter = inThread(() -> client.lock("l", LONG));
    await(
        () ->
            assertThrows(DeniedException.class, () -> client.get("k")).isTransient()
                && logins.size() >= 3);
    assertFalse(logins.get(1).isBefore(logins.get(0).plus(Duration.ofMillis(500))));
    assertFalse(logins.get(2).isBefore(logins.get(1).plus(Duration.ofMillis(1000))));
    assertTrue(
        log.warnings().size() <= 1 + logins.get(0).nanosAgo() / 5e9, log.warnings().toString());

    member.on(LOGIN, request -> request.respond("'token':'t'"));
    assertTrue(waiter.result().get().isHeld());
    var reads = member.hold("kv/range");
    var read = inThread(() -> client.get("k"));
    reads.take().fail(16, "INVALID_AUTH_TOKEN");
    reads.take().respond(""); // The success has ended the backoff.
    read.result().get();
  }

  @Test
  void passwordThatWasNeverAcceptedEndsAWait() {
    member.on(LOGIN, request -> request.fail(2, "NO_PASSWORD_USER"));
    Client client = member.connect(HOUR);
    Deadline began = Deadline.now();
    for (int i = 0; i < 20; i++) {
      assertThrows(DeniedException.class, () -> client.lock("l"));
    }
    assertTrue(member.requests(LOGIN).size() <= 1 + began.nanosAgo() / 5e8);
  }

  private static <T> List<T> atOnce(List<Callable<T>> tasks) throws Exception {
    try (var threads = Executors.newVirtualThreadPerTaskExecutor()) {
      return threads.invokeAll(tasks).stream().map(Future::resultNow).toList();
    }
  }

  private static Consumer<FakeMember.Request> slowly(String fields) {
    return request -> {
      Background.uninterruptibly(Deadline.in(Duration.ofMillis(50))::sleep);
      request.respond(fields);
    };
  }

  private static Callable<Object> releasing(Lock lock) {
    return Executors.callable(lock::release);
  }

  /** Each step needs longer than the timeout, because only eight requests run at a time. */
  @Test
  void manyLocksAreTakenAndReleasedWithoutATimeout() throws Exception {
    int count = 400;
    Client client = member.connect(Duration.ofSeconds(2));
    member.on("lease/grant", slowly(""));
    member.on("pawl/lock/acquire", slowly("'key':'bA==','token':5,'acquired':true"));
    member.on("lease/revoke", slowly(""));
    member.on(
        "pawl/lock/subscribe",
        stream -> {
          while (!client.transport.ended.isDone()) {
            stream.send(1, "");
            Background.uninterruptibly(Deadline.in(client.transport.heartbeat)::sleep);
          }
        });
    List<Lock> locks =
        atOnce(
            IntStream.range(0, count)
                .<Callable<Lock>>mapToObj(n -> () -> client.lock("l" + n, LONG))
                .toList());
    atOnce(locks.stream().map(TroubleTest::releasing).toList());
    assertEquals(
        count, member.requests("lease/revoke").stream().map(r -> r.body).distinct().count());
    assertEquals(List.of(), log.warnings());
  }

  @Test
  void manyReleasesShareOneTimeoutIfNoMemberResponds() throws Exception {
    Client client = member.connect(Duration.ofSeconds(1));
    List<Callable<Object>> releases = new ArrayList<>();
    for (int n = 0; n < 200; n++) {
      releases.add(client.leases.add(n, HOUR, Deadline.now())::revoke);
    }
    member.hold("lease/revoke");
    atOnce(releases);
    assertTrue(member.requests("lease/revoke").size() < releases.size());
    assertEquals(1, log.warnings().size());
    assertTrue(log.warnings().getFirst().startsWith("failed to revoke a lease"));
  }

  @Test
  void closeTriesOnlyOneLeaseIfNoMemberResponds() {
    Client client = member.connect(Duration.ofMillis(500));
    IntStream.range(0, 3).forEach(n -> client.leases.add(n, HOUR, Deadline.now()));
    member.on("lease/revoke", request -> request.fail(14, "NO_LEADER"));
    client.close();
    assertTrue(member.requests("lease/revoke").stream().map(r -> r.body).distinct().count() <= 1);
  }

  @Test
  void releaseOfAnExpiredLeaseIsQuietAndSentOnce() throws Exception {
    member.on("lease/revoke", request -> request.fail(5, "LEASE_NOT_FOUND"));
    Lock lock = member.connect(HOUR).lock("l", LONG);
    lock.release();
    lock.release();
    assertEquals(1, member.requests("lease/revoke").size());
    assertEquals(List.of(), log.warnings());
  }

  @Test
  void otherFailureOfALoginCausesNoBackoff() {
    Client client = member.connect(HOUR);
    client.get("k");
    member.on("kv/range", request -> request.fail(16, "INVALID_AUTH_TOKEN"));
    member.on(LOGIN, request -> request.fail(9, "NEW_REJECTION"));
    assertFalse(assertThrows(NotAppliedException.class, () -> client.get("k")).isTransient());
    member.on(LOGIN, request -> request.fail(9, "AUTH_NOT_ENABLED"));
    client.put("k", "v");
  }

  @Test
  void fullPoolDelaysACallButNeitherALoginNorARenewal() throws Exception {
    Client client = member.connect(HOUR);
    var reads = member.hold("kv/range");
    List<FakeMember.Request> running = new ArrayList<>();
    while (running.size() < Transport.MAX_CALLS) {
      inThread(() -> client.get("k"));
      running.add(reads.take());
    }
    Call hasty = new Call("other", "{}", Duration.ofMillis(100));
    Exception e = assertThrows(UnavailableException.class, () -> client.transport.call(hasty));
    assertTrue(e.getMessage().contains("waiting for a free connection"));
    running.getFirst().fail(16, "INVALID_AUTH_TOKEN");
    reads.take();
    var renewals = member.hold("pawl/lease/renew");
    client.leases.add(7, Duration.ofMillis(1), Deadline.now());
    renewals.take();
  }
}
