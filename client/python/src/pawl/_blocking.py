"""The blocking interface.

Functions that the application passes run in the calling thread. Listeners run in a new thread.
"""

import asyncio
import inspect
import threading
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Iterable, Sequence
from contextlib import closing
from datetime import datetime
from functools import partial
from typing import Any

from . import aio
from ._base import in_thread
from ._connection import Listener
from ._errors import Fenced, LockLost, NotAcquired, PawlError
from ._settings import Path
from ._snapshot import Snapshot
from ._thread import LoopThread
from ._types import (
    Change,
    Compare,
    Data,
    Event,
    KeyValue,
    LockKey,
    Operation,
    TxnResult,
    to_event,
)


def connect(
    endpoints: str | Sequence[str] | None = None,
    *,
    timeout: float = 5,
    ca: Path | None = None,
    cert: Path | None = None,
    key: Path | None = None,
    user: str | None = None,
    password: str | None = None,
) -> Client:
    """Return a client, which starts its thread and opens connections when it needs them.

    An omitted option is read from the pawlctl environment variable shown in parentheses, or else
    from the same variable with the prefix ETCDCTL_. If `endpoints` is omitted, the two prefixes
    must not name different endpoints.

    Args:
        endpoints: The members, as a list or separated by commas (PAWLCTL_ENDPOINTS). The
            default is 127.0.0.1:2379. Without a scheme, `ca` or `cert` selects TLS.
        timeout: The time limit for a call in seconds, including its retries.
        ca: The file of the CAs that sign the members' certificates (PAWLCTL_CACERT).
        cert: The file of the client's certificate (PAWLCTL_CERT).
        key: The file of its private key (PAWLCTL_KEY).
        user: The name to log in with, or "name:password" (PAWLCTL_USER).
        password: Its password (PAWLCTL_PASSWORD).

    Raises:
        ValueError: An option is invalid, or a TLS file cannot be loaded.
    """
    return Client(
        aio.connect(
            endpoints, timeout=timeout, ca=ca, cert=cert, key=key, user=user, password=password
        )
    )


class Writer:
    """The write methods of a `Client`, and the fenced ones of a `Lock` or `Client.fenced()`.

    A write is never applied twice, however often it is retried. A write that is interrupted by
    KeyboardInterrupt may have been applied.
    """

    def __init__(self, core: aio.Writer, thread: LoopThread) -> None:
        self._core, self._thread = core, thread

    def put(self, key: Data, value: Data, *, ttl: float | None = None) -> int:
        """Set `key` to `value`, and return the revision of the write.

        With `ttl`, the key is deleted after that many seconds, rounded up, even if this process
        still runs. A later put replaces or removes the expiry.

        Raises:
            ValueError: `ttl` is out of range.
            NotApplied: Nothing was written (e.g. `Fenced`, `Denied` or `Unavailable`).
            MaybeApplied: It is unknown whether the write was applied.
            ResultLost: The write was applied, but its response is lost.
        """
        return self._run(self._core.put(key, value, ttl=ttl))

    def delete(self, key: Data) -> int:
        """Delete `key`. Return 1, or 0 if it did not exist.

        Raises:
            NotApplied: Nothing was written (e.g. `Fenced`, `Denied` or `Unavailable`).
            MaybeApplied: It is unknown whether the write was applied.
            ResultLost: The write was applied, but its response is lost.
        """
        return self._run(self._core.delete(key))

    def delete_prefix(self, prefix: Data, *, all_keys: bool = False) -> int:
        """Delete all keys that begin with `prefix`, and return their number.

        Raises:
            ValueError: `prefix` is empty, and `all_keys` is not set to allow that.
            NotApplied: Nothing was written (e.g. `Fenced`, `Denied` or `Unavailable`).
            MaybeApplied: It is unknown whether the write was applied.
            ResultLost: The write was applied, but its response is lost.
        """
        return self._run(self._core.delete_prefix(prefix, all_keys=all_keys))

    def txn(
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
        return self._run(self._core.txn(list(compare), list(then), list(otherwise)))

    def update[Value: Data](self, key: Data, function: Callable[[bytes | None], Value]) -> Value:
        """Replace the value of `key` by `function(old)` atomically, and return the new value.

        `old` is None if the key does not exist. The function is called again whenever another
        client has changed the key meanwhile. The key keeps its lease.

        Raises:
            NotApplied: Nothing was written (e.g. `Fenced`, `Denied` or `Unavailable`).
            MaybeApplied: It is unknown whether the write was applied.
            Exception: Whatever `function` raised. Nothing was written.
        """
        old = self._run(self._core._get(key))
        while True:
            new = function(old.value if old else None)
            is_done, old = self._run(self._core._swap(key, old, new))
            if is_done:
                return new

    def _run[T](self, work: Coroutine[Any, Any, T]) -> T:
        return self._thread.run(work)


class Client(Writer):
    """A client, as returned by `connect()`. Threads may share it.

    Every call that sends a request raises `NotApplied` after `close()`, in a process that was
    forked after the client's first call, or if the client's thread cannot be started. It raises
    `MaybeApplied` if that thread is blocked. A key or value that is neither str nor bytes raises
    `TypeError`.
    """

    _core: aio.Client

    def __init__(self, core: aio.Client) -> None:
        super().__init__(core, LoopThread(core._connection))

    def get(self, key: Data) -> KeyValue | None:
        """Return `key` with its value, or None if it does not exist.

        Raises:
            NotApplied: The read failed (e.g. `Unavailable`, `Denied` or `ClusterIdMismatch`).
        """
        return self._thread.run(self._core.get(key))

    def get_prefix(self, prefix: Data) -> Snapshot:
        """Return all keys that begin with `prefix`, at one revision.

        Raises:
            NotApplied: The read failed (e.g. `Unavailable`, `Denied` or `ClusterIdMismatch`).
        """
        return self._thread.run(self._core.get_prefix(prefix))

    def get_pages(self, prefix: Data) -> Generator[Snapshot]:
        """Yield the keys that begin with `prefix` in sorted pages, all at one revision.

        A page is read only when the loop asks for it. There is at least one, which may be empty.

        Raises:
            Compacted: The revision was compacted before the last page was read.
            NotApplied: A read failed (e.g. `Unavailable`, `Denied` or `ClusterIdMismatch`).
        """
        return self._iterate(self._core.get_pages(prefix))

    def history(self, key: Data) -> list[Change]:
        """Return the changes of `key` that are not compacted, the newest first.

        Raises:
            Unsupported: The server is not pawl.
            NotApplied: The read failed for another reason (e.g. `Unavailable` or `Denied`).
        """
        return self._thread.run(self._core.history(key))

    def lock(
        self,
        name: Data,
        *,
        ttl: float = 10,
        timeout: float | None = None,
        delay: float = 0,
        shared: bool = False,
        permits: int | None = None,
        owner: Data | None = None,
    ) -> Lock:
        """Wait for the lock `name`, and return it. It is not reentrant.

        Args:
            name: The lock's queue consists of the keys "NAME/<lease in hex>".
            ttl: The lock is lost if it cannot be renewed for this many seconds.
            timeout: Raise `NotAcquired` after this many seconds. Without it, the wait is
                unlimited, and continues while the cluster is unavailable.
            delay: The lock-delay: how many seconds the lock stays unavailable after its TTL.
            shared: Hold the lock together with other shared holders. They cannot write.
            permits: Use the lock as a semaphore with this number of holders.
            owner: What `pawlctl locks` shows. The default is "user@host, pid N".

        Raises:
            NotAcquired: The lock was not free within `timeout`.
            Unavailable: `timeout` has passed while no member served the request.
            NotApplied: The request was rejected (e.g. `Denied`, `Unsupported` or
                `ClusterIdMismatch`).
            ValueError: `ttl`, `timeout`, `delay` or `permits` is out of range.
        """
        core = self._core.lock(
            name, ttl=ttl, timeout=timeout, delay=delay, shared=shared, permits=permits, owner=owner
        )
        return Lock(core, self._thread)

    def try_lock(
        self,
        name: Data,
        *,
        ttl: float = 10,
        delay: float = 0,
        shared: bool = False,
        permits: int | None = None,
        owner: Data | None = None,
    ) -> Lock:
        """Like `lock()`, but `NotAcquired` is raised immediately if the lock is not free.

        Raises:
            NotAcquired: The lock is not free.
            NotApplied: The request failed (e.g. `Unavailable`, `Denied` or `Unsupported`).
            ValueError: `ttl`, `timeout`, `delay` or `permits` is out of range.
        """
        return self.lock(
            name, ttl=ttl, timeout=0, delay=delay, shared=shared, permits=permits, owner=owner
        )

    def fenced(self, key: Data, token: int) -> Writer:
        """Return a writer whose writes are applied only while another holder has its lock.

        The writer neither renews nor releases that lock.

        Args:
            key: The holder's `Lock.key`, or PAWL_LOCK_KEY under `pawlctl lock`.
            token: Its `Lock.token`, or PAWL_FENCING_TOKEN.

        Raises:
            ValueError: `key` is empty, or `token` is not a positive 64-bit number.
            TypeError: `token` is not an integer.
        """
        return Writer(self._core.fenced(key, token), self._thread)

    def queue(self, name: Data) -> list[LockKey]:
        """Return the holders of a lock, and then its waiters.

        Raises:
            Unsupported: The server is not pawl.
            NotApplied: The read failed for another reason (e.g. `Unavailable` or `Denied`).
        """
        return self._thread.run(self._core.queue(name))

    def holder(self, name: Data) -> LockKey | None:
        """Return the oldest holder of a lock, or None if the lock is free.

        Raises:
            Unsupported: The server is not pawl.
            NotApplied: The read failed for another reason (e.g. `Unavailable` or `Denied`).
        """
        return self._thread.run(self._core.holder(name))

    def lead[T](
        self,
        name: Data,
        value: Data,
        function: Callable[[Lock], T],
        *,
        ttl: float = 10,
        delay: float = 0,
        stop: threading.Event | None = None,
    ) -> T | None:
        """Run `function(lock)` in this thread whenever this process leads the election `name`.

        Other clients see `value` as the leader's value. If the leadership is lost, `lock.is_held`
        becomes false and writes through the lock raise `Fenced`. The function must then return or
        raise, and the next campaign begins. If the function returns or raises while the process is
        the leader, the process resigns, and this call returns the result or raises the exception.

        Setting `stop` cancels a campaign, and this call returns None. If the process is the leader,
        setting it makes `lock.is_held` false, and the process resigns when the function has
        returned.

        Raises:
            NotApplied: A campaign was rejected (e.g. `Denied`, `Unsupported` or
                `ClusterIdMismatch`).
            ValueError: `ttl` or `delay` is out of range.
            TypeError: `function` is an async function.
            Exception: Whatever `function` raised while the process was the leader.
        """
        if inspect.iscoroutinefunction(function):
            raise TypeError("async functions require the asyncio client; use pawl.aio.connect()")

        def is_stopped() -> bool:
            return stop is not None and stop.is_set()

        while not is_stopped():
            core = self._core._candidate(name, value, ttl, delay)
            if stop:
                self._thread.start()
                self._thread.post(partial(_stop_at, stop, core))
            try:
                with Lock(core, self._thread) as lock:
                    return function(lock)
            except Exception as error:
                follows_from_stop = is_stopped() and isinstance(error, Fenced | NotAcquired)
                if not (core.loss or follows_from_stop):
                    raise
                core._report_after_loss(error)
        return None

    def leader(self, name: Data) -> KeyValue | None:
        """Return the key and value of the leader of an election, or None if it has none.

        Raises:
            Unsupported: The server is not pawl.
            NotApplied: The read failed for another reason (e.g. `Unavailable` or `Denied`).
        """
        return self._thread.run(self._core.leader(name))

    def observe(self, name: Data) -> Generator[KeyValue | None]:
        """Yield the current leader of an election and then each new one, or None for no leader.

        Raises:
            NotApplied: The client is closed, or a read was rejected (e.g. `Denied` or
                `ClusterIdMismatch`). An outage does not raise.
        """
        return self._iterate(self._core.observe(name))

    def changes(self, prefix: Data, after: int) -> Generator[Event]:
        """Yield each change under `prefix` after the revision `after`.

        Raises:
            Compacted: The next change has been compacted.
            NotApplied: The client is closed, or a read was rejected (e.g. `Denied` or
                `ClusterIdMismatch`). An outage does not raise.
        """
        connection = self._core._connection
        with closing(self._iterate(self._core._batches(prefix, after))) as batches:
            for batch in batches:
                for event in batch:
                    # A long batch must not outlast the client, or be repeated in a forked child.
                    connection.process.claim()
                    connection.check()
                    yield to_event(event)

    def register(self, key: Data, value: Data, *, ttl: float = 10) -> Registration:
        """Write a key that lasts until it is closed, or until `ttl` seconds after the process dies.

        Raises:
            NotApplied: Nothing was written (e.g. `Fenced`, `Denied` or `Unavailable`).
            MaybeApplied: It is unknown whether the write was applied.
            ResultLost: The write was applied, but its response is lost.
            ValueError: `ttl` is out of range.
        """
        return Registration(self._core.register(key, value, ttl=ttl), self._thread)

    def on_connection(self, listener: Listener) -> None:
        """Call `listener` with False when the cluster is unreachable, and True when it is back."""
        add = partial(self._core.on_connection, partial(_call_in_thread, listener))
        if self._thread.is_started:
            self._thread.post(add)
        else:  # A listener that is added on import must not start the thread.
            add()

    def view(self, prefix: Data) -> View:
        """Read the keys that begin with `prefix`, and keep a local copy of them up to date.

        Raises:
            NotApplied: The read failed (e.g. `Unavailable`, `Denied` or `ClusterIdMismatch`).
        """
        return View(self._thread.run(self._core.view(prefix).__aenter__()), self._thread)

    def close(self) -> None:
        """Ask the lock holders to stop, end all views and registrations, and reject new calls.

        It releases no lock, but waits up to the timeout for the holders, unless it is called inside
        a lock's block. It logs the locks that are left. An exit of Python also closes the client.
        """
        self._thread.close(waits=not self._core._connection.is_in_block(threading.current_thread()))

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _iterate[T](self, items: AsyncGenerator[T]) -> Generator[T]:
        async def next_item() -> T:
            return await anext(items)

        try:
            while True:
                yield self._thread.run(next_item(), is_wait=True)
        except StopAsyncIteration:
            pass
        except GeneratorExit:  # Any other exception has already terminated `items`.
            self._thread.finish(items.aclose)


async def _call_in_thread(listener: Listener, state: bool) -> None:
    """Run a listener outside of the event loop, so that it may block and call the client."""
    call = None
    while not call:
        try:
            call = in_thread(partial(listener, state))
        except RuntimeError:  # The process cannot start a thread at the moment.
            await asyncio.sleep(0.1)
    await call


def _stop_at(stop: threading.Event, lock: aio.Lock) -> None:
    """Stop a campaign or a leadership once `stop` is set. An event loop has to poll for that."""
    if not stop.is_set():
        if not lock._ends:
            asyncio.get_running_loop().call_later(0.05, _stop_at, stop, lock)
    elif lock.token:  # A leader keeps its lease until its function returns.
        lock._end_hold()
    else:  # A candidate leaves the queue at once.
        lock._start_release()


class Lock(Writer):
    """A lock, as returned by `Client.lock()`. Its writes are applied only while it is held.

    Leaving a `with` block releases the lock. If the lock was lost before the end of the block, the
    block raises `LockLost`. Without a block, the lock is held until `release()`.

    Raises:
        LockLost: The lock was lost before the end of the block.
        Fenced: The block begins after a release.
        RuntimeError: The object was used for another block.
    """

    name: str
    key: str
    """The key of this holder in the queue of the lock."""
    token: int
    """The fencing token. It is higher for each new holder."""
    holder_token: int
    """The token of the oldest holder at the grant. For an exclusive lock it equals `token`."""
    _core: aio.Lock

    def __init__(self, core: aio.Lock, thread: LoopThread) -> None:
        super().__init__(core, thread)
        try:
            thread.run(core._acquire(), is_wait=True)
            self.name, self.key = core.name, core.key
            self.token, self.holder_token = core.token, core.holder_token
        except BaseException:  # A KeyboardInterrupt may coincide with the grant.
            self.release()
            raise

    @property
    def is_held(self) -> bool:
        """Whether the lock is held, as far as this process knows. Once false, it stays false."""
        return self._core.is_held

    @property
    def loss(self) -> LockLost | None:
        """The reason why the lock was lost. None while it is held, and after a release."""
        return None if self._thread.process.is_forked else self._core.loss

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait until the lock is lost or released. Return False if `timeout` passes first."""
        self._thread.wait_if_open(self._core.wait_lost(timeout))
        return not self.is_held

    def proclaim(self, value: Data) -> None:
        """Change the leader's value with a fenced write. The token does not change.

        Raises:
            NotApplied: Nothing was written (e.g. `Fenced`, `Denied` or `Unavailable`).
            MaybeApplied: It is unknown whether the write was applied.
            ResultLost: The write was applied, but its response is lost.
            ValueError: This is not a leadership, or the value begins with "pawl-lock: ".
        """
        self._run(self._core.proclaim(value))

    def release(self) -> None:
        """Release the lock. This is idempotent, is safe after a loss, and never fails.

        If no member responds, a warning is logged, and the lock expires after its TTL.
        """
        self._core._inside = None
        try:
            self._thread.finish(self._core.release)
        except BaseException:  # A signal handler may have raised before the release began.
            self._thread.post(self._core._start_release)
            raise

    def __enter__(self) -> Lock:
        self._core._enter_once()
        try:
            self._core._inside = threading.current_thread()
            if not self.is_held:
                raise self.loss or Fenced(f"lock {self.name!r} was released")
        except BaseException:  # A signal handler may raise too.
            self.release()
            raise
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        self.release()
        if self.loss and (not error or isinstance(error, Fenced)):
            raise self.loss from error

    def __repr__(self) -> str:
        return repr(self._core)

    def _run[T](self, work: Coroutine[Any, Any, T]) -> T:
        if not self.is_held:  # Raise Fenced even if the client is closed.
            work.close()
            raise Fenced(str(self.loss or f"lock {self.name!r} is not held by this process"))
        return self._thread.run(work)


class View:
    """A local copy of the keys under a prefix, kept up to date. See `Client.view()`.

    Iterating yields the current snapshot, and then the latest one after each change, until the view
    is closed. While no member responds, the view keeps its last snapshot.
    """

    def __init__(self, core: aio.View, thread: LoopThread) -> None:
        self._core, self._thread = core, thread

    @property
    def snapshot(self) -> Snapshot:
        """The newest snapshot. It remains available after the view has ended.

        Raises:
            NotApplied: The view belongs to the parent of this forked process.
        """
        return self._core.snapshot

    @property
    def error(self) -> PawlError | None:
        """Why the view has failed permanently. None while it is updated, and after a close."""
        return self._core.error

    @property
    def is_current(self) -> bool:
        """Whether a member is keeping the snapshot up to date.

        Raises:
            NotApplied: The view belongs to the parent of this forked process.
        """
        return self.stale_since is None

    @property
    def stale_since(self) -> datetime | None:
        """When the view was last known to be current, or None if it is current now.

        Raises:
            NotApplied: The view belongs to the parent of this forked process.
        """
        return self._core.stale_since

    def wait(self, after: int, timeout: float | None = None) -> Snapshot | None:
        """Return a snapshot whose revision is above `after`, as soon as there is one.

        Return None if `timeout` passes first, or if the view is closed.

        Raises:
            NotApplied: The view has failed permanently (e.g. `Denied` or `ClusterIdMismatch`).
        """
        return self._thread.wait_if_open(self._core.wait(after, timeout))

    def close(self) -> None:
        """Stop updating the view."""
        self._thread.finish(self._core.close)

    def __iter__(self) -> Generator[Snapshot]:
        revision = -1
        while (snapshot := self.wait(revision)) is not None:
            revision = snapshot.revision
            yield snapshot

    def __enter__(self) -> View:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


class Registration:
    """An ephemeral key that is re-created if it is lost. See `Client.register()`."""

    def __init__(self, core: aio.Registration, thread: LoopThread) -> None:
        self._core, self._thread = core, thread
        try:
            thread.run(core.__aenter__())
        except BaseException:  # A KeyboardInterrupt may coincide with the response.
            self.close()
            raise

    @property
    def is_registered(self) -> bool:
        """Whether the key exists and belongs to this registration, as far as the client knows."""
        return self._core.is_registered

    def on_change(self, listener: Listener) -> None:
        """Call `listener` with False when the key is lost, and with True when it is re-created."""
        self._thread.post(partial(self._core.on_change, partial(_call_in_thread, listener)))

    def update(self, value: Data) -> None:
        """Change the value. Even if this fails, a lost key is re-created with the new value.

        Raises:
            NotApplied: The key is not currently registered, or the write was not applied.
            MaybeApplied: It is unknown whether the write was applied.
            ResultLost: The write was executed, but its response is lost.
        """
        self._thread.run(self._core.update(value))

    def close(self) -> None:
        """Delete the key. If no member responds, it expires after its TTL."""
        self._thread.finish(self._core.close)

    def __enter__(self) -> Registration:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()
