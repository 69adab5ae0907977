"""Follows the leader of an election, which is the oldest key "NAME/<its lease in hex>"."""

from bisect import bisect_left, insort
from collections.abc import AsyncGenerator
from itertools import groupby

from ._connection import Connection
from ._keys import Mirror
from ._messages import Pair, WatchEvent
from ._types import Data, prefix_range, to_bytes


class Observer(Mirror):
    """A copy of the keys of an election, with its candidates in the order of their tokens."""

    def __init__(self, connection: Connection, name: Data) -> None:
        self._prefix = to_bytes(name) + b"/"
        self._queue: list[tuple[int, bytes]] = []  # The token and the key of each candidate.
        super().__init__(connection, prefix_range(self._prefix))

    async def read(self) -> None:
        await super().read()
        candidates = filter(self._is_candidate, self.pairs.in_order())
        self._queue = sorted((pair.create_revision, pair.key) for pair in candidates)

    async def leaders(self) -> AsyncGenerator[Pair | None]:
        """Yield the current leader, and then the leader after each revision or new read."""
        await self._connection.persist("failed to start observing an election", self.read)
        events: list[WatchEvent] = []
        while True:
            if not events:
                yield self._leader()
            for _, revision in groupby(events, lambda event: event.kv.mod_revision):
                for event in revision:
                    self._apply(event)
                await self._connection.take_turns()
                yield self._leader()
            events = await self.next()

    def _apply(self, event: WatchEvent) -> None:
        old = self.pairs.get(event.kv.key)
        if old and self._is_candidate(old):
            del self._queue[bisect_left(self._queue, (old.create_revision, old.key))]
        if event.type == "PUT" and self._is_candidate(event.kv):
            insort(self._queue, (event.kv.create_revision, event.kv.key))
        super()._apply(event)

    def _leader(self) -> Pair | None:
        return self.pairs.get(self._queue[0][1]) if self._queue else None

    def _is_candidate(self, pair: Pair) -> bool:
        return pair.lease != 0 and pair.key == b"%b%x" % (self._prefix, pair.lease)
