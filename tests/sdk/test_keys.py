"""Keys and views: each write takes effect once, and each error tells the truth."""

import pytest
from cluster import until
from driver import NAMES

# libpawl has only watches. The view of its driver holds a few short keys.
with_views = pytest.mark.parametrize("name", [name for name in NAMES if name != "c"])


def test_keys_are_written_read_and_deleted(start):
    client = start()
    assert client("get k") == "-"
    assert client("create k one") == "true"
    assert client("create k two") == "false"
    assert client("get k") == "one"
    assert client("delete k") == "1"
    assert client("delete k") == "0"
    assert client("put k three") == "ok"
    assert client("history k") == "three - one"


def test_history_has_all_of_its_pages(start):
    client = start()
    assert client("increment n 120") == "120"
    assert client("history n") == " ".join(str(n) for n in range(120, 0, -1))


def test_increments_count_once_while_leaders_die(start, cluster):
    clients = [start(timeout_s=60), start(timeout_s=60)]
    count = 0
    for _ in range(2):
        leader = cluster.leader()
        for client in clients:
            client.send("increment n 100")
        until(lambda count=count: int(cluster.get("n") or 0) > count)
        leader.kill()
        assert all(client.receive().isdigit() for client in clients)
        count += 200
        assert cluster.get("n") == str(count)
        leader.start()
        cluster.wait_until_healthy()


@pytest.mark.parametrize(
    ("command", "key", "value", "response"),
    [("put k new", "k", "new", "ok"), ("create c new", "c", "new", "true"), ("delete k", "k", None, "1")],
    ids=["put", "transaction", "delete"],
)
def test_retry_after_a_lost_response_is_applied_once(
    start, cluster, network, command, key, value, response
):
    client = start(timeout_s=60)
    assert client("put k old") == "ok"
    network.drop_responses()
    client.send(command)
    until(lambda: cluster.get(key) == value)
    cluster.ctl("put", key, "later")
    network.heal()
    assert client.receive() == response
    assert cluster.get(key) == "later"


def test_write_without_any_response_is_maybe_applied(start, cluster, network):
    client = start(timeout_s=3)
    until(lambda: client("put k old") == "ok")
    network.drop_responses()
    assert client("put k new") == "error maybe-applied"
    assert client("get k") == "error not-applied"
    network.heal()
    until(lambda: client("put k last") == "ok")
    assert cluster.get("k") == "last"


def test_write_that_reaches_no_member_is_not_applied(start, cluster):
    for member in cluster.members:
        member.kill()
    assert start(endpoints=cluster.endpoints, timeout_s=1)("put k v") == "error not-applied"


def test_retry_in_a_session_that_has_ended_is_maybe_applied(start, cluster, network):
    client = start(timeout_s=60)
    assert client("put k old") == "ok"
    network.drop_responses()
    client.send("put k new")
    until(lambda: cluster.get("k") == "new")
    for lease in cluster.ctl("lease", "list").split("\n")[1:-1]:
        cluster.ctl("lease", "revoke", lease)
    cluster.ctl("put", "k", "later")
    network.heal()
    assert client.receive() == "error maybe-applied"
    assert cluster.get("k") == "later"
    assert client("put k last") == "ok"


def test_write_opens_another_session_when_its_own_has_ended(start, cluster):
    client = start()
    assert client("increment n") == "1"
    for lease in cluster.ctl("lease", "list").split("\n")[1:-1]:
        cluster.ctl("lease", "revoke", lease)
    assert client("increment n") == "2"


def test_view_shows_whole_revisions_through_lost_connections(start, cluster, network):
    cluster.ctl("put", "configuration", "outside")
    client = start()
    assert client("view config/") == "ok"
    client.wait_for_view("")
    for n in range(20):
        cluster.ctl("txn", text=f"\nput config/a {n}\nput config/b {n}\n\n\n")
        if n % 5 == 2:
            network.heal()
    client.wait_for_view("config/a=19 config/b=19")
    views = [event.split() for event in client.events[1:]]
    assert all(a.partition("=")[2] == b.partition("=")[2] for _, _, a, b in views)
    revisions = [int(view[1]) for view in views]
    assert revisions == sorted(revisions)


def test_view_continues_after_a_compaction(start, cluster, network):
    cluster.ctl("put", "config/gone", "1")
    client = start()
    assert client("view config/") == "ok"
    client.wait_for_view("config/gone=1")
    network.cut()
    cluster.ctl("del", "config/gone")
    cluster.ctl("put", "config/new", "2")
    cluster.ctl("put", "other", "3")
    cluster.ctl("compaction", str(cluster.revision()))
    network.heal()
    client.wait_for_view("config/new=2")
    cluster.ctl("put", "config/new", "4")
    client.wait_for_view("config/new=4")


@pytest.mark.cluster(size=1, flags=[f"--client-memory-bytes={32 * 2**20}"])
@with_views
def test_view_continues_after_a_revision_too_large_for_a_watch(start_driver, name, cluster):
    client = start_driver(name, verbose=False)
    assert client("view config/") == "ok"
    client.wait_for_view("")
    for batch in range(12):
        puts = "".join(f"put config/{batch}-{n}-{'k' * 30000} v\n" for n in range(25))
        cluster.ctl("txn", text=f"\n{puts}\n\n")
    until(lambda: client.events[-1].count("=v") == 300)
    cluster.ctl("del", "config/", "--prefix")
    cluster.ctl("put", "config/new", "1")
    client.wait_for_view("config/new=1")


@pytest.mark.cluster(size=1)
@with_views
def test_view_reads_more_than_one_attempt_can_transfer(start_driver, name, cluster, network):
    for batch in range(18):
        puts = "".join(f"put config/{batch}-{n} {'v' * 50000}\n" for n in range(20))
        cluster.ctl("txn", text=f"\n{puts}\n\n")
    network.set(bytes_per_s=3e6)
    client = start_driver(name, timeout_s=15, verbose=False)  # an attempt gets 15 of the 18 MB
    assert client("view config/") == "ok"
    assert client.event("view").count("=") == 360
