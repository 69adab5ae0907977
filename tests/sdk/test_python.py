"""Situations that only Python can meet. Each program must end with the status 0."""

import subprocess
import textwrap

import pytest
from cluster import WAIT_TIMEOUT_S, clean_environment, until
from driver import DIRECTORY, NAMES

__test__ = "python" in NAMES
pytestmark = pytest.mark.cluster(size=1)


def run(cluster, program):
    subprocess.run(
        [DIRECTORY / "python/venv/bin/python", "-c", textwrap.dedent(program)],
        env=clean_environment() | {"PAWLCTL_ENDPOINTS": cluster.endpoints},
        timeout=WAIT_TIMEOUT_S,
        check=True,
    )


def test_collector_releases_locks_in_any_thread(cluster):
    program = """
        import gc, time, pawl

        class Job:
            def __init__(self, lock):
                self.lock, self.cycle = lock, self

            def __del__(self):
                self.lock.release()

        client = pawl.connect(timeout=15)
        for n in range(60):
            gc.set_threshold(5 + 3 * n)  # The collection hits another place in each round.
            lock = client.lock(f"job/{n}", ttl=600)
            gc.collect(0)
            Job(lock)
            client.get("k")
        gc.collect()
        while client.get_prefix("job/"):
            time.sleep(0.05)
    """
    run(cluster, program)


def test_exception_from_a_signal_handler_leaves_no_lock(cluster):
    """No code can catch an exception at the entry or the return of a method that `with` calls."""
    program = """
        import contextlib, signal, time, pawl

        def work(n):
            began = time.monotonic()
            with client.lock(f"job/{n}", ttl=600):
                pass
            return time.monotonic() - began

        client = pawl.connect(timeout=15)
        duration = min(work(0) for _ in range(5))
        edges = "work", "lock", "__enter__", "_enter_once", "__exit__", "release"

        def interrupt(number, frame):
            if frame.f_code.co_name not in edges:
                raise KeyboardInterrupt

        signal.signal(signal.SIGALRM, interrupt)
        for n in range(1, 200):
            with contextlib.suppress(KeyboardInterrupt):
                signal.setitimer(signal.ITIMER_REAL, duration * n / 150)
                work(n)
                signal.setitimer(signal.ITIMER_REAL, 0)
        while client.get_prefix("job/"):
            time.sleep(0.05)
    """
    run(cluster, program)


def test_exception_within_the_entry_or_exit_of_a_block_leaves_no_lock(cluster):
    """A signal rarely hits these places, so a trace function raises its exception."""
    program = """
        import contextlib, sys, time, pawl

        def interrupt(frame, event, argument):
            if frame.f_code is function.__code__:
                raise KeyboardInterrupt

        client = pawl.connect(timeout=15)
        for function in (pawl.Lock.is_held.fget, pawl._thread.LoopThread.finish):
            sys.settrace(interrupt)
            with contextlib.suppress(KeyboardInterrupt), client.lock("job", ttl=600):
                pass
            assert not sys.gettrace()  # The exception has removed it.
            while client.holder("job"):
                time.sleep(0.05)
    """
    run(cluster, program)


@pytest.mark.parametrize(
    "patch",
    ["", "import gevent.monkey; gevent.monkey.patch_all()", "import eventlet; eventlet.monkey_patch()"],
    ids=["plain", "gevent", "eventlet"],
)
def test_exit_releases_no_lock_and_does_not_hang(cluster, patch):
    program = f"""
        {patch}
        import pawl

        client = pawl.connect(timeout=3)
        client.lock("job", ttl=600)
        kept, late = client.lock("kept", ttl=600), client.lock("late", ttl=600)
        client.close()
        late.release()
    """
    run(cluster, program)
    assert [len(cluster.queue(name)) for name in ("job", "kept", "late")] == [1, 1, 0]


def test_signal_handler_releases_a_lock_during_another_call(cluster):
    program = """
        import signal, pawl

        client = pawl.connect(timeout=15)
        signal.signal(signal.SIGALRM, lambda *_: lock.release())
        for n in range(1, 50):
            lock = client.lock("job", ttl=600)
            signal.setitimer(signal.ITIMER_REAL, n * 20e-6)
            while lock.is_held:
                client.get("k")
    """
    run(cluster, program)


def test_child_of_multiprocessing_closes_only_its_own_client(cluster):
    program = """
        import multiprocessing, pawl

        def work():
            pawl.connect(timeout=15).register("child/a", "", ttl=600)

        with pawl.connect(timeout=15) as client, client.lock("parent", ttl=600) as lock:
            child = multiprocessing.get_context("fork").Process(target=work)
            child.start()
            child.join()
            assert child.exitcode == 0
            assert not client.get_prefix("child/")
            lock.put("k", "v")
    """
    run(cluster, program)


def test_children_get_independent_clients_from_an_unused_one(cluster):
    program = """
        import multiprocessing, os, pawl

        def work(n):
            client.register(f"child/{n}", "", ttl=600)
            with client.lock("job", ttl=600) as lock:
                lock.put(f"block/{lock.key.split('/')[-1][:-6]}", "")

        client = pawl.connect(timeout=15)
        client.on_connection(print)
        assert len(os.listdir("/proc/self/task")) == 1
        for n in range(3):
            child = multiprocessing.get_context("fork").Process(target=work, args=[n])
            child.start()
            child.join()
        assert len(client.get_prefix("block/")) == 3
        assert not client.get_prefix("child/")
    """
    run(cluster, program)


def test_copies_with_the_same_random_numbers_get_different_blocks(cluster):
    """A snapshot can copy the state of getrandom(), as the fork copies this generator."""
    program = """
        import os, random, pawl

        random._urandom = os.urandom = random.Random(1).randbytes
        client = pawl.connect(timeout=15)
        for _ in range(2):
            if os.fork() == 0:
                with client, client.lock("job", ttl=600) as lock:
                    lock.put(f"block/{lock.key.split('/')[-1][:-6]}", "")
                os._exit(0)
            assert os.wait()[1] == 0
        assert len(client.get_prefix("block/")) == 2
    """
    run(cluster, program)


def test_child_cannot_use_the_asyncio_client_that_its_parent_has_used(cluster):
    program = """
        import asyncio, os, pawl

        async def child():
            try:
                async with client:
                    assert not lock.is_held and not key.is_registered
                    await client.put("k", "child")
            except pawl.NotApplied as error:
                os._exit("fork()" not in str(error))
            os._exit(1)

        client, loop = pawl.aio.connect(timeout=15), asyncio.new_event_loop()
        lock = loop.run_until_complete(client.lock("job", ttl=600))
        key = loop.run_until_complete(client.register("web", "", ttl=600))
        if os.fork() == 0:
            asyncio.run(child())
        assert os.wait()[1] == 0
        loop.run_until_complete(lock.put("k", "parent"))
        loop.run_until_complete(lock.release())
        loop.run_until_complete(client.close())
    """
    run(cluster, program)


def test_first_calls_of_threads_and_a_signal_handler_start_one_thread(cluster):
    program = """
        import signal, sys, time, pawl
        from concurrent.futures import ThreadPoolExecutor

        def counted_main(thread, loop, main=pawl._thread.LoopThread._main):
            started.append(loop)
            main(thread, loop)

        pawl._thread.LoopThread._main = counted_main
        sys.setswitchinterval(1e-6)
        signal.signal(signal.SIGALRM, lambda *_: results.append(client.get("k")))
        for n in range(1, 200):
            with pawl.connect(timeout=15) as client, ThreadPoolExecutor(4) as pool:
                started, results = [], []
                calls = pool.map(client.get, "k" * 4 * (n % 2))
                signal.setitimer(signal.ITIMER_REAL, n * 2e-6)
                assert not client.get("k") and not any(calls)
                while not results:
                    time.sleep(0.001)
            assert len(started) == 1
    """
    run(cluster, program)


@pytest.mark.parametrize(
    "patch",
    ["import gevent.monkey; gevent.monkey.patch_all()", "import eventlet; eventlet.monkey_patch()"],
    ids=["gevent", "eventlet"],
)
def test_two_clients_work_with_green_threads(cluster, patch):
    program = f"""
        {patch}
        import asyncio, os, threading, time, pawl

        def work():
            with second.lock("job", ttl=600) as lock:
                lock.put("config/k", "v")

        first, second = pawl.connect(timeout=15), pawl.connect(timeout=15)
        with first.view("config/") as view:
            before = view.snapshot.revision
            with first.lock("job", ttl=600):
                threading.Thread(target=work).start()
                while len(first.get_prefix("job/")) < 2:
                    time.sleep(0.05)
            assert view.wait(before).text("config/k") == "v"
        assert asyncio._get_running_loop() is None  # Django would refuse its queries.

        first.register("web", "", ttl=2)
        if os.fork() == 0:  # The greenlets of the parent exist here too, but must not renew.
            third = pawl.connect(timeout=15)
            while third.get("web"):
                time.sleep(0.05)
            third.put("child", "done")
        os._exit(0)
    """
    run(cluster, program)
    until(lambda: cluster.get("child"))


def test_client_keeps_real_time_under_freezegun(cluster):
    program = """
        import time, freezegun, pawl

        client = pawl.connect(timeout=15)
        with client.lock("job", ttl=6) as lock, client.view("config/") as view:
            with freezegun.freeze_time("2100-01-01"):
                assert view.is_current
                lock.put("k", "frozen")
                time.sleep(2)  # a renewal is due
            assert not lock.wait_lost(7)  # the TTL passes; nothing must happen
    """
    run(cluster, program)


def test_one_unanswered_attempt_ends_all_idle_connections(start_driver, network):
    """A retry has a new connection anyway, so only the proxy sees the use of a dead one."""
    client, (proxy,) = start_driver("asyncio", timeout_s=9), network.proxies
    assert client("gets k 16") == "ok"
    network.forget_connections()
    assert client("get k") == "-"
    proxy.dropped_bytes = 0
    assert client("gets k 16") == "ok"
    assert proxy.dropped_bytes == 0
