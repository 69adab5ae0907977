"""Writes, range reads, and local copies of a range that a watch keeps up to date."""

from collections.abc import Callable, Iterable
from typing import TypeVar

from . import _types as types
from ._connection import Connection
from ._errors import NotApplied, ResultLost
from ._http import Code, code_of, name_of
from ._types import Compare, Data, Get, Json, KeyValue, Operation, Put, TxnResult, encode
from ._watches import Watch

Value = TypeVar("Value", bound=Data)

_PAGE_BYTES = 2**20  # A page must arrive within one attempt, and must not block the loop for long.
_FIRST_PAGE_KEYS = 16
_PAGE_KEYS_MAX = 1000


class Writer:
    """The write methods shared by `Client` and `Lock`. Writes through a lock are fenced.

    A write is never applied twice, however often it is retried. A write that is cancelled may have
    been applied.
    """

    _connection: Connection

    async def put(self, key: Data, value: Data) -> int:
        """Set `key` to `value`, and return the revision of the write.

        Raises:
            NotApplied: Nothing was written (e.g. `Fenced`, `Denied` or `Unavailable`).
            MaybeApplied: It is unknown whether the write was applied.
            ResultLost: The write was applied, but its response is lost.
        """
        body = {"key": encode(key), "value": encode(value)}
        return types.revision_of(await self._write("kv/put", body))

    async def delete(self, key: Data) -> int:
        """Delete `key`. Return 1, or 0 if it did not exist.

        Raises:
            NotApplied: Nothing was written (e.g. `Fenced`, `Denied` or `Unavailable`).
            MaybeApplied: It is unknown whether the write was applied.
            ResultLost: The write was applied, but its response is lost.
        """
        return int((await self._write("kv/deleterange", {"key": encode(key)})).get("deleted", 0))

    async def delete_prefix(self, prefix: Data, *, all_keys: bool = False) -> int:
        """Delete all keys that begin with `prefix`, and return their number.

        Raises:
            ValueError: `prefix` is empty, and `all_keys` is not set to allow that.
            NotApplied: Nothing was written (e.g. `Fenced`, `Denied` or `Unavailable`).
            MaybeApplied: It is unknown whether the write was applied.
            ResultLost: The write was applied, but its response is lost.
        """
        if not types.to_bytes(prefix) and not all_keys:
            raise ValueError("the prefix is empty; to delete all keys, pass all_keys=True")
        response = await self._write("kv/deleterange", types.prefix_range(prefix))
        return int(response.get("deleted", 0))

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
        response = await self._write("kv/txn", body)
        results = tuple(types.parse_result(each) for each in response.get("responses", ()))
        return TxnResult(response.get("succeeded", False), types.revision_of(response), results)

    async def update(self, key: Data, function: Callable[[bytes | None], Value]) -> Value:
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
        return types.first_pair(await self._connection.call("kv/range", {"key": encode(key)}))

    async def _write(self, path: str, body: Json) -> Json:
        return await self._connection.call(path, body, is_write=True)


async def read_page(connection: Connection, path: str, request: Json) -> Json:
    """Make a call, and halve the limit in `request` until the response is small enough."""
    while True:
        try:
            return await connection.call(path, request)
        except NotApplied as error:
            if code_of(error) != Code.RESOURCE_EXHAUSTED or request["limit"] == 1:
                raise
            request["limit"] //= 2


async def read(connection: Connection, keys: Json) -> tuple[dict[str, KeyValue], int]:
    """Read a range in pages, all at one revision. The size of a page sets the next limit."""
    request = {**keys, "limit": _FIRST_PAGE_KEYS}
    pairs: dict[str, KeyValue] = {}
    while True:
        try:
            page = await read_page(connection, "kv/range", request)
        except NotApplied as error:
            if name_of(error) != "COMPACTED":
                raise
            request, pairs = {**keys, "limit": request["limit"]}, {}
            continue
        revision = request.setdefault("revision", types.revision_of(page))  # Use the first page's.
        pairs.update((pair.key, pair) for pair in map(types.parse_pair, page.get("kvs", ())))
        if not page.get("more"):
            return pairs, revision
        last_key = next(reversed(pairs))
        request["key"] = encode(last_key + "\0")
        size = sum(len(pair["key"]) + len(pair.get("value", "")) for pair in page["kvs"])
        limit = request["limit"]
        fitting = limit * _PAGE_BYTES // size + 1
        request["limit"] = min(fitting, 4 * limit, _PAGE_KEYS_MAX)


class Mirror(Watch):
    """A copy of a range of keys at one revision. It reads them again after a compaction."""

    pairs: dict[str, KeyValue]
    revision: int

    async def read(self) -> None:
        self.pairs, self.revision = await read(self._connection, self.keys)
        self.position = self.revision
        self._confirm()

    async def advance(self, *, to_newest: bool = False) -> None:
        """Wait for the next revision and apply it, or with `to_newest` all that have arrived."""
        while True:
            for event in await self.next():
                pair = types.parse_pair(event["kv"])
                self.pairs[pair.key], self.revision = pair, pair.mod_revision
                if event.get("type") == "DELETE":
                    del self.pairs[pair.key]
            if not (to_newest and self._unread):
                return

    def read_again(self) -> None:
        """Make the next `advance()` reread the keys, since changes may have been dropped."""
        self._unread.clear()
        self.close({"canceled": True})  # As after a compaction, `next()` then calls `_skip_gap()`.

    async def _skip_gap(self, end: Json) -> None:
        await self._connection.persist("failed to refresh a stale view", self.read)
        self._unread.append([])  # A revision without events makes `advance()` return.
