"""restore.py - two PostgreSQL servers, whose store is restored from a backup that is older than
their last switchover. The store is a single member, which this program runs."""

import os
import shutil
import subprocess
import sys

from facts import FACTS, FAILED, fact, reported
from servers import BIN, DIR, PORTS, Server, healthy_primary, until

PAWLCTL = os.environ["PAWLCTL"]
ENDPOINT = os.environ["PAWL_ENDPOINTS"]
DATA, BACKUP = f"{DIR}/store", f"{DIR}/backup.db"
PAWLD = ["setpriv", "--pdeathsig", "KILL", f"{os.path.dirname(PAWLCTL)}/pawld", "--data-dir", DATA,
         "--listen-client-urls", f"http://{ENDPOINT}",
         "--listen-peer-urls", f"http://127.0.0.1:{PORTS[4]}"]


def run(*command):
    subprocess.run(command, check=True, stdout=sys.stderr)


def pawlctl(*words):
    run(PAWLCTL, "--endpoints", ENDPOINT, "--command-timeout", "100s", *words)


def stop(process):
    process.terminate()
    process.wait()


def is_primary(server):
    """Patroni reports the role of a server that is still starting, too."""
    state = server.state()
    return state.get("role") == "primary" and state.get("state") == "running" and "xlog" in state


def lose_store_while_old_primary_lags():
    stop(old.process)
    new.write_row()
    stop(store)
    shutil.rmtree(DATA)


def restore():
    global store
    run(*PAWLD, "--restore-from", BACKUP)
    store = subprocess.Popen(PAWLD)


@fact("a switchover follows the backup")
def _():
    old.start()
    until(lambda: is_primary(old))
    old.sql("CREATE TABLE rows (number int)")
    new.start()
    until(lambda: healthy_primary([old, new]))
    pawlctl("snapshot", "save", BACKUP)
    run(f"{BIN}/patronictl", "-c", old.config, "switchover", "--leader", old.name, "--force")
    until(lambda: healthy_primary([old, new]) == new)


@fact("a restore by the steps of docs/recover/restore.md keeps the primary and all rows")
def _():
    lose_store_while_old_primary_lags()
    until(lambda: new.state().get("role") == "replica")
    stop(new.process)
    restore()
    pawlctl("del", "--prefix", "/app/rows/")
    new.start()
    until(lambda: is_primary(new))
    old.start()
    assert until(lambda: healthy_primary([old, new])) == new and new.has_all_rows()
    until(old.has_all_rows)


@fact("a restore without those steps promotes the old primary, which lacks a row")
def _():
    lose_store_while_old_primary_lags()
    restore()
    old.start()
    until(lambda: is_primary(old))
    assert not old.has_all_rows()


# The restored leader key must outlast the start of a server on a slow machine.
old, new = (Server(f"r{i}", *PORTS[2 * i:2 * i + 2], ttl_s=600) for i in range(2))
store = subprocess.Popen(PAWLD)
for text, function in FACTS:
    with reported(f"patroni: {text}"):
        function()
sys.exit(bool(FAILED))
