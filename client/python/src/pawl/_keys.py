"""Writes, range reads, and local copies of a range that a watch keeps up to date."""

import base64
import math
from collections.abc import AsyncGenerator, Callable, Iterable
from contextlib import suppress

from . import _types as types
from ._connection import Connection
from ._errors import Compacted, NotApplied, ResultLost
from ._http import Code, Headers, code_of, name_of
from ._leases import check_ttl
from ._messages import (
    DELETE,
    GRANT,
    PUT,
    RANGE,
    TXN,
    Header,
    Json,
    Method,
    Pair,
    Response,
    WatchEvent,
    WatchMessage,
)
from ._snapshot import Pairs
from ._types import Compare, Data, Get, KeyValue, Operation, Put, TxnResult, to_bytes
from ._watches import Watch

# A page must arrive within one attempt, and must not block the loop for long.
_PAGE_BYTES = 3 * 2**18  # In base64, this is 1 MiB.
_FIRST_PAGE_KEYS = 16
_PAGE_KEYS_MAX = 1000
# A member revokes a lease with this mark once its key has left it, so it must serve only one put.
_SINGLE_USE = {"Grpc-Metadata-Pawl-Single-Use": "true"}


def fence_of(key: Data, token: int) -> Headers:
    """Return the metadata with which a write is applied only while that lock key holds."""
    encoded = base64.b64encode(to_bytes(key)).decode()
    return {"pawl-fence-key-bin": encoded, "pawl-fence-token": str(token)}


class Writer:
    """The write methods of a `Client`, and the fenced ones of a `Lock` or `Client.fenced()`.

    A write is never applied twice, however often it is retried. A write that is cancelled may have
    been applied.
    """

    def __init__(self, connection: Connection, fence: Headers | None = None) -> None:
        self._connection, self._fence = connection, fence

    async def put(self, key: Data, value: Data, *, ttl: float | None = None) -> int:
        """Set `key` to `value`, and return the revision of the write.

        With `ttl`, the key is deleted after that many seconds, rounded up, even if this process
        still runs. A later put replaces or removes the expiry.

        Raises:
            ValueError: `ttl` is out of range.
            NotApplied: Nothing was written (e.g. `Fenced`, `Denied` or `Unavailable`).
            MaybeApplied: It is unknown whether the write was applied.
            ResultLost: The write was applied, but its response is lost.
        """
        body: Json = {"key": to_bytes(key), "value": to_bytes(value)}
        if ttl is not None:
            check_ttl(ttl)
            # Nothing renews the lease, so it expires even if the put fails.
            grant = await self._prepare(GRANT, {"TTL": math.ceil(ttl)}, _SINGLE_USE)
            body["lease"] = str(grant.ID)
        return (await self._write(PUT, body)).header.revision

    async def delete(self, key: Data) -> int:
        """Delete `key`. Return 1, or 0 if it did not exist.

        Raises:
            NotApplied: Nothing was written (e.g. `Fenced`, `Denied` or `Unavailable`).
            MaybeApplied: It is unknown whether the write was applied.
            ResultLost: The write was applied, but its response is lost.
        """
        return (await self._write(DELETE, {"key": to_bytes(key)})).deleted

    async def delete_prefix(self, prefix: Data, *, all_keys: bool = False) -> int:
        """Delete all keys that begin with `prefix`, and return their number.

        Raises:
            ValueError: `prefix` is empty, and `all_keys` is not set to allow that.
            NotApplied: Nothing was written (e.g. `Fenced`, `Denied` or `Unavailable`).
            MaybeApplied: It is unknown whether the write was applied.
            ResultLost: The write was applied, but its response is lost.
        """
        if not to_bytes(prefix) and not all_keys:
            raise ValueError("the prefix is empty; to delete all keys, pass all_keys=True")
        return (await self._write(DELETE, types.prefix_range(prefix))).deleted

    async def txn(
        self,
        compare: Iterable[Compare] = (),
        then: Iterable[Operation] = (),
        otherwise: Iterable[Operation] = (),
    ) -> TxnResult:
        """Execute `then` if all comparisons hold, or else `otherwise`, in one atomic step.

        Raises:
            NotApplied: Nothing was written (e.g. `Fenced`, `Denied` or `Unavailable`).
            MaybeApplied: It is unknown whether the write was applied.
            ResultLost: It was executed, but the response is lost. `succeeded` gives the branch.
            ValueError: A comparison has an unknown field or operator.
            TypeError: An operand or an operation has the wrong type.
        """
        body = {
            "compare": [types.encode_compare(each) for each in compare],
            "success": [types.encode_operation(each) for each in then],
            "failure": [types.encode_operation(each) for each in otherwise],
        }
        response = await self._write(TXN, body)
        results = tuple(map(types.to_result, response.responses))
        return TxnResult(response.succeeded, response.header.revision, results)

    async def update[Value: Data](
        self, key: Data, function: Callable[[bytes | None], Value]
    ) -> Value:
        """Replace the value of `key` by `function(old)` atomically, and return the new value.

        `old` is None if the key does not exist. The function is called again whenever another
        client has changed the key meanwhile. The key keeps its lease.

        Raises:
            NotApplied: Nothing was written (e.g. `Fenced`, `Denied` or `Unavailable`).
            MaybeApplied: It is unknown whether the write was applied.
            Exception: Whatever `function` raised. Nothing was written.
        """
        old = await self._get(key)
        while True:
            new = function(old.value if old else None)
            is_done, old = await self._swap(key, old, new)
            if is_done:
                return new

    async def _swap(
        self, key: Data, old: KeyValue | None, new: Data
    ) -> tuple[bool, KeyValue | None]:
        """Put `new` if the key still equals `old`. Otherwise, return its current state."""
        unchanged = Compare(key, "mod_revision", "==", old.mod_revision if old else 0)
        try:
            result = await self.txn(
                [unchanged], [(types.PutValue if old else Put)(key, new)], [Get(key)]
            )
        except ResultLost as lost:
            if lost.succeeded:
                return True, None
            return False, await self._get(key)
        current = result.results[0]
        return result.succeeded, current if isinstance(current, KeyValue) else None

    async def _get(self, key: Data) -> KeyValue | None:
        return types.first_of((await self._prepare(RANGE, {"key": to_bytes(key)})).kvs)

    def _check(self) -> None:
        """Raise if no further request may be sent."""
        self._connection.check()

    async def _prepare[R: Response](
        self, method: Method[R], body: Json, headers: Headers | None = None
    ) -> R:
        """Make a call that changes no key, and that may therefore be repeated."""
        self._check()
        return await self._connection.call(method, body, headers=headers)

    async def _write[R: Response](self, method: Method[R], body: Json) -> R:
        self._check()
        return await self._connection.call(
            method, body, is_write=True, headers=self._fence, check=self._check
        )


async def read_page[R: Response](connection: Connection, method: Method[R], request: Json) -> R:
    """Make a call, and halve the limit in `request` until the response is small enough."""
    while True:
        try:
            return await connection.call(method, request)
        except NotApplied as error:
            if code_of(error) != Code.RESOURCE_EXHAUSTED or request["limit"] == 1:
                raise
            request["limit"] //= 2


async def read_pages(connection: Connection, keys: Json) -> AsyncGenerator[tuple[list[Pair], int]]:
    """Yield the pages of a range with their common revision. A page's size sets the next limit."""
    request = {**keys, "limit": _FIRST_PAGE_KEYS}
    while True:
        try:
            page = await read_page(connection, RANGE, request)
        except NotApplied as error:
            if name_of(error) == "COMPACTED":
                raise Compacted(*error.args) from error.__cause__
            raise
        yield page.kvs, request.setdefault("revision", page.header.revision)
        if not page.more:
            return
        request["key"] = page.kvs[-1].key + b"\0"
        size = 1 + sum([len(pair.key) + len(pair.value) for pair in page.kvs])
        limit = request["limit"]
        fitting = limit * _PAGE_BYTES // size + 1
        request["limit"] = min(fitting, 4 * limit, _PAGE_KEYS_MAX)


async def read(connection: Connection, keys: Json) -> tuple[Pairs, int]:
    """Return a whole range and its revision. Start again if that revision is compacted."""
    while True:
        with suppress(Compacted):
            pages = [page async for page in read_pages(connection, keys)]
            return Pairs.of([pair for pairs, _ in pages for pair in pairs]), pages[0][1]


class Mirror(Watch):
    """A copy of a range of keys at one revision. It reads them again after a compaction."""

    pairs: Pairs
    revision: int

    async def read(self) -> None:
        self.pairs, self.revision = await read(self._connection, self.keys)
        self.position = self.revision
        self._confirm()

    async def advance(self) -> None:
        """Wait for changes, and apply all that have arrived."""
        for event in await self.next():
            self._apply(event)

    def read_again(self) -> None:
        """Make the next `advance()` reread the keys, since changes may have been dropped."""
        self._take_unread()
        # As after a compaction, `next()` then calls `_skip_gap()`.
        self.close(WatchMessage(Header(), canceled=True))

    def _apply(self, event: WatchEvent) -> None:
        self.pairs = self.pairs.replace(event.kv.key, event.kv if event.type == "PUT" else None)
        self.revision = event.kv.mod_revision

    async def _skip_gap(self, end: WatchMessage) -> None:
        await self._connection.persist("failed to refresh a stale view", self.read)
