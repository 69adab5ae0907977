"""Registered keys, and what a client learns about keys, locks and its connection."""

import json
import time

import pytest
from cluster import until
from driver import NAMES

pytestmark = pytest.mark.cluster(size=1)


def test_registered_key_is_renewed_and_ends_with_its_process(start, cluster):
    service = start()
    assert service("register web/a one ttl=5") == "ok"
    assert cluster.get("web/a") == "one"
    assert service("update two") == "ok"
    pairs = cluster.pairs("web/a")
    assert pairs[0]["value"] == "two"
    time.sleep(6)  # the TTL passes; nothing must happen
    assert cluster.pairs("web/a") == pairs
    assert service.events == []
    service.kill()
    until(lambda: cluster.get("web/a") is None)


def test_registered_key_ends_at_once_when_it_or_its_client_is_closed(start, cluster):
    service = start()
    assert service("register web/a one ttl=600") == service("register web/b two ttl=600") == "ok"
    assert service("unregister") == "ok"
    assert (cluster.get("web/a"), cluster.get("web/b")) == ("one", None)
    assert service.exit() == 0
    assert cluster.get("web/a") is None
    assert service.events == []


def test_registered_key_is_put_back_after_an_outage_and_a_full_cluster(start, cluster, network):
    service = start()
    assert service("register web/a one ttl=4") == service("update two") == "ok"
    network.cut()
    assert service.event("registered") == "false"
    until(lambda: cluster.get("web/a") is None)
    cluster.set_alarm("NOSPACE", True)
    network.heal()
    assert service("get web/a") == "-"
    until(lambda: cluster.has_responded_with("ResourceExhausted"))  # to the new lease
    cluster.set_alarm("NOSPACE", False)
    assert service.event("registered") == "true"
    assert cluster.get("web/a") == "two"


def test_registered_key_is_put_back_after_a_delete_and_a_revoke(start, cluster):
    service = start()
    assert service("register web/a one ttl=600") == "ok"
    lease = int(cluster.pairs("web/a")[0]["lease"])
    for command in ("del web/a", f"lease revoke {lease:x}"):
        cluster.ctl(*command.split())
        assert service.event("registered") == "false"
        assert service.event("registered") == "true"
        assert cluster.get("web/a") == "one"


def test_update_during_a_put_back_is_not_lost(start, cluster, network):
    service = start(timeout_s=60)
    assert service("register web/a one ttl=600") == "ok"
    network.set(reset=False, bytes_per_s=500)  # the response to the put back is late
    cluster.ctl("del", "web/a")
    until(lambda: cluster.get("web/a"))
    assert service("update two") in ("ok", "error not-applied")
    until(lambda: cluster.get("web/a") == "two")


@pytest.mark.parametrize("name", [name for name in NAMES if name not in ("c", "go")])  # JSON only
def test_delayed_update_does_not_overwrite_a_later_one(start, cluster, network):
    """A copy without a sequence stands for a request that is delayed in another slot."""
    sent = []
    network.set(on_request=lambda data: sent.append(data) or data)
    service = start()
    assert service("register web/a one ttl=600") == service("update two") == "ok"
    delayed = [data for data in sent if b"request_put" in data][-1].split(b"\r\n")[-1]
    assert service("update three") == "ok"
    cluster.post("kv/txn", json.loads(delayed))
    assert cluster.get("web/a") == "three"


def test_newest_registration_has_the_key_and_an_older_one_fills_a_vacancy(start, cluster):
    old, new = start(), start()
    assert old("register web/a old ttl=600") == new("register web/a new ttl=600") == "ok"
    assert old.event("registered") == "false"
    assert old("update later") == "error not-applied"
    assert cluster.get("web/a") == "new"
    assert new("unregister") == "ok"
    assert old.event("registered") == "true"
    assert cluster.get("web/a") == "later"
    assert new("register web/a newest ttl=600") == old("unregister") == "ok"
    assert cluster.get("web/a") == "newest"
    assert new.events == []


def test_changes_arrive_once_and_in_order_through_lost_connections(start, cluster, network):
    cluster.ctl("put", "jobs/a", "before")
    after = cluster.revision()
    client, expected = start(), []
    for n in range(4):
        cluster.ctl("txn", text=f"\nput jobs/a {n}\nput jobs/b {n}\nput jobs0 outside\n\n\n")
        cluster.ctl("del", "jobs/a")
        put = after + 2 * n + 1
        expected += [f"{put} jobs/a {n}", f"{put} jobs/b {n}", f"{put + 1} jobs/a -"]
        if n == 0:
            assert client(f"changes jobs/ {after}") == "ok"
        network.heal()
        client.event(f"change {expected[-1]}")
        if n % 2:
            network.cut()
    assert client.all_events("change") == expected


def test_changes_fail_after_a_compaction_and_a_view_beside_them_goes_on(start, cluster, network):
    client = start()
    assert client("view jobs/") == "ok"
    client.wait_for_view("")
    after = cluster.revision()
    assert client(f"changes jobs/ {after}") == "ok"
    cluster.ctl("put", "jobs/a", "seen")
    client.event("change")
    network.cut()
    for value in ("missed", "missed", "last"):
        cluster.ctl("put", "jobs/a", value)
    cluster.ctl("compaction", str(cluster.revision()))
    network.heal()
    client.event("failed compacted")
    assert client(f"changes jobs/ {after}") == "ok"
    client.event("failed compacted")
    until(lambda: client.all_events("view")[-1].endswith("jobs/a=last"))
    assert client.all_events("change") == [f"{after + 1} jobs/a seen"]


def test_changes_after_a_future_revision_leave_a_view_current(start, cluster, network):
    client = start(timeout_s=3)
    until(lambda: client("get k") == "-")
    after = cluster.revision() + 2
    assert client("view config/") == client(f"changes jobs/ {after}") == "ok"
    client.wait_for_view("")

    def stream_outlasts_the_timeout():
        before = network.proxies[0].sockets.copy()
        time.sleep(4)  # a stream without heartbeats is replaced meanwhile
        return network.proxies[0].sockets <= before and client("stale") == "-"

    until(stream_outlasts_the_timeout)
    for value in ("early", "early", "wanted"):
        cluster.ctl("put", "jobs/a", value)
    assert client.event("change") == f"{after + 1} jobs/a wanted"


# In libpawl, a watch fails if no member serves its start: see pawl.h.
@pytest.mark.parametrize("name", [name for name in NAMES if name != "c"])
def test_observer_and_changes_that_begin_in_an_outage_go_on(start, cluster, network):
    client = start(timeout_s=2)
    network.cut()
    assert client("observe db") == client(f"changes jobs/ {cluster.revision()}") == "ok"
    cluster.ctl("put", "jobs/a", "one")
    time.sleep(3)  # the timeout of a call passes; nothing must happen
    assert client.events == []
    network.heal()
    until(lambda: client.all_events("leader") and client.all_events("change"))


def test_queue_has_the_holders_and_then_the_waiters(start, cluster):
    client = start()
    assert client("queue job") == "-"
    for thread, mode in enumerate((" shared", " shared", "")):
        assert client(f"take {thread} job ttl=600{mode}") == "ok"
        until(lambda thread=thread: len(cluster.queue("job")) > thread)
    a, b, c = cluster.queue("job")
    assert client("put job/progress 42") == "ok"
    assert client("queue job") == f"{a} {a}:true {b}:true {c}:false"


def test_only_the_leader_proclaims_and_it_keeps_its_token(start, cluster):
    leader, other = start(), start()
    assert leader("lead db A ttl=600") == "ok"
    token = int(leader.event("leading"))
    assert other("observe db") == "ok"
    assert other.event("leader") == "A"
    assert leader("proclaim ready") == "ok"
    assert other.event("leader") == "ready"
    assert cluster.queue("db") == [token]
    assert other("lead db B ttl=600") == "ok"
    until(lambda: len(cluster.queue("db")) == 2)
    assert leader.events == [f"leading {token}"]
    cluster.ctl("lock-break", "db", "--reason", "failover")
    leader.event("stopped")
    assert leader("proclaim late") == "error fenced"
    until(lambda: sorted(pair["value"] for pair in cluster.pairs("db/", "--prefix")) == ["A", "B"])


@pytest.mark.parametrize("fault", ["cut", "drop_responses"])
def test_view_and_listener_report_an_outage_and_its_end(start, cluster, network, fault):
    client = start(timeout_s=3)
    until(lambda: client("get k") == "-")
    assert client("listen") == client("view config/") == "ok"
    client.wait_for_view("")
    until(lambda: client("stale") == "-")
    getattr(network, fault)()
    began = time.monotonic()
    cluster.ctl("put", "config/k", "new")
    assert client.event("reachable") == "false"
    until(lambda: client("stale") != "-")
    outage_ms = 1000 * (time.monotonic() - began)
    assert int(client("stale")) > outage_ms / 2  # from the last message, not from the last attempt
    network.heal()
    assert client.event("reachable") == "true"
    until(lambda: client("stale") == "-")
    until(lambda: client.all_events("view")[-1].endswith("config/k=new"))
