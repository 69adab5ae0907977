"""client.py - what users of etcd3-py rely on: a client of etcd's JSON API."""

import os
import sys
from concurrent.futures import ThreadPoolExecutor

from etcd3 import Client
from etcd3.errors import Etcd3Exception

from facts import (CERTS, ENDPOINTS, FACTS, FAILED, cluster, fact, port_of, reported,
                   with_users)


def connect(user="root"):
    """A client that is logged in, if there are users."""
    tls = {"cert": (f"{CERTS}/{user}.crt", f"{CERTS}/{user}.key"),
           "verify": f"{CERTS}/ca.crt"} if CERTS else {}
    new = None
    while new is None:
        try:
            new = Client(*ENDPOINTS[0], **tls)
        except AttributeError:  # it waits only 0.3 s for /version
            pass
    if CERTS:
        new.auth(user, user)
    return new


@fact("keys are put, read, compared and deleted")
def _():
    client = connect()
    client.put("kv/a", "1")
    client.put("kv/b", "2")
    for wanted in (True, False):
        txn = client.Txn()
        txn.If(txn.key("kv/a").value == "1").Then(txn.put("kv/a", "3"))
        assert bool(txn.commit().succeeded) == wanted
    assert [kv.value for kv in client.range("kv/", prefix=True).kvs] == [b"3", b"2"]
    assert client.delete_range("kv/", prefix=True).deleted == 2


@fact("a watch delivers each event of concurrent writers")
def _():
    client, values = connect(), []
    with client.watch_create("watch/", prefix=True) as stream:
        responses = iter(stream)
        assert next(responses).created
        with ThreadPoolExecutor(10) as pool:
            list(pool.map(lambda i: client.put(f"watch/{i}", str(i)), range(100)))
        while len(values) < 100:
            values += [int(event.kv.value) for event in next(responses).events]
    assert sorted(values) == list(range(100))


@fact("a lease is renewed, and deletes its keys when it is revoked")
def _():
    client = connect()
    lease = client.lease_grant(600).ID
    client.put("lease", "1", lease=lease)
    assert client.lease_keep_alive_once(lease).TTL == 600
    client.lease_revoke(lease)
    assert not client.range("lease").kvs


@fact("a lock keeps its holder after the leader's death, then the next one gets it")
def _():
    client = connect()
    first = client.lock("lock", client.lease_grant(600).ID).key
    cluster("kill-leader")
    cluster("restart")
    client = connect()
    assert [kv.key for kv in client.range("lock/", prefix=True).kvs] == [first]
    client.unlock(first)
    assert client.lock("lock", client.lease_grant(600).ID).key != first


@fact("members and status")
def _():
    client = connect()
    members = client.member_list().members
    assert {port_of(m.clientURLs[0]) for m in members} == {port for _, port in ENDPOINTS}
    assert client.status().leader in [m.ID for m in members]


@with_users("a user may use only its keys")
def _():
    app = connect("app")
    app.put("/app/a", "1")
    try:
        app.put("other", "1")
        assert False, "permitted"
    except (TypeError, Etcd3Exception) as e:
        # It needs the field "error", which etcd has only up to 3.5.
        assert isinstance(e, TypeError) or "permission denied" in str(e)
        assert not connect().range("other").kvs


@with_users("a watch reports its expired token after a restart, and works after a login")
def _():
    cluster("shorten-tokens")
    client = connect()
    with client.watch_create("login") as stream:
        assert "canceled" not in next(iter(stream))
        cluster("expire-tokens")
    with client.watch_create("login") as stream:
        assert next(iter(stream)).cancel_reason.endswith("etcdserver: invalid auth token")
    client.auth("root", "root")
    with client.watch_create("login") as stream:
        responses = iter(stream)
        assert "canceled" not in next(responses)
        client.put("login", "after")
        assert next(responses).events[0].kv.value == b"after"


for variable in ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"):
    os.environ.pop(variable, None)  # it would replace our CA
for text, function in FACTS:
    with reported(f"etcd3-py: {text}"):
        function()
sys.exit(bool(FAILED))
