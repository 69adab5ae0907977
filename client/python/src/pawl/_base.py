"""The logger, the clock, fork detection, and helpers for waiting."""

import _thread
import asyncio
import logging
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress

from ._errors import NotApplied

log = logging.getLogger("pawl")


class Process:
    """The process that owns a client, which is the first one to use it."""

    _pid = 0

    @property
    def is_forked(self) -> bool:
        """Whether the caller is a child of the owner."""
        return self._pid not in (0, os.getpid())

    def claim(self) -> None:
        """Become the owner if there is none. Raise `NotApplied` if another process is the owner."""
        self._pid = self._pid or os.getpid()
        if self.is_forked:
            raise NotApplied(
                "the client cannot be used after fork(); create a new one in the child process"
            )


def now() -> float:
    """Return the time in seconds, on a clock that also runs during suspend if there is one."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    elif sys.platform == "darwin":
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    else:
        return time.monotonic()


async def next_change(changed: asyncio.Event, timeout: float | None = None) -> None:
    """Wait until the event is set again, or `timeout` has passed."""
    changed.clear()
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout):
            await changed.wait()


def in_thread[T](function: Callable[[], T]) -> asyncio.Future[T]:
    """Run `function` in a new thread, or raise RuntimeError if none can be started.

    An executor is not used, because it would shut down when the main thread exits.
    """
    future: Future[T] = Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(function())
        except BaseException as error:  # A SystemExit must not stop the event loop.
            future.set_exception(error if isinstance(error, Exception) else Exception(repr(error)))

    _thread.start_new_thread(run, ())
    return asyncio.wrap_future(future)
