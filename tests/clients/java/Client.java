// Client.java - what users of jetcd rely on.

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Election;
import io.etcd.jetcd.KeyValue;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.election.LeaderResponse;
import io.etcd.jetcd.kv.GetResponse;
import io.etcd.jetcd.lease.LeaseKeepAliveResponse;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.DeleteOption;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.LeaseOption;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.Observers;
import io.etcd.jetcd.watch.WatchEvent;
import java.io.ByteArrayOutputStream;
import java.io.File;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import javax.net.ssl.SSLException;

public class Client {
    interface Test {
        void run() throws Exception;
    }

    static final String CERTS = System.getenv("PAWL_CERTS"); // null: no TLS, no users
    static final String[] ENDPOINTS =
            Arrays.stream(System.getenv("PAWL_ENDPOINTS").split(","))
                    .map(endpoint -> (CERTS == null ? "http://" : "https://") + endpoint)
                    .toArray(String[]::new);
    static final long WAIT_TIMEOUT_S =
            Long.parseLong(System.getenv().getOrDefault("WAIT_TIMEOUT_S", "300"));
    static io.etcd.jetcd.Client client = connect();
    static boolean failed = false;

    static io.etcd.jetcd.Client connect() {
        return connect("root", "root");
    }

    // With the certificate of one user and the password of another; null: of none.
    static io.etcd.jetcd.Client connect(String certificate, String user) {
        var builder = io.etcd.jetcd.Client.builder().endpoints(ENDPOINTS);
        if (CERTS != null) {
            try {
                builder.sslContext(ssl -> ssl.trustManager(new File(CERTS, "ca.crt"))
                        .keyManager(new File(CERTS, certificate + ".crt"),
                                new File(CERTS, certificate + ".key")));
            } catch (SSLException error) {
                throw new AssertionError(error);
            }
            if (user != null) {
                builder.user(bytes(user)).password(bytes(user));
            }
        }
        return builder.build();
    }

    static ByteSequence bytes(String text) {
        return ByteSequence.from(text, StandardCharsets.UTF_8);
    }

    // test shows that text is true, or throws an exception.
    // One that hangs ends the program.
    static void fact(String text, Test test) throws Exception {
        var timer = CompletableFuture.runAsync(() -> {
            System.out.println("not ok " + text + ": still not done after " + WAIT_TIMEOUT_S + " s");
            Runtime.getRuntime().halt(1);
        }, CompletableFuture.delayedExecutor(WAIT_TIMEOUT_S, TimeUnit.SECONDS));
        try {
            test.run();
            System.out.println("ok " + text);
        } catch (Throwable error) {
            error.printStackTrace();
            String line = Arrays.stream(error.getStackTrace())
                    .filter(frame -> frame.getClassName().startsWith("Client"))
                    .filter(frame -> !frame.getMethodName().startsWith("equal"))
                    .findFirst().map(frame -> "" + frame.getLineNumber()).orElse("?");
            System.out.println("not ok " + text + ": "
                    + error.toString().replaceAll("\\s+", " ") + " (line " + line + ")");
            failed = true;
            cluster("restart");
        }
        timer.cancel(false);
    }

    static void equal(Object got, Object expected) {
        if (!expected.equals(got)) {
            throw new AssertionError(got + " instead of " + expected);
        }
    }

    // Runs a subcommand of tests/clients/cluster.
    static void cluster(String command) throws Exception {
        Process process = new ProcessBuilder(System.getenv("PAWL_CLUSTER"), command)
                .redirectOutput(ProcessBuilder.Redirect.DISCARD)
                .redirectError(ProcessBuilder.Redirect.INHERIT).start();
        equal(process.waitFor(), 0);
    }

    // Applications retry a request if the member that received it has died.
    static <T> T untilAnswered(Supplier<CompletableFuture<T>> call) throws Exception {
        while (true) {
            try {
                return call.get().get();
            } catch (ExecutionException error) {
                System.err.println("again after " + error.getCause());
                Thread.sleep(50);
            }
        }
    }

    static List<KeyValue> range(String prefix) throws Exception {
        GetOption option = GetOption.builder().isPrefix(true).build();
        return untilAnswered(() -> client.getKVClient().get(bytes(prefix), option))
                .getKvs();
    }

    static String value(String key) throws Exception {
        GetResponse response = client.getKVClient().get(bytes(key)).get();
        return response.getCount() == 0 ? "none" : "" + response.getKvs().get(0).getValue();
    }

    static long grant(long ttl) throws Exception {
        return untilAnswered(() -> client.getLeaseClient().grant(ttl)).getID();
    }

    // 40 puts, the leader is killed after 10; the revision of each response.
    static Map<String, Long> putWhileLeaderDies(String prefix) throws Exception {
        Map<String, Long> revisions = new LinkedHashMap<>();
        for (int i = 10; i < 50; i++) {
            String key = prefix + i;
            revisions.put(key, untilAnswered(() -> client.getKVClient()
                    .put(bytes(key), bytes(key))).getHeader().getRevision());
            if (i == 20) {
                cluster("kill-leader");
            }
        }
        cluster("restart");
        return revisions;
    }

    static void keysAreReadInOrder() throws Exception {
        var kv = client.getKVClient();
        kv.put(bytes("kv/a"), bytes("2")).get();
        long revision = kv.put(bytes("kv/b"), bytes("3")).get().getHeader().getRevision();
        kv.put(bytes("kv/c"), bytes("1")).get();
        GetResponse byValue = kv.get(bytes("kv/"), GetOption.builder().isPrefix(true)
                .withSortField(GetOption.SortTarget.VALUE)
                .withSortOrder(GetOption.SortOrder.DESCEND).withLimit(2).build()).get();
        equal(byValue.getKvs().stream().map(k -> "" + k.getKey()).toList(),
                List.of("kv/b", "kv/a"));
        equal(byValue.getCount(), 3L);
        equal(byValue.isMore(), true);
        equal(kv.get(bytes("kv/"), GetOption.builder().isPrefix(true).withCountOnly(true)
                .withRevision(revision).build()).get().getCount(), 2L);
        equal("" + kv.put(bytes("kv/a"), bytes("4"), PutOption.builder().withPrevKV().build())
                .get().getPrevKv().getValue(), "2");
        equal(kv.delete(bytes("kv/"), DeleteOption.builder().isPrefix(true)
                .withPrevKV(true).build()).get().getPrevKvs().size(), 3);
    }

    static void transactionTakesBranch() throws Exception {
        var kv = client.getKVClient();
        kv.put(bytes("txn"), bytes("1")).get();
        for (String expected : List.of("1", "other")) {
            var response = kv.txn()
                    .If(new Cmp(bytes("txn"), Cmp.Op.EQUAL, CmpTarget.value(bytes(expected))),
                            new Cmp(bytes("txn/none"), Cmp.Op.EQUAL, CmpTarget.version(0)))
                    .Then(Op.put(bytes("txn/branch"), bytes("then"), PutOption.DEFAULT),
                            Op.get(bytes("txn/branch"), GetOption.DEFAULT))
                    .Else(Op.txn(new Cmp[0], new Op[] {
                            Op.delete(bytes("txn/branch"), DeleteOption.DEFAULT)}, new Op[0]))
                    .commit().get();
            equal(response.isSucceeded(), expected.equals("1"));
            if (response.isSucceeded()) {
                equal("" + response.getGetResponses().get(0).getKvs().get(0).getValue(), "then");
            }
        }
        equal(value("txn/branch"), "none");
    }

    static void watchDeliversEvents() throws Exception {
        var kv = client.getKVClient();
        BlockingQueue<WatchEvent> events = new LinkedBlockingQueue<>();
        long start = kv.put(bytes("watch/a"), bytes("1")).get().getHeader().getRevision();
        WatchOption option = WatchOption.builder().isPrefix(true).withPrevKV(true)
                .withRevision(start).build();
        Watch.Watcher watcher = client.getWatchClient().watch(bytes("watch/"), option,
                response -> events.addAll(response.getEvents()));
        kv.delete(bytes("watch/a")).get();
        equal(events.take().getEventType(), WatchEvent.EventType.PUT);
        WatchEvent deleted = events.take();
        equal(deleted.getEventType(), WatchEvent.EventType.DELETE);
        equal("" + deleted.getPrevKV().getValue(), "1");
        equal(deleted.getKeyValue().getModRevision(), start + 1);
        watcher.close();
    }

    static void manyWatches() throws Exception {
        AtomicInteger missing = new AtomicInteger(200);
        CompletableFuture<Void> complete = new CompletableFuture<>();
        List<Watch.Watcher> watchers = new ArrayList<>();
        for (int i = 0; i < 200; i++) {
            CompletableFuture<Void> created = new CompletableFuture<>();
            watchers.add(client.getWatchClient().watch(bytes("many"),
                    WatchOption.builder().withCreateNotify(true).build(), response -> {
                        created.complete(null);
                        for (WatchEvent event : response.getEvents()) {
                            if (missing.decrementAndGet() == 0) {
                                complete.complete(null);
                            }
                        }
                    }));
            created.get();
        }
        client.getKVClient().put(bytes("many"), bytes("1")).get();
        complete.get();
        watchers.forEach(Watch.Watcher::close);
    }

    static void compactedWatch() throws Exception {
        var kv = client.getKVClient();
        long first = kv.put(bytes("compact"), bytes("1")).get().getHeader().getRevision();
        kv.put(bytes("compact"), bytes("2")).get();
        kv.compact(first + 1).get();
        CompletableFuture<Throwable> error = new CompletableFuture<>();
        client.getWatchClient().watch(bytes("compact"),
                WatchOption.builder().withRevision(first).build(),
                response -> { }, error::complete);
        equal(((io.etcd.jetcd.common.exception.CompactedException) error.get())
                .getCompactedRevision(), first + 1);
    }

    static void leaseIsRenewed() throws Exception {
        var leases = client.getLeaseClient();
        long lease = grant(10);
        PutOption option = PutOption.builder().withLeaseId(lease).build();
        client.getKVClient().put(bytes("lease"), bytes("1"), option).get();
        BlockingQueue<Object> renewals = new LinkedBlockingQueue<>();
        var keeper = leases.keepAlive(lease, Observers.<LeaseKeepAliveResponse>builder()
                .onNext(response -> renewals.add(response.getTTL()))
                .onError(renewals::add).build());
        for (int i = 0; i < 5; i++) {
            equal(renewals.take(), 10L);
        }
        equal(value("lease"), "1");
        equal(leases.timeToLive(lease, LeaseOption.builder().withAttachedKeys().build())
                .get().getKeys(), List.of(bytes("lease")));
        CompletableFuture<Void> deleted = new CompletableFuture<>();
        client.getWatchClient().watch(bytes("lease"),
                WatchOption.builder().withNoPut(true).withCreateNotify(true).build(),
                response -> {
                    if (response.isCreatedNotify()) {
                        keeper.close();
                    } else {
                        deleted.complete(null);
                    }
                });
        deleted.get();
        equal(leases.timeToLive(lease, LeaseOption.DEFAULT).get().getTTL(), -1L);
    }

    static void lockWaits() throws Exception {
        var locks = client.getLockClient();
        ByteSequence name = bytes("lock");
        ByteSequence first = locks.lock(name, grant(600)).get().getKey();
        var waiting = locks.lock(name, grant(600));
        try {
            waiting.get(300, TimeUnit.MILLISECONDS);
            throw new AssertionError("two holders");
        } catch (TimeoutException expected) {
            locks.unlock(first).get();
        }
        locks.unlock(waiting.get().getKey()).get();
    }

    static void electionHasOneLeader() throws Exception {
        Election election = client.getElectionClient();
        ByteSequence name = bytes("election");
        BlockingQueue<String> observed = new LinkedBlockingQueue<>();
        election.observe(name, new Election.Listener() {
            @Override
            public void onNext(LeaderResponse response) {
                observed.add("" + response.getKv().getValue());
            }

            @Override
            public void onError(Throwable error) {
                observed.add("" + error);
            }

            @Override
            public void onCompleted() {
                observed.add("the end");
            }
        });
        var first = election.campaign(name, grant(600), bytes("first")).get().getLeader();
        equal(observed.take(), "first");
        var second = election.campaign(name, grant(600), bytes("second"));
        election.proclaim(first, bytes("first again")).get();
        equal(observed.take(), "first again");
        equal("" + election.leader(name).get().getKv().getValue(), "first again");
        equal(second.isDone(), false);
        election.resign(first).get();
        equal(observed.take(), "second");
        election.resign(second.get().getLeader()).get();
        try {
            election.leader(name).get();
            throw new AssertionError("still a leader");
        } catch (ExecutionException error) {
            equal(error.getCause().getClass().getSimpleName(), "NoLeaderException");
        }
    }

    static void maintenance() throws Exception {
        var maintenance = client.getMaintenanceClient();
        var members = client.getClusterClient().listMember().get().getMembers();
        equal(members.size(), 3);
        TreeSet<Integer> hashes = new TreeSet<>();
        long revision = client.getKVClient().put(bytes("hash"), bytes("1")).get()
                .getHeader().getRevision();
        for (String endpoint : ENDPOINTS) {
            var status = maintenance.statusMember(endpoint).get();
            equal(members.stream().anyMatch(m -> m.getId() == status.getLeader()), true);
            equal(status.getVersion().startsWith("3."), true);
            while (maintenance.hashKV(endpoint, 0).get().getHeader().getRevision() < revision) {
                Thread.sleep(10);
            }
            hashes.add((int) maintenance.hashKV(endpoint, revision).get().getHash());
        }
        equal(hashes.size(), 1);
        equal(maintenance.listAlarms().get().getAlarms().size(), 0);
        maintenance.defragmentMember(ENDPOINTS[0]).get();
        ByteArrayOutputStream snapshot = new ByteArrayOutputStream();
        maintenance.snapshot(snapshot).get();
        byte[] all = snapshot.toByteArray();
        int size = all.length - 32; // then the SHA-256 of what comes before
        MessageDigest digest = MessageDigest.getInstance("SHA-256");
        digest.update(all, 0, size);
        equal(Arrays.equals(digest.digest(), 0, 32, all, size, all.length), true);
    }

    static void acknowledgedPuts() throws Exception {
        Map<String, Long> revisions = putWhileLeaderDies("death/");
        Map<String, Long> found = new LinkedHashMap<>();
        range("death/").forEach(kv -> found.put("" + kv.getKey(), kv.getModRevision()));
        equal(found, revisions);
    }

    // Adds the revisions of all events up to the last key. jetcd starts an interrupted
    // watch again by itself if gRPC calls the error UNAVAILABLE. If it is UNKNOWN,
    // which the death of a server can cause as well, jetcd ends the watch, and its
    // users start a new one.
    static void watchEvents(List<Long> revisions, CompletableFuture<Void> created,
            CompletableFuture<Void> end) {
        long next = revisions.isEmpty() ? 0 : revisions.get(revisions.size() - 1) + 1;
        WatchOption option = WatchOption.builder().isPrefix(true).withCreateNotify(true)
                .withRevision(next).build();
        client.getWatchClient().watch(bytes("events/"), option, response -> {
            created.complete(null);
            for (WatchEvent event : response.getEvents()) {
                revisions.add(event.getKeyValue().getModRevision());
                if (event.getKeyValue().getKey().equals(bytes("events/49"))) {
                    end.complete(null);
                }
            }
        }, error -> System.err.println("interrupted watch: " + error),
                () -> watchEvents(revisions, created, end));
    }

    // The client spreads its streams over the members: some are on the leader.
    static void watchesContinue() throws Exception {
        List<List<Long>> received = new ArrayList<>();
        List<CompletableFuture<Void>> complete = new ArrayList<>();
        for (int i = 0; i < 6; i++) {
            CompletableFuture<Void> created = new CompletableFuture<>();
            received.add(new ArrayList<>());
            complete.add(new CompletableFuture<>());
            watchEvents(received.get(i), created, complete.get(i));
            created.get();
        }
        putWhileLeaderDies("events/");
        // A put that was retried without need is an event more.
        long events = range("events/").stream().mapToLong(KeyValue::getVersion).sum();
        for (int i = 0; i < received.size(); i++) {
            complete.get(i).get();
            List<Long> revisions = received.get(i);
            equal(revisions, new ArrayList<>(new TreeSet<>(revisions)));
            equal((long) revisions.size(), events);
        }
    }

    static void lockStaysExclusive() throws Exception {
        AtomicInteger holders = new AtomicInteger();
        AtomicInteger most = new AtomicInteger();
        List<CompletableFuture<Void>> threads = new ArrayList<>();
        for (int i = 0; i < 4; i++) {
            int number = i;
            threads.add(CompletableFuture.runAsync(() -> {
                try (var own = connect()) {
                    for (int turn = 0; turn < 5; turn++) {
                        // With its lease a retried call finds its place again.
                        long lease = grant(600);
                        ByteSequence key = untilAnswered(() ->
                                own.getLockClient().lock(bytes("turns"), lease)).getKey();
                        most.accumulateAndGet(holders.incrementAndGet(), Math::max);
                        if (number == 0 && turn == 1) {
                            cluster("kill-leader");
                        }
                        Thread.sleep(20);
                        holders.decrementAndGet();
                        untilAnswered(() -> own.getLockClient().unlock(key));
                    }
                } catch (Exception error) {
                    throw new AssertionError(error);
                }
            }, command -> new Thread(command).start()));
        }
        for (CompletableFuture<Void> thread : threads) {
            thread.get();
        }
        cluster("restart");
        equal(most.get(), 1);
    }

    static void leadershipStays() throws Exception {
        Election election = client.getElectionClient();
        ByteSequence name = bytes("stays");
        long lease = grant(60);
        var keeper = client.getLeaseClient().keepAlive(lease, Observers.observer(r -> { }));
        var leader = election.campaign(name, lease, bytes("1")).get().getLeader();
        cluster("kill-leader");
        untilAnswered(() -> election.proclaim(leader, bytes("2")));
        equal("" + untilAnswered(() -> election.leader(name)).getKv().getValue(), "2");
        untilAnswered(() -> client.getLeaseClient().keepAliveOnce(lease));
        untilAnswered(() -> election.resign(leader));
        keeper.close();
        cluster("restart");
    }

    // The user app may use the keys below /app/.
    static void mayUseOnlyApp(String certificate, String user) throws Exception {
        try (var app = connect(certificate, user)) {
            var kv = app.getKVClient();
            kv.put(bytes("/app/a"), bytes("1")).get();
            equal(kv.get(bytes("/app/"), GetOption.builder().isPrefix(true).build())
                    .get().getCount(), 1L);
            List<CompletableFuture<?>> rejected = List.of(kv.put(bytes("other"), bytes("1")),
                    kv.get(bytes("other")), app.getAuthClient().userList());
            for (CompletableFuture<?> response : rejected) {
                try {
                    throw new AssertionError("permitted: " + response.get());
                } catch (ExecutionException error) {
                    String text = error.getCause().getMessage();
                    equal(text.replaceFirst("^PERMISSION_DENIED: ", ""),
                            "etcdserver: permission denied");
                }
            }
        }
    }

    // The watching client makes no other call, because that would renew its token.
    static void watchContinuesAfter(Test interruption) throws Exception {
        ByteSequence key = bytes("/app/login");
        BlockingQueue<String> seen = new LinkedBlockingQueue<>();
        try (var app = connect("app", "app")) {
            long start = untilAnswered(() -> client.getKVClient().put(key, bytes("before")))
                    .getHeader().getRevision();
            app.getWatchClient().watch(key, WatchOption.builder().withRevision(start).build(),
                    response -> response.getEvents()
                            .forEach(event -> seen.add("" + event.getKeyValue().getValue())),
                    error -> System.err.println("interrupted watch: " + error),
                    () -> seen.add("the end of the watch"));
            equal(seen.take(), "before");
            interruption.run();
            untilAnswered(() -> client.getKVClient().put(key, bytes("after")));
            equal(seen.take(), "after");
        }
    }

    static void passwordIsSetAgain() throws Exception {
        watchContinuesAfter(() ->
                client.getAuthClient().userChangePassword(bytes("app"), bytes("app")).get());
    }

    static void tokenExpires() throws Exception {
        cluster("shorten-tokens");
        watchContinuesAfter(() -> cluster("expire-tokens"));
    }

    public static void main(String[] args) throws Exception {
        fact("keys are put, read in order and at old revisions, and deleted",
                Client::keysAreReadInOrder);
        fact("a transaction takes the branch that its comparisons choose",
                Client::transactionTakesBranch);
        fact("a watch delivers puts and deletes with the value before",
                Client::watchDeliversEvents);
        fact("200 watches, each a stream of its own, receive an event", Client::manyWatches);
        fact("a watch of compacted revisions ends with an error", Client::compactedWatch);
        fact("a lease is renewed until its keeper ends, then its keys are deleted",
                Client::leaseIsRenewed);
        fact("a lock is granted after its release", Client::lockWaits);
        fact("an election has one leader, and the next one after a resignation",
                Client::electionHasOneLeader);
        fact("members, status, equal hashes, alarms and a snapshot", Client::maintenance);
        fact("acknowledged puts are there after the leader's death",
                Client::acknowledgedPuts);
        fact("watches deliver each event once and in order while the leader dies",
                Client::watchesContinue);
        fact("a lock has one holder at a time while the leader dies",
                Client::lockStaysExclusive);
        fact("an elected client still leads after the leader's death",
                Client::leadershipStays);
        if (CERTS != null) {
            fact("a user with a password may use only its keys",
                    () -> mayUseOnlyApp("root", "app"));
            fact("a user by its certificate may use only its keys",
                    () -> mayUseOnlyApp("app", null));
            fact("a watch continues after its password is set to the same value",
                    Client::passwordIsSetAgain);
            fact("a watch continues after a restart with an expired token",
                    Client::tokenExpires);
        }
        System.exit(failed ? 1 : 0);
    }
}
