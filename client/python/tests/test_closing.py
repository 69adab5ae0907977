"""Closing a client asks its lock holders to stop, but only the program releases a held lock."""

import asyncio
import gc
import os
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from contextvars import Context, ContextVar

import pytest
from conftest import wait_until

import pawl
from pawl.testing import Server


@pytest.fixture
def no_collections() -> Iterator[None]:
    """Behave as an idle process, in which nothing starts the garbage collector."""
    gc.disable()
    yield
    gc.enable()


def has_ended(client: pawl.Client) -> bool:
    return client._thread._loop is not None and client._thread._loop.is_closed()


def errors(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.getMessage() for record in caplog.records if record.levelname == "ERROR"]


def test_lock_without_a_variable_is_held_until_the_close(
    server: Server, client: pawl.Client, name: str
) -> None:
    with server.connect(timeout=600) as other:
        token = other.try_lock(name, ttl=600, delay=600).token
        gc.collect()
        other.put(name, "A release would have been sent before this write.")
        assert [key.token for key in client.queue(name)] == [token]
    assert not client.holder(name)
    assert has_ended(other)


@pytest.mark.parametrize("style", ["lead", "release", "handed over", "dropped"])
def test_close_waits_until_the_program_has_released_its_lock(
    server: Server, client: pawl.Client, name: str, style: str, caplog: pytest.LogCaptureFixture
) -> None:
    other = server.connect(timeout=600)

    def work(lock: pawl.Lock) -> None:
        closing.append(pool.submit(other.close))
        assert lock.wait_lost(60)
        with pytest.raises(pawl.Fenced, match="closed"):
            lock.put(name, "")
        with pytest.raises(pawl.NotApplied, match="closed"):
            other.get(name)
        with pytest.raises(pawl.NotAcquired):
            client.try_lock(name)
        assert not closing[0].done()

    closing: list[Future[None]] = []
    with ThreadPoolExecutor(1) as pool:
        if style == "lead":
            with pytest.raises(pawl.NotApplied, match="closed"):
                other.lead(name, "me", work, ttl=600, delay=600)
        elif style == "release":
            work(lock := other.lock(name, ttl=600, delay=600))
            lock.release()
        elif style == "dropped":
            work(other.lock(name, ttl=600, delay=600))
        else:
            lock = pool.submit(other.lock, name, ttl=600).result()
            with pytest.raises(pawl.LockLost), lock:
                work(lock)
    assert not client.holder(name)
    assert has_ended(other) and not caplog.records


def test_lock_is_renewed_after_the_close_until_its_release(
    server: Server, client: pawl.Client, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    other = server.connect(timeout=1)
    lock = other.lock(name, ttl=2)
    other.close()
    other.close()
    [error] = errors(caplog)
    assert name in error
    with pytest.raises(pawl.NotAcquired):
        client.lock(name, timeout=3)  # The TTL passes, and so does the key's confirmation.
    assert not has_ended(other)
    lock.release()
    assert not client.holder(name)
    wait_until(lambda: has_ended(other))
    lock.release()


def test_close_waits_for_no_lost_lock(server: Server, client: pawl.Client, name: str) -> None:
    other = server.connect(timeout=600)
    before, after = other.lock(name + "/before", ttl=600), other.lock(name + "/after", ttl=600)
    client.delete(before.key)
    assert before.wait_lost(60)
    with ThreadPoolExecutor() as pool:
        pool.submit(other.close)
        assert after.wait_lost(60)
        client.delete(after.key)
    assert has_ended(other)
    after.release()


def test_write_in_flight_at_the_close_keeps_no_lock(
    server: Server, client: pawl.Client, name: str
) -> None:
    def work() -> None:
        lock = other.lock(name, ttl=600)
        with suppress(pawl.Fenced):
            lock._run(fail_after_the_close(lock._core))

    async def fail_after_the_close(lock: pawl.aio.Lock) -> None:
        writing.set()
        await lock.wait_lost()
        await lock.put(name, "")

    writing = threading.Event()
    with ThreadPoolExecutor() as pool, server.connect(timeout=600) as other:
        pool.submit(work)
        assert writing.wait(60)
    assert not client.holder(name)


@pytest.mark.usefixtures("no_collections")
@pytest.mark.parametrize("has_cycle", [False, True])
@pytest.mark.parametrize("interface", ["blocking", "asyncio"])
def test_worker_that_never_releases_keeps_no_lock_thread_or_descriptor(
    server: Server, name: str, interface: str, has_cycle: bool
) -> None:
    def job() -> None:
        with server.connect(timeout=1) as client:
            state: list[object] = [client.lock(name, ttl=600, timeout=30)]
            state.append(state if has_cycle else None)

    async def async_job() -> None:
        async with pawl.aio.connect(server.endpoint, timeout=1) as client:
            state: list[object] = [await client.lock(name, ttl=600, timeout=30)]
            state.append(state if has_cycle else None)

    def resources() -> set[tuple[str, str]]:
        return {(kind, n) for kind in ("task", "fd") for n in os.listdir(f"/proc/self/{kind}")}

    async def main() -> None:
        before, deadline = resources(), time.monotonic() + 60
        for _ in range(2):
            job() if interface == "blocking" else await async_job()
        while len(resources()) > len(before) or len(asyncio.all_tasks()) > 1:
            assert time.monotonic() < deadline
            await asyncio.sleep(0.01)

    asyncio.run(main())
    with server.connect(timeout=30) as client:
        assert not client.holder(name)


@pytest.mark.usefixtures("no_collections")
def test_close_releases_a_lock_in_a_garbage_cycle(
    server: Server, client: pawl.Client, name: str
) -> None:
    with server.connect(timeout=600) as other:
        cycle: list[object] = [other.lock(name, ttl=600)]
        cycle.append(cycle)
        del cycle
    assert not client.holder(name)


def test_thread_keeps_no_task_or_context_that_refers_to_a_lock(
    server: Server, client: pawl.Client, name: str
) -> None:
    def job() -> None:
        ContextVar[list[pawl.Lock]]("job").set(locks := [])
        locks.append(other.lock(name, ttl=600))

    with server.connect(timeout=10) as other:
        Context().run(job)
    assert not client.holder(name)


def test_asyncio_engine_keeps_no_task_or_context_that_refers_to_a_lock(
    server: Server, client: pawl.Client, name: str
) -> None:
    async def job(other: pawl.aio.Client) -> pawl.aio.Lock:
        ContextVar[list[pawl.aio.Lock]]("job").set(locks := [])
        locks.append(await other.lock(name, ttl=600))
        return locks[0]

    async def main() -> None:
        async with pawl.aio.connect(server.endpoint, timeout=1) as other:
            with client.lock(name):
                await other.get(name)  # An idle connection keeps the context that has opened it.
                task = asyncio.create_task(job(other))
                await asyncio.to_thread(wait_until, lambda: len(client.queue(name)) == 2)
            await task
            del task
        await asyncio.to_thread(wait_until, lambda: not client.holder(name))

    asyncio.run(main())


def test_block_may_close_its_client(server: Server, client: pawl.Client, name: str) -> None:
    with server.connect(timeout=600) as other, pytest.raises(pawl.LockLost, match="closed"):  # noqa: SIM117
        with other.lock(name, ttl=600) as lock:
            other.close()
            assert not lock.is_held
            with pytest.raises(pawl.NotAcquired):
                client.try_lock(name)
    assert not client.holder(name)


def test_handles_may_be_closed_while_the_thread_ends(server: Server, name: str) -> None:
    with ThreadPoolExecutor() as pool:
        for _ in range(20):
            with server.connect(timeout=600) as client:
                view = client.view(name)
                closing = pool.submit(client.close)
                while not closing.done():
                    view.close()


@pytest.mark.parametrize("is_inside", [False, True])
def test_asyncio_close_waits_for_a_block(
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
            await other.lock(name + "/without-a-variable", ttl=600)
            task = asyncio.create_task(work(other, working := asyncio.Event()))
            await working.wait()
        assert isinstance(task.exception(), pawl.LockLost)

    asyncio.run(main())
    assert not client.get_prefix(name)


def test_asyncio_listener_continues_after_it_has_closed_its_client(
    server: Server, name: str
) -> None:
    async def main() -> None:
        async def close(is_registered: bool) -> None:
            await client.close()
            closed.set()

        client, closed = pawl.aio.connect(server.endpoint, timeout=30), asyncio.Event()
        (await client.register(name, "", ttl=600)).on_change(close)
        with suppress(pawl.PawlError):
            await client.put(name, "taken")
        await asyncio.wait_for(closed.wait(), 60)

    asyncio.run(main())


@pytest.mark.parametrize("ending", ["released", "dropped", "kept", "entered"])
def test_end_of_the_event_loop_releases_no_referenced_lock(
    server: Server, client: pawl.Client, name: str, ending: str
) -> None:
    async def main() -> pawl.aio.Lock | None:
        async with other:
            lock = await other.lock(name, ttl=600)
            if ending == "entered":
                await lock.__aenter__()
        if ending == "released":
            await lock.release()
        return None if ending == "dropped" else lock

    other = pawl.aio.connect(server.endpoint, timeout=1)
    asyncio.run(main())
    asyncio.run(other.close())
    assert bool(client.holder(name)) == (ending in ("kept", "entered"))


def test_lock_can_be_examined_after_its_event_loop_has_ended() -> None:
    lock, loop = pawl.aio.connect("127.0.0.1:1").lock("job"), asyncio.new_event_loop()
    lock._loop = loop
    loop.close()
    lock._end_hold()
    assert not lock.is_held


def test_block_that_delays_the_end_of_the_event_loop_keeps_its_lock(
    server: Server, client: pawl.Client, name: str
) -> None:
    async def work(other: pawl.aio.Client, working: asyncio.Event) -> None:
        with suppress(pawl.LockLost):
            async with other.lock(name, ttl=2):
                batch = pool.submit(client.lock, name, timeout=4)
                working.set()
                while not batch.done():
                    with suppress(asyncio.CancelledError):
                        await asyncio.sleep(0.01)
                results.append(type(batch.exception()))

    async def main() -> asyncio.Task[None]:
        async with pawl.aio.connect(server.endpoint, timeout=1) as other:
            task = asyncio.create_task(work(other, working := asyncio.Event()))
            await working.wait()
        return task

    results: list[type] = []
    with ThreadPoolExecutor() as pool:
        asyncio.run(main())
    assert results == [pawl.NotAcquired]


def test_5000_releases_at_once_do_not_time_out_behind_each_other(pawl_server: Server) -> None:
    async def take(client: pawl.aio.Client, first: int) -> list[pawl.aio.Lock]:
        return [await client.lock(f"job/{n}", ttl=600) for n in range(first, 5000, 8)]

    async def main() -> None:
        async with pawl.aio.connect(timeout=30) as client:
            groups = await asyncio.gather(*(take(client, first) for first in range(8)))
            client._connection.timeout = 1  # All releases together take longer.
            await asyncio.gather(*(lock.release() for group in groups for lock in group))

    asyncio.run(main())
    with pawl_server.connect(timeout=30) as client:
        assert not client.get_prefix("job/")
