"""Closing a client asks its lock holders to stop, but only the program releases a held lock."""

import asyncio
import gc
import os
import time
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from unittest.mock import patch

import pytest
from conftest import wait_until

import pawl
from pawl.testing import Server


def has_ended(client: pawl.Client) -> bool:
    return client._thread._loop is not None and client._thread._loop.is_closed()


def errors(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.getMessage() for record in caplog.records if record.levelname == "ERROR"]


@pytest.mark.parametrize("interface", ["blocking", "asyncio"])
def test_close_neither_requests_nor_depends_on_a_collection(
    server: Server, client: pawl.Client, name: str, interface: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        with patch("gc.collect") as collect:
            if interface == "blocking":
                with server.connect(timeout=2) as blocking:
                    blocking.lock(name, ttl=600)
            else:
                async with pawl.aio.connect(server.endpoint, timeout=2) as other:
                    await other.lock(name, ttl=600)
        assert not collect.called
        gc.collect()
        with pytest.raises(pawl.NotAcquired):
            await asyncio.to_thread(client.lock, name, timeout=0.5)

    asyncio.run(main())
    [error] = errors(caplog)
    assert name in error
    client.delete_prefix(name)


def test_open_client_forgets_a_lost_lock(client: pawl.Client, name: str) -> None:
    lock = client.lock(name, ttl=600)
    client.delete(lock.key)
    wait_until(lambda: not client._core._connection.locks)


@pytest.mark.parametrize("style", ["lead", "release", "handed over"])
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


@pytest.mark.parametrize("interface", ["blocking", "asyncio"])
def test_worker_that_closes_its_clients_keeps_no_thread_or_descriptor(
    server: Server, name: str, interface: str
) -> None:
    def job() -> None:
        with server.connect(timeout=1) as client:
            lock = client.lock(name, ttl=600, timeout=30)
        lock.release()

    async def async_job() -> None:
        async with pawl.aio.connect(server.endpoint, timeout=1) as client:
            lock = await client.lock(name, ttl=600, timeout=30)
        await lock.release()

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


@pytest.mark.parametrize("ending", ["released", "kept", "entered"])
def test_end_of_the_event_loop_releases_no_lock(
    server: Server, client: pawl.Client, name: str, ending: str
) -> None:
    async def main() -> None:
        async with other:
            lock = await other.lock(name, ttl=600)
            if ending == "entered":
                await lock.__aenter__()
        if ending == "released":
            await lock.release()

    other = pawl.aio.connect(server.endpoint, timeout=1)
    asyncio.run(main())
    asyncio.run(other.close())
    assert bool(client.holder(name)) == (ending != "released")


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
