"""Locks and leaderships: managing the lease, waiting for the grant, and detecting a loss."""

import asyncio
import getpass
import math
import os
import random
import socket
import threading
from collections.abc import Generator
from typing import Any

from ._base import log, next_change, now
from ._connection import Connection, is_transient
from ._errors import ClusterIdMismatch, Fenced, LockLost, NotAcquired, PawlError
from ._http import name_of
from ._keys import Writer, fence_of
from ._leases import Lease, check_ttl
from ._messages import ACQUIRE, PUT, Json, Method, Response
from ._types import Data, to_bytes, to_text

_POSITION_LOST = ("LEASE_NOT_FOUND", "LOCK_LOST")
# The prefix of the values that pawl writes for a lock mode or a broken lock.
_RESERVED = "pawl-lock: "


def default_owner() -> str:
    try:
        user = getpass.getuser()
    except KeyError, OSError:  # A container may run with a user that has no name.
        user = "unknown"
    return f"{user}@{socket.gethostname()}, pid {os.getpid()}"


class Lock(Writer):
    """A lock, as returned by `Client.lock()`. Its writes are applied only while it is held.

    `async with` acquires and releases the lock. If the lock is lost, the task inside the block is
    cancelled, and the block raises `LockLost`. `await` only acquires the lock, and cancels nothing.

    Raises:
        NotAcquired: The lock was not free within its timeout, or `release()` cancelled the wait.
        Unavailable: The timeout has passed while no member served the request.
        NotApplied: The request was rejected (e.g. `Denied`, `Unsupported` or `ClusterIdMismatch`).
        LockLost: The lock was lost before the end of the block.
        RuntimeError: The object was used for another block, or for a wait that has failed.
    """

    name: str
    key: str
    """The key of this holder in the queue of the lock."""
    token: int
    """The fencing token. It is higher for each new holder."""
    holder_token: int
    """The token of the oldest holder at the grant. For an exclusive lock it equals `token`."""

    def __init__(
        self,
        connection: Connection,
        name: Data,
        mode: Json,
        ttl: float,
        timeout: float | None,
        delay: float,
    ) -> None:
        check_ttl(ttl, delay)
        if timeout is not None and not timeout >= 0:
            raise ValueError(f"timeout must not be negative: got {timeout}")
        super().__init__(connection)
        self.name = to_text(name)
        # These are set when the lock is granted.
        self.key, self.token, self.holder_token = "", 0, 0
        self._request = {"name": to_bytes(name), **mode}
        self._ttl, self._timeout, self._delay = ttl, timeout, delay
        self._loop: asyncio.AbstractEventLoop | None = None  # None until the wait begins.
        self._lease: Lease | None = None
        self._changed = asyncio.Event()
        self._revocation: asyncio.Task[None] | None = None
        # The first item records how the lock ended: a LockLost for a loss, or None for a release.
        # This is a list because any thread may detect the end, and append() is atomic.
        self._ends: list[LockLost | None] = []
        self._ended = asyncio.Event()
        self._expiry = self._lost(f"the lease could not be renewed within its TTL ({ttl:g} s)")
        self._unconfirmed = self._lost(
            "timed out confirming that the lock key still exists "
            f"(after {ttl + connection.idle_timeout:g} s)"
        )
        # `Client.close()` asks the holder to stop with this error, but keeps renewing the lease.
        self._closed = self._lost("the client is closed")
        self._inside: asyncio.Task[Any] | threading.Thread | None = None  # Who is in its block.
        self._was_entered = False
        self._earlier_cancels = 0  # That task's cancellation count before the block.
        self._has_cancelled = False  # A loss has cancelled that task.

    @property
    def is_held(self) -> bool:
        """Whether the lock is held, as far as this process knows. Once false, it stays false."""
        if self._connection.process.is_forked:
            return False
        self._detect_loss()
        return bool(self.token) and not self._ends

    @property
    def loss(self) -> LockLost | None:
        """The reason why the lock was lost. None while it is held, and after a release."""
        self._detect_loss()
        return self._ends[0] if self._ends else None

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until the lock is lost or released. Return False if `timeout` passes first."""
        if not self._ended.is_set():
            await next_change(self._ended, timeout)
        return not self.is_held

    async def proclaim(self, value: Data) -> None:
        """Change the leader's value with a fenced write. The token does not change.

        Raises:
            NotApplied: Nothing was written (e.g. `Fenced`, `Denied` or `Unavailable`).
            MaybeApplied: It is unknown whether the write was applied.
            ResultLost: The write was applied, but its response is lost.
            ValueError: This is not a leadership, or the value begins with "pawl-lock: ".
        """
        if "campaign" not in self._request or to_text(value).startswith(_RESERVED):
            raise ValueError(
                "only an election leader can proclaim a value, "
                f"and the value must not begin with {_RESERVED!r}"
            )
        body = {"key": to_bytes(self.key), "value": to_bytes(value), "ignore_lease": True}
        await self._write(PUT, body)

    async def release(self) -> None:
        """Release the lock. This is idempotent, is safe after a loss, and never fails.

        If no member responds, a warning is logged, and the lock expires after its TTL.
        """
        self._start_release()
        if self._revocation and self.loss in (None, self._closed):
            await asyncio.wait([self._revocation], timeout=self._connection.timeout)

    def __await__(self) -> Generator[Any, None, Lock]:
        return self._acquire().__await__()

    async def __aenter__(self) -> Lock:
        self._enter_once()
        await self._acquire()
        if not self.is_held:
            await self.release()
            raise self.loss or Fenced(f"lock {self.name!r} was released")
        self._inside = task = asyncio.current_task()
        if task:
            self._earlier_cancels = task.cancelling()
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        task, self._inside = self._inside, None
        is_own_cancel = self._has_cancelled
        if isinstance(task, asyncio.Task) and is_own_cancel:
            is_own_cancel = task.uncancel() <= self._earlier_cancels
        await self.release()
        is_cancel = isinstance(error, asyncio.CancelledError)
        follows_from_loss = isinstance(error, Fenced) or (is_cancel and is_own_cancel)
        if self.loss and (not error or follows_from_loss):
            raise self.loss from error

    def __repr__(self) -> str:
        return f"<Lock {self.name!r}, token {self.token}, {'' if self.is_held else 'not '}held>"

    def _enter_once(self) -> None:
        """Reject a second `with` block on this object, because it would run without exclusion."""
        if self._was_entered:
            raise RuntimeError(
                f"lock {self.name!r} cannot be reused; call lock() for each 'with' block"
            )
        self._was_entered = True

    # ---- waiting

    async def _acquire(self) -> Lock:
        if self.token:
            return self
        if self._loop:
            raise RuntimeError(
                f"this request for lock {self.name!r} was already awaited; call lock() again"
            )
        self._loop = asyncio.get_running_loop()
        self._connection.locks.add(self)
        deadline = now() + (math.inf if self._timeout is None else self._timeout)
        try:
            while not self.token:
                try:
                    await self._enqueue_and_wait(deadline)
                except PawlError as error:
                    if name_of(error) in _POSITION_LOST:
                        self._drop_lease()
                    elif not is_transient(error) or now() >= deadline:
                        raise
                    else:
                        self._connection.warn(f"still waiting for lock {self.name!r}", error)
                        await next_change(self._changed, min(random.random(), deadline - now()))
                if not self.token and now() >= deadline:
                    raise NotAcquired(
                        f"timed out after {self._timeout:g} s waiting for lock {self.name!r}"
                    )
        except BaseException:
            await self.release()
            raise
        return self

    async def _enqueue_and_wait(self, deadline: float) -> None:
        """Join the queue, and wait until the grant, the deadline, or the loss of the lock key."""
        connection, check = self._connection, self._check_wanted
        check()
        lease = self._lease or await connection.leases.grant(self._ttl, self._delay, self._notify)
        self._lease = lease
        wait_mode = "try_only" if self._timeout == 0 else "queue_only"
        request = {**self._request, "lease": str(lease.id), wait_mode: True}
        response = await connection.call(ACQUIRE, request, check=check)
        if lease.token and lease.token != response.token:
            # The key was deleted, and a copy of this process may own the lease and its new key.
            # So the lease is not revoked, and the request starts again with another one.
            self._lease = None
            connection.leases.forget(lease)
            return
        if not response.token:
            raise NotAcquired(f"lock {self.name!r} is already held")
        connection.leases.track_key(lease, response)
        while not lease.end:
            check()
            # While no reports arrive, only another Acquire can show a grant.
            if connection.leases.confirmation_left(lease) <= self._ttl / 3:
                return
            # After a pause or an outage, a grant may be outdated, so wait for a renewal first.
            if lease.is_granted and lease.time_left() > self._ttl / 3:
                self.key, self.holder_token = to_text(response.key), lease.holder_token
                self._fence = fence_of(self.key, lease.token)
                self.token = lease.token
                return
            if lease.error:
                raise lease.error
            time_for_renewal = connection.timeout if lease.is_granted else 0
            left = deadline + time_for_renewal - now()
            if left <= 0:
                return
            await next_change(self._changed, left)
        self._drop_lease()

    def _check_wanted(self) -> None:
        self._connection.check()
        if self._ends:
            raise NotAcquired(f"the request for lock {self.name!r} was cancelled")

    # ---- the lease

    def _notify(self) -> None:
        self._changed.set()
        self._detect_loss()
        # A holder that was asked to stop can still lose its lock.
        lease, connection = self._lease, self._connection
        if connection.end and self.token and lease and not connection.leases.is_valid(lease):
            self._stop_renewing(lease)

    def _stop_renewing(self, lease: Lease) -> None:
        self._connection.leases.forget(lease)
        self._connection.closing.remove(self)

    def _drop_lease(self) -> None:
        lease, self._lease = self._lease, None
        if not lease:
            return
        leases = self._connection.leases
        is_release = not self.loss or (self.loss is self._closed and leases.is_valid(lease))
        if self._delay and not is_release:
            # The lock-delay exists for this case, so the lease must be left to expire.
            leases.forget(lease)
        else:
            self._revocation = self._connection.revoke(lease)

    # ---- release and loss

    def _start_release(self) -> None:
        self._changed.set()
        self._end_hold()
        self._connection.closing.remove(self)
        self._drop_lease()

    def _stop(self) -> None:
        """Ask the holder to stop, or end a wait."""
        if self.token:
            self._notify()
        else:
            self._start_release()

    def _end_hold(self) -> None:
        """Make `is_held` false, but keep the lease, so that no other client gets the lock yet."""
        self._detect_loss()
        self._end(None)

    def _lost(self, reason: str) -> LockLost:
        return LockLost(f"lock {self.name!r} was lost: {reason}")

    def _report_after_loss(self, error: Exception) -> None:
        """Log the error of a deposed leader. Another store may have rejected its token."""
        if not isinstance(error, PawlError):
            log.warning(
                "the leader task for %r failed after leadership ended", self.name, exc_info=error
            )

    def _detect_loss(self) -> None:
        """Mark a held lock as lost if there is any sign of a loss. Thread-safe."""
        if not self.token:
            return
        lease = self._lease  # The event loop may drop it meanwhile.
        if not lease or self._ends:
            return
        if lease.time_left() <= 0:
            self._end(self._expiry)
        elif lease.end or isinstance(self._connection.end, ClusterIdMismatch):
            self._end(self._lost(str(lease.end or self._connection.end)))
        elif self._connection.leases.confirmation_left(lease) <= 0:
            self._end(self._unconfirmed)
        elif self._connection.end:
            self._end(self._closed)

    def _end(self, loss: LockLost | None) -> None:
        if not self._ends:
            self._ends.append(loss)
            if self._loop and not self._loop.is_closed():
                # The task is suspended during a callback, so it is cancelled inside the block.
                self._loop.call_soon_threadsafe(self._handle_end)

    def _handle_end(self) -> None:
        if self._lease and self.loss not in (None, self._closed):
            self._stop_renewing(self._lease)
        self._ended.set()
        if self.loss and isinstance(self._inside, asyncio.Task) and not self._has_cancelled:
            self._has_cancelled = True
            self._inside.cancel()

    # ---- fenced writes

    def _check(self) -> None:
        if not self.is_held:
            raise Fenced(str(self.loss or f"lock {self.name!r} is not held"))

    async def _write[R: Response](self, method: Method[R], body: Json) -> R:
        try:
            return await super()._write(method, body)
        except PawlError as error:
            if name_of(error) == "FENCED":
                self._end(self._lost(str(error)))
            raise
