"""The values that calls take and return, and their form in the JSON API."""

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Literal

from ._messages import Json, Pair, PastChange, Result, WatchEvent

Data = str | bytes
"""A key or a value. Text is stored as UTF-8."""


def to_bytes(data: Data) -> bytes:
    if isinstance(data, str):
        return data.encode(errors="surrogateescape")
    if not isinstance(data, bytes | bytearray | memoryview):
        raise TypeError(f"a key or value must be str or bytes, not {type(data).__name__}")
    return bytes(data)


def to_text(data: Data) -> str:
    return to_bytes(data).decode(errors="surrogateescape")


def prefix_range(prefix: Data) -> Json:
    """Return the fields of a request for all keys that begin with `prefix`."""
    stem = to_bytes(prefix).rstrip(b"\xff")
    end = stem[:-1] + bytes([stem[-1] + 1]) if stem else b"\0"
    return {"key": to_bytes(prefix) or b"\0", "range_end": end}


@dataclass(frozen=True, slots=True)
class KeyValue:
    """A key with its value."""

    key: str
    """The key. Bytes that are not UTF-8 are decoded with `surrogateescape`, like file names."""
    value: bytes
    create_revision: int
    """The revision that created the key. For a leader, this is its fencing token."""
    mod_revision: int
    """The revision of the last put."""
    version: int
    """The number of puts since the key was created."""
    lease: int = 0
    """The ID of the lease to which the key is attached, or 0."""

    @property
    def text(self) -> str:
        """The value, decoded as UTF-8.

        Raises:
            UnicodeDecodeError: The value is not UTF-8.
        """
        return self.value.decode()


class _Draft:
    """A mutable object with the layout of `KeyValue`, whose own constructor is much slower."""

    __slots__ = KeyValue.__slots__


def to_key_value(pair: Pair) -> KeyValue:
    draft: Any = _Draft()
    draft.key = pair.key.decode("utf-8", "surrogateescape")
    draft.value = pair.value
    draft.create_revision = pair.create_revision
    draft.mod_revision = pair.mod_revision
    draft.version = pair.version
    draft.lease = pair.lease
    draft.__class__ = KeyValue
    result: KeyValue = draft
    return result


def first_of(pairs: list[Pair]) -> KeyValue | None:
    return to_key_value(pairs[0]) if pairs else None


@dataclass(frozen=True, slots=True)
class Change:
    """A put or a delete in the history of a key."""

    revision: int
    value: bytes | None
    """None for a delete."""
    time: datetime
    user: str
    """Empty if authentication was off, or if a lease expired."""

    @property
    def text(self) -> str | None:
        """The value, decoded as UTF-8.

        Raises:
            UnicodeDecodeError: The value is not UTF-8.
        """
        return None if self.value is None else self.value.decode()


def to_change(change: PastChange) -> Change:
    value = change.kv.value if change.kv and not change.deleted else None
    return Change(change.revision, value, datetime.fromtimestamp(change.time, UTC), change.user)


@dataclass(frozen=True, slots=True)
class Event:
    """A put from `Client.changes()`, or a delete, whose value is None."""

    key: str
    revision: int
    value: bytes | None

    @property
    def text(self) -> str | None:
        """The value, decoded as UTF-8.

        Raises:
            UnicodeDecodeError: The value is not UTF-8.
        """
        return None if self.value is None else self.value.decode()


def to_event(event: WatchEvent) -> Event:
    pair = event.kv
    key = pair.key.decode("utf-8", "surrogateescape")
    return Event(key, pair.mod_revision, pair.value if event.type == "PUT" else None)


@dataclass(frozen=True, slots=True)
class LockKey:
    """A holder or a waiter of a lock. In an election, `owner` is the candidate's value."""

    token: int
    owner: str
    holds: bool


@dataclass(frozen=True, slots=True)
class Compare:
    """A condition of a transaction, such as `Compare("owner", "value", "==", "ann")`.

    A key that does not exist has the version 0, and fails every comparison of its value.
    """

    key: Data
    field: Literal["value", "version", "create_revision", "mod_revision"]
    operator: Literal["==", "!=", "<", ">"]
    operand: Data | int


@dataclass(frozen=True, slots=True)
class Get:
    """A read in a transaction. Its result is a `KeyValue`, or None."""

    key: Data


@dataclass(frozen=True, slots=True)
class Put:
    """A put in a transaction. Its result is None."""

    key: Data
    value: Data


class PutValue(Put):
    """A put that keeps the lease of an existing key."""


@dataclass(frozen=True, slots=True)
class Delete:
    """A delete in a transaction. Its result is the number of deleted keys."""

    key: Data


Operation = Get | Put | Delete
"""An operation in a transaction."""


@dataclass(frozen=True, slots=True)
class TxnResult:
    """The result of a transaction."""

    succeeded: bool
    """True if all comparisons held, so that `then` was executed."""
    revision: int
    results: tuple[KeyValue | int | None, ...]
    """One result for each operation that was executed."""


_TARGETS = {
    "value": "VALUE",
    "version": "VERSION",
    "create_revision": "CREATE",
    "mod_revision": "MOD",
}
_OPERATORS = {"==": "EQUAL", "!=": "NOT_EQUAL", "<": "LESS", ">": "GREATER"}


def encode_compare(compare: Compare) -> Json:
    operand = compare.operand
    if compare.field not in _TARGETS or compare.operator not in _OPERATORS:
        raise ValueError(
            f"{compare}: the field must be one of {list(_TARGETS)}, "
            f"and the operator one of {list(_OPERATORS)}"
        )
    needs_number = compare.field != "value"
    if isinstance(operand, int) != needs_number:
        raise TypeError(
            f"{compare}: the operand must be str or bytes for 'value', and int for other fields"
        )
    return {
        "key": to_bytes(compare.key),
        "target": _TARGETS[compare.field],
        "result": _OPERATORS[compare.operator],
        compare.field: str(operand) if isinstance(operand, int) else to_bytes(operand),
    }


def encode_operation(operation: Operation) -> Json:
    match operation:
        case Get(key):
            return {"request_range": {"key": to_bytes(key)}}
        case Put(key, value):
            put = {"key": to_bytes(key), "value": to_bytes(value)}
            return {"request_put": {**put, "ignore_lease": isinstance(operation, PutValue)}}
        case Delete(key):
            return {"request_delete_range": {"key": to_bytes(key)}}
    raise TypeError(f"an operation must be Get, Put or Delete, not {type(operation).__name__}")


def to_result(result: Result) -> KeyValue | int | None:
    if result.response_delete_range:
        return result.response_delete_range.deleted
    return first_of(result.response_range.kvs)
