"""The points of the fault sweep, their stored results, and the comparison with etcd."""

import json
from itertools import product
from typing import NamedTuple


class Fault(NamedTuple):
    """A kind of fault, with its levels from mild to total."""

    title: str
    unit: str
    levels: tuple[int, ...]


FAULTS = {
    "pause": Fault("Repeated process pauses", "pause, ms", (200, 400, 1500, 4000, 12000)),
    "fsync": Fault("Slow fsync", "fsync, ms", (50, 400, 1500, 4000, 12000)),
    "io": Fault("I/O limit", "writes, KiB/s", (1024, 256, 64, 16, 1)),
    "cpu": Fault("CPU quota", "millicores", (100, 20, 10, 3, 1)),
    "loss": Fault("Packet loss between members", "loss, %", (2, 10, 25, 50, 100)),
    "delay": Fault("Packet delay between members", "one way, ms", (20, 150, 400, 1500, 12000)),
}
TARGETS = ("leader", "follower", "all")
ELECTION_TIMEOUTS_S = (1, 5)

# A pair is a lasting condition and an event during it. Its fault is named CONDITION+EVENT.
CONDITIONS = {
    "fsync": FAULTS["fsync"]._replace(levels=(400, 1000)),
    "io": FAULTS["io"]._replace(levels=(256, 64)),
    "cpu": FAULTS["cpu"]._replace(levels=(100, 20)),
    "delay": Fault("Packet delay", "one way, ms", (50, 300)),
    "full": Fault("Full disk", "free, MiB", (16, 0)),
}
EVENTS = {
    "stop": "the leader gets SIGTERM",
    "kill": "the leader is killed",
    "pause": "the leader pauses for 1.5 s",
    "replace": "a member is replaced",
}
PAIRS = {f"{name}+{event}": CONDITIONS[name] for name, event in product(CONDITIONS, EVENTS)}
PAIR_TARGETS = ("follower", "all")
PAIR_TIMEOUT_S = 1

SERVERS = ("pawl", "etcd")
MEMBERS = ("healthy", "faulty")

# pawl is clearly worse if its result exceeds FACTOR times etcd's result, plus the margin.
FACTOR = 1.5
PAIR_FACTOR = 2  # Pairs have no margin.
MARGINS = {
    "put_ms": 50,
    "get_ms": 50,
    "lock_ms": 100,
    "put_p90_ms": 300,
    "gap_ms": 300,
    "failed_calls": 5,
    "lost_lock": 0,
    "lost_watch": 0,
}


class Point(NamedTuple):
    """The conditions of one measurement."""

    fault: str
    target: str
    election_timeout_s: int
    level: int

    def __str__(self):
        return "/".join(map(str, self))


def select(pattern):
    """Return the points of FAULT[/TARGET[/ELECTION_TIMEOUT_S[/LEVEL]]]. Empty parts match all."""
    fault, target, timeout, level = (pattern + "/" * (3 - pattern.count("/"))).split("/")
    if fault == "pairs":
        return [point for pair in PAIRS for point in select(f"{pair}/{target}/{timeout}/{level}")]
    if fault in PAIRS:
        targets, timeouts, levels = PAIR_TARGETS, [PAIR_TIMEOUT_S], PAIRS[fault].levels
    elif fault in FAULTS:
        targets, timeouts, levels = TARGETS, ELECTION_TIMEOUTS_S, FAULTS[fault].levels
    else:
        raise ValueError(pattern)
    if target not in ("", *targets):
        raise ValueError(pattern)
    choices = product(
        [target] if target else targets,
        [int(timeout)] if timeout else timeouts,
        [int(level)] if level else levels,
    )
    return [Point(fault, *choice) for choice in choices]


def save(directory, point, row):
    """Append a row, which has either the results of both servers or an error."""
    with open(directory / "results.jsonl", "a") as file:
        print(json.dumps({"point": point, **row}), file=file)


def load(directory):
    """Return the newest row of each point."""
    with open(directory / "results.jsonl") as file:
        return {Point(*row["point"]): row for row in map(json.loads, file)}


def table_header():
    """Return the names of the columns of table_lines()."""
    return f"{'pawl/etcd':10}" + "".join(f"{metric:>13}" for metric in MARGINS)


def describe_pair(row):
    """Return the results of both servers under a pair."""

    def describe(result):
        gap = f"{result['gap_ms']} ms" if result["resumed"] else "no write"
        leader = "" if result["has_leader"] else ", no leader"
        event = f"{result['event_ms'] / 1000:.1f} s" if result["completed"] else "incomplete"
        return f"{gap}{leader} (event: {event})"

    return "; ".join(f"{server}: {describe(row[server])}" for server in SERVERS)


def table_lines(point, row):
    """Yield a line for the client at each member. A pair has only one client."""
    if point.fault in PAIRS:
        yield f"  {describe_pair(row)}"
        return
    for member in MEMBERS:
        pawl, etcd = (row[server][member] for server in SERVERS)
        cells = (f"{pawl[metric]:.0f}/{etcd[metric]:.0f}" for metric in MARGINS)
        yield f"  {member:8}" + "".join(f"{cell:>13}" for cell in cells)


def clearly_worse(point, row):
    """Yield a description of each result in which pawl is clearly worse than etcd."""
    if point.fault in PAIRS:
        pawl, etcd = (row[server] for server in SERVERS)
        fails = any(etcd[key] and not pawl[key] for key in ("resumed", "completed", "has_leader"))
        if fails or (etcd["resumed"] and pawl["gap_ms"] > PAIR_FACTOR * etcd["gap_ms"]):
            yield describe_pair(row)
        return
    for member, (metric, margin) in product(MEMBERS, MARGINS.items()):
        pawl, etcd = (row[server][member][metric] for server in SERVERS)
        if pawl > FACTOR * etcd + margin:
            yield f"{member} {metric} {pawl:.0f}/{etcd:.0f}"
