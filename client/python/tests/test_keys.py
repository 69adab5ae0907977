import socket
import tempfile
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import pawlctl, wait_until

import pawl
from pawl import Compare, Delete, Get, Put
from pawl.testing import Server


def test_any_bytes_come_back(client: pawl.Client, name: str) -> None:
    prefix = name.encode() + b"\xff"
    revision = client.put(prefix + b"\xfe\0", b"\0\xff")
    client.put(name + "ü", "")
    (pair,) = client.get_prefix(prefix).values()
    assert (pair.value, pair.mod_revision, pair.version) == (b"\0\xff", revision, 1)
    assert client.get(pair.key) == pair == pawl.KeyValue(pair.key, b"\0\xff", revision, revision, 1)
    with pytest.raises(AttributeError):
        pair.value = b""  # type: ignore[misc]
    assert client.get_prefix("").text(name + "ü", "missing") == ""
    assert [client.delete(pair.key), client.delete(pair.key)] == [1, 0]
    assert client.get(pair.key) is None
    with pytest.raises(TypeError, match="must be str or bytes, not int"):
        client.put(name, 1)  # type: ignore[arg-type]
    with pytest.raises(pawl.NotApplied, match="key is not provided"):
        client.put("", "")
    with pytest.raises(pawl.NotApplied):
        client.put(name, bytes(4 << 20))


def test_prefix_and_history_have_all_pages(client: pawl.Client, name: str) -> None:
    keys = [f"{name}/{number:04}" for number in range(1010)]
    for step in range(101):
        puts = [Put(key, "") for key in keys[step * 10 :][:10]]
        client.txn(then=[*puts, Put(name, str(step))])
    assert list(client.get_prefix(name + "/")) == keys
    assert client.delete_prefix(name) == 1011
    assert [each.text for each in client.history(name)] == [None, *map(str, range(100, -1, -1))]


def test_txn_executes_one_branch(client: pawl.Client, name: str) -> None:
    revision = client.put(name, "b")
    holds = [
        Compare(name, "value", ">", "a"),
        Compare(name, "version", "!=", 0),
        Compare(name, "create_revision", "==", revision),
        Compare(name, "mod_revision", "<", revision + 1),
    ]
    pair = client.get(name)
    result = client.txn(holds, [Get(name), Delete(name), Put(name + "x", "")])
    assert result == pawl.TxnResult(True, revision + 1, (pair, 1, None))
    assert client.txn(holds, [], [Get(name)]) == pawl.TxnResult(False, revision + 1, (None,))


def test_more_threads_than_slots_write_once_each(client: pawl.Client, name: str) -> None:
    def increment(number: int) -> str:
        return client.update(f"{name}/{number % 50}", lambda old: str(int(old or 0) + 1))

    with ThreadPoolExecutor(100) as pool:
        list(pool.map(increment, range(200)))
    assert [pair.text for pair in client.get_prefix(name).values()] == ["4"] * 50


def test_view_shows_whole_revisions(client: pawl.Client, name: str) -> None:
    large = bytes(600_000)  # One message is larger than the buffers of a connection.
    with client.view(name) as view:
        first = view.snapshot
        assert view.wait(first.revision, timeout=0.01) is None
        for value in (b"1", b"2", large):
            client.txn(then=[Put(name + "a", value), Put(name + "b", value)])
        for snapshot in view:
            assert len({pair.value for pair in snapshot.values()}) <= 1
            if snapshot and snapshot[name + "b"].value == large:
                break
        client.delete_prefix(name)
        assert view.wait(snapshot.revision) == first == {}
    assert len(list(view)) == 1


def test_slow_consumer_misses_no_change_and_delays_no_view(client: pawl.Client, name: str) -> None:
    changes = client.changes(name, client.put(name, "first") - 1)
    assert next(changes).text == "first"
    with client.view(name) as view:
        revisions = [client.put(name, bytes(100_000)) for _ in range(100)]  # It pauses the watch.
        assert view.wait(revisions[-2], 60)
    assert not view.is_current
    assert [next(changes).revision for _ in revisions] == revisions


def test_full_cluster_accepts_deletes() -> None:
    with Server("--quota-backend-bytes=2000000") as server:
        with server.connect(30) as client, pytest.raises(pawl.PawlError, match="space exceeded"):
            for number in range(100):
                client.put(f"key{number}", bytes(500_000))
        with server.connect(30) as client:
            assert client.delete("key0") == 1


def test_login_and_its_errors() -> None:
    with Server("--bcrypt-cost=4") as server:
        with pawl.connect(server.endpoint, timeout=30, user="root:secret") as client:
            client.put("key", "before")
            pawlctl(server, "user", "add", "root:secret")
            pawlctl(server, "user", "grant-role", "root", "root")
            pawlctl(server, "auth", "enable")
            client.put("key", "after")
        for user, text in (("", "pass user and password"), ("root:x", "authentication failed")):
            with pawl.connect(server.endpoint, timeout=30, user=user) as client:
                with pytest.raises(pawl.Denied, match=text):
                    client.put("key", "")
                with pytest.raises(pawl.Denied, match=text):
                    client.lock("lock")
                with pytest.raises(pawl.Denied, match=text):
                    next(client.changes("", 0))


def test_server_takes_another_port_if_its_port_is_taken(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        listeners = [socket.create_server(("127.0.0.1", 0)), taken.dup()]
        monkeypatch.setattr(socket, "create_server", lambda address: listeners.pop())
        with Server():
            assert not listeners


def test_endpoint_may_be_a_unix_socket() -> None:
    with tempfile.TemporaryDirectory() as directory:
        endpoint = f"unix://{directory}/socket"
        server = Server(f"--listen-client-http-urls={endpoint}")
        with server, pawl.connect(endpoint, timeout=30, user="") as client:
            assert client.put("key", "") == 2


def test_update_keeps_the_lease(client: pawl.Client, name: str) -> None:
    with client.register(name, "1"):
        client.update(name, lambda old: "2")
    assert client.get(name) is None


def test_empty_prefix_deletes_only_with_all_keys(pawl_client: pawl.Client) -> None:
    pawl_client.put("k", "")
    for empty in ("", b""):
        with pytest.raises(ValueError, match="all_keys"):
            pawl_client.delete_prefix(empty)
    assert pawl_client.delete_prefix("", all_keys=True) == 1


def test_key_with_a_ttl_expires_unless_a_later_put_has_none(client: pawl.Client, name: str) -> None:
    client.put(name + "/kept", "", ttl=0.5)
    client.put(name + "/kept", "")
    with client.lock(name + "-lock") as lock:
        lock.put(name + "/long", "", ttl=600)
        lock.put(name + "/short", "", ttl=0.5)
    wait_until(lambda: not client.get(name + "/short"))
    assert list(client.get_prefix(name + "/")) == [name + "/kept", name + "/long"]
    with pytest.raises(pawl.Fenced):
        lock.put(name, "", ttl=1)
    for ttl in (0, -1, float("nan"), float("inf")):
        with pytest.raises(ValueError, match="ttl"):
            client.put(name, "", ttl=ttl)


def test_pages_have_one_revision_until_it_is_compacted(
    pawl_server: Server, pawl_client: pawl.Client
) -> None:
    assert list(pawl_client.get_pages("k")) == [pawl.Snapshot({}, 1)]
    keys = [f"k{number:03}" for number in range(100)]
    revision = pawl_client.txn(then=[Put(key, "") for key in keys]).revision
    whole, unfinished = pawl_client.get_pages("k"), pawl_client.get_pages("k")
    first = next(whole)
    next(unfinished)
    pawl_client.delete_prefix("k")
    pages = [first, *whole]
    assert [key for page in pages for key in page] == keys
    assert {page.revision for page in pages} == {revision}
    pawlctl(pawl_server, "compaction", str(revision + 1))
    with pytest.raises(pawl.Compacted):
        next(unfinished)


def test_close_ends_a_backlog_of_changes(client: pawl.Client, name: str) -> None:
    revision = client.txn(then=[Put(name + "a", ""), Put(name + "b", "")]).revision
    changes = client.changes(name, revision - 1)
    next(changes)
    client.close()
    with pytest.raises(pawl.NotApplied, match="closed"):
        next(changes)


def test_snapshot_keeps_the_items_of_a_mapping() -> None:
    items = {"b": pawl.KeyValue("x/b", b"2", 1, 2, 3, 4), "a": pawl.KeyValue("", b"1", 5, 6, 7)}
    snapshot = pawl.Snapshot(items, 9)
    assert list(snapshot.items()) == sorted(items.items())
    assert list(snapshot.values()) == [items["a"], items["b"]]
    assert (snapshot["b"], snapshot.text("a"), snapshot.get("x/b")) == (items["b"], "1", None)


def test_position_of_changes_must_be_an_integer(client: pawl.Client) -> None:
    with pytest.raises(TypeError):
        next(client.changes("", 0.5))  # type: ignore[arg-type]


def test_password_may_be_a_subclass_of_str(server: Server) -> None:
    class Secret(str):
        pass

    with pawl.connect(server.endpoint, user=Secret("root"), password=Secret("x")) as client:
        assert client.get("missing") is None
