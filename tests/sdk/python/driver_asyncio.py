"""The driver of the conformance suite for the asyncio interface, optionally under uvloop."""

import asyncio
import sys
from collections.abc import Awaitable

import protocol
import uvloop
from protocol import add_one, say, text

import pawl


class Driver:
    lock: pawl.aio.Lock
    leadership: pawl.aio.Lock
    last_view: pawl.aio.View
    registration: pawl.aio.Registration
    leading: asyncio.Task[None]

    def __init__(self, client: pawl.aio.Client) -> None:
        self.client = client
        self.is_closed = False
        self.unreleased: set[pawl.aio.Lock] = set()
        self.locks: list[pawl.aio.Lock] = []
        self.views: list[pawl.aio.View] = []
        self.taken: dict[str, list[pawl.aio.Lock]] = {thread: [] for thread in "0123"}
        self.takes: dict[str, asyncio.Task[None]] = {}
        self.tasks: set[asyncio.Task[None]] = set()

    def in_background(self, work: Awaitable[object]) -> asyncio.Task[None]:
        async def run() -> None:
            try:
                await work
            except Exception as error:
                say("event failed", protocol.describe(error))

        task = asyncio.create_task(run())
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)
        return task

    async def execute(self, words: list[str]) -> None:
        client = self.client
        match words:
            case ["put", key, value]:
                await client.put(key, value)
                say("ok")
            case ["get", key]:
                say("ok", text(await client.get(key)))
            case ["delete", key]:
                say("ok", await client.delete(key))
            case ["swap", key, value]:
                say("ok", (await client.txn([], [pawl.Get(key), pawl.Put(key, value)])).succeeded)
            case ["create", key, value]:
                missing = pawl.Compare(key, "version", "==", 0)
                say("ok", (await client.txn([missing], [pawl.Put(key, value)])).succeeded)
            case ["increment", key, *count]:
                times = int(count[0]) if count else 1
                say("ok", [await client.update(key, add_one) for _ in range(times)][-1])
            case ["history", key]:
                say("ok", *map(text, await client.history(key)))
            case ["lock", name, *options]:
                self.lock = await self.request(name, options)
                say("ok", self.lock.token)
                self.in_background(self.hold(self.lock))
            case ["held"]:
                say("ok", self.lock.is_held)
            case ["fenced-put", key, value]:
                await self.lock.put(key, value)
                say("ok")
            case ["fenced-increment", key]:
                say("ok", await self.lock.update(key, add_one))
            case ["unlock"]:
                await self.release(self.lock)
                say("ok")
            case ["close"]:
                say("ok")
                self.in_background(self.close())
            case ["lead", name, value, *options]:
                say("ok")
                self.leading = self.in_background(
                    client.lead(name, value, self.while_leading, **protocol.options(options))
                )
            case ["resign"]:
                self.leading.cancel()
                await asyncio.wait([self.leading])
                say("ok")
            case ["observe", name]:
                say("ok")
                self.in_background(self.observe(name))
            case ["view", prefix]:
                say("ok")
                self.in_background(self.view(prefix))
            case ["peek", prefix, milliseconds]:
                async with client.view(prefix):
                    await asyncio.sleep(int(milliseconds) / 1000)
                say("ok")
            case ["stale"]:
                protocol.say_stale(self.last_view)
            case ["register", key, value, *options]:
                self.registration = await client.register(key, value, **protocol.options(options))
                self.registration.on_change(protocol.failing_listener)
                self.registration.on_change(lambda state: say("event registered", state))
                say("ok")
            case ["update", value]:
                await self.registration.update(value)
                say("ok")
            case ["unregister"]:
                await self.registration.close()
                say("ok")
            case ["queue", name]:
                protocol.say_queue(await client.holder(name), await client.queue(name))
            case ["proclaim", value]:
                await self.leadership.proclaim(value)
                say("ok")
            case ["listen"]:
                client.on_connection(protocol.failing_listener)
                client.on_connection(self.report_connection)
                say("ok")
            case ["bulk", locks, waiters, views, *options]:
                await self.bulk(int(locks), int(waiters), int(views), options)
                say("ok")
            case ["bulk-stats"]:
                protocol.say_bulk_stats(self.locks, self.views)
            case ["changes", prefix, after]:
                say("ok")
                self.in_background(self.changes(prefix, int(after)))
            case ["gets", key, number]:
                await asyncio.gather(*(client.get(key) for _ in range(int(number))))
                say("ok")
            case ["take", thread, name, *options]:
                self.takes[thread] = self.in_background(self.take(thread, name, options))
                say("ok")
            case ["drop", thread]:
                self.in_background(self.drop(thread))
                say("ok")
            case ["cancel", thread]:
                self.takes[thread].cancel()
                say("ok")
            case ["sabotage"]:
                protocol.sabotage()
                say("ok")
            case _:
                raise ValueError(f"unknown command {words}")

    async def request(self, name: str, options: list[str]) -> pawl.aio.Lock:
        take = self.client.try_lock if "try" in options else self.client.lock
        self.unreleased.add(lock := await take(name, **protocol.options(options)))
        return lock

    async def release(self, lock: pawl.aio.Lock) -> None:
        self.unreleased.discard(lock)
        await lock.release()

    async def close(self) -> None:
        self.is_closed = True
        await self.client.close()
        say("event closed")

    async def finish(self) -> None:
        """Close the client, and release the locks meanwhile."""
        protocol.closing.set()
        await asyncio.gather(self.close(), *map(self.release, self.unreleased.copy()))

    async def hold(self, lock: pawl.aio.Lock) -> None:
        """Stay in the block until the library cancels it for a loss, or the lock is released."""
        try:
            async with lock:
                try:
                    await lock.wait_lost()
                    if lock.loss:
                        await asyncio.Event().wait()
                finally:
                    while self.is_closed and lock in self.unreleased:
                        await asyncio.sleep(0.01)  # Leaving the block would release the lock.
        except pawl.LockLost as loss:
            say("event lost", loss)

    async def while_leading(self, lock: pawl.aio.Lock) -> None:
        self.leadership = lock
        say("event leading", lock.token)
        try:
            await asyncio.Event().wait()
        finally:
            say("event stopped")

    async def report_connection(self, is_reachable: bool) -> None:
        if is_reachable:
            await self.client.get("k")
        say("event reachable", is_reachable)

    async def changes(self, prefix: str, after: int) -> None:
        async for event in self.client.changes(prefix, after):
            say("event change", event.revision, event.key, text(event))

    async def take(self, thread: str, name: str, options: list[str]) -> None:
        try:
            self.taken[thread].append(lock := await self.request(name, options))
            say("event thread", thread, lock.token)
        except pawl.PawlError as error:
            say("event thread", thread, protocol.describe(error).split()[0])
        except asyncio.CancelledError:
            say("event thread", thread, "cancelled")

    async def drop(self, thread: str) -> None:
        await self.release(self.taken[thread].pop())
        say("event thread", thread, "dropped")

    async def bulk(self, locks: int, waiters: int, views: int, options: list[str]) -> None:
        async def hold_some() -> None:
            for number in numbers:
                self.locks.append(await self.request(f"bulk/{number}", options))

        async def wait() -> None:
            self.locks.append(await self.request("gate", ["shared", *options]))

        numbers = iter(range(locks))
        await asyncio.gather(*(hold_some() for _ in range(16)))
        for _ in range(waiters):
            self.in_background(wait())
        self.views += [await self.client.view("config/") for _ in range(views)]

    async def observe(self, name: str) -> None:
        async for leader in self.client.observe(name):
            say("event leader", text(leader))

    async def view(self, prefix: str) -> None:
        async with self.client.view(prefix) as view:
            self.last_view = view
            async for snapshot in view:
                protocol.say_view(snapshot)


async def main() -> None:
    commands = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(commands), sys.stdin
    )
    async with pawl.aio.connect(timeout=protocol.timeout()) as client:
        driver = Driver(client)
        while line := (await commands.readline()).decode():
            try:
                await driver.execute(line.rstrip("\n").split(" "))
            except Exception as error:
                say("error", protocol.describe(error))
        await driver.finish()


if __name__ == "__main__":
    asyncio.run(main(), loop_factory=uvloop.new_event_loop if "uvloop" in sys.argv else None)
