"""The values that calls take and return, and their form in the JSON API."""

import base64
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import Any, Literal, TypeVar, overload

Data = str | bytes
"""A key or a value. Text is stored as UTF-8."""

Json = dict[str, Any]
T = TypeVar("T")


def to_bytes(data: Data) -> bytes:
    if isinstance(data, str):
        return data.encode(errors="surrogateescape")
    if not isinstance(data, bytes | bytearray | memoryview):
        raise TypeError(f"a key or value must be str or bytes, not {type(data).__name__}")
    return bytes(data)


def to_text(data: Data) -> str:
    return to_bytes(data).decode(errors="surrogateescape")


def encode(data: Data) -> str:
    return base64.b64encode(to_bytes(data)).decode()


def decode(field: str) -> str:
    return to_text(base64.b64decode(field, validate=True))


def prefix_range(prefix: Data) -> Json:
    """Return the fields of a request for all keys that begin with `prefix`."""
    stem = to_bytes(prefix).rstrip(b"\xff")
    end = stem[:-1] + bytes([stem[-1] + 1]) if stem else b"\0"
    return {"key": encode(prefix or b"\0"), "range_end": encode(end)}


def revision_of(response: Json) -> int:
    return int(response["header"].get("revision", 0))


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


def parse_pair(pair: Json) -> KeyValue:
    return KeyValue(
        decode(pair["key"]),
        base64.b64decode(pair.get("value", ""), validate=True),
        int(pair.get("create_revision", 0)),
        int(pair.get("mod_revision", 0)),
        int(pair.get("version", 0)),
        int(pair.get("lease", 0)),
    )


def first_pair(response: Json) -> KeyValue | None:
    return parse_pair(response["kvs"][0]) if response.get("kvs") else None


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


def parse_change(change: Json) -> Change:
    return Change(
        int(change["revision"]),
        None if change.get("deleted") else parse_pair(change["kv"]).value,
        datetime.fromtimestamp(int(change.get("time", 0)), timezone.utc),
        change.get("user", ""),
    )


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


@dataclass(frozen=True, slots=True)
class LockKey:
    """A holder or a waiter of a lock. In an election, `owner` is the candidate's value."""

    token: int
    owner: str
    holds: bool


class Snapshot(Mapping[str, KeyValue]):
    """An immutable mapping of the keys under a prefix at one revision, sorted by full key."""

    def __init__(self, pairs: Mapping[str, KeyValue], revision: int) -> None:
        self._pairs = dict(pairs)
        self._revision = revision

    @property
    def revision(self) -> int:
        """The revision of the store that this snapshot shows."""
        return self._revision

    @overload
    def text(self, key: Data) -> str | None: ...
    @overload
    def text(self, key: Data, default: T) -> str | T: ...
    def text(self, key: Data, default: object = None) -> object:
        """Return the value of `key` as text, or `default` if the key does not exist.

        Raises:
            UnicodeDecodeError: The value is not UTF-8.
        """
        pair = self._pairs.get(to_text(key))
        return default if pair is None else pair.text

    def __getitem__(self, key: Data) -> KeyValue:
        return self._pairs[to_text(key)]

    def __iter__(self) -> Iterator[str]:
        return iter(sorted(self._pairs, key=to_bytes))

    def __len__(self) -> int:
        return len(self._pairs)

    def __repr__(self) -> str:
        return f"<Snapshot at {self.revision}: { {key: self[key].value for key in self} }>"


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
        "key": encode(compare.key),
        "target": _TARGETS[compare.field],
        "result": _OPERATORS[compare.operator],
        compare.field: str(operand) if isinstance(operand, int) else encode(operand),
    }


def encode_operation(operation: Operation) -> Json:
    match operation:
        case Get(key):
            return {"request_range": {"key": encode(key)}}
        case Put(key, value):
            put = {"key": encode(key), "value": encode(value)}
            return {"request_put": {**put, "ignore_lease": isinstance(operation, PutValue)}}
        case Delete(key):
            return {"request_delete_range": {"key": encode(key)}}
    raise TypeError(f"an operation must be Get, Put or Delete, not {type(operation).__name__}")


def parse_result(result: Json) -> KeyValue | int | None:
    if "response_delete_range" in result:
        return int(result["response_delete_range"].get("deleted", 0))
    return first_pair(result.get("response_range", {}))


# These functions read the fields of a response, or each element of a list.
_READERS: dict[str, Callable[[Any], object]] = {
    **dict.fromkeys(("deleted", "lease", "ttls", "watch_id", "holder_token"), int),
    "header": lambda header: (int(header.get("cluster_id", 0)), int(header.get("revision", 0))),
    "events": lambda event: (
        parse_pair(event["kv"]),
        event["kv"]["mod_revision"],
        ("PUT", "DELETE").index(event.get("type", "PUT")),
    ),
    "reports": lambda one: (int(one["lease"]), int(one["token"]), decode(one.get("reason", ""))),
    "keys": lambda key: (int(key["token"]), decode(key.get("owner", ""))),
    **dict.fromkeys(("kv", "kvs"), parse_pair),
    **dict.fromkeys(("cancel_reason", "session", "token"), str.strip),
    "changes": parse_change,
    "responses": parse_result,
}


def is_well_formed(method: str, request: Json, response: Json) -> bool:
    """Check a response before it changes any state. A bad field may also raise a built-in error."""
    for name in response.keys() & _READERS.keys():
        for value in list.copy(response[name]) if name.endswith("s") else [response[name]]:
            _READERS[name](value)
    match method:
        case "txn":
            branch = request["success" if response.get("succeeded") else "failure"]
            return len(response.get("responses", ())) == len(branch)
        case "acquire" if "token" in response:
            has_holder = "holder_token" in response or not response.get("acquired")
            return has_holder and bool(int(response["token"]) and decode(response["key"]))
        case "authenticate":
            return "token" in response
        case "open":
            return "lease" in response and "session" in response
        case "range" | "changes" if response.get("more"):
            return bool(response.get("kvs") or response.get("changes"))
    return True
