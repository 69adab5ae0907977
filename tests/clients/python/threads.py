"""threads.py MODULE - what users of etcd3 and of its fork pyetcd rely on."""

import importlib
import io
import pathlib
import queue
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import grpc

from facts import (CERTS, ENDPOINTS, FACTS, FAILED, OWN_CONNECTIONS, cluster, fact,
                   is_complete_snapshot, port_of, reported, with_users)

MODULE = sys.argv[1]
etcd3 = importlib.import_module(MODULE)
exceptions = importlib.import_module(MODULE + ".exceptions")
events = importlib.import_module(MODULE + ".events")
UNANSWERED = (exceptions.ConnectionFailedError,) + (
    (exceptions.NoServerAvailableError,) if MODULE == "pyetcd" else ())


def connect(first=None, certificate="root", user="root"):
    """A client that uses the endpoint with the port first until it fails. It has the
    certificate of one user and the password of another, or of none, if there are
    users."""
    endpoints = sorted(ENDPOINTS, key=lambda endpoint: endpoint[1] != first)
    login = {"user": user, "password": user} if CERTS and user else {}
    options = list(OWN_CONNECTIONS.items())
    if MODULE == "pyetcd":
        credentials = CERTS and grpc.ssl_channel_credentials(*(
            pathlib.Path(CERTS, name).read_bytes()
            for name in ("ca.crt", f"{certificate}.key", f"{certificate}.crt")))
        new = etcd3.MultiEndpointEtcd3Client(
            [etcd3.Endpoint(host, port, secure=bool(CERTS), creds=credentials,
                            time_retry=0.5, opts=options)
             for host, port in endpoints], failover=True, **login)
        new._current_endpoint_label = "%s:%d" % endpoints[0]
        return new
    # etcd3 joins host and port to a target for gRPC, which may be a list.
    target = "ipv4:" + ",".join("%s:%d" % endpoint for endpoint in endpoints)
    if CERTS:
        login |= {"ca_cert": f"{CERTS}/ca.crt",
                  "cert_key": f"{CERTS}/{certificate}.key",
                  "cert_cert": f"{CERTS}/{certificate}.crt"}
        # The list is no name that a certificate could have.
        options.append(("grpc.ssl_target_name_override", "127.0.0.1"))
    return etcd3.client(*target.rsplit(":", 1), grpc_options=options, **login)


def connect_to_leader():
    while not (leader := until_answered(client.status).leader):
        time.sleep(0.05)
    return connect(port_of(leader.client_urls[0]))


def until_answered(call):
    """Applications retry a request if the member that received it has died."""
    while True:
        try:
            return call()
        except UNANSWERED:
            time.sleep(0.05)


def put_while_leader_dies(prefix):
    """40 puts, the leader is killed after 10; the revision of each response."""
    writer = connect_to_leader()
    revisions = {}
    for i in range(40):
        key = f"{prefix}{i:02}"
        response = until_answered(lambda: writer.put(key, key))
        revisions[key.encode()] = response.header.revision
        if i == 10:
            cluster("kill-leader")
    cluster("restart")
    return revisions


@fact("a put is read back with its revisions")
def _():
    first = client.put("kv/a", "1").header.revision
    second = client.put("kv/a", "2", prev_kv=True)
    value, meta = client.get("kv/a")
    assert second.prev_kv.value == b"1"
    assert (value, meta.key, meta.version) == (b"2", b"kv/a", 2)
    assert (meta.create_revision, meta.mod_revision) == (first, first + 1)
    assert client.get("kv/none") == (None, None)


@fact("keys with a prefix are read in any order, and deleted")
def _():
    for key, value in (("sort/a", "2"), ("sort/b", "3"), ("sort/c", "1")):
        client.put(key, value)

    def values(**options):
        return b"".join(v for v, _ in client.get_prefix("sort/", **options))

    assert values() == b"231"
    assert values(sort_order="descend") == b"132"
    assert values(sort_order="ascend", sort_target="value") == b"123"
    assert values(sort_order="descend", sort_target="mod") == b"132"
    assert values(keys_only=True) == b""
    assert [v for v, _ in client.get_range("sort/a", "sort/c")] == [b"2", b"3"]
    assert client.delete("sort/a") and not client.delete("sort/a")
    assert client.delete_prefix("sort/").deleted == 2


@fact("a transaction takes the branch that its comparisons choose")
def _():
    compare = client.transactions
    client.put("txn/a", "1")
    for expected, branch in (("1", "then"), ("other", "else")):
        succeeded, responses = client.transaction(
            compare=[compare.value("txn/a") == expected,
                     compare.version("txn/a") > 0, compare.create("txn/b") == 0],
            success=[compare.put("txn/branch", "then"), compare.get("txn/branch")],
            failure=[compare.put("txn/branch", "else"), compare.get("txn/branch"),
                     compare.delete("txn/a")])
        assert succeeded == (branch == "then")
        assert responses[1][0][0] == branch.encode()
    assert client.get("txn/a") == (None, None)
    assert client.put_if_not_exists("txn/new", "1")
    assert not client.put_if_not_exists("txn/new", "2")
    assert client.replace("txn/new", "1", "3")
    assert not client.replace("txn/new", "1", "4")


@fact("a transaction may contain transactions")
def _():
    compare = client.transactions
    inner = compare.txn(compare=[compare.version("nested") == 0],
                        success=[compare.put("nested", "new")], failure=[])
    assert client.transaction(compare=[], success=[inner], failure=[])[0]
    assert client.get("nested")[0] == b"new"


@fact("a watch starts in the past and delivers puts and deletes until cancelled")
def _():
    start = client.put("watch/a", "1").header.revision
    client.put("watch/b", "2")
    received, cancel = client.watch_prefix("watch/", start_revision=start,
                                           prev_kv=True)
    client.delete("watch/a")
    got = [next(received) for _ in range(3)]
    assert [(type(e), e.key, e.mod_revision) for e in got] == [
        (events.PutEvent, b"watch/a", start),
        (events.PutEvent, b"watch/b", start + 1),
        (events.DeleteEvent, b"watch/a", start + 2)]
    assert got[2].prev_value == b"1"
    cancel()
    assert list(received) == []


@fact("a callback receives the events of its own watch until it is cancelled")
def _():
    one, two = queue.Queue(), queue.Queue()
    first = client.add_watch_callback("callback/1", one.put)
    second = client.add_watch_callback("callback/2", two.put)
    client.put("callback/1", "1")
    assert [event.value for event in one.get().events] == [b"1"]
    client.cancel_watch(first)
    client.put("callback/1", "after the cancel")
    client.put("callback/2", "2")
    assert [event.value for event in two.get().events] == [b"2"]
    assert one.empty() and two.empty()
    client.cancel_watch(second)


@fact("a watch of compacted revisions ends with an error")
def _():
    client.put("compact/a", "1")
    revision = client.put("compact/a", "2").header.revision
    client.compact(revision, physical=True)
    received, _ = client.watch("compact/a", start_revision=revision - 1)
    try:
        next(received)
        assert False, "an event"
    except exceptions.RevisionCompactedError as error:
        assert error.compacted_revision == revision
    assert client.get("compact/a")[0] == b"2"


@fact("a lease keeps its keys while it is refreshed, and deletes them at its end")
def _():
    lease = client.lease(5)
    client.put("lease/a", "1", lease=lease)
    assert client.get("lease/a")[1].lease_id == lease.id
    assert list(lease.keys) == [b"lease/a"] and lease.granted_ttl == 5
    for _ in range(6):
        time.sleep(1)
        assert lease.refresh()[0].TTL == 5
    received, cancel = client.watch("lease/a")
    assert isinstance(next(received), events.DeleteEvent)
    cancel()
    assert lease.remaining_ttl == -1 and lease.refresh()[0].TTL == 0


@fact("a revoked lease deletes its keys")
def _():
    lease = client.lease(600, lease_id=4711)
    assert lease.id == 4711
    client.put("lease/b", "1", lease=lease)
    lease.revoke()
    assert client.get("lease/b") == (None, None)


@fact("a lock is free for another client after its release")
def _():
    first, second = client.lock("lock", ttl=600), connect().lock("lock", ttl=600)
    assert first.acquire() and first.is_acquired()
    assert not second.acquire(timeout=0.5) and not second.is_acquired()
    assert first.release()
    assert second.acquire() and second.is_acquired() and not first.is_acquired()
    assert second.release()


@fact("members, status, hash and alarms are those of the cluster")
def _():
    members = list(client.members)
    status = client.status()
    assert sorted(port_of(m.client_urls[0]) for m in members) == sorted(
        port for _, port in ENDPOINTS)
    assert status.leader.id in [member.id for member in members]
    assert status.version.startswith("3.") and status.db_size > 0
    assert client.hash() > 0
    assert list(client.list_alarms()) == []
    client.defragment()


@fact("a snapshot is complete")
def _():
    file = io.BytesIO()
    client.snapshot(file)
    assert is_complete_snapshot(file.getvalue())


@fact("acknowledged puts are there after the leader's death")
def _():
    revisions = put_while_leader_dies("death/")
    assert sorted(revisions.values()) == list(revisions.values())
    found = {meta.key: (value, meta.mod_revision)
             for value, meta in client.get_prefix("death/")}
    assert found == {key: (key, revisions[key]) for key in revisions}


@fact("a watch delivers each event once and in order while the leader dies")
def _():
    watcher = connect_to_leader()
    start = client.put("events/", "start").header.revision
    got = []

    def watch():
        next_revision = start
        while b"events/39" not in [key for key, _ in got]:
            try:
                received, cancel = watcher.watch_prefix(
                    "events/", start_revision=next_revision)
                for event in received:
                    got.append((event.key, event.mod_revision))
                    next_revision = event.mod_revision + 1
                    if event.key == b"events/39":
                        cancel()
            except Exception as error:  # the connection; errors of gRPC, too
                print("the watch starts again:", repr(error), file=sys.stderr)
                time.sleep(0.05)

    with ThreadPoolExecutor() as pool:
        watching = pool.submit(watch)
        put_while_leader_dies("events/")
        watching.result()
    stored = [(meta.key, meta.mod_revision, meta.version) for _, meta in
              client.get_prefix("events/", sort_order="ascend", sort_target="mod")]
    revisions = [revision for _, revision in got]
    assert revisions == sorted(set(revisions))
    # A put that was retried without need is an event more.
    assert len(got) == sum(version for _, _, version in stored)
    assert set(got) >= {(key, revision) for key, revision, _ in stored}


@fact("a lock has one holder at a time while the leader dies")
def _():
    holders = []
    counts = []

    def acquire(lock):
        while True:
            try:
                # The wait is limited: etcd3 may begin to wait after the release.
                if lock.acquire(timeout=1):
                    return
            except (*UNANSWERED, AttributeError):
                # The latter is how etcd3 reports a lost connection while it waits.
                until_answered(lock.release)  # it may have been acquired

    def take_turns(number):
        locker = connect_to_leader()
        for turn in range(5):
            lock = locker.lock("turns", ttl=600)
            acquire(lock)
            holders.append(number)
            if (number, turn) == (0, 1):
                cluster("kill-leader")
            time.sleep(0.02)
            counts.append(len(holders))
            holders.remove(number)
            until_answered(lock.release)

    with ThreadPoolExecutor() as pool:
        list(pool.map(take_turns, range(4)))
    cluster("restart")
    assert counts == [1] * 20


def may_use_only_app(certificate, user):
    """The user app may use the keys below /app/."""
    app = connect(certificate=certificate, user=user)
    app.put("/app/a", "1")
    assert [value for value, _ in app.get_prefix("/app/")] == [b"1"]
    for rejected in (lambda: app.put("other", "1"), lambda: app.get("other")):
        try:
            rejected()
            assert False, "permitted"
        except grpc.RpcError as error:
            assert error.code() == grpc.StatusCode.PERMISSION_DENIED
            assert error.details() == "etcdserver: permission denied"
    app.close()


@with_users("a user with a password may use only its keys")
def _():
    may_use_only_app("root", "app")


@with_users("a user by its certificate may use only its keys")
def _():
    may_use_only_app("app", None)


@with_users("a get reports the expired token after a restart, and a new client works")
def _():
    cluster("shorten-tokens")
    old, responses = connect(), queue.Queue()
    assert old.add_watch_callback("login", responses.put) >= 0
    cluster("expire-tokens")
    assert isinstance(responses.get(), grpc.RpcError)
    try:
        until_answered(lambda: old.get("login"))
        assert False, "permitted"
    except grpc.RpcError as error:
        assert error.details() == "etcdserver: invalid auth token"
    # As with etcd, only the ID shows that a watch was rejected: the client drops the reason.
    assert until_answered(lambda: old.add_watch_callback("login", responses.put)) == -1

    new = connect()
    received, cancel = new.watch("login")
    new.put("login", "after")
    assert next(received).value == b"after"
    cancel()


client = connect()
for _, meta in list(until_answered(lambda: client.get_all(keys_only=True))):
    client.delete(meta.key)
for text, function in FACTS:
    with reported(f"{MODULE}: {text}"):
        function()
sys.exit(bool(FAILED))
