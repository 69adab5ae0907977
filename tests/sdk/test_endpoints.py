"""The only endpoint may be a load balancer, and the nearest endpoints may be the broken ones."""

import base64
import socket
import time

import pytest
from cluster import until

pytestmark = pytest.mark.cluster(size=1)
TCP_ESTABLISHED = b"\x01"


@pytest.fixture
def dead_address(stack):
    """It accepts connections, as a load balancer does for a dead member, and never responds."""
    return stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()


def check_lock_outlasts_its_connections(start, network, choose_target):
    """The TTL has time for only two attempts that run until their limit."""
    network.set(reads_requests=True)
    client = start(timeout_s=60)
    assert client("lock job ttl=12").isdigit()
    until(lambda: network.count("subscribe") and network.count("renew"))
    network.forget_connections()
    network.set(reset=False, choose_target=choose_target)
    time.sleep(12)  # the TTL passes; nothing must happen
    assert client("held") == "true"


def test_lock_outlasts_several_connections_to_a_dead_member(start, network, dead_address):
    (proxy,), targets = network.proxies, iter([dead_address] * 4)
    check_lock_outlasts_its_connections(start, network, lambda: next(targets, proxy.target))


def test_lock_outlasts_a_dead_member_while_checks_reach_another(start, network, dead_address):
    """New connections work, except for the first one after the client has dropped an old one."""
    (proxy,), targets = network.proxies, iter([dead_address])

    def choose_target():
        ends = [end for end in proxy.forgotten if end.fileno() >= 0]
        states = {end.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) for end in ends}
        return proxy.target if states == {TCP_ESTABLISHED} else next(targets, proxy.target)

    check_lock_outlasts_its_connections(start, network, choose_target)


@pytest.mark.network(proxies_each=5)
def test_distant_endpoints_get_their_turn_when_the_near_ones_fail(start, network):
    """The two near ones respond to health checks, and close the connection of the read."""

    def fail_the_read(data):
        if b"wanted" in data or base64.b64encode(b"wanted") in data:
            raise ConnectionResetError
        return data

    def connect_slowly():
        time.sleep(1)
        return network.proxies[0].target

    for proxy in network.proxies[:2]:
        proxy.on_request = fail_the_read
    for proxy in network.proxies[2:]:
        proxy.choose_target = connect_slowly
    assert start(timeout_s=20)("get wanted") == "-"
