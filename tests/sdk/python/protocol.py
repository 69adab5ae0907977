"""What both drivers share: the words of commands and responses (see ../README.md)."""

import asyncio
import os
import sys
import threading
import time
from typing import Any

import pawl

_KINDS: list[tuple[type[Exception], str]] = [
    (pawl.Fenced, "fenced"),
    (pawl.NotAcquired, "not-acquired"),
    (pawl.Denied, "denied"),
    (pawl.Unsupported, "unsupported"),
    (pawl.ClusterIdMismatch, "cluster-id-mismatch"),
    (pawl.Compacted, "compacted"),
    (pawl.NotApplied, "not-applied"),
    (pawl.MaybeApplied, "maybe-applied"),
    (pawl.ResultLost, "result-lost"),
    (Exception, "other"),
]
_printing = threading.Lock()
own_threads = {threading.main_thread().native_id}
closing = threading.Event()  # The input has ended. What the close causes is not reported.


def say(*words: object) -> None:
    line = " ".join(str(word).lower() if isinstance(word, bool) else str(word) for word in words)
    with _printing:
        if not closing.is_set():
            sys.stdout.write(line.replace("\n", " ") + "\n")
            sys.stdout.flush()


def describe(error: Exception) -> str:
    return f"{next(name for kind, name in _KINDS if isinstance(error, kind))} {error}"


def timeout() -> float:
    return int(sys.argv[1]) / 1000


def options(words: list[str]) -> dict[str, Any]:
    """Return the keyword arguments for lock() or lead()."""
    result: dict[str, Any] = {}
    for word in words:
        match word.split("="):
            case ["ttl" | "delay" | "permits" as name, number]:
                result[name] = int(number)
            case ["timeout", milliseconds]:
                result["timeout"] = int(milliseconds) / 1000
            case ["shared"]:
                result["shared"] = True
            case ["try"]:
                pass
            case _:
                raise ValueError(f"unknown option {word}")
    return result


def add_one(old: bytes | None) -> str:
    return str(int(old or 0) + 1)


def text(pair: pawl.KeyValue | pawl.Change | pawl.Event | None) -> str:
    return "-" if pair is None or pair.text is None else pair.text


def say_view(snapshot: pawl.Snapshot) -> None:
    say("event view", snapshot.revision, *(f"{key}={pair.text}" for key, pair in snapshot.items()))


def say_stale(view: pawl.View | pawl.aio.View) -> None:
    since = view.stale_since
    say("ok", int(1000 * (time.time() - since.timestamp())) if since else "-")


def say_queue(holder: pawl.LockKey | None, queue: list[pawl.LockKey]) -> None:
    keys = (f"{key.token}:{key.holds}".lower() for key in queue)
    say("ok", holder.token if holder else "-", *keys)


def say_bulk_stats(
    locks: list[pawl.Lock] | list[pawl.aio.Lock], views: list[pawl.View] | list[pawl.aio.View]
) -> None:
    threads = set(map(int, os.listdir("/proc/self/task"))) - own_threads
    held = sum(lock.is_held for lock in locks)
    say("ok", held, sum(bool(view.snapshot) for view in views), len(threads))


def sabotage() -> None:
    """Cancel the client's tasks, as a framework does that clears its event loop."""
    for task in asyncio.all_tasks():
        if task.get_name().startswith("pawl:"):
            task.cancel()


def failing_listener(state: bool) -> None:
    raise RuntimeError("this listener fails on purpose")
