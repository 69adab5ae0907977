"""One trial of bench.py, in which a machine hangs or loses power: failover.py ROW CLIENT...

It runs in a network namespace of its own, where all clients share one cluster. It prints a line
when it is ready, and then the result of each client in JSON. It begins after a line of
input, and ends with its input.
"""

import collections
import contextlib
import itertools
import json
import math
import pathlib
import queue
import random
import select
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from subprocess import DEVNULL, PIPE

from cluster import BUILD, Cluster, until
from driver import Driver

TIMEOUT_S = 5  # of a call: the default of all libraries
LIMIT_S = 10  # A longer time counts as infinite.
N_PUTS = 6  # etcd's client takes the members in turns, so its first put may miss the dead one.


def uses(process, member):
    """Whether no member has more connections of the process. libpawl begins at a random one."""
    lines = subprocess.check_output(["ss", "-Htnp"], text=True).splitlines()
    peers = [line.split()[4] for line in lines if f"pid={process.pid}," in line]
    # Only the ports are compared, because Java's sockets have IPv4-mapped addresses.
    counts = collections.Counter(int(peer.rpartition(":")[2]) for peer in peers)
    return counts[member.address[1]] == max(counts.values())


class Library:
    """A driver whose connections lead to the first of these members."""

    def __init__(self, name, members, stack):
        def connect():
            self.driver = Driver(name, endpoints, TIMEOUT_S, environment, verbose=False)
            stack.callback(self.driver.kill)
            # Classes are loaded, and connections are opened.
            until(lambda: self.driver("put k v") == "ok")
            assert self.driver(f"lock warm/{self.driver.process.pid}").isdigit()
            assert self.driver("unlock") == "ok"
            if uses(self.driver.process, members[0]):
                return True
            self.driver.kill()
            return False

        endpoints = ",".join(member.endpoint for member in members)
        environment = {"JAVA_OPTS": "-XX:+UseSerialGC"}
        until(connect)

    def put(self):
        return self.driver("put k v") == "ok"

    def request(self, lock):
        self.driver.send(f"lock {lock} ttl=1")

    def wait_for_grant(self):
        with contextlib.suppress(queue.Empty):
            return self.driver.receive(LIMIT_S).isdigit()
        return False

    def holds(self):
        return self.driver("held") == "true"

    def die(self):
        self.driver.process.send_signal(signal.SIGSTOP)


class Pawlctl:
    """The same as Library. Each put is a process of its own, and so is the lock."""

    def __init__(self, members, stack):
        self.command = [BUILD / "pawlctl", "--endpoints", ",".join(m.endpoint for m in members)]
        self.stack = stack

    def put(self):
        return subprocess.run([*self.command, "put", "k", "v"], capture_output=True).returncode == 0

    def request(self, lock):
        command = [*self.command, "lock", "--ttl=1", lock]
        self.process = subprocess.Popen(command, stdout=PIPE, stderr=DEVNULL)
        self.stack.callback(self.process.kill)

    def wait_for_grant(self):
        is_readable = select.select([self.process.stdout], [], [], LIMIT_S)[0]
        return bool(is_readable and self.process.stdout.readline())

    def holds(self):
        return self.process.poll() is None

    def die(self):
        self.process.send_signal(signal.SIGSTOP)


def kill_machine(member):
    """Its process stops, and its packets are dropped: no reset, and no acknowledgement."""
    ports = f"{{ {member.address[1]}, {member.peer_url.rsplit(':')[-1]} }}"
    rules = f"type filter hook input priority 0; tcp dport {ports} drop; tcp sport {ports} drop;"
    subprocess.run(["nft", f"table ip dead {{ chain input {{ {rules} }}; }}"], check=True)
    member.pause()


def for_each(function, items):
    with ThreadPoolExecutor(len(items)) as pool:
        return list(pool.map(function, items))


def sleep_to_a_random_phase():
    """A death may come at any time between two renewals."""
    time.sleep(random.uniform(0.6, 0.93))


def pause(cluster, victim, clients):
    """The longest time without a successful put."""

    def longest_gap(client):
        times = [time.monotonic()]
        while len(times) <= N_PUTS:
            if client.put():
                times.append(time.monotonic())
            elif time.monotonic() > times[-1] + LIMIT_S:
                return math.inf
        return max(b - a for a, b in itertools.pairwise(times))

    kill_machine(victim)
    return for_each(longest_gap, clients)


def take_locks(holders):
    for n, holder in enumerate(holders):
        holder.request(f"job{n}")
    return [holder.wait_for_grant() for holder in holders]


def keep(cluster, victim, holders):
    """Whether the holder still has its lock, by its own account and by the cluster's."""
    grants = take_locks(holders)
    sleep_to_a_random_phase()
    kill_machine(victim)
    time.sleep(3)
    return [
        grants[n] and holder.holds() and len(cluster.queue(f"job{n}")) == 1
        for n, holder in enumerate(holders)
    ]


def takeover(cluster, victim, holders, waiters):
    """The time from the death of the holder to the grant of the waiter."""

    def time_to_grant(waiter):
        return time.monotonic() - died_at if waiter.wait_for_grant() else math.inf

    take_locks(holders)
    for n, waiter in enumerate(waiters):
        waiter.request(f"job{n}")
    sleep_to_a_random_phase()
    had_locks = [holder.holds() for holder in holders]
    if victim:
        kill_machine(victim)
    died_at = time.monotonic()
    for holder in holders:
        holder.die()
    times = for_each(time_to_grant, waiters)
    return [seconds if had else math.inf for seconds, had in zip(times, had_locks, strict=True)]


# own is the role of the clients' member, and victim that of the member that dies.
Row = collections.namedtuple("Row", "function own victim title")
ROWS = {
    "pause": Row(pause, "follower", "follower", "pause at a follower that dies"),
    "pause-leader": Row(pause, "leader", "leader", "pause at a leader that dies"),
    "keep": Row(keep, "leader", "leader", "locks kept at a leader that dies"),
    "keep-follower": Row(keep, "follower", "leader", "locks kept at a follower; the leader dies"),
    "takeover": Row(takeover, "follower", None, "takeover from a dead holder"),
    "takeover-leader": Row(takeover, "leader", "leader", "takeover at a leader that dies too"),
}


def main():
    row, names = ROWS[sys.argv[1]], sys.argv[2:]
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with tempfile.TemporaryDirectory(prefix="pawl-sdk-") as path, contextlib.ExitStack() as stack:
        cluster = Cluster(pathlib.Path(path))
        stack.callback(cluster.close)
        cluster.wait_until_healthy()
        leader = cluster.leader()
        follower, other = (member for member in cluster.members if member is not leader)
        roles = {"leader": leader, "follower": follower, None: None}
        members = [leader, follower, other] if row.own == "leader" else [follower, other, leader]
        groups = [
            [
                Pawlctl(members, stack) if n == "pawlctl" else Library(n, members, stack)
                for n in names
            ]
            for _ in range(2 if row.function is takeover else 1)
        ]
        print("ready", flush=True)
        input()
        if cluster.leader() is not leader:  # The load of the preparations has caused an election.
            status = cluster.run("endpoint", "status", "-w", "json", endpoints=leader.endpoint)
            member_id = json.loads(status.stdout)[0]["Status"]["header"]["member_id"]
            cluster.ctl("move-leader", f"{member_id:x}")
        print(json.dumps(row.function(cluster, roles[row.victim], *groups)), flush=True)
        sys.stdin.read()  # The other trials are not disturbed by the end of this one.


if __name__ == "__main__":
    main()
