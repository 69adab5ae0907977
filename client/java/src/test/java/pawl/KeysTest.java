package pawl;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import pawl.junit.PawlExtension;
import pawl.testing.TestServer;

@ExtendWith(PawlExtension.class)
class KeysTest {
  @Test
  void storesTextAndBytes(Client client) {
    Bytes binary = Bytes.of(new byte[] {-1, 0, -1});
    client.put("grüße", "schön");
    client.put(binary, binary);
    assertEquals("schön", client.get("grüße").orElseThrow().text());
    assertEquals(binary, client.getPrefix(Bytes.of(new byte[] {-1})).get(0).value());
    assertTrue(client.delete("grüße"));
    assertFalse(client.delete("grüße"));
    assertThrows(IllegalArgumentException.class, () -> client.deletePrefix(""));
    assertThrows(IllegalArgumentException.class, () -> Op.deletePrefix(Bytes.of("")));
    assertEquals(1, client.deleteAll());
    assertEquals(Optional.empty(), client.get(binary));
  }

  @Test
  void executesOneBranchOfATransaction(Client client) {
    List<Compare> missing = List.of(Compare.missing("k"));
    assertTrue(client.txn(missing, List.of(Op.put("k", "1")), List.of()).succeeded());
    TxnResult second = client.txn(missing, List.of(), List.of(Op.get("k"), Op.delete("k")));
    assertFalse(second.succeeded());
    assertEquals("1", second.results().get(0).found().get(0).text());
    assertEquals(1, second.results().get(1).deleted());
  }

  @Test
  void readsAllPages(Client client) {
    for (int i = 0; i < 110; i++) {
      String group = "p/" + i + "/";
      List<Op> puts = new ArrayList<>(List.of(Op.put("often", "v" + i)));
      IntStream.range(0, 10).forEach(n -> puts.add(Op.put(group + n, "")));
      client.txn(List.of(), puts, List.of());
    }
    client.delete("often");
    assertEquals(1100, client.getPrefix("p/").size());
    List<Change> history = client.history("often");
    assertEquals(111, history.size());
    assertEquals(Optional.empty(), history.get(0).value());
    assertEquals(Optional.of(Bytes.of("v0")), history.get(110).value());
  }

  @Test
  void pagesHaveOneRevisionUntilItIsCompacted(Client client, TestServer server) throws Exception {
    List<Op> puts = IntStream.range(0, 100).mapToObj(n -> Op.put("k" + n, "")).toList();
    long revision = client.txn(List.of(), puts, List.of()).revision();
    List<KeyValue> all = client.getPrefix("k");
    var unfinished = client.getPages("k").iterator();
    unfinished.next();
    List<KeyValue> paged = new ArrayList<>();
    for (Snapshot page : client.getPages("k")) {
      assertEquals(revision, page.revision());
      paged.addAll(page.entries().values());
      client.deletePrefix("k");
    }
    assertEquals(100, paged.size());
    assertEquals(all, paged);
    Programs.pawlctl(server, "compaction", Long.toString(revision + 1));
    assertThrows(CompactedException.class, unfinished::next);
  }

  @Test
  void keyWithATtlExpires(Client client) throws Exception {
    Lock lock = client.lock("lock");
    client.put("ttl/long", "", Duration.ofHours(1));
    lock.put("ttl/short", "", Duration.ofMillis(1));
    Programs.await(() -> client.get("ttl/short").isEmpty());
    lock.close();
    assertThrows(FencedException.class, () -> lock.put("ttl/late", "", Duration.ofHours(1)));
    assertThrows(IllegalArgumentException.class, () -> client.put("ttl/a", "", Duration.ZERO));
    assertThrows(
        IllegalArgumentException.class, () -> client.put("ttl/a", "", Duration.ofDays(-1)));
    assertEquals(1, client.getPrefix("ttl/").size());
  }

  @Test
  void onlyTheLeaseOfAPutIsForASingleUse() throws Exception {
    try (FakeMember member = new FakeMember()) {
      member.on("lease/grant", request -> request.respond("'ID':7"));
      Client client = member.connect(Duration.ofHours(1));
      client.put("k", "v", Duration.ofHours(1));
      client.lock("l").put("k", "v", Duration.ofHours(1));
      var marks =
          member.requests("lease/grant").stream()
              .map(request -> request.headers.getFirst("Grpc-Metadata-Pawl-Single-Use"));
      assertEquals(Arrays.asList("true", null, "true"), marks.toList());
    }
  }

  @Test
  void snapshotIsImmutableAndSharesItsEntries(Client client) throws Exception {
    client.put("k", "old");
    try (View view = client.view("k")) {
      Snapshot first = view.snapshot();
      client.put("k", "new");
      assertEquals(Optional.of("new"), view.awaitChange(first).text("k"));
      assertEquals(Optional.of("old"), first.text("k"));
      assertThrows(UnsupportedOperationException.class, first.entries()::clear);
      assertSame(first.entries(), new Snapshot(1, first.entries()).entries());
    }
  }

  /** With the heap of the tests, the first page of 16 keys exceeds the limit of a response. */
  @Test
  void halvesAPageThatIsTooLargeForTheHeap(TestServer server) {
    Bytes value = Bytes.of(new byte[1535 << 10]);
    try (Client client = server.builder().timeout(Duration.ofMinutes(2)).connect()) {
      IntStream.range(0, 16).forEach(n -> client.put("large/" + n, value));
      assertEquals(16, client.getPrefix("large/").size());
    }
  }

  @Test
  void countsEachUpdateOfManyThreads(Client client) throws Exception {
    List<Programs.Running<String>> threads = new ArrayList<>();
    for (int i = 0; i < 12; i++) {
      threads.add(Programs.inThread(() -> client.update("n", old -> old.orElse("") + "x")));
    }
    for (var thread : threads) {
      thread.result().get();
    }
    assertEquals("x".repeat(12), client.get("n").orElseThrow().text());
  }

  @Test
  void viewShowsWholeTransactionsUntilTheClientIsClosed(Client client) throws Exception {
    client.put("c/a", "0");
    View view = client.view("c/");
    Snapshot first = view.snapshot();
    client.txn(List.of(), List.of(Op.delete("c/a"), Op.put("c/b", "1")), List.of());
    Snapshot second = view.awaitChange(first);
    assertEquals(List.of(Bytes.of("c/b")), List.copyOf(second.entries().keySet()));
    assertEquals(Optional.of("0"), first.text("c/a"));
    client.close();
    assertThrows(NotAppliedException.class, () -> view.awaitChange(second));
    assertFalse(view.isCurrent());
    assertEquals(second, view.snapshot());
  }

  @Test
  void slowConsumerMissesNoChangeAndDelaysNoView(Client client) throws Exception {
    var seen = new LinkedBlockingQueue<Long>();
    var goOn = new CompletableFuture<Void>();
    View view = client.view("c/");
    long first = client.put("c/k", "");
    Programs.inThread(
        () -> {
          client.changes(
              "c/",
              0,
              event -> {
                seen.add(event.revision());
                goOn.join();
              });
          return null;
        });
    assertEquals(first, seen.take());
    for (int i = 0; i < 20; i++) {
      client.put("c/k", "v".repeat(250_000));
    }
    Programs.await(() -> view.snapshot().revision() == first + 20);
    goOn.complete(null);
    long last = client.put("c/k", "");
    for (long revision = first + 1; revision <= last; revision++) {
      assertEquals(revision, seen.take());
    }
  }

  @Test
  void requestThatIsTooLargeIsNotApplied(Client client) {
    assertThrows(NotAppliedException.class, () -> client.put("k", "v".repeat(8 << 20)));
    assertEquals(Optional.empty(), client.get("k"));
  }

  @Test
  void updateKeepsTheLease(Client client) {
    client.register("k", "1");
    long lease = client.get("k").orElseThrow().lease();
    client.update("k", _ -> "2");
    assertEquals(lease, client.get("k").orElseThrow().lease());
  }
}
