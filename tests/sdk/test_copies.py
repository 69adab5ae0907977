"""A process that was frozen, or has copies: see "Forks and snapshots" in docs/develop/locks.md.

The scenario itself plays the copy, through the JSON API.
"""

import base64
import math
import re

import pytest
from cluster import until
from driver import NAMES
from proxy import Proxy

pytestmark = pytest.mark.cluster(size=1)


@pytest.mark.parametrize(
    ("command", "mode"),
    [
        ("lock job ttl=6", {}),
        ("lock job ttl=6 permits=2", {"permits": 2}),
        ("lead job me ttl=6", {"campaign": True}),
    ],
    ids=["exclusive", "semaphore", "election"],
)
def test_waiter_does_not_adopt_the_key_of_its_copy(start, cluster, network, command, mode):
    def acquire(lease, ttl_s=600):
        cluster.post("lease/grant", {"ID": lease, "TTL": ttl_s})
        request = {"name": base64.b64encode(b"job").decode(), "lease": lease, "try_only": True}
        return int(cluster.post("pawl/lock/acquire", request | mode)["token"])

    def keys_after(token):
        return [key for key in cluster.pairs("job/", "--prefix") if key["create_revision"] > token]

    def granted_token():
        if "campaign" in mode:
            return waiter.all_events("leading") and int(waiter.event("leading"))
        return not waiter.responses.empty() and int(waiter.receive())

    def reaction():
        cluster.post("pawl/lease/renew", {"leases": [lease]})  # the copy keeps its lock
        return granted_token() or keys_after(token_of_copy)

    # Without reports, the waiter repeats Acquire before it learns that its key is gone.
    network.set(reads_requests=True, delays_s={"subscribe": math.inf})
    holders = [acquire(1 + n) for n in range(mode.get("permits", 1))]
    waiter = start(timeout_s=3)
    waiter.send(command)
    (key,) = until(lambda: keys_after(holders[-1]))
    until(lambda: network.count("acquire") > 1)  # so it has received the first response

    network.cut()
    lease = str(key["lease"])
    for ended in (lease, 1):
        cluster.post("lease/revoke", {"ID": ended})
    token_of_copy = acquire(lease, ttl_s=6)  # libpawl adopts the TTL that a renewal returns
    network.heal()

    assert until(reaction) != token_of_copy
    assert token_of_copy in cluster.queue("job"), "the waiter has revoked the lease of its copy"
    cluster.post("lease/revoke", {"ID": lease})
    assert until(granted_token) > token_of_copy


@pytest.mark.parametrize("name", [name for name in NAMES if name == "java"])
def test_processes_with_the_same_random_numbers_choose_different_blocks(start, cluster):
    """SecureRandom reads these devices. The other libraries have unit tests for this."""
    script = 'mount -B /dev/zero /dev/random && mount -B /dev/zero /dev/urandom && exec "$@"'
    for lock in ("job/a", "job/b"):
        client = start(wrapper=["unshare", "-rm", "sh", "-c", script, "sh"])
        assert client(f"lock {lock} ttl=600").isdigit()
    first, second = (int(key["lease"]) >> 24 for key in cluster.pairs("job/", "--prefix"))
    assert first != second


class Recorder(Proxy):
    """Keeps the data of all responses."""

    responses = b""

    def response_filter(self):
        def record(data):
            self.responses += data
            return data

        return record


@pytest.mark.parametrize("sequence", [128, 6400], ids=["reused", "too_old"])
def test_write_leaves_a_session_that_its_copy_uses(start, cluster, stack, sequence):
    def write_as_copy(number):
        metadata = {"pawl-session": session, "pawl-sequence": number}
        cluster.fetch("v3/pawl/kv/put", b'{"key": "eA=="}', metadata=metadata)

    recorder = Recorder(cluster.members[0].address)
    stack.callback(recorder.close)
    client = start(endpoints=recorder.endpoint)
    assert client("increment n") == "1"
    session = re.findall(rb"[0-9a-f]{8,16}(?:\.[0-9a-f]+)+", recorder.responses)[-1]
    write_as_copy(sequence)
    assert client("increment n") == "2"
    write_as_copy(sequence + 64)  # The session still exists.


def test_first_write_after_a_freeze_does_not_use_the_expired_session(start, cluster, network):
    network.set(reads_requests=True)
    client = start(timeout_s=6)
    assert client("put k before") == "ok"
    client.pause()
    until(lambda: not cluster.post("lease/leases", {}).get("leases"))
    # Only the client's clock shows the expiry, and its first attempt gets no response.
    network.set(reset=False, delays_s={"renew": math.inf})
    network.forget_connections()
    requests = network.proxies[0].requests
    requests.clear()
    client.send("put k after")
    client.resume()
    assert client.receive() == "ok"
    assert requests.index("open") < requests.index("put")
