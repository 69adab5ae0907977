"""Immutable sets of keys. A changed set shares most of its memory with the original."""

from bisect import bisect_left, bisect_right
from collections.abc import ItemsView, Iterator, Mapping, ValuesView
from itertools import chain
from operator import attrgetter
from typing import NamedTuple, overload

from ._messages import Pair
from ._types import Data, KeyValue, to_bytes, to_key_value

_CHUNK = 256  # The number of pairs in a new chunk. A chunk is split at twice that size.
_key_of = attrgetter("key")


class Pairs(NamedTuple):
    """Pairs in key order. A change copies one chunk and the two lists, but no other chunk."""

    chunks: list[list[Pair]]  # None of them is empty.
    starts: list[bytes]  # The first key of each chunk.
    size: int

    @staticmethod
    def of(pairs: list[Pair]) -> Pairs:
        """Return the set of `pairs`, which must be sorted by key."""
        chunks = [pairs[i : i + _CHUNK] for i in range(0, len(pairs), _CHUNK)]
        return Pairs(chunks, [chunk[0].key for chunk in chunks], len(pairs))

    def get(self, key: bytes) -> Pair | None:
        _, chunk, start, end = self._locate(key)
        return chunk[start] if start < end else None

    def in_order(self) -> Iterator[Pair]:
        return chain.from_iterable(self.chunks)

    def replace(self, key: bytes, pair: Pair | None) -> Pairs:
        """Return a set in which `key` has this pair, or does not exist."""
        number, old, start, end = self._locate(key)
        new = old.copy()
        new[start:end] = [pair] if pair else []
        parts = [new] if len(new) < 2 * _CHUNK else [new[:_CHUNK], new[_CHUNK:]]
        parts = parts if new else []
        chunks, starts = self.chunks.copy(), self.starts.copy()
        chunks[number : number + 1] = parts
        starts[number : number + 1] = [part[0].key for part in parts]
        return Pairs(chunks, starts, self.size + len(new) - len(old))

    def _locate(self, key: bytes) -> tuple[int, list[Pair], int, int]:
        """Return the number of the chunk for `key`, the chunk, and the key's slice in it."""
        number = max(bisect_right(self.starts, key) - 1, 0)
        chunk = self.chunks[number] if self.chunks else []
        start = bisect_left(chunk, key, key=_key_of)
        exists = start < len(chunk) and chunk[start].key == key
        return number, chunk, start, start + exists


class Snapshot(Mapping[str, KeyValue]):
    """An immutable mapping of the keys under a prefix at one revision, sorted by full key."""

    def __init__(self, pairs: Mapping[str, KeyValue] | Pairs, revision: int) -> None:
        self._given: dict[bytes, KeyValue] = {}  # The items of a mapping, which are kept as is.
        if not isinstance(pairs, Pairs):
            self._given = {to_bytes(key): kv for key, kv in pairs.items()}
            pairs = Pairs.of([Pair(key, 0, self._given[key].value) for key in sorted(self._given)])
        self._pairs, self._revision = pairs, revision

    @property
    def revision(self) -> int:
        """The revision of the store that this snapshot shows."""
        return self._revision

    @overload
    def text(self, key: Data) -> str | None: ...
    @overload
    def text[T](self, key: Data, default: T) -> str | T: ...
    def text(self, key: Data, default: object = None) -> object:
        """Return the value of `key` as text, or `default` if the key does not exist.

        Raises:
            UnicodeDecodeError: The value is not UTF-8.
        """
        pair = self._pairs.get(to_bytes(key))
        return default if pair is None else pair.value.decode()

    def values(self) -> ValuesView[KeyValue]:
        """Return the `KeyValue` objects, sorted by key."""
        return ValuesView(self) if self._given else _Values(self)

    def items(self) -> ItemsView[str, KeyValue]:
        """Return the keys with their `KeyValue` objects, sorted by key."""
        return ItemsView(self) if self._given else _Items(self)

    def __getitem__(self, key: Data) -> KeyValue:
        pair = self._pairs.get(to_bytes(key))
        if pair is None:
            raise KeyError(key)
        return self._given.get(pair.key) or to_key_value(pair)

    def __iter__(self) -> Iterator[str]:
        return (pair.key.decode("utf-8", "surrogateescape") for pair in self._pairs.in_order())

    def __len__(self) -> int:
        return self._pairs.size

    def __repr__(self) -> str:
        return f"<Snapshot at {self.revision}: { {key: kv.value for key, kv in self.items()} }>"


# The views of `Mapping` would search for each key.


class _Values(ValuesView[KeyValue]):
    _mapping: Snapshot

    def __iter__(self) -> Iterator[KeyValue]:
        return map(to_key_value, self._mapping._pairs.in_order())


class _Items(ItemsView[str, KeyValue]):
    _mapping: Snapshot

    def __iter__(self) -> Iterator[tuple[str, KeyValue]]:
        return ((kv.key, kv) for kv in self._mapping.values())
