import asyncio
import gc
import signal
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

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
        assert waiter.result().is_held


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


def test_close_releases_locks_and_ends_waits(
    server: Server, client: pawl.Client, name: str
) -> None:
    with ThreadPoolExecutor() as pool, server.connect(timeout=30) as other:
        lock = other.lock(name, ttl=600)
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
    with pytest.raises(pawl.Fenced, match="closed"):
        lock.put(name, "")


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


def test_lock_without_a_variable_is_held_until_the_close(
    server: Server, client: pawl.Client, name: str
) -> None:
    with server.connect(timeout=600) as other:
        token = other.try_lock(name, ttl=600).token
        gc.collect()
        other.put(name, "A release would have been sent before this write.")
        assert [key.token for key in client.queue(name)] == [token]
        with ThreadPoolExecutor() as pool:
            pool.submit(other.lock, name + "/of-an-ended-thread", ttl=600).result()
    assert queue_length(client, name) == 0


@pytest.mark.parametrize("style", ["lead", "release", "handed over"])
def test_close_releases_a_lock_after_its_thread_has(
    server: Server, client: pawl.Client, name: str, style: str
) -> None:
    other = server.connect(timeout=600)

    def work(lock: pawl.Lock) -> None:
        closing.append(pool.submit(other.close))
        assert lock.wait_lost(60)
        with pytest.raises(pawl.NotAcquired):
            client.try_lock(name)
        assert not closing[0].done()

    closing: list[Future[None]] = []
    with ThreadPoolExecutor(1) as pool:
        if style == "lead":
            with pytest.raises(pawl.NotApplied, match="closed"):
                other.lead(name, "me", work, ttl=600)
        elif style == "release":
            work(lock := other.lock(name, ttl=600))
            lock.release()
        else:
            lock = pool.submit(other.lock, name, ttl=600).result()
            with pytest.raises(pawl.LockLost), lock:
                work(lock)
    assert not client.holder(name)


def test_close_leaves_the_lock_of_a_slow_thread_to_expire(
    server: Server, client: pawl.Client, name: str
) -> None:
    other = server.connect(timeout=2)
    with pytest.raises(pawl.LockLost), other.lock(name, ttl=600), ThreadPoolExecutor() as pool:
        pool.submit(other.close).result()
    assert client.holder(name)


def test_block_may_close_its_client(server: Server, client: pawl.Client, name: str) -> None:
    with server.connect(timeout=600) as other, pytest.raises(pawl.LockLost, match="closed"):  # noqa: SIM117
        with other.lock(name, ttl=600) as lock:
            other.close()
            assert lock.wait_lost(60)
            with pytest.raises(pawl.NotAcquired):
                client.try_lock(name)
    assert not client.holder(name)


@pytest.mark.parametrize("is_inside", [False, True])
def test_asyncio_close_releases_a_lock_after_its_block(
    server: Server, client: pawl.Client, name: str, is_inside: bool
) -> None:
    async def work(other: pawl.aio.Client, working: asyncio.Event) -> None:
        async with other.lock(name, ttl=600):
            try:
                if is_inside:
                    await other.close()
                working.set()
                await asyncio.sleep(600)
            finally:
                with pytest.raises(pawl.NotAcquired):
                    await asyncio.to_thread(client.try_lock, name)

    async def main() -> None:
        async with pawl.aio.connect(server.endpoint, timeout=600) as other:
            await other.lock(name + "/own", ttl=600)
            await asyncio.ensure_future(other.lock(name + "/of-an-ended-task", ttl=600))
            task = asyncio.create_task(work(other, working := asyncio.Event()))
            await working.wait()
        assert isinstance(task.exception(), pawl.LockLost)

    asyncio.run(main())
    assert queue_length(client, name) == 0
