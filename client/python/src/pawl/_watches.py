"""All watches of a client share one stream: see "Watch" in docs/lock-protocol.md."""

import asyncio
import itertools
import math
import time
from collections import deque
from typing import TYPE_CHECKING

from ._base import next_change
from ._errors import Compacted, NotApplied, PawlError
from ._types import Json, revision_of

if TYPE_CHECKING:
    from ._connection import Connection

_BACKLOG = 100  # The unread revisions at which a watch leaves the stream, until they are read.
_REOPEN_PAUSE = 0.05


class Watch:
    """The changes of a range of keys after `position`, for one consumer."""

    def __init__(self, connection: "Connection", keys: Json, position: int = 0) -> None:
        self._connection, self._watches = connection, connection.watches
        self.keys, self.position = keys, position
        self.id = 0  # It is 0 while the watch is not in the stream.
        self.created_at = math.inf  # The revision at which the present stream has created it.
        self.changed = asyncio.Event()
        self._unread: deque[list[Json]] = deque()
        self._end: Json | PawlError | None = None
        self._refusals = 0
        self._read_at, self._stale_since = time.time(), 0.0

    @property
    def stale_since(self) -> float:
        """The time of day at which the consumer was last current, or 0. Any thread may ask."""
        last = max(self._read_at, self._watches.message_at)
        return self._stale_since or (last if time.time() - last > self._connection.silence else 0)

    async def probe(self) -> None:
        """Read one key. That renews the login, or fails with a named error."""
        response = await self._connection.call("kv/range", {**self.keys, "limit": 1})
        # A watch that begins in the future would stop the heartbeats of the whole stream.
        self.position = min(self.position, revision_of(response))

    async def next(self) -> list[Json]:
        """Return the events of the next revision."""
        while not self._unread:
            self._connection.check()
            end, self._end = self._end, None
            if isinstance(end, PawlError):
                raise end
            elif end and end.get("created"):
                self._refusals += 1
                self._connection.warn("a watch is refused", end.get("cancel_reason"))
                await self._connection.back_off(self._refusals)
                await self._connection.persist("a watch is refused", self.probe)
            elif end:
                await self._skip_gap(end)
            else:
                self._watches.add(self)
                if self.position >= self.created_at:
                    self._stale_since = self._refusals = 0
                await next_change(self.changed)
        return self._unread.popleft()

    def close(self, end: Json | PawlError | None = None) -> None:
        """Leave the stream. `next()` acts on `end`, and enters the stream again."""
        self._end, self.created_at = end, math.inf
        self._stale_since = self._stale_since or max(self._read_at, self._watches.message_at)
        self._watches.remove(self)
        self.changed.set()

    def receive(self, message: Json) -> None:
        events = message.get("events", ())
        if message.get("canceled"):
            self.close(message)
        elif message.get("created"):
            self.created_at = revision_of(message)
        elif not events and self.created_at < math.inf:
            self.position = max(self.position, revision_of(message))
        elif len(self._unread) >= _BACKLOG:
            self.close()
        else:
            for revision, group in itertools.groupby(events, lambda one: one["kv"]["mod_revision"]):
                self.position = int(revision)
                self._unread.append(list(group))
        self.changed.set()

    async def _skip_gap(self, end: Json) -> None:
        if "compact_revision" in end:
            raise Compacted(f"the changes after revision {self.position} are compacted")
        raise NotApplied(f"the changes end at revision {self.position}: {end.get('cancel_reason')}")


class Watches:
    """The JSON API cannot change the watches of an open stream, so a change reopens it."""

    def __init__(self, connection: "Connection") -> None:
        self.message_at = 0.0  # The time of day of the last message.
        self._connection, self._channel = connection, connection.new_channel()
        self._watches: dict[int, Watch] = {}
        self._ids = itertools.count(1)
        self._uncreated: deque[int] = deque()
        self._outdated, self._settled = asyncio.Event(), asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        connection.on_end.add(self._close_all)

    def add(self, watch: Watch) -> None:
        if not watch.id:
            watch.id = next(self._ids)
            self._watches[watch.id] = watch
            self._outdated.set()
            self._task = self._task or self._connection.spawn(self._run())

    def remove(self, watch: Watch) -> None:
        if self._watches.pop(watch.id, None):
            watch.id = 0
            self._outdated.set()

    def _close_all(self, error: PawlError | None = None) -> None:
        for watch in list(self._watches.values()):
            watch.close(error)

    async def _run(self) -> None:
        while self._watches:
            self._outdated.clear()
            self._uncreated, body = deque(self._watches), []
            for watch in self._watches.values():
                watch.created_at = math.inf
                request = {**watch.keys, "watch_id": watch.id, "start_revision": watch.position + 1}
                body.append({"create_request": request})
            stream = self._connection.spawn(self._stream(body))
            await next_change(self._settled)  # Constant changes must not starve a slow stream.
            await asyncio.sleep(_REOPEN_PAUSE)
            await self._outdated.wait()
            stream.cancel()
            await asyncio.wait([stream])
            await self._connection.back_off(self._channel.failures)
        self._task = None

    async def _stream(self, body: list[Json]) -> None:
        self._close_all(await self._connection.stream(self._channel, "watch", body, self._receive))
        self._settled.set()

    def _receive(self, message: Json) -> None:
        self.message_at = time.time()
        ids = [int(message.get("watch_id", 0))]
        if message.get("created"):  # A refusal has no id.
            ids = [self._uncreated.popleft()]
            if not self._uncreated:
                self._settled.set()
        for watch in filter(None, map(self._watches.get, [*self._watches] if ids == [-1] else ids)):
            watch.receive(message)
