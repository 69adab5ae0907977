"""A client leaves an unresponsive member, and stays at a busy or distant one.

The timeout of a call is longer than the wait timeout of a test, so no client is saved by it.
bench.py measures the times.
"""

import pytest
from cluster import WAIT_TIMEOUT_S, until

TIMEOUT_S = 5 * WAIT_TIMEOUT_S
# An overloaded machine can delay a health check beyond its wait. The wait then grows, so this is
# rare.
FALSE_SUSPICIONS_MAX = 3
HEALTH_CHECKS = ("version", "check")


@pytest.mark.parametrize("role", ["follower", "leader"])
@pytest.mark.parametrize("first", ["call", "renewal"])
def test_unresponsive_member_is_left_with_everything(start, cluster, network, role, first):
    """The first request that waits is a call or a renewal. The streams must follow it."""
    leader = cluster.leader()
    own = next(m for m in cluster.members if (m is leader) == (role == "leader"))
    proxy = network.proxies[cluster.members.index(own)]
    others = ",".join(m.endpoint for m in cluster.members if m is not own)
    network.cut()
    proxy.rejects = False
    client, holder = start(timeout_s=TIMEOUT_S), start(endpoints=others)
    assert holder("lock gate ttl=3600").isdigit()
    assert client("view config/") == "ok"
    client.wait_for_view("")
    assert client(f"lock job ttl={9 if first == 'renewal' else 3600}").isdigit()
    assert client("take 0 gate ttl=3600") == "ok"
    until(lambda: len(cluster.queue("gate")) == 2)
    place = cluster.queue("gate")[1]
    assert client("fenced-put config/k before") == "ok"
    client.wait_for_view("config/k=before")

    network.set(reset=False, rejects=False)
    own.pause()
    proxy.drop_packets()
    if first == "call":
        assert client("fenced-increment n") == "1"
    assert holder("put config/k after") == "ok"
    client.wait_for_view("config/k=after")
    assert holder("unlock") == "ok"
    assert client.event("thread 0") == str(place)
    assert client("held") == "true"
    cluster.ctl("lock-break", "job", "--reason", "noticed")
    until(lambda: client.all_events("lost"))
    assert "noticed" in client.all_events("lost")[0]


@pytest.mark.cluster(size=1)
@pytest.mark.network(proxies_each=4)
def test_new_client_passes_over_dead_machines(start, network):
    for proxy in network.proxies[:3]:
        proxy.drop_packets()
    assert start(timeout_s=TIMEOUT_S)("put k v") == "ok"


@pytest.mark.cluster(size=1)
@pytest.mark.network(proxies_each=3)
def test_busy_member_keeps_its_call_and_gets_few_health_checks(start, network):
    network.set(reads_requests=True)
    client = start(timeout_s=60)
    assert client("delete k") == "0"
    n_health_checks = network.count(*HEALTH_CHECKS)
    network.set(reset=False, delays_s={"put": 5})
    assert client("put k v") == "ok"
    assert network.count("put") <= 1 + FALSE_SUSPICIONS_MAX
    # The health check delays double from 150 ms on. Without that, there would be 33 health checks.
    assert 1 <= network.count(*HEALTH_CHECKS) - n_health_checks <= 7 * network.count("put")


@pytest.mark.cluster(size=1)
@pytest.mark.network(proxies_each=3)
def test_distant_member_gets_each_call_once_and_few_health_checks(start, network):
    n_calls = 40
    network.set(reads_requests=True, latency_s=0.15)
    client = start(timeout_s=60)
    for n in range(n_calls):
        assert client(f"put k {n}") == "ok"
    assert n_calls <= network.count("put") <= n_calls + FALSE_SUSPICIONS_MAX
    assert network.count(*HEALTH_CHECKS) <= n_calls / 4


@pytest.mark.cluster(size=1)
@pytest.mark.parametrize("command", ["lock job", "lead job A", "register job/a up"])
def test_ttl_of_one_second_is_granted_as_such(start, cluster, command):
    client = start()

    def granted_ttl():
        """None if there is no lease. On an overloaded machine, it may have expired already."""
        for pair in cluster.pairs("job/", "--prefix"):
            return cluster.post("lease/timetolive", {"ID": pair["lease"]}).get("grantedTTL")
        if command == "lock job":  # The others come back by themselves.
            client(f"{command} ttl=1")
        return None

    until(lambda: not client(f"{command} ttl=1").startswith("error"))
    assert int(until(granted_ttl)) == 1
