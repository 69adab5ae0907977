"""Speed, and the times of a failover: each library beside etcd's Go client. See README.md.

All clients use the same three members, so that other load hits them alike.
"""

import contextlib
import json
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time

import failover
from cluster import Cluster
from driver import NAMES, Driver

ROUNDS = int(os.environ.get("ROUNDS", "9"))
INCREMENTS = 500
HANDOVERS = 50
QUEUE_S = 0.01  # for a waiter to get into the queue
REFERENCE = "go/driver-etcd"
ALL_CLIENTS = ["etcd"] * ("go" in NAMES) + NAMES + ["pawlctl"]
CLIENTS = [
    REFERENCE if name == "etcd" else name
    for name in os.environ.get("CLIENTS", "").split() or ALL_CLIENTS
]
ROWS = os.environ.get("ROWS", "").split() or ["speed", *failover.ROWS]
TRIALS = int(os.environ.get("TRIALS", "8"))
JOBS = int(os.environ.get("JOBS", "8"))
STAGGER_S = 0.7  # between two trials, so that their clients do not fail over at the same time


def increments_a_second(driver):
    begin = time.perf_counter()
    assert driver(f"increment n {INCREMENTS}").isdigit()
    return INCREMENTS / (driver.received_at - begin)


def handover_ms(holder, waiter):
    """From the command to release until the waiter reports the grant."""
    times = []
    assert holder("lock job").isdigit()
    for _ in range(HANDOVERS):
        waiter.send("lock job")
        time.sleep(QUEUE_S)
        begin = time.perf_counter()
        assert holder("unlock") == "ok"
        assert waiter.receive().isdigit()
        times.append(1000 * (waiter.received_at - begin))
        holder, waiter = waiter, holder
    assert holder("unlock") == "ok"
    return statistics.median(times)


def measure(cluster, name):
    """New processes in each round: a client may choose the leader or a follower."""
    environment = {"JAVA_OPTS": "-XX:+UseSerialGC"}
    pair = [Driver(name, cluster.endpoints, 15, environment, verbose=False) for _ in range(2)]
    try:
        for driver in pair * (4 if name == "java" else 1):  # compilers and connections warm up
            increments_a_second(driver)
        return increments_a_second(pair[0]), handover_ms(*pair)
    finally:
        for driver in pair:
            driver.exit()


def title_of(name):
    return "etcd's Go client" if name == REFERENCE else name


def print_speed(names):
    results = {name: [] for name in names}
    with tempfile.TemporaryDirectory(prefix="pawl-sdk-") as directory:
        cluster = Cluster(pathlib.Path(directory))
        try:
            cluster.wait_until_healthy()
            for n in range(ROUNDS):
                print(f"round {n + 1} of {ROUNDS}", flush=True)
                for name in names:
                    results[name].append(measure(cluster, name))
        finally:
            cluster.close()
    medians = {name: [statistics.median(c) for c in zip(*r)] for name, r in results.items()}
    base_rate, base_ms = medians[names[0]]
    print("\n| client | increments a second | ratio | ms to pass on a lock | ratio |")
    print("|---|--:|--:|--:|--:|")
    for name, (rate, ms) in medians.items():
        title = title_of(name)
        print(f"| {title} | {rate:,.0f} | {rate / base_rate:.2f} | {ms:.2f} | {ms / base_ms:.2f} |")


def run_trials(row, count):
    """Trials measure side by side, but only when none of them is starting or ending processes."""
    command = ["unshare", "-rn", sys.executable, failover.__file__, row, *CLIENTS]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with contextlib.ExitStack() as stack:
        trials = [stack.enter_context(subprocess.Popen(command, **pipes)) for _ in range(count)]
        for trial in trials:
            assert trial.stdout.readline() == "ready\n", "a trial could not start"
        for trial in trials:
            time.sleep(STAGGER_S)
            print(file=trial.stdin, flush=True)
        return [json.loads(trial.stdout.readline()) for trial in trials]


def summary(results):
    if isinstance(results[0], bool):
        return f"{sum(results)} of {len(results)}"
    return f"{statistics.median(results):.2f} ({max(results):.2f})"


def print_failovers(rows):
    lines = []
    for row in rows:
        results = []
        while len(results) < TRIALS:
            results += run_trials(row, min(JOBS, TRIALS - len(results)))
            print(f"{row}: {len(results)} of {TRIALS} trials", flush=True)
        lines.append([failover.ROWS[row].title, *map(summary, zip(*results))])
    print("\n| TTL 1 s; seconds: median (longest) |", " | ".join(map(title_of, CLIENTS)), "|")
    print("|---|" + "--:|" * len(CLIENTS))
    for line in lines:
        print("|", " | ".join(line), "|")


def main():
    if unknown := set(ROWS) - {"speed", *failover.ROWS}:
        sys.exit(f"ROWS has {', '.join(unknown)}, but may have speed, {', '.join(failover.ROWS)}")
    if "speed" in ROWS and (libraries := [name for name in CLIENTS if name != "pawlctl"]):
        print_speed(libraries)
    if rows := [row for row in ROWS if row != "speed"]:
        print_failovers(rows)


if __name__ == "__main__":
    main()
