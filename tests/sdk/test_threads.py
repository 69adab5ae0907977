"""Threads of one client use locks at random. A model predicts each result and each queue."""

import base64
import dataclasses
import os

import pytest
from cluster import until

STEPS = int(os.environ.get("STEPS", "150"))
LOCKS = ("a", "b")
THREADS = 4
CAPACITY = {"": 1, "shared": float("inf"), "permits=2": 2, "permits=3": 3}  # by mode


@dataclasses.dataclass(eq=False)
class Request:
    lock: str
    mode: str
    token: int = 0  # until the cluster has shown it


class Thread:
    def __init__(self, driver, number):
        self.driver, self.number = driver, number
        self.held = []  # a request that was re-entered is here several times
        self.waits_for = None
        self.n_results = 0

    def send(self, verb, *words):
        assert self.driver(" ".join(filter(None, (verb, str(self.number), *words)))) == "ok"

    def new_results(self):
        return self.driver.all_events(f"thread {self.number} ")[self.n_results :]

    def result(self):
        result = until(self.new_results)[0]
        self.n_results += 1
        return result


class Model:
    def __init__(self, driver, name, cluster, rng):
        self.cluster, self.rng = cluster, rng
        self.is_reentrant, self.can_cancel = name == "java", name != "python"
        self.threads = [Thread(driver, number) for number in range(THREADS)]
        self.queues = {lock: [] for lock in LOCKS}
        self.reentries = set()  # the kinds that have occurred

    def holds(self, request):
        """A request that is not in its queue counts as the last one."""
        queue = [*self.queues[request.lock], request]
        older = queue[: queue.index(request)]
        return len(older) < CAPACITY[request.mode] and all(o.mode == request.mode for o in older)

    def take(self, thread):
        lock = self.rng.choice(LOCKS)
        mode = self.rng.choice([*CAPACITY, *(r.mode for r in self.queues[lock][:1] * 3)])
        request = Request(lock, mode)
        limit = self.rng.choice(("", "", "try"))
        if not limit and not self.holds(request):
            may_deadlock = thread.held and not self.can_cancel
            limit = "timeout=100" if may_deadlock or self.rng.random() < 0.2 else ""
        thread.send("take", lock, "ttl=600", mode, limit)
        own = next((r for r in thread.held if r.lock == lock), None)
        if own:
            self.reentries.add("same mode" if own.mode == mode else "other mode")
        if own and self.is_reentrant:
            assert thread.result() == (str(own.token) if own.mode == mode else "other")
            if own.mode == mode:
                thread.held.append(own)
        elif limit and not self.holds(request):
            assert thread.result() == "not-acquired"
        else:
            self.queues[lock].append(request)
            thread.waits_for = request
        self.compare(lock)

    def drop(self, thread):
        request = thread.held.pop()
        if request not in thread.held:
            self.queues[request.lock].remove(request)
        thread.send("drop")
        granted = [t for t in self.threads if t.waits_for and self.holds(t.waits_for)]
        if granted and self.can_cancel and self.rng.random() < 0.5:
            self.cancel(granted[0])  # races with the grant
        assert thread.result() == "dropped"
        self.compare(request.lock)

    def cancel(self, thread):
        """A grant that wins the race is dropped, so the next steps depend only on the seed."""
        request, thread.waits_for = thread.waits_for, None
        thread.send("cancel")
        if (result := thread.result()) != "cancelled":
            assert self.holds(request) and result == str(request.token)
            thread.send("drop")
            assert thread.result() == "dropped"
        self.queues[request.lock].remove(request)
        self.compare(request.lock)

    def compare(self, lock):
        """The cluster has the model's queue, and only the model's holders get a grant."""
        queue, name = self.queues[lock], base64.b64encode(lock.encode()).decode()

        def has_same_queue():
            response = self.cluster.post("pawl/lock/inspect", {"name": name})
            tokens = [int(key["token"]) for key in response.get("keys", [])]
            if len(tokens) != len(queue):
                return False
            for request, token in zip(queue, tokens, strict=True):
                request.token = request.token or token
                assert request.token == token
            return True

        until(has_same_queue)
        for thread in self.threads:
            if thread.waits_for and self.holds(thread.waits_for):
                assert thread.result() == str(thread.waits_for.token)
                thread.held.append(thread.waits_for)
                thread.waits_for = None
            elif thread.waits_for:
                assert thread.new_results() == [], "a wait has ended before its turn"

    def step(self):
        thread = self.rng.choice([t for t in self.threads if self.can_cancel or not t.waits_for])
        if thread.waits_for:
            self.cancel(thread)
        elif self.rng.random() < len(thread.held) / 3:
            self.drop(thread)
        else:
            self.take(thread)


@pytest.mark.cluster(size=1)
def test_threads_hold_only_what_the_model_allows(start, name, cluster, rng):
    client = start(endpoints=cluster.endpoints)
    model = Model(client, name, cluster, rng)
    for _ in range(STEPS):
        model.step()
    while model.reentries != {"same mode", "other mode"}:
        model.step()
    assert client.exit() == 0
    assert not any(cluster.queue(lock) for lock in LOCKS)
