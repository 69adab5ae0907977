"""Ephemeral keys: see "Register a key" in docs/internals/lock-protocol.md."""

import asyncio
from collections.abc import Awaitable, Callable, Generator
from functools import partial
from typing import Any

from ._base import log, next_change
from ._connection import Connection, Flag, Listener, Loop
from ._errors import ClusterIdMismatch, NotApplied, PawlError
from ._http import name_of
from ._keys import Mirror
from ._leases import ENDED, Lease, check_ttl
from ._messages import TXN, Pair
from ._types import Data, to_bytes, to_text


def _no_lease(ttl: float) -> Lease:
    """Return a placeholder for a registration without a lease: an ended lease with ID 0."""
    return Lease(0, ttl, 0, end=ENDED)


class Registration:
    """An ephemeral key that is re-created if it is lost. See `Client.register()`.

    Raises:
        NotApplied: The first put was not applied (e.g. `Fenced`, `Denied` or `Unavailable`).
        MaybeApplied: It is unknown whether it was applied.
        ResultLost: It was applied, but its response is lost. Any error closes the registration.
    """

    def __init__(self, connection: Connection, key: Data, value: Data, ttl: float) -> None:
        check_ttl(ttl)
        self._connection, self._key, self._value = connection, to_text(key), to_bytes(value)
        self._mirror = Mirror(connection, {"key": to_bytes(key)})
        self._lease = _no_lease(ttl)
        self._revision = 0  # The revision of the key's latest known state, or 0.
        self._stored: Pair | None = None  # The key at that revision, if it exists.
        self._registered = Flag(connection)
        self._writing, self._changed = asyncio.Lock(), asyncio.Event()
        self._loops: list[Loop] = []
        self._is_closed = False

    @property
    def is_registered(self) -> bool:
        """Whether the key exists and belongs to this registration, as far as the client knows."""
        if self._connection.process.is_forked:
            return False
        lease, stored = self._lease, self._stored
        is_own = stored is not None and stored.lease == lease.id
        return is_own and not lease.end and lease.time_left() > 0

    def on_change(self, listener: Listener) -> None:
        """Call `listener` with False when the key is lost, and with True when it is re-created."""
        self._registered.listen(listener)

    async def update(self, value: Data) -> None:
        """Change the value. Even if this fails, a lost key is re-created with the new value.

        Raises:
            NotApplied: The key is not currently registered, or the write was not applied.
            MaybeApplied: It is unknown whether the write was applied.
            ResultLost: The write was executed, but its response is lost.
        """
        self._value = to_bytes(value)
        async with self._writing:
            # The key may be in the process of being re-created with the previous value.
            while self.is_registered:
                if await self._put(self._stored):
                    return
        raise NotApplied(f"key {self._key!r} is not currently registered by this client")

    async def close(self) -> None:
        """Delete the key. If no member responds, it expires after its TTL."""
        if revocation := self._end():
            await asyncio.wait([revocation], timeout=self._connection.timeout)

    def __await__(self) -> Generator[Any, None, Registration]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Registration:
        if not self._loops:
            self._connection.on_end.add(self._end)
            try:
                await self._mirror.read()
                await self._grant()
                await self._put(None, is_first=True)
            except BaseException:
                self._end()
                raise
            self._loops = [
                self._connection.start_loop("key registration", partial(self._repeat, step))
                for step in (self._follow, self._recreate)
            ]
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    async def _repeat(self, step: Callable[[], Awaitable[None]]) -> None:
        try:
            while not self._is_closed:
                await self._connection.persist(
                    f"failed to refresh the registration of key {self._key!r}", step
                )
        except PawlError as error:
            if not self._connection.end:
                log.error("registration of key %r failed permanently: %s", self._key, error)
            self._registered.set(False)
            self._end()

    async def _follow(self) -> None:
        try:
            await self._mirror.advance()
            self._learn(self._mirror.revision, self._mirror.pairs.get(to_bytes(self._key)))
        except BaseException:
            self._mirror.read_again()
            raise

    async def _recreate(self) -> None:
        """Take the next step towards re-creating a lost key, or else wait for a change."""
        if self._lease.end:
            await self._grant()
        elif not self._stored:
            async with self._writing:
                await self._put(None)
        else:
            await next_change(self._changed)

    async def _grant(self) -> None:
        self._connection.leases.forget(self._lease)
        self._lease = await self._connection.leases.grant(self._lease.ttl, 0, self._notify)

    async def _put(self, old: Pair | None, *, is_first: bool = False) -> bool:
        """Put the latest value if the key still equals `old`, so a delayed request is harmless."""
        if self._is_closed:
            raise NotApplied(f"the registration of key {self._key!r} is closed")
        key, lease = self._mirror.keys, self._lease
        unchanged = {**key, "target": "MOD", "mod_revision": str(old.mod_revision if old else 0)}
        put = {"request_put": {**key, "value": self._value, "lease": str(lease.id)}}
        get = {"request_range": key}
        body = {"compare": [] if is_first else [unchanged], "success": [put, get], "failure": [get]}
        try:
            response = await self._connection.call(TXN, body, is_write=True)
        except NotApplied as error:
            if name_of(error) != "LEASE_NOT_FOUND" or is_first:
                raise
            lease.end = ENDED
            self._notify()
            return False
        found = response.responses[-1].response_range.kvs
        self._learn(response.header.revision, found[0] if found else None)
        return response.succeeded

    def _learn(self, revision: int, stored: Pair | None) -> None:
        if revision >= self._revision:  # Responses and watch events can arrive in any order.
            self._revision, self._stored = revision, stored
            self._notify()

    def _notify(self) -> None:
        self._changed.set()
        if self._revision and not self._is_closed:
            self._registered.set(self.is_registered)

    def _end(self) -> asyncio.Task[None] | None:
        """Stop all work. Return the task that revokes the lease, if there is a lease."""
        if isinstance(self._connection.end, ClusterIdMismatch) and not self._is_closed:
            self._registered.set(False)
        self._is_closed = True
        self._connection.on_end.discard(self._end)
        self._mirror.close()
        for loop in self._loops:
            loop.stop()
        lease, self._lease = self._lease, _no_lease(self._lease.ttl)
        return self._connection.revoke(lease) if lease.id else None
