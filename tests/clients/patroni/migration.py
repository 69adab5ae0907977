"""migration.py - two PostgreSQL servers, while their store migrates from etcd to pawl and back
by the commands of docs/deploy/migrating.md. Patroni logs in with a password."""

import os
import subprocess
import sys
import time

from facts import FACTS, FAILED, fact, reported
from servers import (BIN, PORTS, TTL_S, Server, all_reached_store_after, healthy_primary,
                     leader_key, timeline, until)


def shell(script, *arguments):
    """The script may call the functions that ../migrate/etcd.bash exports."""
    subprocess.run(["bash", "-c", script, "bash", *arguments], check=True, stdout=sys.stderr,
                   env={**os.environ, "PATH": f"{BIN}:{os.environ['PATH']}",
                        "PATRONICTL_CONFIG_FILE": servers[0].config})


def role():
    """What changes if the primary is demoted, even for a moment, or loses its key."""
    primary = until(lambda: healthy_primary(servers))
    return (primary.name, timeline(primary), leader_key(),
            primary.sql("SELECT pg_postmaster_start_time()"))


def keeps_primary(*blocks):
    before = role()
    shell('eval "$(text deploy/migrating "Patroni")"')
    shell('migrate laptop "$@"', *blocks)
    until(lambda now=time.time(): all_reached_store_after(servers, now))
    shell('eval "$(text deploy/migrating "Patroni 2")"')
    end = time.time() + TTL_S  # the lease expires before, unless it is refreshed
    until(lambda: all_reached_store_after(servers, end))
    assert role() == before
    healthy_primary(servers).write_row()
    for server in servers:
        assert not server.state().get("pause")
        until(server.has_all_rows)


@fact("bootstrap with etcd")
def _():
    for server in servers:
        server.start()
    until(lambda: healthy_primary(servers)).sql("CREATE TABLE rows (number int)")


@fact("the primary stays during the migration to pawl")
def _():
    keeps_primary("1. Freeze etcd", "2. Save", "3. Restore on each member", "4. Compare",
                  "5. Switch")


@fact("the primary stays during the rollback to etcd")
def _():
    keeps_primary("Rollback to etcd")


servers = [Server(f"e{i}", *PORTS[2 * i:2 * i + 2], username="app", password="app")
           for i in range(2)]
for text, function in FACTS:
    with reported(f"patroni: {text}"):
        function()
sys.exit(bool(FAILED))
