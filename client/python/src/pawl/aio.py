"""pawl for asyncio. The blocking interface in `pawl` has the same names, and runs this code.

async with pawl.aio.connect() as client, client.lock("report") as lock:
    while True:  # A loss of the lock cancels this loop.
        await lock.put("reports/today", await next_part())
"""

import asyncio
import operator
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Sequence
from contextlib import aclosing, closing, suppress
from datetime import UTC, datetime
from typing import Any

from . import _keys, _settings
from . import _types as types
from ._base import log
from ._connection import Connection, Listener, Loop
from ._errors import ClusterIdMismatch, PawlError
from ._keys import Writer
from ._lock import Lock, default_owner
from ._messages import HISTORY, INSPECT, LEADER, Json, WatchEvent
from ._observer import Observer
from ._registration import Registration
from ._settings import Path
from ._snapshot import Pairs, Snapshot
from ._types import Change, Data, Event, KeyValue, LockKey, to_bytes, to_text
from ._watches import Watch

__all__ = ["Client", "Lock", "Registration", "View", "Writer", "connect"]

_PERMITS_MAX = 1_000_000  # The limit of a member.


def connect(
    endpoints: str | Sequence[str] | None = None,
    *,
    timeout: float = 5,
    ca: Path | None = None,
    cert: Path | None = None,
    key: Path | None = None,
    user: str | None = None,
    password: str | None = None,
) -> Client:
    """Return a client for `async with`. The options are those of `pawl.connect()`.

    Raises:
        ValueError: An option is invalid, or a TLS file cannot be loaded.
    """
    return Client(Connection(_settings.resolve(endpoints, timeout, ca, cert, key, user, password)))


class Client(Writer):
    """A client, from `connect()`. All tasks of one event loop may share it.

    Each call that sends a request raises `NotApplied` after `close()`, and in any other process or
    event loop than that of the client's first call. A key or value that is neither str nor bytes
    raises `TypeError`.
    """

    async def get(self, key: Data) -> KeyValue | None:
        """Return `key` with its value, or None if it does not exist.

        Raises:
            NotApplied: The read failed (e.g. `Unavailable`, `Denied` or `ClusterIdMismatch`).
        """
        return await self._get(key)

    async def get_prefix(self, prefix: Data) -> Snapshot:
        """Return all keys that begin with `prefix`, at one revision.

        Raises:
            NotApplied: The read failed (e.g. `Unavailable`, `Denied` or `ClusterIdMismatch`).
        """
        return Snapshot(*await _keys.read(self._connection, types.prefix_range(prefix)))

    async def get_pages(self, prefix: Data) -> AsyncGenerator[Snapshot]:
        """Yield the keys that begin with `prefix` in sorted pages, all at one revision.

        A page is read only when the loop asks for it. There is at least one, which may be empty.

        Raises:
            Compacted: The revision was compacted before the last page was read.
            NotApplied: A read failed (e.g. `Unavailable`, `Denied` or `ClusterIdMismatch`).
        """
        async with aclosing(
            _keys.read_pages(self._connection, types.prefix_range(prefix))
        ) as pages:
            async for pairs, revision in pages:
                yield Snapshot(Pairs.of(pairs), revision)

    async def history(self, key: Data) -> list[Change]:
        """Return the changes of `key` that are not compacted, the newest first.

        Raises:
            Unsupported: The server is not pawl.
            NotApplied: The read failed for another reason (e.g. `Unavailable` or `Denied`).
        """
        request: Json = {"key": to_bytes(key), "limit": 100}
        changes: list[Change] = []
        while True:
            page = await _keys.read_page(self._connection, HISTORY, request)
            changes += map(types.to_change, page.changes)
            if not page.more:
                return changes
            request["before"] = changes[-1].revision

    def lock(
        self,
        name: Data,
        *,
        ttl: float = 10,
        timeout: float | None = None,
        delay: float = 0,
        shared: bool = False,
        permits: int | None = None,
        owner: Data | None = None,
    ) -> Lock:
        """Return a lock for `async with` or `await`. See `pawl.Client.lock()` for the options.

        Raises:
            ValueError: `ttl`, `timeout`, `delay` or `permits` is out of range.
                See `Lock` for errors raised while waiting.
        """
        if permits is not None and (shared or not 1 <= permits <= _PERMITS_MAX):
            raise ValueError(f"permits must be from 1 to {_PERMITS_MAX}, and excludes shared")
        value = to_bytes(default_owner() if owner is None else owner)
        mode = {"shared": bool(shared), "permits": operator.index(permits or 0), "value": value}
        return Lock(self._connection, name, mode, ttl, timeout, delay)

    def try_lock(
        self,
        name: Data,
        *,
        ttl: float = 10,
        delay: float = 0,
        shared: bool = False,
        permits: int | None = None,
        owner: Data | None = None,
    ) -> Lock:
        """Like `lock()`, but `NotAcquired` is raised immediately if the lock is not free.

        Raises:
            ValueError: `ttl`, `timeout`, `delay` or `permits` is out of range.
                See `Lock` for errors raised while waiting.
        """
        return self.lock(
            name, ttl=ttl, timeout=0, delay=delay, shared=shared, permits=permits, owner=owner
        )

    def fenced(self, key: Data, token: int) -> Writer:
        """Return a writer that is fenced by another holder's lock. See `pawl.Client.fenced()`.

        Raises:
            ValueError: `key` is empty, or `token` is not a positive 64-bit number.
            TypeError: `token` is not an integer.
        """
        token = operator.index(token)
        if not to_bytes(key) or not 0 < token < 2**63:
            raise ValueError(f"a fence needs a lock key and a positive token: got {key!r}, {token}")
        return Writer(self._connection, _keys.fence_of(key, token))

    async def queue(self, name: Data) -> list[LockKey]:
        """Return the holders of a lock, and then its waiters.

        Raises:
            Unsupported: The server is not pawl.
            NotApplied: The read failed for another reason (e.g. `Unavailable` or `Denied`).
        """
        return await self._inspect(name, 0)

    async def holder(self, name: Data) -> LockKey | None:
        """Return the oldest holder of a lock, or None if the lock is free.

        Raises:
            Unsupported: The server is not pawl.
            NotApplied: The read failed for another reason (e.g. `Unavailable` or `Denied`).
        """
        keys = await self._inspect(name, 1)
        return keys[0] if keys else None

    async def lead[T](
        self,
        name: Data,
        value: Data,
        function: Callable[[Lock], Awaitable[T]],
        *,
        ttl: float = 10,
        delay: float = 0,
    ) -> T:
        """Run `function(lock)` whenever this process leads the election `name`.

        Other clients see `value` as the leader's value. If the leadership is lost, the function is
        cancelled, and the next campaign begins once it has exited. If the function returns or
        raises while the process is the leader, or if this call is cancelled, the process resigns,
        and the result or exception is passed on to the caller.

        Raises:
            NotApplied: A campaign was rejected (e.g. `Denied`, `Unsupported` or
                `ClusterIdMismatch`).
            ValueError: `ttl` or `delay` is out of range.
            Exception: Whatever `function` raised while the process was the leader.
        """
        while True:
            lock = self._candidate(name, value, ttl, delay)
            try:
                async with lock:
                    return await function(lock)
            except Exception as error:
                if not lock.loss:
                    raise
                lock._report_after_loss(error)

    async def leader(self, name: Data) -> KeyValue | None:
        """Return the key and value of the leader of an election, or None if it has none.

        Raises:
            Unsupported: The server is not pawl.
            NotApplied: The read failed for another reason (e.g. `Unavailable` or `Denied`).
        """
        response = await self._connection.call(LEADER, {"name": to_bytes(name)})
        return types.to_key_value(response.kv) if response.kv else None

    async def observe(self, name: Data) -> AsyncGenerator[KeyValue | None]:
        """Yield the current leader of an election and then each new one, or None for no leader.

        Raises:
            NotApplied: The client is closed, or a read was rejected (e.g. `Denied` or
                `ClusterIdMismatch`). An outage does not raise.
        """
        with closing(Observer(self._connection, name)) as observer:
            async with aclosing(observer.leaders()) as leaders:
                last = await anext(leaders)
                while True:
                    yield types.to_key_value(last) if last else None
                    while (leader := await anext(leaders)) == last:
                        pass
                    last = leader

    async def changes(self, prefix: Data, after: int) -> AsyncGenerator[Event]:
        """Yield each change under `prefix` after the revision `after`.

        Raises:
            Compacted: The next change has been compacted.
            NotApplied: The client is closed, or a read was rejected (e.g. `Denied` or
                `ClusterIdMismatch`). An outage does not raise.
        """
        async with aclosing(self._batches(prefix, after)) as batches:
            async for batch in batches:
                for event in batch:
                    await self._connection.take_turns()
                    yield types.to_event(event)

    def register(self, key: Data, value: Data, *, ttl: float = 10) -> Registration:
        """Return an ephemeral key that lasts as long as this process, for `async with` or `await`.

        Raises:
            ValueError: `ttl` is out of range. See `Registration` for errors of the put.
        """
        return Registration(self._connection, key, value, ttl)

    def on_connection(self, listener: Listener) -> None:
        """Call `listener` with False when the cluster is unreachable, and True when it is back."""
        self._connection.reachable.listen(listener)

    def view(self, prefix: Data) -> View:
        """Return a view of the keys that begin with `prefix`, for `async with` or `await`."""
        return View(self._connection, prefix)

    async def close(self) -> None:
        """Ask the lock holders to stop, and close the client. See `pawl.Client.close()`.

        If the event loop ends while a lock is still held, the lock expires after its TTL.
        """
        if self._connection.process.is_forked:
            return
        self._connection.closing.start()
        if not self._connection.is_in_block(asyncio.current_task()):
            await self._connection.closing.wait()

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    async def _batches(self, prefix: Data, after: int) -> AsyncGenerator[list[WatchEvent]]:
        """Yield the changes in lists, so that the blocking client seldom switches threads."""
        position = max(operator.index(after), 0)
        with closing(Watch(self._connection, types.prefix_range(prefix), position)) as watch:
            await self._connection.persist("failed to start a watch", watch.check_access)
            while True:  # The check may have lowered the position.
                yield [event for event in await watch.next() if event.kv.mod_revision > after]

    def _candidate(self, name: Data, value: Data, ttl: float, delay: float) -> Lock:
        mode = {"campaign": True, "value": to_bytes(value)}
        return Lock(self._connection, name, mode, ttl, None, delay)

    async def _inspect(self, name: Data, limit: int) -> list[LockKey]:
        body = {"name": to_bytes(name), "limit": limit}
        response = await self._connection.call(INSPECT, body)
        return [LockKey(key.token, to_text(key.owner), key.holds) for key in response.keys]


class View:
    """A local copy of the keys under a prefix, kept up to date. See `Client.view()`.

    `async for` yields the current snapshot, and then the latest one after each change, until the
    view is closed. While no member responds, the view keeps its last snapshot.

    Raises:
        NotApplied: The first read failed (e.g. `Unavailable` or `Denied`). `async for` has
            the errors of `wait()`.
    """

    error: PawlError | None
    """Why the view has failed permanently. None while it is updated, and after a close."""

    def __init__(self, connection: Connection, prefix: Data) -> None:
        self._connection, self._prefix = connection, prefix
        self._mirror = _keys.Mirror(connection, types.prefix_range(prefix))
        self._snapshot: Snapshot | None = None
        self._loop: Loop | None = None
        self._changed = asyncio.Event()
        self._is_closed = False
        self.error = None

    @property
    def snapshot(self) -> Snapshot:
        """The newest snapshot. It remains available after the view has ended.

        Raises:
            NotApplied: The view belongs to the parent of this forked process.
            RuntimeError: The view is not open yet.
        """
        self._connection.process.claim()
        if self._snapshot is None:
            raise RuntimeError("the view is not open: use 'async with' or 'await'")
        return self._snapshot

    @property
    def is_current(self) -> bool:
        """Whether a member is keeping the snapshot up to date.

        Raises:
            NotApplied: The view belongs to the parent of this forked process.
        """
        return self.stale_since is None

    @property
    def stale_since(self) -> datetime | None:
        """When the view was last known to be current, or None if it is current now.

        Raises:
            NotApplied: The view belongs to the parent of this forked process.
        """
        self._connection.process.claim()
        since = self._mirror.stale_since
        return None if since is None else datetime.fromtimestamp(since, UTC)

    async def wait(self, after: int, timeout: float | None = None) -> Snapshot | None:
        """Return a snapshot whose revision is above `after`, as soon as there is one.

        Return None if `timeout` passes first, or if the view is closed.

        Raises:
            NotApplied: The view has failed permanently (e.g. `Denied` or `ClusterIdMismatch`).
            RuntimeError: The view is not open yet.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                while self.snapshot.revision <= after and not self._is_closed:
                    await self._changed.wait()
        if self.error:
            raise self.error.with_traceback(None)
        return self.snapshot if self.snapshot.revision > after else None

    async def close(self) -> None:
        """Stop updating the view."""
        self._end()
        if self._loop:
            await asyncio.wait([self._loop.task])

    async def __aiter__(self) -> AsyncGenerator[Snapshot]:
        revision = -1
        while (snapshot := await self.wait(revision)) is not None:
            revision = snapshot.revision
            yield snapshot

    def __await__(self) -> Generator[Any, None, View]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> View:
        if self._snapshot is None:
            await self._mirror.read()
            self._connection.check()
            self._snapshot = Snapshot(self._mirror.pairs, self._mirror.revision)
            self._loop = self._connection.start_loop("view updates", self._follow)
            self._connection.on_end.add(self._end)
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    async def _follow(self) -> None:
        try:
            while True:
                await self._mirror.advance()
                self._snapshot = Snapshot(self._mirror.pairs, self._mirror.revision)
                self._changed.set()  # Wake the current waiters, but not later ones.
                self._changed.clear()
        except PawlError as error:
            if not self._connection.end:
                self.error = error
                log.error("the view of %r has stopped: %s", self._prefix, error)
            self._end()
        finally:
            self._mirror.read_again()  # This matters only after the loop has crashed.

    def _end(self) -> None:
        if not self._is_closed and isinstance(self._connection.end, ClusterIdMismatch):
            self.error = self._connection.end
        self._is_closed = True
        self._mirror.close()
        self._connection.on_end.discard(self._end)
        self._changed.set()
        if self._loop:
            self._loop.stop()
