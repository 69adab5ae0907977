"""Increments a second, and the time to pass on a lock: each library beside etcd's Go client.

All clients use the same three members, in turns, so that other load hits them alike.
"""

import os
import pathlib
import statistics
import tempfile
import time

from cluster import Cluster
from driver import NAMES, Driver

ROUNDS = int(os.environ.get("ROUNDS", "9"))
INCREMENTS = 500
HANDOVERS = 50
QUEUE_S = 0.01  # for a waiter to get into the queue
REFERENCE = "go/driver-etcd"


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


def main():
    names = [REFERENCE] * ("go" in NAMES) + NAMES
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
        title = "etcd's Go client" if name == REFERENCE else name
        print(f"| {title} | {rate:,.0f} | {rate / base_rate:.2f} | {ms:.2f} | {ms / base_ms:.2f} |")


if __name__ == "__main__":
    main()
