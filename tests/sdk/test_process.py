"""A process that has many locks, many calls, or no resources left."""

import contextlib
import os
import pathlib
import resource
import subprocess
import time

import pytest
from cluster import until
from driver import NAMES

LOCKS, WAITERS, VIEWS = 5000, 1000, 100
DESCRIPTORS_MAX, THREADS_MAX = 16, 4
LIBUV_DESCRIPTORS = 6  # An idle uvloop has this many more than asyncio's own event loop.
BULK_TTL_S = 20

# The limit of threads does not apply to root. This user can still read the checkout.
AS_NOBODY = ["setpriv", "--reuid=65534", "--inh-caps=+dac_override", "--ambient-caps=+dac_override"]


def count_descriptors(driver):
    """Sockets, pipes and the like. Files and the standard streams belong to the runtime."""
    count = 0
    for link in pathlib.Path(f"/proc/{driver.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            count += int(link.name) > 2 and not link.readlink().is_absolute()
    return count


def test_many_locks_cost_little_and_survive_the_leader(start, name, cluster):
    def bulk_stats():
        held, views, threads = map(int, client("bulk-stats").split())
        assert threads <= THREADS_MAX
        assert count_descriptors(client) - of_runtime <= DESCRIPTORS_MAX
        return held, views

    client = start(endpoints=cluster.endpoints)
    client.wait_until_started()
    # Node.js has several event loops of its own, and the client has opened nothing yet.
    of_runtime = {"node": count_descriptors(client), "uvloop": LIBUV_DESCRIPTORS}.get(name, 0)
    assert client("lock gate ttl=600").isdigit()
    assert client(f"bulk {LOCKS} {WAITERS} {VIEWS} ttl={BULK_TTL_S}") == "ok"
    until(lambda: len(cluster.queue("gate")) == 1 + WAITERS)
    assert bulk_stats() == (LOCKS, 0)
    revision = cluster.revision()
    cluster.leader().kill()
    time.sleep(BULK_TTL_S + 1)  # each lease needs a renewal by the next leader
    assert bulk_stats() == (LOCKS, 0)
    assert cluster.revision() == revision, "a key of a holder or waiter has changed"
    assert client("put config/k v") == client("unlock") == "ok"
    until(lambda: bulk_stats() == (LOCKS + WAITERS, VIEWS))
    assert client.exit() == 0
    assert len(cluster.queue("bulk")) == len(cluster.queue("gate")) == 0


@pytest.mark.cluster(size=1)
def test_renewals_do_not_wait_behind_slow_calls(start, cluster, network):
    cluster.ctl("put", "large", "v" * 100_000)
    client = start(timeout_s=90)
    assert client("lock job ttl=6").isdigit()
    network.set(reset=False, bytes_per_s=30_000)
    client.send("gets large 64")
    time.sleep(7)  # the TTL passes; nothing must happen
    network.set(reset=False, bytes_per_s=float("inf"))
    assert client.receive() == "ok"
    assert client("held") == "true"


# Go's runtime ends a process that cannot start a thread.
@pytest.mark.parametrize(
    ("name", "limit"),
    [(name, "nofile") for name in NAMES] + [(name, "nproc") for name in NAMES if name != "go"],
)
@pytest.mark.parametrize("has_called", [False, True], ids=["new", "used"])
@pytest.mark.cluster(size=1)
def test_client_outlasts_a_lack_of_descriptors_or_threads(start, cluster, network, limit, has_called):
    def set_limit(value):
        command = ["prlimit", f"--pid={client.process.pid}", f"--{limit}={value}:"]
        subprocess.run([*wrapper, *command], check=True)

    wrapper = AS_NOBODY if limit == "nproc" and os.getuid() == 0 else []
    client = start(timeout_s=2, wrapper=wrapper)
    client.wait_until_started()
    if has_called:
        until(lambda: client("put k before") == "ok")
    set_limit(3 if limit == "nofile" else 0)
    network.heal()
    assert client("get missing") in ("-", "error not-applied")
    client.send("bulk 1 0 1 ttl=600")
    time.sleep(1)  # the wait for the lock may fail or go on
    set_limit(resource.getrlimit(getattr(resource, f"RLIMIT_{limit.upper()}"))[0])
    assert client.receive() in ("ok", "error not-applied")
    until(lambda: client("put k after") == "ok")
    assert client("lock job ttl=600").isdigit()
    cluster.ctl("lock-break", "job", "--reason", "noticed")
    assert client.event("lost") != ""
    assert client.exit() == 0
    assert cluster.queue("bulk") == []
