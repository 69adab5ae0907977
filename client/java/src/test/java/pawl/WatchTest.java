package pawl;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static pawl.Programs.await;
import static pawl.Programs.inThread;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.stream.LongStream;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import pawl.FakeMember.Request;

/** Which events a watch delivers, and when a view is current. Reads are at revision 10. */
class WatchTest {
  private static final String CREATED = "'created':true";
  private static final String HEARTBEAT = "'watch_id':-1";

  @AutoClose private final FakeMember member = new FakeMember();
  private final BlockingQueue<Request> streams = member.hold("watch");
  private Client client = member.connect(Duration.ofHours(1));
  private final BlockingQueue<Long> seen = new LinkedBlockingQueue<>();

  /** A watch that keeps the revisions of the events in each of its batches. */
  private final class Probe extends Watch {
    final BlockingQueue<List<Long>> batches = new LinkedBlockingQueue<>();
    volatile PawlException error;

    Probe(long after) {
      super(Json.key("k"), true);
      position = after;
      client.watches.add(this);
    }

    @Override
    void reset(Snapshot snapshot) {}

    @Override
    void apply(long revision, List<Update> events) {
      batches.add(events.stream().map(Update::revision).toList());
    }

    @Override
    void fail(PawlException reason) {
      error = reason;
    }
  }

  private static String events(long id, String value, long... revisions) {
    String event = "{'kv':{'key':'aw==','value':'" + value + "','mod_revision':%d}}";
    List<String> all = LongStream.of(revisions).mapToObj(event::formatted).toList();
    return "'watch_id':%d,'events':[%s]".formatted(id, String.join(",", all));
  }

  private Programs.Running<Object> changes(long after, Runnable onEvent) {
    return inThread(
        () -> {
          client.changes(
              "k",
              after,
              event -> {
                seen.add(event.revision());
                onEvent.run();
              });
          return null;
        });
  }

  private static Throwable errorOf(Programs.Running<?> running) {
    return assertThrows(ExecutionException.class, running.result()::get).getCause();
  }

  /** Returns the next stream, after it has created its only watch at a revision. */
  private Request created(long revision) throws InterruptedException {
    Request stream = streams.take();
    stream.send(revision, CREATED);
    return stream;
  }

  /** Ends a stream, and returns the first revision that the next one asks for. */
  private long startAfter(Request stream) throws InterruptedException {
    stream.end();
    await(() -> !streams.isEmpty());
    return streams.element().number("start_revision");
  }

  @Test
  void deliversWholeRevisionsAndResumesAfterTheLastOne() throws Exception {
    Probe probe = new Probe(1);
    Request stream = created(10);
    stream.send(10, events(probe.id, "", 2, 2, 3));
    assertEquals(List.of(2L, 2L), probe.batches.take());
    assertEquals(List.of(3L), probe.batches.take());
    assertEquals(4, startAfter(stream));
  }

  @Test
  void heartbeatAdvancesOnlyAWatchThatItsStreamHasCreated() throws Exception {
    new Probe(1);
    Request stream = streams.take();
    stream.send(20, HEARTBEAT);
    assertEquals(2, startAfter(stream));
    stream = created(20);
    stream.send(20, HEARTBEAT);
    assertEquals(21, startAfter(stream));
  }

  @Test
  void feedFromAFutureRevisionSkipsTheEarlierEvents() throws Exception {
    changes(12, () -> {});
    Request stream = created(10);
    assertEquals(11, stream.number("start_revision"));
    stream.send(13, events(1, "", 11, 12, 13));
    assertEquals(13, seen.take());
  }

  @Test
  void slowConsumerHasABoundedBacklogAndMissesNothing() throws Exception {
    Probe other = new Probe(10);
    created(10);
    Semaphore goOn = new Semaphore(0);
    changes(10, goOn::acquireUninterruptibly);
    Request stream = created(10);
    stream.send(10, CREATED);
    stream.send(11, events(2, "", 11));
    assertEquals(11, seen.take());
    String large = "A".repeat(3 << 19); // The third value of 1.5 MiB exceeds the limit.
    for (long revision = 12; revision <= 16; revision++) {
      stream.send(revision, events(2, large, revision));
    }
    stream.send(16, HEARTBEAT);
    stream.send(17, events(other.id, "", 17));
    other.batches.take();
    stream.end();
    stream = created(17);
    assertFalse(stream.body.contains("\"watch_id\":\"2\""));
    client.watches.close(other);
    goOn.release(Integer.MAX_VALUE);
    assertEquals(15, streams.take().number("start_revision"));
    assertEquals(List.of(12L, 13L, 14L), new ArrayList<>(seen));
  }

  @Test
  void fastConsumerKeepsItsStream() throws Exception {
    changes(10, () -> {});
    Request stream = created(10);
    for (long revision = 11; revision <= 15; revision++) {
      stream.send(revision, events(1, "A".repeat(2 << 20), revision));
      assertEquals(revision, seen.take());
    }
    assertEquals(1, member.requests("watch").size());
  }

  @Test
  void feedFailsIfItsWatchIsCompacted() throws Exception {
    var feed = changes(1, () -> {});
    created(10).send(10, "'watch_id':1,'canceled':true,'compact_revision':5");
    assertInstanceOf(CompactedException.class, errorOf(feed));
  }

  @Test
  void feedOutlastsARejectionButNotAnotherCancellation() throws Exception {
    var feed = changes(1, () -> {});
    streams.take().send(10, "'watch_id':-1,'created':true,'canceled':true");
    created(10).send(10, "'watch_id':2,'canceled':true,'cancel_reason':'rpc error: denied'");
    Request stream = created(10);
    assertEquals(2, stream.number("start_revision"));
    stream.send(10, "'watch_id':3,'canceled':true,'cancel_reason':'other'");
    assertEquals("the server cancelled the watch: other", errorOf(feed).getMessage());
  }

  @Test
  void viewReadsAgainAfterACancellationUntilItIsDenied() throws Exception {
    View view = client.view("k");
    var reads = member.hold("kv/range");
    Request stream = created(10);
    stream.send(10, "'watch_id':1,'canceled':true,'compact_revision':15");
    stream.send(20, HEARTBEAT);
    reads.take().fail(15, "CORRUPT");
    Request read = reads.take();
    assertFalse(view.isCurrent());
    member.revision = 20;
    read.respond("");
    await(() -> view.isCurrent() && view.snapshot().revision() == 20);
    created(20).send(20, "'watch_id':2,'canceled':true");
    reads.take().fail(7, "PERMISSION_DENIED");
    assertThrows(DeniedException.class, () -> view.awaitChange(view.snapshot()));
  }

  @Test
  void viewIsStaleFromTheEndOfItsStreamUntilItHasCaughtUp() throws Exception {
    View view = client.view("k");
    created(10).end();
    Request stream = created(12);
    stream.send(12, events(1, "", 11));
    await(() -> view.snapshot().revision() == 11);
    assertFalse(view.isCurrent());
    stream.send(13, events(1, "", 12));
    await(view::isCurrent);
  }

  @Test
  void watchIsStaleAfterAPauseOfTheProcess() throws Exception {
    Probe probe = new Probe(10);
    assertTrue(client.watches.staleSince(probe).isEmpty());
    probe.confirmedAt = Deadline.in(client.transport.idleTimeout.negated());
    var since = client.watches.staleSince(probe);
    assertTrue(since.isPresent());
    probe.confirmedAt = Deadline.in(client.transport.idleTimeout.negated());
    assertEquals(since, client.watches.staleSince(probe));
  }

  @Test
  void deniedStreamEndsItsViews() throws Exception {
    View view = client.view("k");
    streams.take().fail(8, "CLIENT_LIMIT_EXCEEDED");
    Request second = streams.take();
    assertEquals(10, view.awaitChange(view.snapshot(), Duration.ZERO).revision());
    second.fail(7, "PERMISSION_DENIED");
    assertThrows(DeniedException.class, () -> view.awaitChange(view.snapshot()));
  }

  @Test
  void newWatchWaitsForACatchUpStreamAndThenGetsItsEvents() throws Exception {
    Probe behind = new Probe(1);
    created(10);
    Probe second = new Probe(10);
    Request stream = streams.take();
    assertEquals("100", stream.headers.getFirst("pawl-progress-ms"));
    stream.send(10, CREATED);
    stream.send(10, CREATED);
    Probe third = new Probe(10);
    client.watches.close(second);
    stream.send(10, events(second.id, "", 11));
    stream.send(10, events(behind.id, "", 2));
    assertEquals(List.of(2L), behind.batches.take());
    stream.send(10, HEARTBEAT);
    stream = created(10);
    assertEquals(11, stream.number("start_revision"));
    assertEquals("1200000", stream.headers.getFirst("pawl-progress-ms"));
    stream.send(10, CREATED);
    stream.send(11, events(third.id, "", 11));
    assertEquals(List.of(11L), third.batches.take());
    assertTrue(second.batches.isEmpty());
  }

  @Test
  void watchThatNeverCatchesUpDelaysANewOneForAHeartbeat() throws Exception {
    client = member.connect(Duration.ofSeconds(3));
    Probe behind = new Probe(1);
    created(1_000_000);
    new Probe(1_000_000);
    Deadline began = Deadline.now();
    Request stream = created(1_000_000);
    stream.send(1_000_000, CREATED);
    new Probe(1_000_000);
    for (long revision = 2; streams.isEmpty(); revision++) {
      stream.send(1_000_000, events(behind.id, "", revision));
      Thread.sleep(10);
    }
    assertTrue(began.plus(client.transport.heartbeat).hasPassed());
  }

  @Test
  void watchThatItsStreamHasNotCreatedCountsAsBehind() throws Exception {
    new Probe(10);
    Request stream = streams.take();
    new Probe(10);
    stream.send(10, HEARTBEAT);
    assertEquals("100", streams.take().headers.getFirst("pawl-progress-ms"));
  }

  @Test
  void newStreamForAnotherWatchLeavesAViewCurrent() throws Exception {
    View view = client.view("k");
    created(10);
    new Probe(10);
    streams.take();
    assertTrue(view.isCurrent());
  }

  @Test
  void watchThatStartsTooLateFailsOrStaysClosed() {
    Probe closed = new Probe(10);
    client.watches.close(closed);
    client.watches.add(closed);
    assertEquals(1, closed.id);
    client.transport.isClosed = true;
    assertInstanceOf(NotAppliedException.class, new Probe(10).error);
    client.transport.end(() -> new ClusterIdMismatchException(""));
    assertInstanceOf(ClusterIdMismatchException.class, new Probe(10).error);
    assertThrows(IllegalArgumentException.class, () -> client.changes("k", -1, _ -> {}));
  }
}
