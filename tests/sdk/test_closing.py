"""A lock is renewed until the program releases it, it is lost, or the process ends."""

import pytest
from cluster import until
from driver import NAMES

pytestmark = [
    pytest.mark.cluster(size=1),
    pytest.mark.parametrize("name", [name for name in NAMES if name != "c"]),
]


def test_close_asks_the_holder_to_stop_and_waits_for_its_release(start, cluster):
    client = start(timeout_s=600)
    token = int(client("lock job ttl=600 delay=600"))
    assert client("register web a ttl=600") == client("close") == "ok"
    until(lambda: client("held") == "false")
    assert client("fenced-put k v") == "error fenced"
    assert client("get k") == "error not-applied"
    until(lambda: not cluster.pairs("web"))
    assert cluster.queue("job") == [token] and not client.all_events("closed")
    assert client("unlock") == "ok"
    client.event("closed")
    assert cluster.queue("job") == []


def test_lock_that_outlasts_the_close_is_logged_and_renewed(start, cluster, stack, tmp_path):
    log = tmp_path / "stderr"
    client, waiter = start(timeout_s=2, stderr=stack.enter_context(log.open("w"))), start()
    token = int(client("lock overdue-job ttl=4"))
    assert client("close") == "ok"
    client.event("closed")
    assert log.read_text().count("overdue-job") == 1
    # The TTL passes, and so does the confirmation of the key.
    assert waiter("lock overdue-job timeout=8000") == "error not-acquired"
    assert cluster.queue("overdue-job")[0] == token
    assert client("unlock") == "ok"
    assert token not in cluster.queue("overdue-job")


@pytest.mark.parametrize("cause", ["break", "outage", "other_cluster"])
def test_loss_ends_the_wait_of_a_close(start, cluster, network, new_cluster, cause):
    client = start(timeout_s=600 if cause != "outage" else 15)
    assert client(f"lock job ttl={4 if cause == 'outage' else 600} delay=600").isdigit()
    assert client("close") == "ok"
    until(lambda: client("held") == "false")
    if cause == "break":
        cluster.ctl("lock-break", "job", "--reason", "it hangs")
    elif cause == "outage":
        network.cut()
    else:
        network.set(target=new_cluster(size=1).members[0].address)
    client.event("closed")
    network.set(reset=False, rejects=False, target=cluster.members[0].address)
    assert client("unlock") == "ok"
    assert len(cluster.queue("job")) == (cause != "break")  # The lock-delay applies.
