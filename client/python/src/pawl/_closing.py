"""The end of a client. Only the program releases a held lock, so the engine outlives `close()`."""

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING

from ._base import log, next_change

if TYPE_CHECKING:
    from ._connection import Connection
    from ._lock import Lock

_POLL = 0.01  # The seconds between two checks of the blocks that delay the end of an event loop.
_OVERDUE = "locks are still held %g s after close(), and are renewed until they are released: %s"


class Closing:
    """The task that ends the engine of a closed client after its last lock."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._task: asyncio.Task[None] | None = None
        self._drained = asyncio.Event()  # The last lock has been removed.
        self._waited = asyncio.Event()  # The engine has ended, or a lock is overdue.

    def start(self) -> asyncio.Task[None]:
        """Stop the client, and return the task that ends with its engine. This is idempotent."""
        self._connection.spare_current_task()
        if not self._task:
            self._connection.stop()
            self._task = asyncio.create_task(self._run())
            self._task.add_done_callback(lambda _: self._waited.set())
        return self._task

    async def wait(self) -> None:
        """Start, and wait for the engine's end, or only for revocations if a lock is overdue."""
        task = self.start()
        await self._waited.wait()
        if self._connection.locks:
            await self._connection.finish_revocations()
        elif not task.done():
            await asyncio.wait([task])

    def remove(self, lock: Lock) -> None:
        """Record that a lock is released or lost."""
        self._connection.locks.discard(lock)
        if not self._connection.locks:
            self._drained.set()

    async def _run(self) -> None:
        locks, timeout = self._connection.locks, self._connection.timeout
        try:
            with suppress(asyncio.CancelledError):
                if locks:
                    await next_change(self._drained, timeout)
                if locks:
                    log.error(_OVERDUE, timeout, ", ".join(sorted(repr(x.name) for x in locks)))
                    self._waited.set()
                    await self._drained.wait()
            # `asyncio.run()` ends by cancelling all tasks, and waits for those in a block.
            while asyncio.all_tasks() & {lock._inside for lock in locks}:
                await asyncio.sleep(_POLL)
        finally:
            locks.clear()
            await self._connection.shut_down()
