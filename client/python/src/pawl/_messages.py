"""The methods of the JSON API, and the types into which msgspec decodes their responses.

msgspec converts base64 and quoted integers, and rejects a field of the wrong type. A field without
a default is required. A request is a dictionary, whose `bytes` are sent as base64.
"""

from functools import cached_property
from typing import Annotated, Any, Literal

import msgspec
from msgspec import Meta, Struct

Json = dict[str, Any]

_YEAR_10000 = 253_402_300_800  # In seconds since 1970. `datetime` ends there.


class Header(Struct, gc=False):
    cluster_id: int = 0
    revision: int = 0


class Pair(Struct, frozen=True, gc=False):
    key: bytes
    mod_revision: int
    value: bytes = b""
    create_revision: int = 0
    version: int = 0
    lease: int = 0


class Response(Struct):
    header: Header

    def answers(self, request: Json) -> bool:
        """Return whether the fields are consistent with each other and with the request."""
        return True


class Range(Response):
    kvs: list[Pair] = []
    more: bool = False

    def answers(self, request: Json) -> bool:
        return bool(self.kvs) or not self.more


class Deletion(Response):
    deleted: int = 0


class RangeResult(Struct):
    kvs: list[Pair] = []


class DeletionResult(Struct):
    deleted: int = 0


class Result(Struct):
    """The result of one operation in a transaction."""

    response_range: RangeResult = msgspec.field(default_factory=RangeResult)
    response_delete_range: DeletionResult | None = None


class Txn(Response):
    succeeded: bool = False
    responses: list[Result] = []

    def answers(self, request: Json) -> bool:
        return len(self.responses) == len(request["success" if self.succeeded else "failure"])


class PastValue(Struct):
    value: bytes = b""


class PastChange(Struct):
    revision: int
    kv: PastValue | None = None  # A delete has a value only if a lock was broken.
    deleted: bool = False
    time: Annotated[int, Meta(ge=0, lt=_YEAR_10000)] = 0
    user: str = ""


class History(Response):
    changes: list[PastChange] = []
    more: bool = False

    def answers(self, request: Json) -> bool:
        has_values = all(change.deleted or change.kv for change in self.changes)
        return has_values and (bool(self.changes) or not self.more)


class WatchEvent(Struct, gc=False):
    kv: Pair
    type: Literal["PUT", "DELETE"] = "PUT"


class WatchMessage(Response):
    watch_id: int = 0
    created: bool = False
    canceled: bool = False
    compact_revision: int = 0
    cancel_reason: str = ""
    events: list[WatchEvent] = []


class Login(Response):
    token: str


class OpenedSession(Response):
    lease: int
    session: str


class Grant(Response):
    ID: Annotated[int, Meta(gt=0)]  # With the ID 0, a key would never expire.


class Renewal(Response):
    ttls: list[int] = []


class Acquisition(Response):
    """Without a token, the lock is held by another client, and no key was queued."""

    acquired: bool = False
    key: bytes = b""
    token: int = 0
    holder_token: int = 0

    def answers(self, request: Json) -> bool:
        has_holder = bool(self.holder_token) or not self.acquired
        return not self.token or (has_holder and bool(self.key))


class QueuedKey(Struct):
    token: int
    owner: bytes = b""
    holds: bool = False


class Queue(Response):
    keys: list[QueuedKey] = []


class Leader(Response):
    kv: Pair | None = None


class Report(Struct):
    lease: int
    token: int
    holds: bool = False
    ended: bool = False
    holder_token: int = 0
    reason: bytes = b""


class Reports(Response):
    reports: list[Report] = []
    listed_revision: int = 0

    def answers(self, request: Json) -> bool:
        return all(
            report.holder_token or report.ended or not report.holds for report in self.reports
        )


class Method[R: Response]:
    """A path below /v3/, and the type of its response."""

    def __init__(self, path: str, response: type[R]) -> None:
        self.path, self._response = path, response

    def decode(self, data: bytes | bytearray) -> R:
        """Return the response, or raise `msgspec.DecodeError` or `UnicodeDecodeError`."""
        return msgspec.json.decode(data, type=self._response, strict=False)

    @cached_property
    def below_pawl(self) -> Method[R]:
        """The variant of one of etcd's methods that only pawl has."""
        return Method(f"pawl/{self.path}", self._response)


class Stream[R: Response](Method[R]):
    """A method whose response has one message on each line."""

    def decode(self, data: bytes | bytearray) -> R:
        message: R = self._decoder.decode(data).result
        return message

    @cached_property
    def _decoder(self) -> msgspec.json.Decoder[Any]:
        line = msgspec.defstruct("Line", [("result", self._response)])
        return msgspec.json.Decoder(line, strict=False)


def encode(request: Json) -> bytes:
    # msgspec needs the hook for subclasses of str, such as a password from a YAML parser.
    return msgspec.json.encode(request, enc_hook=str.__str__)


RANGE = Method("kv/range", Range)
PUT = Method("kv/put", Response)
DELETE = Method("kv/deleterange", Deletion)
TXN = Method("kv/txn", Txn)
WATCH = Stream("watch", WatchMessage)
AUTHENTICATE = Method("auth/authenticate", Login)
GRANT = Method("lease/grant", Grant)
REVOKE = Method("lease/revoke", Response)
RENEW = Method("pawl/lease/renew", Renewal)
OPEN_SESSION = Method("pawl/session/open", OpenedSession)
HISTORY = Method("pawl/history/changes", History)
ACQUIRE = Method("pawl/lock/acquire", Acquisition)
INSPECT = Method("pawl/lock/inspect", Queue)
SUBSCRIBE = Stream("pawl/lock/subscribe", Reports)
LEADER = Method("pawl/election/leader", Leader)
