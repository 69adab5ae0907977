package pawl;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static pawl.Programs.await;
import static pawl.Programs.inThread;

import java.time.Duration;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Semaphore;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import pawl.FakeMember.Request;

/** Whether a lock is held, for each order of responses and reports. The lock's token is 5. */
class HoldTest {
  private static final Duration HOUR = Duration.ofHours(1);
  private static final LockOptions LONG = LockOptions.defaults().withTtl(HOUR);
  private static final String WAITING = "'key':'bA==','token':5";
  private static final String ACQUIRED = WAITING + ",'acquired':true";

  @AutoClose private final FakeMember member = new FakeMember();
  private final BlockingQueue<Request> streams = member.hold("pawl/lock/subscribe");
  private final BlockingQueue<Request> renewals = member.hold("pawl/lease/renew");
  private final Client client = member.connect(HOUR);

  private static String report(long lease, String fields) {
    return "'reports':[{'lease':%d,%s}]".formatted(lease, fields);
  }

  /** Sends a message, and returns when the client has handled it. */
  private void deliver(Request stream, String fields) throws InterruptedException {
    Semaphore handled = new Semaphore(0);
    Lease marker = client.leases.add(2, HOUR, Deadline.now());
    marker.onChange = handled::release;
    stream.send(1, fields);
    stream.send(1, report(marker.id, "'token':1"));
    handled.acquire();
    synchronized (client.subscription) {
      marker.stop();
    }
  }

  private static void assertLost(Lock lock, String reason) throws Exception {
    assertEquals("lock \"l\" is no longer held: " + reason, lock.lost().get().getMessage());
    assertTrue(!lock.isHeld() && lock.lease.isStopped());
  }

  /** Makes a lease due, and returns the request that renews it. */
  private Request renewalOf(Lease lease) throws InterruptedException {
    lease.renewAt = Deadline.now();
    synchronized (client.leases) {
      client.leases.notifyAll();
    }
    return renewals.take();
  }

  private void assertNoLeaseIsRevokedBy(Lock lock) {
    lock.release();
    assertEquals(0, member.requests("lease/revoke").size());
  }

  @Test
  void listWithoutTheKeyEndsALockOnlyIfItIsNotOlder() throws Exception {
    Lock lock = client.lock("l", LONG);
    Request stream = streams.take();
    deliver(stream, "'listed_revision':4");
    assertTrue(lock.isHeld());
    stream.end();
    streams.take().send(1, "'listed_revision':5");
    assertLost(lock, "the lock key was deleted");
    assertEquals(0, member.requests("pawl/history/changes").size());
  }

  @Test
  void reportOfAnEarlierStreamDoesNotConfirmAKey() throws Exception {
    Lock lock = client.lock("l", LONG);
    Request stream = streams.take();
    deliver(stream, report(lock.lease.id, "'token':5,'holds':true") + ",'listed_revision':9");
    assertTrue(lock.isHeld());
    stream.end();
    streams.take().send(1, "'listed_revision':9");
    assertLost(lock, "the lock key was deleted");
  }

  @Test
  void unfinishedListNeitherEndsNorConfirmsALock() throws Exception {
    client.lock("first", LONG).release();
    Request stream = streams.take();
    deliver(stream, "'listed_revision':9");
    stream.end();
    stream = streams.take();
    Lock lock = client.lock("l", LONG);
    Deadline before = client.subscription.confirmedUntil(lock.lease);
    deliver(stream, "");
    assertTrue(lock.isHeld());
    assertEquals(before, client.subscription.confirmedUntil(lock.lease));
    deliver(stream, report(lock.lease.id, "'token':5,'holds':true") + ",'listed_revision':9");
    Deadline listed = client.subscription.confirmedUntil(lock.lease);
    deliver(stream, "");
    assertTrue(lock.isHeld() && listed.isBefore(client.subscription.confirmedUntil(lock.lease)));
  }

  @Test
  void onlyTheReportForItsTokenEndsALock() throws Exception {
    Lock lock = client.lock("l", LONG);
    Request stream = streams.take();
    deliver(stream, report(lock.lease.id, "'token':4,'ended':true"));
    deliver(stream, report(99, "'token':5,'ended':true"));
    assertTrue(lock.isHeld());
    stream.send(1, report(lock.lease.id, "'token':5,'ended':true"));
    assertLost(lock, "the lock key was deleted");
  }

  @Test
  void waiterHoldsOnlyAfterAReportOfItsGrant() throws Exception {
    client.lock("first", LONG).release();
    Request stream = streams.take();
    var requests = member.hold("pawl/lock/acquire");
    var waiter = inThread(() -> client.lock("l", LONG));
    Request request = requests.take();
    Lease lease = client.leases.byId.get(request.number("lease"));
    deliver(stream, "'listed_revision':4"); // The key does not exist yet.
    request.respond(WAITING);
    await(() -> lease.keyState.status == Subscription.KeyStatus.WAITING);
    deliver(stream, report(lease.id, "'token':5"));
    assertEquals(Subscription.KeyStatus.WAITING, lease.keyState.status);
    stream.send(1, report(lease.id, "'token':5,'holds':true,'holder_token':3"));
    assertEquals(3, waiter.result().get().holderToken());
  }

  @Test
  void lateResponseDoesNotReviveADeletedKey() throws Exception {
    Lease lease = client.leases.grant(HOUR);
    Json response = new Json().with("token", 5).with("acquired", true);
    client.subscription.queued(lease, response);
    Request stream = streams.take();
    deliver(stream, report(lease.id, "'token':5,'ended':true"));
    stream.end();
    streams.take();
    assertFalse(client.subscription.changesToken(lease, response));
    client.subscription.queued(lease, response);
    assertFalse(lease.mayBeQueued());
  }

  @Test
  void waiterStartsAgainIfItsKeyWasDeletedBeforeTheResponse() throws Exception {
    client.lock("first", LONG).release();
    Request stream = streams.take();
    var requests = member.hold("pawl/lock/acquire");
    var waiter = inThread(() -> client.lock("l", LONG));
    Request request = requests.take();
    deliver(stream, report(request.number("lease"), "'token':5,'ended':true"));
    request.respond(ACQUIRED);
    requests.take().fail(5, "LEASE_NOT_FOUND");
    requests.take().respond("'key':'bA==','token':6,'acquired':true");
    assertEquals(6, waiter.result().get().token());
  }

  @Test
  void waiterStartsAgainIfItsLeaseIsGone() throws Exception {
    var requests = member.hold("pawl/lock/acquire");
    var waiter = inThread(() -> client.lock("l", LONG));
    Request request = requests.take();
    request.respond(WAITING);
    renewalOf(client.leases.byId.get(request.number("lease"))).respond("'ttls':[0]");
    requests.take().respond(ACQUIRED);
    assertTrue(waiter.result().get().lease.id != request.number("lease"));
  }

  @Test
  void waiterFailsIfItsSubscriptionIsDenied() throws Exception {
    member.on("pawl/lock/acquire", request -> request.respond(WAITING));
    var waiter = inThread(() -> client.lock("l", LONG));
    streams.take().fail(7, "PERMISSION_DENIED");
    assertInstanceOf(
        DeniedException.class,
        assertThrows(ExecutionException.class, waiter.result()::get).getCause());
  }

  @Test
  void grantWaitsForARenewalIfItsLeaseIsAboutToExpire() throws Exception {
    var requests = member.hold("pawl/lock/acquire");
    var waiter = inThread(() -> client.tryLock("l", LONG));
    Request request = requests.take();
    Lease lease = client.leases.byId.get(request.number("lease"));
    lease.validUntil = Deadline.now();
    assertFalse(lease.isValid());
    request.respond(ACQUIRED);
    streams.take();
    renewalOf(lease).respond("'ttls':[3600]");
    Lock lock = waiter.result().get().orElseThrow();
    assertTrue(lock.isHeld() && lock.lease == lease);
  }

  @Test
  void renewalWithoutAResultChangesNothing() throws Exception {
    Lock lock = client.lock("l", LONG.withDelay(HOUR));
    Deadline before = lock.lease.validUntil;
    renewalOf(lock.lease).respond("'ttls':[-1]");
    renewals.take().respond("");
    Request third = renewals.take();
    assertTrue(lock.isHeld() && before.equals(lock.lease.validUntil));
    third.respond("'ttls':[0]");
    assertLost(lock, "the lease expired or was revoked");
    assertNoLeaseIsRevokedBy(lock);
  }

  @Test
  void lateRenewalDoesNotReviveALock() throws Exception {
    Lock lock = client.lock("l", LONG);
    Request renewal = renewalOf(lock.lease);
    lock.lease.validUntil = Deadline.now();
    renewal.respond("'ttls':[3600]");
    assertLost(lock, "the lease could not be renewed within its TTL");
  }

  @Test
  void leadershipThatLapsesWhileItsTaskStopsKeepsItsDelay() throws Exception {
    Lock lock = client.lock("l", LONG.withDelay(HOUR));
    lock.giveUp();
    lock.lease.validUntil = Deadline.now();
    assertNoLeaseIsRevokedBy(lock);
  }

  @Test
  void closeLeavesALapsedLockToExpire() throws Exception {
    Lock lock = client.lock("l", LONG);
    lock.giveUp();
    lock.lease.validUntil = Deadline.now();
    client.close();
    assertNoLeaseIsRevokedBy(lock);
  }

  @Test
  void lostLockWithoutADelayIsRevoked() throws Exception {
    Lock lock = client.lock("l", LONG);
    lock.lease.validUntil = Deadline.now();
    lock.release();
    assertLost(lock, "the lease could not be renewed within its TTL");
    assertEquals(1, member.requests("lease/revoke").size());
  }

  @Test
  void lockWithoutAConfirmationIsLostAndItsWaiterAsksAgain() throws Exception {
    Client hasty = member.connect(Duration.ofSeconds(1));
    member.on("pawl/lease/renew", request -> request.respond("'ttls':[2,2]"));
    LockOptions brief = LONG.withTtl(Duration.ofSeconds(2));
    Lock lock = hasty.lock("l", brief);
    member.on("pawl/lock/acquire", request -> request.respond(WAITING));
    var waiter = inThread(() -> hasty.lock("other", brief));
    await(() -> member.requests("pawl/lock/acquire").size() >= 2);
    long firstLease = member.requests("pawl/lock/acquire").get(1).number("lease");
    await(
        () -> hasty.leases.byId.get(firstLease).keyState.status == Subscription.KeyStatus.WAITING);
    member.on(
        "pawl/lock/acquire", request -> request.respond("'key':'bA==','token':6,'acquired':true"));
    assertLost(lock, "timed out confirming that the lock key still exists");
    // The key with the new token may belong to a copy of the process.
    assertTrue(waiter.result().get().lease.id != firstLease);
    assertEquals(0, member.requests("lease/revoke").size());
  }

  @Test
  void onlyARejectedTokenEndsALock() throws Exception {
    Lock lock = client.lock("l", LONG);
    member.on("pawl/kv/put", request -> request.fail(9, "GUARDED"));
    assertThrows(FencedException.class, () -> lock.put("k", "v"));
    assertTrue(lock.isHeld());
    member.on("pawl/kv/put", request -> request.fail(9, "FENCED"));
    assertThrows(FencedException.class, () -> lock.put("k", "v"));
    assertLost(lock, "the cluster rejected the fencing token");
    assertThrows(FencedException.class, () -> lock.put("k", "v"));
    assertEquals(2, member.requests("pawl/kv/put").size());
    assertEquals(
        "5", member.requests("pawl/kv/put").getFirst().headers.getFirst("pawl-fence-token"));
  }

  @Test
  void rejectedTokenOfARetryEndsALock() throws Exception {
    Lock lock = client.lock("l", LONG);
    var puts = member.hold("pawl/kv/put");
    var put = inThread(() -> assertThrows(MaybeAppliedException.class, () -> lock.put("k", "v")));
    puts.take().end();
    puts.take().fail(9, "FENCED");
    put.result().get();
    assertLost(lock, "the cluster rejected the fencing token");
  }

  @Test
  void threadReentersOnlyInItsMode() throws Exception {
    FencedLock lock = client.getLock("l", LONG);
    assertFalse(lock.isLockedByCurrentThread());
    lock.lock();
    assertThrows(IllegalStateException.class, client.getLock("l", LONG.withShared())::lock);
    assertThrows(IllegalStateException.class, client.getLock("l", LONG.withPermits(2))::lock);
    lock.held().release();
    assertFalse(lock.isLockedByCurrentThread());
    assertThrows(LockLostException.class, lock::unlock);
  }

  @Test
  void malformedReportEndsItsStream() throws Exception {
    client.lock("l", LONG);
    streams.take().send(1, "'reports':[{'token':5,'ended':true}]");
    streams.take().send(1, "'reports':[{'lease':5,'ended':true}]");
    streams.take();
  }

  @Test
  void missingConfirmationEndsALockBetweenTwoRenewals() throws Exception {
    Client hasty = member.connect(Duration.ofSeconds(1));
    Lock lock = hasty.lock("l", LONG.withTtl(Duration.ofSeconds(2)));
    while (!hasty.subscription.confirmedUntil(lock.lease).isBefore(lock.lease.validUntil)) {
      Deadline before = lock.lease.validUntil;
      renewals.take().respond("'ttls':[2]");
      await(() -> before.isBefore(lock.lease.validUntil));
    }
    assertLost(lock, "timed out confirming that the lock key still exists");
  }

  @Test
  void grantThatRacesWithTheEndOfItsClientIsNotReturned() throws Exception {
    Lock lock = client.lock("l", LONG);
    client.transport.isClosed = true;
    assertThrows(NotAppliedException.class, () -> client.addLock(lock));
    assertEquals(1, member.requests("lease/revoke").size());
    Client failed = member.connect(HOUR);
    Lock other = failed.lock("l", LONG);
    failed.transport.end(() -> new ClusterIdMismatchException(""));
    assertThrows(ClusterIdMismatchException.class, () -> failed.addLock(other));
  }

  @Test
  void failedRequestRevokesItsLease() {
    member.on("pawl/lock/acquire", request -> request.fail(7, "PERMISSION_DENIED"));
    assertThrows(DeniedException.class, () -> client.lock("l"));
    member.on("pawl/lock/acquire", request -> request.fail(8, "NO_SPACE"));
    assertTrue(assertThrows(NotAppliedException.class, () -> client.tryLock("l")).is("NO_SPACE"));
    assertEquals(2, member.requests("lease/revoke").size());
    var requests = member.requests("pawl/lock/acquire");
    assertTrue(requests.get(0).body.contains("queue_only"));
    assertTrue(requests.get(1).body.contains("try_only"));
  }

  @Test
  void pendingInterruptFailsOnlyAnInterruptibleRequest() throws Exception {
    FencedLock lock = client.getLock("l", LONG);
    Thread.currentThread().interrupt();
    assertThrows(InterruptedException.class, () -> client.lock("l"));
    Thread.currentThread().interrupt();
    lock.lock();
    assertThrows(InterruptedException.class, lock::lockInterruptibly);
    assertEquals(1, member.requests("lease/grant").size());
  }

  @Test
  void uninterruptibleWaiterKeepsItsLease() throws Exception {
    member.on("pawl/lock/acquire", request -> request.respond(WAITING));
    var waiter = inThread(client.getLock("l", LONG)::lockAndGetFence);
    Request stream = streams.take();
    waiter.thread().interrupt();
    await(() -> !waiter.thread().isInterrupted());
    stream.send(
        1,
        report(member.requests("lease/grant").getFirst().number("ID"), "'token':5,'holds':true"));
    assertEquals(5, waiter.result().get());
    assertEquals(0, member.requests("lease/revoke").size());
  }

  @Test
  void writeAfterAPauseOpensANewSession() {
    client.put("k", "v");
    client.session.lease().validUntil = Deadline.now();
    client.put("k", "v");
    assertEquals(2, member.requests("pawl/session/open").size());
    assertEquals(2, member.requests("pawl/kv/put").size());
  }
}
