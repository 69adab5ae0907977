"""The end of a client. Only the program releases a held lock, so the engine outlives `close()`."""

import asyncio
import gc
import weakref
from contextlib import suppress
from contextvars import Context
from typing import TYPE_CHECKING

from ._base import log, now
from ._leases import Lease

if TYPE_CHECKING:
    from ._connection import Connection
    from ._lock import Lock

_POLL = 0.01  # The seconds between two checks of the locks while `close()` waits,
_LATE_POLL = 0.2  # and afterwards.
_COLLECTION_DELAY = 1  # The minimum number of seconds between two garbage collections.
_COLLECTION_SHARE = 0.01  # That delay grows until they take only this fraction of the time.


class Closing:
    """The locks that a closed client still renews, and the task that ends the engine after them."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self.locks: list[tuple[weakref.ref[Lock], str, Lease]] = []  # Each with its name.
        self._task: asyncio.Task[None] | None = None
        self._is_overdue = False  # The call timeout has passed since the first `close()`.

    def start(self) -> asyncio.Task[None]:
        """Stop the client, and return the task that ends with its engine. This is idempotent."""
        self._connection.spare_current_task()
        if not self._task:
            self._connection.stop()
            self._task = asyncio.create_task(self._run(), context=Context())
        return self._task

    async def wait(self) -> None:
        """Start, and wait for the engine's end, or only for revocations if a lock is overdue."""
        task = self.start()
        if self._is_overdue and self.locks:
            gc.collect()  # The process may be about to exit.
        while self._sweep() and not self._is_overdue:
            await asyncio.sleep(_POLL)
        if self.locks:
            await self._connection.finish_revocations()
        elif not task.done():
            await asyncio.wait([task])

    async def _run(self) -> None:
        try:
            with suppress(asyncio.CancelledError):
                await self._outlast_locks()
            # `asyncio.run()` ends by cancelling all tasks, and waits for those in a block.
            while self._sweep() and any(map(Closing._is_in_block, self._connection.locks)):
                await asyncio.sleep(_POLL)
        finally:
            self.locks = []
            await self._connection.shut_down()

    async def _outlast_locks(self) -> None:
        timeout = self._connection.timeout
        closed_at, collect_at = now(), now() + min(_COLLECTION_DELAY, timeout / 2)
        while self._sweep():
            if (began := now()) >= collect_at:
                gc.collect()  # A lock may be in a reference cycle, and the process may be idle.
                delay = min((began - closed_at) / 2, (now() - began) / _COLLECTION_SHARE)
                collect_at = now() + max(delay, _COLLECTION_DELAY)
            elif began >= closed_at + timeout and not self._is_overdue:
                self._is_overdue = True
                log.error(
                    "locks are still held %g s after close(), and are renewed until the program "
                    "releases them or exits: %s",
                    timeout,
                    ", ".join(repr(name) for _, name, _ in self.locks),
                )
            await asyncio.sleep(_LATE_POLL if self._is_overdue else _POLL)

    def _sweep(self) -> bool:
        """Release each lock that has no reference. Return whether any lock is still held."""
        leases = self._connection.leases
        for lock, _, lease in self.locks:
            if not leases.is_valid(lease):
                leases.forget(lease)
            elif not lock():
                self._connection.revoke(lease)
        self.locks = [each for each in self.locks if leases.is_kept(each[2])]
        return bool(self.locks)

    @staticmethod
    def _is_in_block(lock: Lock) -> bool:
        return isinstance(lock._inside, asyncio.Task) and not lock._inside.done()
