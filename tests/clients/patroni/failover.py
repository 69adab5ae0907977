"""failover.py - three PostgreSQL servers, whose primary Patroni chooses by a key in
pawl.

Replication is synchronous, so no row that was acknowledged may be missing later.
"""

import json
import subprocess
import sys
import time

from patroni.dcs import get_dcs
from patroni.dcs.etcd3 import PermissionDenied

from facts import FACTS, FAILED, cluster, fact, reported, with_users
from servers import (BIN, PORTS, TTL_S, Server, all_reached_store_after, healthy_primary,
                     leader_key, timeline, until)


@fact("bootstrap makes one primary and two replicas")
def _():
    for server in servers:
        server.start()
    primary = until(lambda: healthy_primary(servers))
    assert timeline(primary) == 1
    primary.sql("CREATE TABLE rows (number int)")


@fact("a row of the primary arrives at the replicas")
def _():
    healthy_primary(servers).write_row()
    for server in servers:
        until(server.has_all_rows)


@fact("the watches stay open")
def _():
    # Without a watch, Patroni reads all keys again in each of its rounds. A request
    # that timed out restarts a watch, too, so this waits for a time without restart.
    def stay_open():
        failed = [server.failed_watches() for server in servers]
        until(lambda end=time.time() + 3: all_reached_store_after(servers, end))
        return [server.failed_watches() for server in servers] == failed
    until(stay_open)


@fact("patronictl switchover moves the primary")
def _():
    old = until(lambda: healthy_primary(servers))
    before = timeline(old)
    old.write_row()
    subprocess.run([f"{BIN}/patronictl", "-c", old.config, "switchover", "rows",
                    "--leader", old.name, "--force"], check=True, stdout=sys.stderr)
    new = until(lambda: healthy_primary(servers))
    assert new != old and timeline(new) == before + 1 and new.has_all_rows()
    new.write_row()


@fact("a replica is promoted after the primary's death, and has all rows")
def _():
    old = until(lambda: healthy_primary(servers))
    before = timeline(old)
    old.write_row()
    old.kill()
    new = until(lambda: healthy_primary([s for s in servers if s != old]))
    assert timeline(new) == before + 1 and new.has_all_rows()
    new.write_row()
    old.start()
    assert until(lambda: healthy_primary(servers)) == new
    until(old.has_all_rows)


@fact("the primary keeps its key after the death of pawl's leader")
def _():
    primary = until(lambda: healthy_primary(servers))
    before, key = timeline(primary), leader_key()
    cluster("kill-leader")
    end = time.time() + TTL_S  # the lease expires before, unless it is refreshed
    while not all_reached_store_after(servers, end):
        primary.write_row()
    cluster("restart")
    assert until(lambda: healthy_primary(servers)) == primary
    assert timeline(primary) == before and primary.has_all_rows()
    assert leader_key() == key


def connect(**settings):
    """Returns Patroni's client of the store, configured like the first server."""
    with open(servers[0].config, encoding="utf-8") as file:
        return get_dcs({**json.load(file), "ttl": TTL_S, "loop_wait": 1,
                        "retry_timeout": 9, **settings})


@with_users("a key outside its namespace is rejected")
def _():
    store = connect(patronictl=True)
    assert store._client.put("/app/a", "1")
    try:
        store._client.put("/other", "1")
        assert False, "permitted"
    except PermissionDenied:
        pass


@with_users("its cache follows the store after a restart with an expired token")
def _():
    cluster("shorten-tokens")
    # The cache watches in a thread of its own. Nothing else uses this client's token.
    cache = connect(scope="login")._client._kv_cache
    until(cache.is_ready)
    cluster("expire-tokens")
    connect(patronictl=True)._client.put("/app/login/a", "after")
    until(cache.copy)


servers = [Server(f"s{i}", *PORTS[2 * i:2 * i + 2]) for i in range(3)]
for text, function in FACTS:
    with reported(f"patroni: {text}"):
        function()
sys.exit(bool(FAILED))
