"""All libraries contend for the same locks and count on the same counter, under faults.

During each fault, one client is closed while it holds a lock.
"""

import collections
import concurrent.futures
import dataclasses
import itertools
import os
import random
import threading
import time
from functools import partial

from cluster import until
from driver import NAMES

LOCKS = ("a", "b")
FAULTS = int(os.environ.get("FAULTS", "20"))
OTHER_DRIVERS = os.environ.get("OTHER_DRIVERS", "").split()
TTL_S = 2


@dataclasses.dataclass(order=True)
class Grant:
    lock: str
    token: int
    begin: float  # the driver held the lock no later than this
    end: float = 0.0  # and still claimed it after this time


class Worker:
    """Under a lock it counts by a plain read and a fenced write, which only the lock protects."""

    def __init__(self, start, seed):
        self.start, self.driver = start, start()
        self.must_close = threading.Event()
        self.closed = []  # the drivers whose clients are closed
        self.random = random.Random(seed)
        self.grants = []
        self.counts = collections.defaultdict(list)  # the acknowledged values of each counter

    def run(self, stop):
        while not stop.is_set():
            if self.must_close.is_set():
                self.must_close.clear()
                self.close_under(self.random.choice(LOCKS))
            self.count_under(self.random.choice(LOCKS))
            self.counts["free"].append(int(self.driver("increment count/free")))

    def close_under(self, lock):
        """No fault outlasts this TTL, so nothing but the release may pass the lock on."""
        token = int(self.driver(f"lock {lock} ttl=600"))
        grant = Grant(lock, token, self.driver.received_at)
        assert self.driver("close") == "ok"
        until(lambda: self.driver("held") == "false")
        time.sleep(self.random.random() * TTL_S)
        grant.end = time.perf_counter()
        self.grants.append(grant)
        assert self.driver("unlock") == "ok"
        self.driver.event("closed")
        self.closed.append(self.driver)
        self.driver = self.start()

    def count_under(self, lock):
        token = int(self.driver(f"lock {lock} ttl={TTL_S}"))
        grant = Grant(lock, token, self.driver.received_at)
        self.grants.append(grant)
        value = int(self.driver(f"get count/{lock}")) + 1
        time.sleep(self.random.random() * 0.02)
        outcome = self.driver(f"fenced-put count/{lock} {value}")
        assert outcome in ("ok", "error fenced")
        if outcome == "ok":
            self.counts[lock].append(value)
        asked = time.perf_counter()
        if self.driver("held") == "true":
            grant.end = asked
        assert self.driver("unlock") == "ok"


def inject(fault, rng, cluster, network, drivers):
    if fault == "kill the leader":
        leader = cluster.leader()
        leader.kill()
        time.sleep(rng.random())
        leader.start()
    elif fault in ("pause a member", "pause a driver"):
        process = rng.choice(cluster.members if fault == "pause a member" else drivers)
        process.pause()
        time.sleep(rng.random() * 2 * TTL_S)
        process.resume()
    else:
        (network.cut if fault == "cut" else network.drop_responses)()
        time.sleep(rng.random() * 1.5 * TTL_S)
        network.heal()
    cluster.wait_until_healthy()


def test_never_two_holders_and_no_lost_increment(start_driver, cluster, network, rng):
    faults = ("kill the leader", "pause a member", "pause a driver", "cut", "drop responses")
    for counter in (*LOCKS, "free"):
        cluster.ctl("put", f"count/{counter}", "0")
    names = NAMES * (1 if len(NAMES) > 2 else 3) + OTHER_DRIVERS
    workers = [Worker(partial(start_driver, name, timeout_s=60), rng.random()) for name in names]
    closers = [w for w, name in zip(workers, names, strict=True) if name in set(NAMES) - {"c"}]
    n_closed = 0
    stop = threading.Event()
    with concurrent.futures.ThreadPoolExecutor(len(workers)) as pool:
        runs = [pool.submit(worker.run, stop) for worker in workers]

        def wait_for_progress():
            before = [len(worker.grants) for worker in workers]
            until(
                lambda: all(len(w.grants) > n + 1 for w, n in zip(workers, before, strict=True))
                or any(run.done() for run in runs)
            )

        try:
            for fault in itertools.islice(itertools.cycle(faults), FAULTS):
                wait_for_progress()
                if not any(run.done() for run in runs):
                    print(f"fault: {fault}")
                    if closers:
                        rng.choice(closers).must_close.set()
                    inject(fault, rng, cluster, network, [worker.driver for worker in workers])
                for worker in closers:
                    while worker.closed:
                        assert worker.closed.pop().exit() == 0
                        n_closed += 1
        finally:
            stop.set()
        for run in runs:
            run.result()

    grants = sorted(grant for worker in workers for grant in worker.grants)
    for earlier, later in itertools.pairwise(grants):
        if earlier.lock == later.lock:
            assert earlier.token < later.token
            assert earlier.end < later.begin, "two holders"
    for counter in (*LOCKS, "free"):
        values = sorted(value for worker in workers for value in worker.counts[counter])
        assert values == list(range(1, int(cluster.get(f"count/{counter}")) + 1))
    lost = sum(grant.end == 0 for grant in grants)
    print(f"{len(grants)} grants, of which {lost} were lost; {FAULTS} faults, {n_closed} closes")
