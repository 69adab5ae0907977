"""The background thread that runs the asyncio client for the blocking one."""

import asyncio
import atexit
import concurrent.futures
import os
import queue
import selectors
import threading
from collections.abc import Callable, Coroutine
from typing import Any

from ._errors import NotApplied
from ._types import T


class _Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        # A forked child shares the parent's epoll, and would change it when it exits.
        super().__init__(getattr(selectors, "PollSelector", selectors.SelectSelector)())

    def run_in_executor(
        self, executor: object, func: Callable[..., T], *args: object
    ) -> asyncio.Future[T]:
        """Look up a host name. The usual executor stops working when the main thread ends."""
        future: concurrent.futures.Future[T] = concurrent.futures.Future()
        future.set_running_or_notify_cancel()

        def run() -> None:
            try:
                future.set_result(func(*args))
            except Exception as error:
                future.set_exception(error)

        try:
            threading.Thread(target=run, name="pawl-resolver", daemon=True).start()
        except RuntimeError:  # The interpreter is exiting.
            run()
        return asyncio.wrap_future(future, loop=self)


class LoopThread:
    """An event loop in a daemon thread. `cleanup` runs at the close, or when Python exits."""

    def __init__(self, cleanup: Callable[[], Coroutine[Any, Any, None]]) -> None:
        self._cleanup = cleanup
        self._pid = os.getpid()
        self._loop = _Loop()
        self._mutex = threading.RLock()  # A signal handler may call close().
        self._is_closed = False
        self._closing = asyncio.Event()
        self._thread = threading.Thread(target=self._main, name="pawl", daemon=True)
        self._thread.start()
        atexit.register(self.close)

    @property
    def is_forked(self) -> bool:
        return os.getpid() != self._pid

    def check_process(self) -> None:
        if self.is_forked:
            raise NotApplied("the client belongs to the parent process: connect after the fork")

    def post(self, function: Callable[[], object]) -> bool:
        """Have the loop call `function`. Return False if the client is closed or forked."""
        if self.is_forked:
            return False
        with self._mutex:
            if not self._is_closed:
                self._loop.call_soon_threadsafe(function)
            return not self._is_closed

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Return the result of `work`. A KeyboardInterrupt cancels it."""
        # An interrupt could leave the mutex of a concurrent.futures.Future locked, and so stop
        # the loop. SimpleQueue has no such state.
        done: queue.SimpleQueue[asyncio.Task[T]] = queue.SimpleQueue()
        started: list[asyncio.Task[T]] = []

        def start() -> None:
            started.append(asyncio.create_task(work))
            started[0].add_done_callback(done.put)

        try:
            task = done.get() if self.post(start) else None
        except BaseException:
            self.post(lambda: started and started[0].cancel())
            raise
        if not task:
            work.close()
            self.check_process()
            raise NotApplied("the client is closed")
        return task.result()

    def run_if_open(self, work: Coroutine[Any, Any, T]) -> T | None:
        try:
            return self.run(work)
        except NotApplied as error:
            if type(error) is NotApplied and (self._is_closed or self.is_forked):
                return None
            raise

    def close(self) -> None:
        if self.is_forked:  # The locks are the parent's.
            return
        with self._mutex:
            if not self._is_closed:
                self._is_closed = True
                self._loop.call_soon_threadsafe(self._closing.set)
        self._thread.join()
        atexit.unregister(self.close)

    def _main(self) -> None:
        self._loop.run_until_complete(self._serve())
        self._loop.close()

    async def _serve(self) -> None:
        await self._closing.wait()
        await self._cleanup()
        # The calls of other threads fail now, each with the error that fits its outcome.
        while calls := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.wait(calls)
        await self._loop.shutdown_asyncgens()
