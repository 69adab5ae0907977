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
from ._types import Json, revision_of

if TYPE_CHECKING:
    from ._connection import Connection, Loop

_BACKLOG = 100  # A watch with this many unread revisions is paused until they have been read.
_REOPEN_DELAY = 0.05  # New watches are batched for this many seconds before the stream is reopened.
_ALL_WATCHES = -1  # The watch ID in a heartbeat.
_CATCH_UP_TIME = (
    1  # The minimum time in seconds for which a catch-up stream has frequent heartbeats.
)


def _is_rejection(end: Json) -> bool:
    """Return whether a watch was rejected.

    That also happens to a running watch, if its login has expired or its permission was revoked.
    """
    return bool(end.get("created")) or end.get("cancel_reason", "").startswith("rpc error")


class Watch:
    """The changes to a key range after `position`, for one consumer.

    A watch is *running* once the current stream has created it. It has *caught up* when it has
    received all changes up to the revision at which it was created.
    """

    def __init__(self, connection: "Connection", keys: Json, position: int = 0) -> None:
        self._connection, self._watches = connection, connection.watches
        self.keys, self.position = keys, position
        self.id = 0  # 0 while the watch is not part of the stream.
        self.created_at: int | None = None  # The revision at its creation, if it is running.
        self.changed = asyncio.Event()
        self._unread: deque[list[Json]] = deque()
        self._end: Json | PawlError | None = None  # The message or error that has ended it.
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
        response = await self._connection.call("kv/range", {**self.keys, "limit": 1})
        # A watch that starts at a future revision would stop the heartbeats of the whole stream.
        self.position = min(self.position, revision_of(response))

    async def next(self) -> list[Json]:
        """Return the events of the next revision."""
        while not self._unread:
            self._connection.check()
            end, self._end = self._end, None
            if isinstance(end, PawlError):
                raise end
            elif end and _is_rejection(end):
                self._rejections += 1
                self._connection.warn("the server rejected a watch", end.get("cancel_reason"))
                await self._connection.back_off(self._rejections)
                await self._connection.persist("failed to restart a watch", self.check_access)
            elif end:
                await self._skip_gap(end)
            else:
                self._watches.add(self)
                if self.has_caught_up:
                    self._stale_since = None
                    self._rejections = 0
                await next_change(self.changed)
        return self._unread.popleft()

    def close(self, end: Json | PawlError | None = None) -> None:
        """Remove the watch from the stream. `next()` handles `end`, and adds the watch again."""
        self._end = end
        self.created_at = None
        if self._stale_since is None:
            self._stale_since = self._current_at
        self._watches.remove(self)
        self.changed.set()

    def receive(self, message: Json) -> None:
        events = message.get("events", ())
        if message.get("canceled"):
            self.close(message)
        elif message.get("created"):
            self.created_at = revision_of(message)
        elif not events and self.is_running:  # It is a heartbeat.
            self.position = max(self.position, revision_of(message))
        elif len(self._unread) >= _BACKLOG:
            self.close()
        else:
            for revision, group in itertools.groupby(events, lambda one: one["kv"]["mod_revision"]):
                self._unread.append(list(group))
                self.position = int(revision)
        if self.has_caught_up:
            self._confirm()
        self.changed.set()

    async def _skip_gap(self, end: Json) -> None:
        """Recover from changes that are no longer available. Only a subclass can do so."""
        if "compact_revision" in end:
            raise Compacted(f"required revision {self.position + 1} has been compacted")
        raise NotApplied(
            f"the server cancelled the watch after revision {self.position}: "
            f"{end.get('cancel_reason')}"
        )


class Watches:
    """The shared watch stream. It is reopened to change its watches, as the JSON API requires.

    Frequent reopening must not starve the existing watches. If a stream is closed before they have
    caught up, the next one is therefore a *catch-up stream*: it has frequent heartbeats, and stays
    open until they have caught up.
    """

    def __init__(self, connection: "Connection") -> None:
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
                if not self._outdated.is_set():
                    await next_change(self._outdated, _CATCH_UP_TIME if self._is_catch_up else None)
            finally:
                stream.cancel()
            await asyncio.wait([stream])
            if not stream.cancelled():
                stream.result()  # An exception also crashes this loop, which is then restarted.
            await self._connection.back_off(self._channel.failures)
        self._loop, self._has_caught_up = None, True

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
        error = await self._connection.stream(
            self._channel, "watch", body, self._receive, heartbeat
        )
        self._close_all(error)

    def _on_stream_done(self, stream: object) -> None:
        self._may_end.set()
        self._outdated.set()

    def _receive(self, message: Json) -> None:
        if message.get("created"):
            # A rejection has no ID, but these messages arrive in request order.
            number = self._uncreated.popleft()
        else:
            number = int(message.get("watch_id", 0))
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

    def _has_served(self, message: Json, is_heartbeat: bool) -> bool:
        """Return whether, with this message, the running watches have made enough progress."""
        if "events" in message:  # A long backlog must not starve the new watches either.
            return now() > self._opened_at + _CATCH_UP_TIME
        if is_heartbeat:
            return all(watch.has_caught_up for watch in self._running())
        return not any(self._running())
