"""A member returns an error of each class, and the library acts on it."""

import pytest
from cluster import free_addresses, until


@pytest.mark.cluster(size=1)
def test_rejected_write_with_a_shared_token_is_fenced(start):
    client = start()
    assert client("lock job shared").isdigit()
    assert client("fenced-put k v") == "error fenced"
    assert client("held") == "true"


@pytest.mark.cluster(size=1)
def test_busy_member_is_left_for_another_one(start, cluster, new_cluster):
    other = new_cluster(size=1)
    member = other.members[0]
    member.kill()
    absent = "http://{}:{}".format(*free_addresses(1)[0])
    member.start(f"--data-dir={member.data}.new", f"--initial-cluster=m1={member.peer_url},m2={absent}")
    until(lambda: "is starting" in other.run("doctor", "--command-timeout=1s").stdout)
    assert start(endpoints=f"{member.endpoint},{cluster.endpoints}", timeout_s=60)("put k v") == "ok"


@pytest.mark.cluster(flags=["--election-timeout=3000"])
def test_uncertain_write_of_a_leader_without_followers_is_maybe_applied(start, cluster):
    leader = cluster.leader()
    client = start(endpoints=leader.endpoint, timeout_s=3)
    until(lambda: client("put k old") == "ok")
    for member in set(cluster.members) - {leader}:
        member.pause()
    assert client("put k new") == "error maybe-applied"


@pytest.mark.cluster(size=1)
def test_applied_write_whose_result_is_compacted_is_not_retried(start, cluster, network):
    client = start(timeout_s=60)
    assert client("swap k old") == "true"
    network.drop_responses()
    client.send("swap k new")
    until(lambda: cluster.get("k") == "new")
    cluster.ctl("put", "k", "later")
    cluster.ctl("compaction", str(cluster.revision()))
    network.heal()
    assert client.receive() == "error result-lost"
    assert cluster.get("k") == "later"
