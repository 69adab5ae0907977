"""All watches of a client share one stream: see "Watch" in docs/internals/lock-protocol.md."""

import asyncio
import itertools
import math
import time
from collections import deque
from collections.abc import Iterator
from typing import TYPE_CHECKING

from ._base import next_change, now
from ._errors import Compacted, NotApplied, PawlError
from ._messages import RANGE, WATCH, Json, WatchEvent, WatchMessage

if TYPE_CHECKING:
    from ._connection import Connection, Loop

_BACKLOG_BYTES = 4 * 2**20  # A watch with this much unread data is paused until it has been read.
_EVENT_BYTES = 100  # What an event counts in addition to its key and value.
_REOPEN_DELAY = 0.05  # New watches are batched for this many seconds before the stream is reopened.
_REOPEN_DELAY_PER_WATCH = 0.0005  # In seconds. It bounds the share of time spent on reopening.
_ALL_WATCHES = -1  # The watch ID in a heartbeat.
_CATCH_UP_TIME = (
    1  # The minimum time in seconds for which a catch-up stream has frequent heartbeats.
)


def _is_rejection(end: WatchMessage) -> bool:
    """Return whether a watch was rejected.

    That also happens to a running watch, if its login has expired or its permission was revoked.
    """
    return end.created or end.cancel_reason.startswith("rpc error")


class Watch:
    """The changes to a key range after `position`, for one consumer.

    A watch is *running* once the current stream has created it. It has *caught up* when it has
    received all changes up to the revision at which it was created.
    """

    def __init__(self, connection: Connection, keys: Json, position: int = 0) -> None:
        self._connection, self._watches = connection, connection.watches
        self.keys, self.position = keys, position
        self.id = 0  # 0 while the watch is not part of the stream.
        self.created_at: int | None = None  # The revision at its creation, if it is running.
        self._changed = asyncio.Event()
        self._unread: list[WatchEvent] = []
        self._unread_bytes = 0
        self._end: WatchMessage | PawlError | None = None  # The message or error that has ended it.
        self._rejections = 0  # The number of rejections since it was last current.
        self._confirm()
        # The value of `_current_at` when it was removed from the stream.
        self._stale_since: float | None = None

    @property
    def is_running(self) -> bool:
        return self.created_at is not None

    @property
    def has_caught_up(self) -> bool:
        return self.created_at is not None and self.position >= self.created_at

    @property
    def stale_since(self) -> float | None:
        """The wall-clock time when the consumer was last current, or None. Thread-safe."""
        current_at, stale_since = self._current_at, self._stale_since
        if stale_since is not None:
            return stale_since
        is_idle = now() - self._confirmed_at > self._connection.idle_timeout
        return current_at if is_idle else None

    def _confirm(self) -> None:
        """Record that the watch is current. The wall clock may jump, so it is only reported."""
        self._current_at, self._confirmed_at = time.time(), now()

    async def check_access(self) -> None:
        """Read one key. That renews the login, or fails with a named error."""
        response = await self._connection.call(RANGE, {**self.keys, "limit": 1})
        # A watch that starts at a future revision would stop the heartbeats of the whole stream.
        self.position = min(self.position, response.header.revision)

    async def next(self) -> list[WatchEvent]:
        """Wait for whole revisions, and return all unread events, or none after `_skip_gap()`."""
        while not self._unread:
            self._connection.check()
            end, self._end = self._end, None
            if isinstance(end, PawlError):
                raise end
            elif end and _is_rejection(end):
                self._rejections += 1
                self._connection.warn("the server rejected a watch", end.cancel_reason)
                await self._connection.back_off(self._rejections)
                await self._connection.persist("failed to restart a watch", self.check_access)
            elif end:
                await self._skip_gap(end)
                break
            else:
                self._watches.add(self)
                if self.has_caught_up:
                    self._stale_since = None
                    self._rejections = 0
                await next_change(self._changed)
        return self._take_unread()

    def _take_unread(self) -> list[WatchEvent]:
        events, self._unread, self._unread_bytes = self._unread, [], 0
        return events

    def close(self, end: WatchMessage | PawlError | None = None) -> None:
        """Remove the watch from the stream. `next()` handles `end`, and adds the watch again."""
        self._end = end
        self.created_at = None
        if self._stale_since is None:
            self._stale_since = self._current_at
        self._watches.remove(self)
        self._changed.set()

    def receive(self, message: WatchMessage) -> None:
        events = message.events
        if message.canceled:
            self.close(message)
        elif message.created:
            self.created_at = message.header.revision
        elif not events and self.is_running:  # It is a heartbeat.
            self.position = max(self.position, message.header.revision)
        elif self._unread_bytes >= _BACKLOG_BYTES:
            self.close()
        elif events:
            sizes = [_EVENT_BYTES + len(each.kv.key) + len(each.kv.value) for each in events]
            self._unread += events
            self.position = events[-1].kv.mod_revision
            self._unread_bytes += sum(sizes)
        if self.has_caught_up:
            self._confirm()
        if self._unread or self._stale_since is not None:  # Otherwise `next()` has nothing to do.
            self._changed.set()

    async def _skip_gap(self, end: WatchMessage) -> None:
        """Recover from changes that are no longer available. Only a subclass can do so."""
        if end.compact_revision:
            raise Compacted(f"required revision {self.position + 1} has been compacted")
        raise NotApplied(
            f"the server cancelled the watch after revision {self.position}: {end.cancel_reason}"
        )


class Watches:
    """The shared watch stream. It is reopened to change its watches, as the JSON API requires.

    Frequent reopening must not starve the existing watches. If a stream is closed before they have
    caught up, the next one is therefore a *catch-up stream*: it has frequent heartbeats, and stays
    open until they have caught up.
    """

    def __init__(self, connection: Connection) -> None:
        self._connection, self._channel = connection, connection.new_channel()
        self._watches: dict[int, Watch] = {}
        self._ids = itertools.count(1)
        self._loop: Loop | None = None
        # The remaining fields describe the current stream.
        self._opened_at = 0.0
        self._uncreated: deque[int] = deque()  # The IDs that await "created", in request order.
        self._is_catch_up, self._has_caught_up = False, True
        self._outdated = asyncio.Event()  # The set of watches has changed since it was opened.
        self._may_end = asyncio.Event()  # It has served its watches, or has ended.
        connection.on_end.add(self._close_all)

    def add(self, watch: Watch) -> None:
        if not watch.id:
            watch.id = next(self._ids)
            self._watches[watch.id] = watch
            self._outdated.set()
            self._loop = self._loop or self._connection.start_loop("watch stream", self._run)

    def remove(self, watch: Watch) -> None:
        if self._watches.pop(watch.id, None):
            watch.id = 0
            self._outdated.set()
            is_empty = not self._uncreated and not any(self._running())
            if self._is_catch_up and is_empty:
                self._may_end.set()  # A stream without watches has no heartbeats.

    def _running(self) -> Iterator[Watch]:
        return (watch for watch in self._watches.values() if watch.is_running)

    def _close_all(self, error: PawlError | None = None) -> None:
        for watch in list(self._watches.values()):
            watch.close(error)

    async def _run(self) -> None:
        """Keep a stream open, reopening it as needed, as long as there are watches."""
        while self._watches:
            stream = self._connection.spawn(self._stream(self._begin()))
            stream.add_done_callback(self._on_stream_done)
            try:
                await self._may_end.wait()
                await asyncio.sleep(_REOPEN_DELAY)
                await asyncio.wait([stream], timeout=self._extra_lifetime())
                if not self._outdated.is_set():
                    await next_change(self._outdated, _CATCH_UP_TIME if self._is_catch_up else None)
            finally:
                stream.cancel()
            await asyncio.wait([stream])
            if not stream.cancelled():
                stream.result()  # An exception also crashes this loop, which is then restarted.
            await self._connection.back_off(self._channel.failures)
        self._loop, self._has_caught_up = None, True

    def _extra_lifetime(self) -> float:
        """Return how much longer a stream stays open, because reopening creates all watches again.

        A new view must not become stale while it waits for the next stream.
        """
        delay = len(self._watches) * _REOPEN_DELAY_PER_WATCH
        return min(delay, self._connection.idle_timeout / 3) - _REOPEN_DELAY

    def _begin(self) -> list[Json]:
        """Reset the state of the previous stream, and return the requests for the next one."""
        self._is_catch_up = not self._has_caught_up
        self._has_caught_up = False
        self._opened_at = now()
        self._uncreated = deque(self._watches)
        self._outdated.clear()
        self._may_end.clear()
        body = []
        for watch in self._watches.values():
            watch.created_at = None
            request = {**watch.keys, "watch_id": watch.id, "start_revision": watch.position + 1}
            body.append({"create_request": request})
        return body

    async def _stream(self, body: list[Json]) -> None:
        heartbeat = _REOPEN_DELAY if self._is_catch_up else math.inf
        error = await self._connection.stream(self._channel, WATCH, body, self._receive, heartbeat)
        self._close_all(error)

    def _on_stream_done(self, stream: object) -> None:
        self._may_end.set()
        self._outdated.set()

    def _receive(self, message: WatchMessage) -> None:
        # A rejection has no ID, but the messages with "created" arrive in request order.
        number = self._uncreated.popleft() if message.created else message.watch_id
        is_heartbeat = number == _ALL_WATCHES
        if is_heartbeat:
            for watch in list(self._running()):
                watch.receive(message)
        elif number in self._watches:
            self._watches[number].receive(message)

        if not self._has_caught_up and not self._uncreated:
            self._has_caught_up = self._has_served(message, is_heartbeat)
            if self._has_caught_up or not self._is_catch_up:
                self._may_end.set()

    def _has_served(self, message: WatchMessage, is_heartbeat: bool) -> bool:
        """Return whether, with this message, the running watches have made enough progress."""
        if message.events:  # A long backlog must not starve the new watches either.
            return now() > self._opened_at + _CATCH_UP_TIME
        if is_heartbeat:
            return all(watch.has_caught_up for watch in self._running())
        return not any(self._running())
