import asyncio
import math
import os
import signal
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import nullcontext
from typing import Any
from unittest.mock import patch

import pytest
from conftest import pawlctl, wait_until

import pawl
from pawl.testing import Server


def queue_length(client: pawl.Client, name: str) -> int:
    return len(client.get_prefix(name + "/"))


def test_lock_excludes_and_fences(client: pawl.Client, name: str) -> None:
    with client.lock(name) as first:
        assert first.holder_token == first.token == client.get_prefix(name)[first.key].mod_revision
        with pytest.raises(pawl.NotAcquired):
            client.try_lock(name)
        with pytest.raises(pawl.NotAcquired, match=r"timed out after 0\.05 s"):
            client.lock(name, timeout=0.05)
        assert queue_length(client, name) == 1
        first.put(name, "first")
    assert (first.is_held, first.loss, first.wait_lost()) == (False, None, True)
    with client.lock(name, timeout=1e-6) as second, pytest.raises(pawl.Fenced):
        first.put(name, "late")
    assert second.token > first.token


def test_lock_cannot_be_shared_like_a_mutex(client: pawl.Client, name: str) -> None:
    with client.lock(name) as lock, pytest.raises(RuntimeError, match="cannot be reused"), lock:
        pass
    lock = client.lock(name)
    lock.release()
    with pytest.raises(pawl.Fenced, match="released"), lock:
        pass


def test_listener_may_close_its_client(server: Server, client: pawl.Client, name: str) -> None:
    other, closed = server.connect(timeout=30), threading.Event()

    def close(is_registered: bool) -> None:
        other.close()
        closed.set()

    lock = other.lock(name, ttl=600)
    other.register(name, "", ttl=600).on_change(close)
    client.put(name, "taken")
    assert lock.wait_lost(60)
    lock.release()
    assert closed.wait(60)
    assert not lock.is_held and not client.holder(name)


def test_shared_locks_and_permits(client: pawl.Client, name: str) -> None:
    with client.lock(name, shared=True), client.lock(name, shared=True) as reader:
        with pytest.raises(pawl.Fenced, match="shared"):
            reader.put(name, "")
        assert reader.is_held
    with client.lock(name, permits=2), client.lock(name, permits=2) as second:
        assert second.holder_token < second.token
        with pytest.raises(pawl.NotAcquired):
            client.try_lock(name, permits=2)


def test_many_waiters_do_not_block_other_calls(client: pawl.Client, name: str) -> None:
    def take(_: int) -> None:
        client.lock(name, ttl=60).release()

    with ThreadPoolExecutor(110) as pool, client.lock(name, ttl=60):
        results = pool.map(take, range(110))
        wait_until(lambda: queue_length(client, name) == 111)
    list(results)


def test_break_ends_the_block_with_its_reason(
    server: Server, client: pawl.Client, name: str
) -> None:
    with pytest.raises(pawl.LockLost, match="it hangs"), client.lock(name, ttl=600) as lock:
        wait_until(lambda: client._core._connection.leases._listed)  # The stream has the reason.
        pawlctl(server, "lock-break", name, "--reason", "it hangs")
        assert lock.wait_lost(60)
        lock.put(name, "")


def test_waiter_queues_again_if_its_key_is_deleted(client: pawl.Client, name: str) -> None:
    with ThreadPoolExecutor() as pool:
        with client.lock(name) as holder:
            waiter = pool.submit(client.lock, name)
            wait_until(lambda: queue_length(client, name) == 2)
            (key,) = set(client.get_prefix(name)) - {holder.key}
            client.delete(key)
        with waiter.result() as lock:
            assert lock.is_held


def test_lock_is_lost_by_the_clock(pawl_server: Server) -> None:
    with pawl_server.connect(timeout=30) as client:
        lock = client.lock("job", ttl=1, delay=600)
        pawl_server.process.send_signal(signal.SIGSTOP)
        assert lock.wait_lost(60)
        pawl_server.process.send_signal(signal.SIGCONT)
        assert "could not be renewed" in str(lock.loss)
        lock.release()
    with pawl_server.connect(timeout=30) as client:
        assert queue_length(client, "job") == 1  # The delay is still running.


def test_close_ends_all_waits(server: Server, client: pawl.Client, name: str) -> None:
    with client.lock(name), ThreadPoolExecutor() as pool, server.connect(timeout=30) as other:
        leaders = other.observe(name)
        waits: list[Future[Any]] = [
            pool.submit(other.lock, name, ttl=600),
            pool.submit(lambda: list(leaders)),
            pool.submit(other.lead, name, "", lambda lock: None, stop=threading.Event()),
        ]
        view = pool.submit(list, other.view(name))
        wait_until(lambda: queue_length(client, name) == 3)
    assert [str(wait.exception()) for wait in waits] == ["the client is closed"] * 3
    assert view.result()
    assert queue_length(client, name) == 0


def test_close_wakes_an_idle_observer(server: Server, name: str) -> None:
    async def run() -> None:
        async with pawl.aio.connect(server.endpoint, timeout=600) as client:
            leaders = client.observe(name)
            assert await anext(leaders) is None
            async with client.lock(name):
                assert await anext(leaders)
            assert await anext(leaders) is None
            waiting = asyncio.ensure_future(anext(leaders))
        with pytest.raises(pawl.NotApplied, match="closed"):
            await asyncio.wait_for(waiting, 30)

    asyncio.run(run())


def test_lead_campaigns_again_after_a_loss(client: pawl.Client, name: str) -> None:
    leaders = client.observe(name)
    assert next(leaders) is None
    tokens = []

    def work(lock: pawl.Lock) -> str:
        tokens.append(lock.token)
        leader = client.leader(name)
        assert leader and leader.text == "me"
        if len(tokens) == 1:
            client.delete(lock.key)
            lock.put(name, "fenced")
        return "done"

    assert client.lead(name, "me", work) == "done"
    seen = [next(leaders) for _ in range(4)]
    assert [each and each.create_revision for each in seen] == [tokens[0], None, tokens[1], None]
    with pytest.raises(ZeroDivisionError):
        client.lead(name, "me", lambda lock: 1 / 0)
    assert client.leader(name) is None


def test_any_error_after_a_loss_is_followed_by_a_campaign(
    server: Server, client: pawl.Client, name: str
) -> None:
    runs = []

    def work(lock: pawl.Lock | pawl.aio.Lock) -> int:
        runs.append(lock.token)
        if len(runs) % 2:
            client.delete(lock.key)
        return len(runs)

    def blocking(lock: pawl.Lock) -> int:
        if work(lock) % 2 and lock.wait_lost(60):
            raise OSError("another store has refused the token")
        return len(runs)

    async def asynchronous(lock: pawl.aio.Lock) -> int:
        if work(lock) % 2:
            try:
                await asyncio.sleep(60)
            finally:
                raise OSError("another store has refused the token")
        return len(runs)

    async def main() -> int:
        async with pawl.aio.connect(server.endpoint, timeout=30) as other:
            return await other.lead(name, "me", asynchronous)

    assert client.lead(name, "me", blocking) == 2
    assert asyncio.run(main()) == 4


def test_blocking_lead_rejects_an_async_function(client: pawl.Client, name: str) -> None:
    async def work(lock: pawl.Lock) -> None:
        pass

    with pytest.raises(TypeError, match=r"pawl\.aio"):
        _ = client.lead(name, "me", work)


def test_stopped_leader_resigns_after_its_function(client: pawl.Client, name: str) -> None:
    stop = threading.Event()

    def work(lock: pawl.Lock) -> bool:
        with ThreadPoolExecutor() as pool:
            waiter = pool.submit(client.lead, name, "next", work, stop=stop)
            wait_until(lambda: queue_length(client, name) == 2)
            stop.set()
        return waiter.result() is None and lock.wait_lost(60) and queue_length(client, name) == 1

    assert client.lead(name, "me", work, stop=stop)
    assert queue_length(client, name) == 0


def test_loss_cancels_the_task_in_the_block(server: Server, name: str) -> None:
    async def main() -> None:
        async with pawl.aio.connect(server.endpoint, timeout=30) as client:
            with pytest.raises(pawl.LockLost, match="deleted"):
                async with client.lock(name, ttl=600) as lock:
                    await client.delete(lock.key)
                    await asyncio.sleep(60)
                    pytest.fail("the block was not cancelled")
            with pytest.raises(pawl.LockLost):
                async with client.lock(name) as lock:
                    with pytest.raises(RuntimeError, match="cannot be reused"):
                        await lock.__aenter__()
                    await client.delete(lock.key)
                    await lock.put(name, "fenced")
            assert await client.get(name) is None  # No cancellation is left over.

    asyncio.run(main())


def test_cancellation_at_any_step_leaves_nothing(server: Server, name: str) -> None:
    async def hold(client: pawl.aio.Client) -> None:
        async with client.lock(name, ttl=600) as lock:
            await lock.put(name, "")
            held.set()
            await asyncio.sleep(600)

    async def main() -> None:
        async with pawl.aio.connect(server.endpoint, timeout=30) as client:
            steps = 1.0
            while not held.is_set():
                task = asyncio.create_task(hold(client))
                for _ in range(int(steps := steps * 1.1)):
                    await asyncio.sleep(0)
                task.cancel()
                await asyncio.wait([task])
                assert task.cancelled()
                assert not await client.get_prefix(name + "/")

    held = asyncio.Event()
    asyncio.run(main())


@pytest.mark.parametrize("is_stopped", [False, True])
@pytest.mark.parametrize("error", [pawl.Fenced, KeyError])
def test_stop_hides_only_the_errors_that_follow_from_it(
    client: pawl.Client, name: str, is_stopped: bool, error: type[Exception]
) -> None:
    def work(lock: pawl.Lock) -> None:
        assert not lock.wait_lost(0.06)  # The stop is polled, and must not be imagined.
        if is_stopped:
            stop.set()
        raise error

    stop = threading.Event()
    with nullcontext() if is_stopped and error is pawl.Fenced else pytest.raises(error):
        client.lead(name, "me", work, stop=stop)


@pytest.mark.parametrize(
    ("is_lost", "error", "expected"),
    [
        (True, None, pawl.LockLost),
        (True, pawl.Fenced, pawl.LockLost),
        (True, KeyError, KeyError),
        (False, pawl.Fenced, pawl.Fenced),
    ],
)
def test_blocking_block_raises_the_loss_unless_it_has_an_error_of_its_own(
    client: pawl.Client, name: str, is_lost: bool, error: Any, expected: Any
) -> None:
    with pytest.raises(expected), client.lock(name) as lock:
        if is_lost:
            client.delete(lock.key)
            assert lock.wait_lost(60)
        if error:
            raise error


def test_lost_lock_begins_no_block_and_gives_its_reason(client: pawl.Client, name: str) -> None:
    lock = client.lock(name)
    client.delete(lock.key)
    assert lock.wait_lost(60)
    with pytest.raises(pawl.Fenced, match="deleted"):
        lock.put(name, "")
    with patch.object(os, "getpid", return_value=-1), pytest.raises(pawl.Fenced, match="process"):
        lock.put(name, "")
    with pytest.raises(pawl.LockLost), lock:
        pytest.fail("the block has begun")


def test_options_may_be_any_integers(client: pawl.Client, name: str) -> None:
    class Size(int):
        pass

    with client.lock(name, shared=1, timeout=10), client.try_lock(name, shared=True):  # type: ignore[arg-type]
        pass
    with client.lock(name, permits=Size(2), ttl=Size(60)), client.try_lock(name, permits=2):
        pass
    with pytest.raises(TypeError):
        client.lock(name, permits=2.0, timeout=10)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    "options",
    [
        *({"ttl": ttl} for ttl in (0, 9_000_000_001, 2**63, math.inf, math.nan)),
        *({"delay": delay} for delay in (-1, 9_000_000_000, math.inf, math.nan)),
        *({"timeout": timeout} for timeout in (-1, math.nan)),
        *({"permits": permits} for permits in (0, 1_000_001, 2**63)),
        {"permits": 2, "shared": True},
    ],
    ids=str,
)
def test_option_out_of_range_is_rejected_at_once(options: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=next(iter(options))):
        pawl.aio.connect("127.0.0.1:1").lock("job", **options)


def test_largest_ttl_is_granted_in_full(server: Server, client: pawl.Client, name: str) -> None:
    ttl = 9_000_000_000
    with client.lock(name, ttl=ttl, permits=1_000_000), client.register(name + "a", "", ttl=ttl):
        client.put(name + "b", "", ttl=ttl)
        leases = [f"{pair.lease:x}" for pair in client.get_prefix(name).values()]
        states = [pawlctl(server, "lease", "timetolive", lease) for lease in leases]
    assert [f"TTL({ttl}s)" in state for state in states] == [True] * 3
    for call in (client.put, client.register):
        with pytest.raises(ValueError, match="ttl"):
            call(name, "", ttl=ttl + 1)


def test_writer_for_a_token_writes_only_while_that_lock_is_held(pawl_server: Server) -> None:
    async def put(key: str, token: int) -> None:
        async with pawl.aio.connect(timeout=30) as other:
            await other.fenced(key, token).put("reports/asyncio", "")

    pawlctl(pawl_server, "guard", "add", "reports/", "report")
    with pawl_server.connect(30) as holder, pawl_server.connect(30) as client:
        with holder.lock("report") as lock:
            writer = client.fenced(lock.key, lock.token)
            writes = [
                lambda: writer.put("reports/a", "1"),
                lambda: writer.put("reports/b", "", ttl=600),
                lambda: writer.update("reports/a", lambda old: "2"),
                lambda: writer.txn(then=[pawl.Put("reports/c", "")]),
                lambda: writer.delete("reports/b"),
                lambda: writer.delete_prefix("reports/c"),
                lambda: asyncio.run(put(lock.key, lock.token)),
            ]
            for write in writes:
                write()
            with pytest.raises(pawl.Fenced):
                client.put("reports/a", "the client itself has no fence")
            with pytest.raises(pawl.Fenced):
                client.fenced(lock.key, lock.token + 1).put("unguarded", "")
        pawlctl(pawl_server, "guard", "remove", "reports/")
        for write in writes:
            with pytest.raises(pawl.Fenced):
                write()
        assert list(client.get_prefix("")) == ["reports/a", "reports/asyncio"]


@pytest.mark.parametrize(("key", "token"), [("", 1), (b"", 1), ("k", 0), ("k", -1), ("k", 2**63)])
def test_writer_needs_a_key_and_a_positive_token(client: pawl.Client, key: str, token: int) -> None:
    with pytest.raises(ValueError, match="lock key and a positive token"):
        client.fenced(key, token)


def test_token_from_the_environment_must_be_converted(client: pawl.Client) -> None:
    with pytest.raises(TypeError):
        client.fenced("k", "7")  # type: ignore[arg-type]
