"""Each test gets a cluster of its own, and runs once for each driver."""

import contextlib
import os
import pathlib
import random
import tempfile

import pytest
from cluster import Cluster
from driver import NAMES, Driver
from proxy import Proxy


class Network:
    """A proxy for each member. The drivers connect through them; pawlctl does not."""

    def __init__(self, cluster, proxies_each=1):
        self.proxies = [Proxy(member.address) for member in cluster.members * proxies_each]
        self.endpoints = ",".join(proxy.endpoint for proxy in self.proxies)

    def set(self, reset=True, **attributes):
        for proxy in self.proxies:
            vars(proxy).update(attributes)
            if reset:
                proxy.reset()

    def cut(self):
        self.set(rejects=True)

    def drop_responses(self):
        self.set(reset=False, drops_responses=True)

    def forget_connections(self):
        """As a NAT does: the present connections stop delivering data, and new ones work."""
        for proxy in self.proxies:
            proxy.forgotten = proxy.sockets.copy()

    def heal(self):
        self.set(rejects=False, drops_responses=False, status=None)

    def count(self, *names):
        """The number of requests with these names, or of all, that the proxies have read."""
        return sum(not names or name in names for p in self.proxies for name in p.requests)


def pytest_configure(config):
    config.addinivalue_line("markers", "cluster: arguments of Cluster")
    config.addinivalue_line("markers", "network: arguments of Network")


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def rng():
    """The source of all random choices of a scenario."""
    seed = os.environ.get("SEED") or str(random.randrange(1 << 32))
    print(f"SEED={seed}")
    return random.Random(seed)


@pytest.fixture
def new_cluster(stack):
    def print_logs(cluster):
        for member in cluster.members:
            print(f"---- {member.name}", *member.log.read_text().split("\n")[-15:], sep="\n")

    def new(**arguments):
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="pawl-sdk-"))
        cluster = Cluster(pathlib.Path(directory), **arguments)
        stack.callback(print_logs, cluster)
        stack.callback(cluster.close)
        cluster.wait_until_healthy()
        return cluster

    return new


@pytest.fixture
def cluster(new_cluster, request):
    marker = request.node.get_closest_marker("cluster")
    return new_cluster(**(marker.kwargs if marker else {}))


@pytest.fixture
def network(cluster, stack, request):
    marker = request.node.get_closest_marker("network")
    network = Network(cluster, **(marker.kwargs if marker else {}))
    for proxy in network.proxies:
        stack.callback(proxy.close)
    return network


@pytest.fixture
def start_driver(network, stack):
    def start(name, endpoints=network.endpoints, **arguments):
        driver = Driver(name, endpoints, **arguments)
        stack.callback(driver.kill)
        return driver

    return start


@pytest.fixture(params=NAMES)
def name(request):
    """The driver under test."""
    return request.param


@pytest.fixture
def start(start_driver, name):
    """Starts a driver of the library under test."""
    return lambda **arguments: start_driver(name, **arguments)
