"""A failover and a rolling restart cost no lock, in each setup of a real deployment.

All libraries share the cluster of a test, so that their waits overlap.
"""

import time

import pytest
from cluster import until
from driver import NAMES
from proxy import Balancer

TTL_S = 12  # of the locks, and of an auth token
SETUPS = {
    "balancer": {},
    "five": {"size": 5},
    "tls": {"tls": True},
    "old_login": {"flags": ["--bcrypt-cost=4", f"--auth-token-ttl={TTL_S}"]},
}
pytestmark = pytest.mark.parametrize(
    "setup", [pytest.param(k, marks=pytest.mark.cluster(**v)) for k, v in SETUPS.items()]
)


@pytest.fixture
def first(cluster):
    """The index of the leader, at which all clients begin."""
    return cluster.members.index(cluster.leader())


@pytest.fixture
def clients(setup, start_driver, cluster, network, stack, first):
    """Each client holds a lock with its name, waits for the lock gate, and has a view."""

    def endpoints():
        if setup != "balancer":
            return network.endpoints
        balancer = Balancer([proxy.address for proxy in network.proxies])
        stack.callback(balancer.close)
        return balancer.endpoint

    if setup == "old_login":
        cluster.enable_users()
        network.set(reads_requests=True)
    network.cut()
    network.proxies[first].rejects = False
    clients = {n: start_driver(n, endpoints(), environment=cluster.environment) for n in NAMES}
    lease = cluster.ctl("lease", "grant", "3600").split()[1]
    cluster.ctl("put", f"gate/{int(lease, 16):x}", "", f"--lease={lease}")
    for name, client in clients.items():
        assert client("get k") == "-"  # libpawl's engine then shares the login of its handle
        assert client(f"lock {name} ttl={TTL_S}").isdigit()
        assert client(f"take 0 gate shared ttl={TTL_S}") == "ok"
    until(lambda: len(cluster.queue("gate")) == 1 + len(clients))
    n_logins = network.count("authenticate")
    if setup == "old_login":
        # An unused token would expire. The views begin later, because a watch counts as a use.
        time.sleep(TTL_S * 5 / 4 + 2)
    for client in clients.values():
        assert client("view config/") == "ok"
        client.wait_for_view("")
    assert network.count("authenticate") == n_logins
    network.set(reset=False, rejects=False)
    return clients


def check_nothing_is_lost(clients, cluster, network, event):
    places, n_logins = cluster.queue("gate")[1:], network.count("authenticate")
    event()
    time.sleep(TTL_S)  # the TTL passes; nothing must happen
    cluster.ctl("put", "config/k", "after")
    cluster.ctl("lock-break", "gate", "--reason", "open")
    for name, client in clients.items():
        assert client("held") == "true"
        assert client(f"fenced-increment after/{name}") == "1"
        until(lambda c=client: c.all_events("view")[-1].endswith("config/k=after"))
        assert int(until(lambda c=client: c.all_events("thread 0"))[0]) in places
    assert network.count("authenticate") == n_logins


def test_failover_costs_no_lock(clients, cluster, network, first):
    """The leader's machine dies. Of five members, the next one dies too."""

    def kill_machines():
        size = len(cluster.members)
        for i in range(first, first + size // 2):
            cluster.members[i % size].pause()
            network.proxies[i % size].drop_packets()

    check_nothing_is_lost(clients, cluster, network, kill_machines)


def test_rolling_restart_costs_no_lock_and_no_write(clients, cluster, network):
    def restart_all():
        for n, member in enumerate(cluster.members, 1):
            for name, client in clients.items():
                client.send(f"increment during/{name} 10")
            member.restart()
            for client in clients.values():
                assert client.receive() == str(10 * n)
            cluster.wait_until_healthy()

    check_nothing_is_lost(clients, cluster, network, restart_all)
