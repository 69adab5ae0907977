"""The background thread in which the blocking client runs the asyncio client.

Signal handlers and destructors may call this code at any point, so its only mutex is reentrant.
Under gevent and eventlet, the thread is a greenlet. They may patch the standard library after this
module has been imported.
"""

import _thread
import asyncio
import atexit
import os
import selectors
import sys
import threading
import time
import weakref
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from ._base import log, now
from ._connection import Connection
from ._errors import MaybeApplied, NotApplied


class _Loop(asyncio.SelectorEventLoop):
    """An event loop that counts its iterations, so other threads can tell if it is blocked."""

    def __init__(self) -> None:
        self.pid, self.iterations = os.getpid(), 0
        self.running = threading.Lock()  # Held until the loop's thread exits.
        self.running.acquire()
        # Avoid epoll: a forked child would share the parent's instance, and modify it on exit.
        selector: Any = getattr(selectors, "PollSelector", selectors.SelectSelector)()
        self._select = selector.select
        selector.select = self._select_and_count
        super().__init__(selector)

    def __del__(self) -> None:
        """Do nothing, because asyncio's destructor fails if the constructor got no descriptor."""

    def time(self) -> float:
        """Avoid `time.monotonic()`, which freezegun replaces during an application's tests."""
        return now()

    def _select_and_count(self, timeout: float | None) -> object:
        events = self._select(timeout)
        while os.getpid() != self.pid:
            # A greenlet survives a fork, but must not use the parent's sockets.
            time.sleep(3600)
        self.iterations += 1
        return events


class _Tracer:
    """Hides our event loops from other greenlets, because asyncio allows one per OS thread."""

    def __init__(self, greenlet: Any) -> None:
        self.hidden = weakref.WeakKeyDictionary[object, asyncio.AbstractEventLoop | None]()
        self._previous = greenlet.settrace(self)

    def swap(self, ours: object) -> None:
        """Exchange the running loop with the hidden one, as our greenlet is entered or left."""
        loop = self.hidden.get(ours)
        self.hidden[ours] = asyncio._get_running_loop()
        asyncio._set_running_loop(loop)

    def __call__(self, event: str, origin_and_target: tuple[object, object]) -> None:
        for each in origin_and_target:
            if each in self.hidden:
                self.swap(each)
        if self._previous:
            self._previous(event, origin_and_target)


class LoopThread:
    """An event loop in a daemon thread, which ends with its engine. An exit calls `close()`.

    The first call starts the thread, so a forked child can use an instance that its parent has not.
    """

    def __init__(self, connection: Connection) -> None:
        self._connection, self.process = connection, connection.process
        # The loop counts as blocked after this many seconds without an iteration.
        self._stall_timeout = 1.1 * min(max(connection.timeout, 1), 3600)
        self._loop: _Loop | None = None  # None until the thread is started.
        self._starting = threading.RLock()
        self._hub = 0  # The thread ID of the hub, the greenlet that schedules all others.
        self._is_closed = False  # New calls are rejected, but locks can still be released.
        self._has_ended = False  # The loop would not finish another task.
        self._closing = asyncio.Event()
        atexit.register(self.close)
        self._finalizer: Any = None

    @property
    def is_started(self) -> bool:
        return self._loop is not None

    def start(self) -> None:
        """Start the thread unless it was started or closed. After `NotApplied`, try again later."""
        self.process.claim()
        if self._loop or self._is_closed:
            return
        # A multiprocessing child has always imported this module, which is slow to import.
        if (util := sys.modules.get("multiprocessing.util")) and not self._finalizer:
            self._add_finalizer()
            util.register_after_fork(self, LoopThread._add_finalizer)
        try:
            with self._starting:
                self._start_with(_Loop())
        except (OSError, RuntimeError) as error:
            raise NotApplied(f"cannot start the client's background thread: {error}") from error

    def _start_with(self, loop: _Loop) -> None:
        # Another thread or a signal handler may have been faster. No call may come between this
        # test and the start, because a handler could run there and wait for the thread in vain.
        try:
            if not self._loop and not self._is_closed:
                self._loop = loop
                _thread.start_new_thread(self._main, (loop,))
        except RuntimeError:
            self._loop = None
            raise
        finally:
            if self._loop is not loop:
                loop.close()

    def post(self, function: Callable[[], object]) -> bool:
        """Have the loop call `function`. Return False if this process has no running loop."""
        with suppress(RuntimeError):  # The loop is closed.
            if self._loop and not self.process.is_forked and not sys.is_finalizing():
                self._loop.call_soon_threadsafe(function)
                return True
        return False

    def run[T](self, work: Coroutine[Any, Any, T], *, is_wait: bool = False) -> T:
        """Return the result of `work`. An exception from a signal handler cancels it."""
        try:
            if not self._may_block():
                raise NotApplied(
                    "cannot call the client from a destructor or signal handler "
                    "that runs on the client's background thread"
                )
            self.start()
        except BaseException:
            work.close()
            raise
        done = threading.Lock()
        done.acquire()
        task: asyncio.Task[T] | None = None  # It stays None if the loop ends first.

        def start() -> None:
            nonlocal task
            if not self._has_ended:
                task = asyncio.create_task(work, eager_start=True)
                task.add_done_callback(lambda _: done.release())

        def cancel() -> None:
            if task:
                task.cancel()

        try:
            is_stuck = not self._is_closed and self.post(start) and not self._wait(done, is_wait)
            if is_stuck:
                may_have_run = task is not None or (self._loop and not self._loop.is_closed())
                if may_have_run:
                    raise MaybeApplied("the client's background thread is blocked or has crashed")
        except BaseException:
            self.post(cancel)
            raise
        if not task:
            work.close()
            raise NotApplied("the client is closed")
        return task.result()

    def wait_if_open[T](self, work: Coroutine[Any, Any, T]) -> T | None:
        """Run `work` without a timeout. Return None if the client is closed or forked."""
        try:
            return self.run(work, is_wait=True)
        except NotApplied as error:
            if type(error) is NotApplied and (self._is_closed or self.process.is_forked):
                return None
            raise

    def finish(self, end: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run `end`, and wait for it if possible. It is never cancelled."""
        done = threading.Lock()
        done.acquire()

        def start() -> None:
            if not self._has_ended:
                asyncio.create_task(end()).add_done_callback(lambda _: done.release())

        if self.post(start):
            self._wait(done)

    def close(self, *, waits: bool = True) -> None:
        connection, self._is_closed = self._connection, True
        # No lock counts as held from now on, even before the event loop has run.
        connection.end = connection.end or NotApplied("the client is closed")
        if not self._loop or self.process.is_forked:  # A forked child does not have the thread.
            self._unregister()
        elif self.post(self._closing.set) and waits:
            self.finish(connection.closing.wait)
            if not connection.locks and self._wait(self._loop.running):
                self._loop.running.release()

    def _unregister(self) -> None:
        if self._finalizer:
            self._finalizer.cancel()
        atexit.unregister(self.close)

    def _may_block(self) -> bool:
        """Return False in the event loop or the hub, where a destructor or handler may run.

        Neither of them may ever block.
        """
        is_loop = isinstance(asyncio._get_running_loop(), _Loop)
        return not is_loop and _thread.get_ident() != self._hub

    def _wait(self, done: threading.Lock, waits_forever: bool = False) -> bool:
        """Acquire `done`. Give up if the loop is blocked, for example on the caller's mutex."""
        iterations, idle = -1, 0.0  # The loop's iteration count, and the seconds since it changed.
        while self._may_block() and self._loop and not self._loop.is_closed():
            if iterations != self._loop.iterations:
                iterations, idle = self._loop.iterations, 0
            if idle >= self._stall_timeout and not waits_forever:
                break
            # The loop of a closed client may end at any moment, without running what was posted.
            step = 0.02 if self._is_closed else self._stall_timeout
            if done.acquire(timeout=step):
                return True
            idle += step
        return done.acquire(blocking=False)

    def _add_finalizer(self) -> None:
        """Register `_end_child`. Each multiprocessing child discards the inherited finalizers."""
        util = sys.modules["multiprocessing.util"]
        self._finalizer = util.Finalize(None, self._end_child, exitpriority=-99)

    def _end_child(self) -> None:
        """Close an inherited client in a multiprocessing child, which discards atexit handlers."""
        if sys.modules["multiprocessing"].parent_process():
            self.close()

    def _hide_from_greenlets(self) -> None:
        """Hide the loop from other greenlets, unless this is an OS thread (no parent greenlet)."""
        greenlet = sys.modules.get("greenlet")
        if not greenlet:
            return
        current = greenlet.getcurrent()
        if not current.parent:
            return
        self._hub = id(current.parent)
        tracer = greenlet.gettrace()
        if not isinstance(tracer, _Tracer):
            tracer = _Tracer(greenlet)
        tracer.swap(current)

    def _main(self, loop: _Loop) -> None:
        self._hide_from_greenlets()
        try:
            serving = loop.create_task(self._serve())
            while not serving.done():
                try:
                    loop.run_until_complete(serving)
                except Exception:  # The event loop itself has failed, as with a MemoryError.
                    time.sleep(0.1)
                    with suppress(MemoryError):
                        log.exception("the client's event loop failed")
        finally:
            self._unregister()
            loop.close()
            loop.running.release()

    async def _serve(self) -> None:
        await self._closing.wait()
        self._connection.closing.start()
        # Wait for the engine, and for the calls of other threads, which each report their outcome.
        while calls := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.wait(calls)
        self._has_ended = True
