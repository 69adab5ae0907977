"""The driver of the conformance suite for the blocking interface."""

import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import protocol
from protocol import add_one, say, text

import pawl


def in_background(work: Callable[[], object]) -> threading.Thread:
    def run() -> None:
        try:
            work()
        except Exception as error:
            say("event failed", protocol.describe(error))

    thread = threading.Thread(target=run)
    thread.start()
    protocol.own_threads.add(thread.native_id)
    return thread


def in_parallel(work: Callable[[], object], count: int) -> None:
    """Run `work` in `count` threads, of which the caller is one."""
    with ThreadPoolExecutor(
        count or 1, initializer=lambda: protocol.own_threads.add(threading.get_native_id())
    ) as pool:
        others = [pool.submit(work) for _ in range(count - 1)]
        work()
    for other in others:
        other.result()


def report_loss(lock: pawl.Lock) -> None:
    lock.wait_lost()
    if lock.loss:
        say("event lost", lock.loss)


class Driver:
    lock: pawl.Lock
    leadership: pawl.Lock
    last_view: pawl.View
    registration: pawl.Registration
    leading: threading.Thread

    def __init__(self, client: pawl.Client) -> None:
        self.client = client
        self.unreleased: set[pawl.Lock] = set()
        self.locks: list[pawl.Lock] = []
        self.views: list[pawl.View] = []
        self.taken: dict[str, list[pawl.Lock]] = {thread: [] for thread in "0123"}
        self.stop = threading.Event()

    def execute(self, words: list[str]) -> None:
        client = self.client
        match words:
            case ["put", key, value]:
                client.put(key, value)
                say("ok")
            case ["get", key]:
                say("ok", text(client.get(key)))
            case ["delete", key]:
                say("ok", client.delete(key))
            case ["swap", key, value]:
                say("ok", client.txn([], [pawl.Get(key), pawl.Put(key, value)]).succeeded)
            case ["create", key, value]:
                missing = pawl.Compare(key, "version", "==", 0)
                say("ok", client.txn([missing], [pawl.Put(key, value)]).succeeded)
            case ["increment", key, *count]:
                times = int(count[0]) if count else 1
                say("ok", [client.update(key, add_one) for _ in range(times)][-1])
            case ["history", key]:
                say("ok", *map(text, client.history(key)))
            case ["lock", name, *options]:
                lock = self.lock = self.request(name, options)
                say("ok", lock.token)
                in_background(lambda: report_loss(lock))
            case ["held"]:
                say("ok", self.lock.is_held)
            case ["fenced-put", key, value]:
                self.lock.put(key, value)
                say("ok")
            case ["fenced-increment", key]:
                say("ok", self.lock.update(key, add_one))
            case ["unlock"]:
                self.release(self.lock)
                say("ok")
            case ["close"]:
                say("ok")
                in_background(self.close)
            case ["lead", name, value, *options]:
                say("ok")
                self.stop.clear()
                given = protocol.options(options)
                self.leading = in_background(
                    lambda: client.lead(name, value, self.while_leading, stop=self.stop, **given)
                )
            case ["resign"]:
                self.stop.set()
                self.leading.join()
                say("ok")
            case ["observe", name]:
                say("ok")
                in_background(lambda: self.observe(name))
            case ["view", prefix]:
                say("ok")
                in_background(lambda: self.view(prefix))
            case ["peek", prefix, milliseconds]:
                with client.view(prefix):
                    time.sleep(int(milliseconds) / 1000)
                say("ok")
            case ["stale"]:
                protocol.say_stale(self.last_view)
            case ["register", key, value, *options]:
                self.registration = client.register(key, value, **protocol.options(options))
                self.registration.on_change(protocol.failing_listener)
                self.registration.on_change(lambda state: say("event registered", state))
                say("ok")
            case ["update", value]:
                self.registration.update(value)
                say("ok")
            case ["unregister"]:
                self.registration.close()
                say("ok")
            case ["queue", name]:
                protocol.say_queue(client.holder(name), client.queue(name))
            case ["proclaim", value]:
                self.leadership.proclaim(value)
                say("ok")
            case ["listen"]:
                client.on_connection(protocol.failing_listener)
                client.on_connection(self.report_connection)
                say("ok")
            case ["bulk", locks, waiters, views, *options]:
                self.bulk(int(locks), int(waiters), int(views), options)
                say("ok")
            case ["bulk-stats"]:
                protocol.say_bulk_stats(self.locks, self.views)
            case ["changes", prefix, after]:
                say("ok")
                in_background(lambda: self.changes(prefix, int(after)))
            case ["gets", key, number]:
                in_parallel(lambda: client.get(key), int(number))
                say("ok")
            case ["take", thread, name, *options]:
                in_background(lambda: self.take(thread, name, options))
                say("ok")
            case ["drop", thread]:
                in_background(lambda: self.drop(thread))
                say("ok")
            case ["sabotage"]:
                client._thread.post(protocol.sabotage)
                say("ok")
            case _:
                raise ValueError(f"unknown command {words}")

    def request(self, name: str, options: list[str]) -> pawl.Lock:
        take = self.client.try_lock if "try" in options else self.client.lock
        self.unreleased.add(lock := take(name, **protocol.options(options)))
        return lock

    def release(self, lock: pawl.Lock) -> None:
        self.unreleased.discard(lock)
        lock.release()

    def close(self) -> None:
        self.client.close()
        say("event closed")

    def finish(self) -> None:
        """Close the client, and release the locks, also one that a thread receives meanwhile."""
        protocol.closing.set()
        closer = in_background(self.close)
        while closer.is_alive() or self.unreleased:
            with ThreadPoolExecutor(16) as pool:
                pool.map(self.release, self.unreleased.copy())
            closer.join(0.01)

    def while_leading(self, lock: pawl.Lock) -> None:
        self.leadership = lock
        say("event leading", lock.token)
        lock.wait_lost()
        say("event stopped")

    def report_connection(self, is_reachable: bool) -> None:
        if is_reachable:
            self.client.get("k")
        say("event reachable", is_reachable)

    def changes(self, prefix: str, after: int) -> None:
        for event in self.client.changes(prefix, after):
            say("event change", event.revision, event.key, text(event))

    def take(self, thread: str, name: str, options: list[str]) -> None:
        try:
            self.taken[thread].append(lock := self.request(name, options))
            say("event thread", thread, lock.token)
        except pawl.PawlError as error:
            say("event thread", thread, protocol.describe(error).split()[0])

    def drop(self, thread: str) -> None:
        self.release(self.taken[thread].pop())
        say("event thread", thread, "dropped")

    def bulk(self, locks: int, waiters: int, views: int, options: list[str]) -> None:
        def hold_some() -> None:
            for number in numbers:
                self.locks.append(self.request(f"bulk/{number}", options))

        def wait() -> None:
            self.locks.append(self.request("gate", ["shared", *options]))

        numbers = iter(range(locks))
        in_parallel(hold_some, min(locks, 16))
        for _ in range(waiters):
            in_background(wait)
        self.views += [self.client.view("config/") for _ in range(views)]

    def observe(self, name: str) -> None:
        for leader in self.client.observe(name):
            say("event leader", text(leader))

    def view(self, prefix: str) -> None:
        with self.client.view(prefix) as view:
            self.last_view = view
            for snapshot in view:
                protocol.say_view(snapshot)


def main() -> None:
    with pawl.connect(timeout=protocol.timeout()) as client:
        driver = Driver(client)
        for line in sys.stdin:
            try:
                driver.execute(line.rstrip("\n").split(" "))
            except Exception as error:
                say("error", protocol.describe(error))
        driver.finish()


if __name__ == "__main__":
    main()
