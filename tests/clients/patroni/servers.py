"""servers.py - PostgreSQL servers, each with its Patroni.

The arguments of the program are the command that runs a program as PostgreSQL's user.
"""

import itertools
import json
import os
import signal
import subprocess
import sys
import time
import urllib.request

import psycopg

from facts import CERTS, ENDPOINTS

DIR = os.environ["DIR"]
LOGS = os.environ["PAWL_WORK"]
PORTS = os.environ["PORTS"].split()
BIN = os.path.dirname(sys.executable)
TTL_S = 20  # Patroni accepts no less
# A user who may use only the keys below /app/.
SECURE = {
    "protocol": "https",
    "cacert": f"{CERTS}/ca.crt",
    "cert": f"{CERTS}/app.crt",
    "key": f"{CERTS}/app.key",
    "username": "app",
    "password": "app",
} if CERTS else {}
NUMBERS = itertools.count()
ACKNOWLEDGED = set()


class Server:
    """A Patroni and its PostgreSQL."""

    def __init__(self, name, sql_port, http_port, ttl_s=TTL_S, **login):
        self.name = name
        self.sql_port = sql_port
        self.url = f"http://127.0.0.1:{http_port}/patroni"
        self.config = f"{DIR}/{name}.json"  # YAML contains JSON
        with open(self.config, "w", encoding="utf-8") as file:
            json.dump({
                "scope": "rows",
                "name": name,
                "restapi": {"listen": f"127.0.0.1:{http_port}"},
                "namespace": "/app/",
                "etcd3": {"hosts": [f"{host}:{port}" for host, port in ENDPOINTS],
                          **SECURE, **login},
                "bootstrap": {
                    "dcs": {"ttl": ttl_s, "loop_wait": 1, "retry_timeout": 9,
                            "synchronous_mode": True,
                            "postgresql": {"use_pg_rewind": True}},
                    "initdb": ["data-checksums", {"encoding": "UTF8"},
                               {"locale": "C"}],
                },
                "postgresql": {
                    "listen": f"127.0.0.1:{sql_port}",
                    "data_dir": f"{DIR}/{name}",
                    "pgpass": f"{DIR}/{name}.pgpass",
                    "parameters": {"unix_socket_directories": ""},
                    "pg_hba": ["host all all 127.0.0.1/32 trust",
                               "host replication all 127.0.0.1/32 trust"],
                    "authentication": {"superuser": {"username": "postgres"},
                                       "replication": {"username": "replicator"}},
                },
            }, file)

    def start(self):
        with open(f"{LOGS}/{self.name}.log", "a", encoding="utf-8") as log:
            self.process = subprocess.Popen(
                [*sys.argv[1:], f"{BIN}/patroni", self.config], stdout=log, stderr=log)

    def kill(self):
        with open(f"{DIR}/{self.name}/postmaster.pid", encoding="utf-8") as file:
            postgres = int(file.readline())
        self.process.kill()
        self.process.wait()
        os.kill(postgres, signal.SIGKILL)

    def state(self):
        """What Patroni reports about this server; empty if it does not run."""
        try:
            with urllib.request.urlopen(self.url, timeout=10) as response:
                return json.load(response)
        except OSError:
            return {}

    def failed_watches(self):
        with open(f"{LOGS}/{self.name}.log", encoding="utf-8") as log:
            return log.read().count("watchprefix failed")

    def sql(self, statement, *values):
        with psycopg.connect(host="127.0.0.1", port=self.sql_port, user="postgres",
                             dbname="postgres", autocommit=True) as connection:
            cursor = connection.execute(statement, values)
            return cursor.fetchall() if cursor.description else []

    def write_row(self):
        number = next(NUMBERS)
        self.sql("INSERT INTO rows VALUES (%s)", number)
        ACKNOWLEDGED.add(number)

    def has_all_rows(self):
        return ACKNOWLEDGED <= {number for number, in self.sql("SELECT * FROM rows")}


def until(condition):
    """Waits for a true result and returns it. reported() limits the time."""
    while not (result := condition()):
        time.sleep(0.1)
    return result


def healthy_primary(running):
    """The primary, if all others replicate from it, one of them synchronously."""
    states = [(server, server.state()) for server in running]
    primaries = [server for server, state in states if state.get("role") == "primary"]
    replicas = [state for _, state in states
                if state.get("replication_state") == "streaming"]
    if (len(primaries) == 1 and len(replicas) == len(running) - 1
            and any(state.get("sync_standby") for state in replicas)
            and len({state["timeline"] for _, state in states}) == 1):
        return primaries[0]
    return None


def timeline(primary):
    """Each promotion adds one."""
    return primary.state()["timeline"]


def all_reached_store_after(servers, time_s):
    return all(server.state().get("dcs_last_seen", 0) > time_s for server in servers)


def leader_key():
    """The revision that created it: another one if the primary's lease expired."""
    get = [os.environ["PAWLCTL"], "--endpoints", os.environ["PAWL_ENDPOINTS"],
           "--write-out", "json", "get", "/app/rows/leader"]
    return json.loads(subprocess.check_output(get))["kvs"][0]["create_revision"]
