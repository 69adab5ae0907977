"""gateway.py - what users of etcd3gw rely on: a client of etcd's JSON API."""

import sys
import time

from etcd3gw import Etcd3Client, exceptions

from facts import (CERTS, ENDPOINTS, FACTS, FAILED, cluster, fact, port_of, reported,
                   with_users)


def connect(host, port, user="root"):
    """A client that is logged in, if there are users."""
    if not CERTS:
        return Etcd3Client(host, port)
    new = Etcd3Client(host, port, "https", f"{CERTS}/ca.crt", f"{CERTS}/{user}.key",
                      f"{CERTS}/{user}.crt")
    new.session.trust_env = False  # else REQUESTS_CA_BUNDLE replaces our CA
    token = new.post(new.get_url("/auth/authenticate"),
                     json={"name": user, "password": user})["token"]
    new.session.headers["Authorization"] = token
    return new


def until_answered(call):
    """call(client) with the first member that answers. The client has one endpoint;
    its users go on to the next themselves."""
    while True:
        for host, port in ENDPOINTS:
            try:
                return call(connect(host, port))
            except exceptions.ConnectionFailedError:
                time.sleep(0.05)


@fact("keys are put, read in order, compared and deleted")
def _():
    for key, value in (("kv/a", "2"), ("kv/b", "3"), ("kv/c", "1")):
        client.put(key, value)
    by_value = client.get_prefix("kv/", sort_order="descend", sort_target="value")
    assert [value for value, _ in by_value] == [b"3", b"2", b"1"]
    assert client.get("kv/a", metadata=True)[0][1]["version"] == "1"
    assert client.create("kv/d", "1") and not client.create("kv/d", "2")
    assert client.replace("kv/d", "1", "2") and not client.replace("kv/d", "1", "3")
    assert client.delete("kv/d") and not client.delete("kv/d")
    assert client.delete_prefix("kv/") and client.get("kv/a") == []


@fact("a watch delivers each event")
def _():
    events, cancel = client.watch_prefix("watch/")
    for i in range(100):
        client.put(f"watch/{i}", str(i))
    client.delete("watch/0")
    assert [next(events)["kv"]["value"] for _ in range(100)] == [
        b"%d" % i for i in range(100)]
    deleted = next(events)
    assert deleted["type"] == "DELETE" and deleted["kv"]["key"] == b"watch/0"
    cancel()


@fact("a lease is refreshed, and deletes its keys when it is revoked")
def _():
    lease = client.lease(600)
    client.put("lease", "1", lease)
    assert lease.refresh() == 600 and lease.keys() == [b"lease"]
    assert lease.revoke() and client.get("lease") == []
    assert lease.ttl() == -1 and lease.refresh() == -1


@fact("a lock is rejected while another client has it, also after the leader's death")
def _():
    first, second = client.lock("lock", 600), client.lock("lock", 600)
    assert first.acquire() and first.is_acquired() and not second.acquire()
    cluster("kill-leader")
    assert not until_answered(lambda new: new.lock("lock", 600).acquire())
    cluster("restart")
    assert first.release() and second.acquire() and second.release()


@fact("acknowledged puts are there after the leader's death")
def _():
    for i in range(10, 50):
        until_answered(lambda new: new.put(f"death/{i}", str(i)))
        if i == 20:
            cluster("kill-leader")
    cluster("restart")
    assert [value for value, _ in client.get_prefix("death/")] == [
        b"%d" % i for i in range(10, 50)]


@fact("members and status")
def _():
    assert sorted(port_of(m["clientURLs"][0]) for m in client.members()) == sorted(
        port for _, port in ENDPOINTS)
    assert client.status()["leader"] in [m["ID"] for m in client.members()]


@with_users("a user may use only its keys")
def _():
    app = connect(*ENDPOINTS[0], "app")
    app.put("/app/a", "1")
    assert app.get_prefix("/app/")[0][0] == b"1"
    for rejected in (lambda: app.put("other", "1"), lambda: app.get("other")):
        try:
            rejected()
            assert False, "permitted"
        except exceptions.Etcd3Exception as error:
            assert "etcdserver: permission denied" in error.detail_text


@with_users("a get reports the expired token after a restart, and a new client works")
def _():
    # As with etcd, the client reports neither the end of a watch nor its rejection.
    cluster("shorten-tokens")
    old = connect(*ENDPOINTS[0])
    old.watch("login")
    cluster("expire-tokens")
    try:
        old.get("login")
        assert False, "permitted"
    except exceptions.Etcd3Exception as error:
        assert "etcdserver: invalid auth token" in error.detail_text

    new = connect(*ENDPOINTS[0])
    events, cancel = new.watch("login")
    new.put("login", "after")
    assert next(events)["kv"]["value"] == b"after"
    cancel()


client = connect(*ENDPOINTS[0])
for _, found in client.get_all():
    client.delete(found["key"])  # what the programs before left
for text, function in FACTS:
    with reported(f"etcd3gw: {text}"):
        function()
sys.exit(bool(FAILED))
