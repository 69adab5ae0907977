"""Fenced locks, elections, keys and live configuration with pawl.

    with pawl.connect() as client, client.lock("report") as lock:
        while lock.is_held:
            lock.put("reports/today", next_part())  # fenced, and applied once

`pawl.aio` has the same API for asyncio, and `pawl.testing` has a server for tests.
"""

from . import aio
from ._blocking import Client, Lock, Registration, View, Writer, connect
from ._errors import (
    ClusterIdMismatch,
    Compacted,
    Denied,
    Fenced,
    LockLost,
    MaybeApplied,
    NotAcquired,
    NotApplied,
    PawlError,
    ResultLost,
    Unavailable,
    Unsupported,
)
from ._snapshot import Snapshot
from ._types import (
    Change,
    Compare,
    Delete,
    Event,
    Get,
    KeyValue,
    LockKey,
    Put,
    TxnResult,
)

__all__ = [
    "Change",
    "Client",
    "ClusterIdMismatch",
    "Compacted",
    "Compare",
    "Delete",
    "Denied",
    "Event",
    "Fenced",
    "Get",
    "KeyValue",
    "Lock",
    "LockKey",
    "LockLost",
    "MaybeApplied",
    "NotAcquired",
    "NotApplied",
    "PawlError",
    "Put",
    "Registration",
    "ResultLost",
    "Snapshot",
    "TxnResult",
    "Unavailable",
    "Unsupported",
    "View",
    "Writer",
    "aio",
    "connect",
]

# Make tracebacks show the public name, such as pawl.Fenced, that a program uses to catch the error.
for _error in (PawlError, *PawlError.__subclasses__(), *NotApplied.__subclasses__()):
    _error.__module__ = __name__
