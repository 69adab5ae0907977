"""Locks and elections: who holds, who learns of a loss, and which writes are rejected."""

import time

import pytest
from cluster import until


def test_lock_passes_on_in_order_with_rising_tokens(start, cluster):
    first, second, third = start(), start(), start()
    token = int(first("lock job ttl=600"))
    assert cluster.queue("job") == [token]
    second.send("lock job ttl=600")
    until(lambda: len(cluster.queue("job")) == 2)
    third.send("lock job ttl=600")
    until(lambda: len(cluster.queue("job")) == 3)
    tokens = cluster.queue("job")
    assert first("unlock") == "ok"
    assert int(second.receive()) == tokens[1]
    assert first("held") == "false"
    assert first("fenced-put k late") == "error fenced"
    assert second.exit() == 0  # a driver gives up its locks when it exits
    assert int(third.receive()) == tokens[2]
    assert first.events == []


def test_try_and_timeout_leave_no_key(start, cluster):
    holder, other = start(), start()
    token = int(holder("lock job ttl=600"))
    assert other("lock job ttl=600 try") == "error not-acquired"
    assert other("lock job ttl=600 timeout=500") == "error not-acquired"
    assert cluster.queue("job") == [token]
    assert holder("unlock") == "ok"
    assert int(other("lock job try")) > token


def test_shared_lock_and_semaphore_admit_several_holders(start):
    a, b, c = start(), start(), start()
    assert a("lock s ttl=600 shared").isdigit()
    assert b("lock s ttl=600 shared").isdigit()
    assert c("lock s try") == "error not-acquired"
    assert a("fenced-put k v").startswith("error")
    assert a("unlock") == b("unlock") == "ok"
    assert a("lock p ttl=600 permits=2").isdigit()
    assert b("lock p ttl=600 permits=2").isdigit()
    assert c("lock p permits=2 try") == "error not-acquired"
    c.send("lock p ttl=600 permits=2")
    assert b("unlock") == "ok"
    assert c.receive().isdigit()


def test_holder_and_waiter_outlive_their_ttl_and_the_call_timeout(start, cluster):
    holder, waiter = start(timeout_s=4), start(timeout_s=4)
    assert holder("lock job ttl=6").isdigit()
    waiter.send("lock job ttl=6")
    until(lambda: len(cluster.queue("job")) == 2)
    tokens = cluster.queue("job")
    time.sleep(9)  # nothing must happen, so there is no event to wait for
    assert holder("held") == "true"
    assert holder("unlock") == "ok"
    assert int(waiter.receive()) == tokens[1]
    assert waiter("held") == "true"


def test_only_the_holder_writes_below_a_guarded_prefix(start, cluster):
    cluster.ctl("guard", "add", "reports/", "report")
    client = start()
    assert client("lock report ttl=600").isdigit()
    assert client("put reports/n 7") == "error fenced"
    assert client("fenced-put reports/n 1") == "ok"
    assert client("fenced-increment reports/n") == "2"
    assert client("held") == "true"


def test_holder_that_is_paused_beyond_its_ttl_cannot_write(start, cluster):
    old, new = start(), start()
    assert old("lock job ttl=3").isdigit()
    old.pause()
    assert new("lock job ttl=600").isdigit()
    assert new("fenced-put k new") == "ok"
    old.send("held")
    old.send("fenced-put k old")
    old.resume()
    assert old.receive() == "false"
    assert old.receive() == "error fenced"
    assert old.event("lost") != ""
    assert old("unlock") == "ok"
    assert cluster.get("k") == "new"
    assert len(cluster.queue("job")) == 1


def test_break_is_noticed_with_its_reason(start, cluster):
    """Only an open stream brings the reason. A grant to a waiter shows that it is open."""
    first, client = start(), start()
    assert first("lock job ttl=3600").isdigit()
    client.send("lock job ttl=3600")
    until(lambda: len(cluster.queue("job")) == 2)
    assert first("unlock") == "ok"
    assert client.receive().isdigit()
    cluster.ctl("lock-break", "job", "--reason", "it hangs")
    assert "it hangs" in client.event("lost")
    assert client("held") == "false"
    assert client("fenced-increment n") == "error fenced"
    assert cluster.get("n") is None


@pytest.mark.cluster(size=1)
def test_missed_break_is_noticed_without_a_lookup_in_the_history(start, cluster, network):
    network.set(reads_requests=True)
    client = start()
    assert client("lock job ttl=3600").isdigit()
    network.cut()
    cluster.ctl("lock-break", "job", "--reason", "unseen")
    network.heal()
    assert "unseen" not in client.event("lost")
    assert network.count("changes") == 0


def test_server_rejects_the_write_of_a_holder_that_has_missed_its_break(start, cluster, network):
    client = start(timeout_s=60)
    assert client("lock job ttl=3600").isdigit()
    assert client("fenced-put k before") == "ok"
    network.drop_responses()
    cluster.ctl("lock-break", "job", "--reason", "unseen")
    assert client("held") == "true"
    index = cluster.index()
    client.send("fenced-put k after")
    until(lambda: cluster.index() > index)
    network.heal()
    assert client.receive() == "error fenced"
    assert cluster.get("k") == "before"


def test_holder_without_responses_gives_up_before_the_next_one_holds(start, cluster, network):
    old, new = start(timeout_s=60), start(endpoints=cluster.endpoints)
    assert old("lock job ttl=3").isdigit()
    network.cut()
    assert new("lock job ttl=600").isdigit()
    assert old("held") == "false"
    assert old.event("lost") != ""


def test_delay_follows_a_loss_but_not_a_release(start, cluster, network):
    client = start()
    assert client("lock job ttl=600 delay=600").isdigit()
    assert client("unlock") == "ok"
    token = int(client("lock job ttl=3 delay=600 try"))
    network.cut()
    client.event("lost")
    network.heal()
    assert client("unlock") == "ok"
    assert client.exit() == 0
    assert cluster.queue("job") == [token]


@pytest.mark.cluster(size=1)
@pytest.mark.parametrize("ending", ["unlock", "close"])
@pytest.mark.parametrize("cause", ["outage", "other_cluster", "break"])
def test_lost_lock_with_a_delay_is_left_to_expire(
    start, cluster, network, new_cluster, cause, ending
):
    network.set(reads_requests=True)
    client = start()
    token = int(client(f"lock job ttl={3 if cause == 'outage' else 600} delay=600"))
    if cause == "outage":
        network.cut()
    elif cause == "other_cluster":
        network.set(target=new_cluster(size=1).members[0].address)
    else:
        cluster.ctl("lock-break", "job", "--reason", "it hangs")
    client.event("lost")
    network.set(reset=False, rejects=False, target=cluster.members[0].address)
    if ending == "unlock":
        assert client("unlock") == "ok"
    assert client.exit() == 0
    assert network.count("release", "revoke", "leaserevoke") == 0
    assert cluster.queue("job") == ([] if cause == "break" else [token])


@pytest.mark.cluster(size=1)
def test_lost_lock_without_a_delay_is_revoked(start, cluster, network):
    network.set(reads_requests=True)
    client = start()
    assert client("lock job ttl=600").isdigit()
    cluster.ctl("lock-break", "job", "--reason", "it hangs")
    client.event("lost")
    assert client("unlock") == "ok"
    until(lambda: network.count("revoke", "leaserevoke") > 0)


@pytest.mark.cluster(size=1)
def test_lock_that_is_given_up_at_the_close_has_no_delay(start, cluster):
    client = start()
    assert client("lock job ttl=600 delay=600").isdigit()
    assert client.exit() == 0
    assert cluster.queue("job") == []


@pytest.mark.cluster(size=1)
def test_deposed_leader_with_a_delay_keeps_its_key(start, cluster, network):
    client = start()
    assert client("lead job me ttl=3 delay=600") == "ok"
    token = int(client.event("leading"))
    network.cut()
    client.event("stopped")
    network.heal()
    until(lambda: len(cluster.queue("job")) == 2)  # It campaigns again, behind its old key.
    assert client("resign") == "ok"
    assert client.exit() == 0
    assert cluster.queue("job") == [token]


def test_waiter_whose_grant_was_lost_gets_the_lock(start, cluster, network):
    holder, waiter = start(endpoints=cluster.endpoints), start(timeout_s=60)
    assert holder("lock job ttl=600").isdigit()
    waiter.send("lock job ttl=600")
    until(lambda: len(cluster.queue("job")) == 2)
    network.drop_responses()
    assert holder("unlock") == "ok"
    until(lambda: any(proxy.dropped_bytes for proxy in network.proxies))
    network.heal()
    token = int(waiter.receive())
    assert cluster.queue("job") == [token]


def test_waiter_with_a_delay_does_not_queue_behind_its_own_key(start, cluster, network):
    holder, waiter = start(endpoints=cluster.endpoints), start()
    assert holder("lock job ttl=600").isdigit()
    waiter.send("lock job ttl=2 delay=600")
    until(lambda: len(cluster.queue("job")) == 2)
    network.cut()
    time.sleep(3)  # the TTL passes by the waiter's clock, which shows in no event
    network.heal()
    assert holder("unlock") == "ok"
    token = int(waiter.receive())
    assert cluster.queue("job") == [token]


@pytest.mark.parametrize("alarm", ["CORRUPT", "NOSPACE"])
def test_waiter_keeps_its_place_in_a_frozen_or_full_cluster(start, cluster, alarm):
    holder, waiter = start(), start(timeout_s=3)
    assert holder("lock job ttl=600").isdigit()
    waiter.send("lock job ttl=600")
    until(lambda: len(cluster.queue("job")) == 2)
    tokens = cluster.queue("job")
    cluster.set_alarm(alarm, True)
    time.sleep(4)  # the waiter retries its request; nothing must happen
    assert start()("delete k") == ("0" if alarm == "NOSPACE" else "error not-applied")
    cluster.set_alarm(alarm, False)
    assert holder("unlock") == "ok"
    assert waiter.receive() == str(tokens[1])


@pytest.mark.cluster(size=1)
@pytest.mark.parametrize("alarm", ["CORRUPT", "NOSPACE"])
def test_wait_that_begins_in_a_frozen_or_full_cluster_goes_on(start, cluster, alarm):
    client = start(timeout_s=2)
    cluster.set_alarm(alarm, True)
    assert client("lead db A ttl=600") == "ok"
    client.send("lock job ttl=600")
    time.sleep(3)  # the timeout of a call passes; nothing must happen
    assert client.events == []
    cluster.set_alarm(alarm, False)
    assert [int(client.receive())] == cluster.queue("job")
    assert [int(client.event("leading"))] == cluster.queue("db")


def test_leader_campaigns_again_after_a_loss(start, cluster):
    a, b, observer = start(), start(), start()
    assert observer("observe db") == "ok"
    assert observer.event("leader") == "-"
    assert a("lead db A ttl=600") == "ok"
    first = int(a.event("leading"))
    assert observer.event("leader") == "A"
    assert b("lead db B ttl=600") == "ok"
    until(lambda: len(cluster.queue("db")) == 2)
    cluster.ctl("lock-break", "db", "--reason", "failover")
    a.event("stopped")
    second = int(b.event("leading"))
    assert observer.event("leader") == "B"
    until(lambda: len(cluster.queue("db")) == 2)
    assert b("resign") == "ok"
    assert first < second < int(a.event("leading"))
    assert observer.event("leader") == "A"
    assert a("resign") == "ok"
    assert observer.event("leader") == "-"
    assert cluster.queue("db") == []


def test_other_keys_below_the_name_of_an_election_do_not_count(start, cluster):
    a, other, observer = start(), start(), start()
    assert other("put db/progress 42") == "ok"
    assert other("put db/0 no-lease") == "ok"
    assert other("lock db/backup ttl=600").isdigit()
    assert observer("observe db") == "ok"
    assert observer.event("leader") == "-"
    assert a("lead db A ttl=600") == "ok"
    a.event("leading")
    assert observer.event("leader") == "A"
    assert a("resign") == "ok"
    assert observer.event("leader") == "-"


def test_candidate_that_resigns_while_it_waits_leaves_no_key(start, cluster):
    a, b = start(), start()
    assert a("lead db A ttl=600") == "ok"
    token = int(a.event("leading"))
    assert b("lead db B ttl=600") == "ok"
    until(lambda: len(cluster.queue("db")) == 2)
    assert b("resign") == "ok"
    until(lambda: cluster.queue("db") == [token])
    assert b.events == []
