"""The client's engine and its retry loop, including failover, login and the session.

A *call* is one request together with all its *attempts*. A *handle* is a long-lived object, such as
a lock, a pending lock request or a view. An error is *transient* if handles keep retrying after it.
See docs/internals/lock-protocol.md.
"""

import asyncio
import inspect
import itertools
import math
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import asynccontextmanager
from contextvars import Context
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from . import _errors as errors
from ._base import Process, log, now
from ._closing import Closing
from ._http import Channel, Code, Failure, Headers, Route, name_of
from ._leases import Lease, Leases
from ._members import Members
from ._messages import AUTHENTICATE, OPEN_SESSION, REVOKE, Json, Method, Response, Stream
from ._settings import Settings
from ._watches import Watches

if TYPE_CHECKING:
    from ._lock import Lock

Listener = Callable[[bool], object]

_SLOTS = 64  # The number of session slots. A write uses the slot with its channel's number.
_POOL = 8  # The number of channels for calls. Renewals and the two streams have dedicated ones.
_SLOW = 0.05  # An attempt that is cancelled after this many seconds causes a failover.
_RESTART_DELAY = 0.1  # The delay in seconds before a crashed loop is restarted.
_USABLE = 0.9  # The fraction of the timeout during which a new attempt may start.
_LOGIN_DELAY_MIN, _LOGIN_DELAY_MAX = 0.25, 10  # Bounds of the backoff after a rejected password.
_TIME_SLICE = 0.005  # For how many seconds an iterator's backlog may keep the event loop.
_RESTART = "the client has stopped, so restart the program"

# These are error names from docs/reference/errors.md.
_BAD_LOGIN = ("AUTH_FAILED", "NO_PASSWORD_USER")
_STALE_LOGIN = ("INVALID_AUTH_TOKEN", "AUTH_OLD_REVISION", "USER_EMPTY")
_STALE_SESSION = ("SESSION_ENDED", "SEQUENCE_TOO_OLD", "SEQUENCE_REUSED")
_TRANSIENT = ("CORRUPT", "NO_SPACE", "TOO_MANY_LEASES", "CLIENT_LIMIT_EXCEEDED", "RESPONSE_DROPPED")
_DENIED = ("PERMISSION_DENIED", *_BAD_LOGIN, *_STALE_LOGIN)
_FENCED = ("FENCED", "GUARDED", "SHARED_LOCK_READ_ONLY")

_BAD_REQUEST = (Code.INVALID_ARGUMENT, Code.RESOURCE_EXHAUSTED)  # A quick retry would be useless.


def is_transient(error: errors.PawlError) -> bool:
    """Return whether a handle, such as a lock request or a view, retries after this error."""
    if isinstance(error.__cause__, Failure) and error.__cause__.is_transient:
        return True
    transient = errors.Unavailable | errors.MaybeApplied | errors.ResultLost
    return isinstance(error, transient) or name_of(error) in _TRANSIENT


@dataclass
class _Session:
    lease: Lease
    name: str


@dataclass
class _Write:
    """The state shared by all attempts of one write."""

    headers: Headers | None = None
    check: Callable[[], None] = lambda: None
    sequence: int = 0  # The sequence number, or 0 for a read.
    session: _Session | None = None
    is_uncertain: bool = False  # An attempt may have been applied.


class Flag:
    """A boolean with listeners. All listeners of a client run one at a time, in order."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._state = True
        self._listeners: list[Listener] = []

    def listen(self, listener: Listener) -> None:
        self._listeners.append(listener)
        if not self._state:
            self._connection.spawn(self._call(listener, False))

    def set(self, state: bool) -> None:
        if state != self._state:
            self._state = state
            for listener in self._listeners:
                self._connection.spawn(self._call(listener, state))

    async def _call(self, listener: Listener, state: bool) -> None:
        async with self._connection.listening:
            try:
                result = listener(state)
                if inspect.isawaitable(result):
                    await result
            except Exception:
                log.exception("a listener raised an exception")


class Loop:
    """A background task that is restarted if it crashes or is cancelled by other code."""

    def __init__(
        self, connection: Connection, name: str, run: Callable[[], Coroutine[Any, Any, None]]
    ) -> None:
        self._connection, self._name, self._run = connection, name, run
        self._is_stopped = False
        self._start()

    def stop(self) -> None:
        self._is_stopped = True
        self.task.cancel()

    def _start(self) -> None:
        self.task = self._connection.spawn(self._run())
        self.task.set_name(f"pawl: {self._name}")
        self.task.add_done_callback(self._on_stream_done)

    def _on_stream_done(self, task: asyncio.Task[None]) -> None:
        error = asyncio.CancelledError() if task.cancelled() else task.exception()
        if error and not self._is_stopped:
            # If the event loop is shutting down, it stops before the restart delay has passed.
            task.get_loop().call_later(_RESTART_DELAY, self._restart, error)

    def _restart(self, error: BaseException) -> None:
        if self._is_stopped or not self._connection.is_running:
            return
        try:
            self._start()
        except MemoryError:
            self._on_stream_done(self.task)
        log.error("background task %r stopped unexpectedly; restarting", self._name, exc_info=error)


class Connection:
    """The state that all calls of a client share. It belongs to one event loop."""

    def __init__(self, settings: Settings) -> None:
        self.timeout = settings.timeout
        self.idle_timeout = max(self.timeout, 0.3)  # In seconds. A stream idle for this long fails.
        self.end: errors.NotApplied | None = None  # Why the client rejects new work, if it does.
        self.on_end: set[Callable[[], object]] = set()
        self.locks: set[Lock] = set()  # Those that are requested, and neither released nor lost.
        self.process = Process()
        self._settings = settings
        self._loop: asyncio.AbstractEventLoop | None = None  # That of the first call.
        self._served_at = self._warned_at = self._yielded_at = -math.inf
        self._is_shut_down = False
        self._cluster_id = ""  # Empty until the first response.
        self._is_pawl = False  # A response has shown that the server is pawl and not etcd.
        self._token: str | None = None  # None if a login is needed; empty if authentication is off.
        # This creates a copy of the password's rejection, until a login works again.
        self._denial: Callable[[], Failure] | None = None
        self._denied_since = self._next_login_at = 0.0
        self._session: _Session | None = None
        self._logging_in, self._opening = asyncio.Lock(), asyncio.Lock()
        self._sequences = itertools.count(_SLOTS, _SLOTS)
        self._channels: list[Channel] = []
        # The first channels form the pool, which is a stack so that few connections are opened.
        self._idle = [self.new_channel() for _ in range(_POOL)]
        self._idle.reverse()
        self._calling = asyncio.Semaphore(_POOL)  # Each permit guarantees a channel in `_idle`.
        self._revoking = asyncio.Semaphore(_POOL - 1)  # Reserve one channel for other calls.
        self._tasks: set[asyncio.Task[Any]] = set()
        self._revocations: set[asyncio.Task[None]] = set()
        self.listening, self.reachable = asyncio.Lock(), Flag(self)
        self._members = Members(self, settings.endpoints)
        self.leases, self.watches, self.closing = Leases(self), Watches(self), Closing(self)

    @property
    def is_running(self) -> bool:
        """Whether the background loops run. After `close()`, they do while a lock is held."""
        return not self._is_shut_down and not isinstance(self.end, errors.ClusterIdMismatch)

    def new_channel(self) -> Channel:
        channel = Channel(self._settings, len(self._channels))
        self._channels.append(channel)
        return channel

    def check(self) -> None:
        """Raise a copy of the error that terminated the client, if there is one."""
        if self.end:
            raise type(self.end)(*self.end.args)

    async def take_turns(self) -> None:
        """Let renewals and other tasks run during a backlog, and raise as `check()` does."""
        if now() > self._yielded_at + _TIME_SLICE:
            await asyncio.sleep(0)
            self._yielded_at = now()
        self.check()

    async def call[R: Response](
        self,
        method: Method[R],
        body: Json,
        *,
        is_write: bool = False,
        headers: Headers | None = None,
        check: Callable[[], None] | None = None,
    ) -> R:
        """Retry a request until it has a definite result, or the timeout has passed.

        The request must be idempotent unless `is_write` is set. `check` runs before each attempt,
        and can abort the call.
        """
        self.process.claim()  # A forked child would share the session, leases and sockets.
        self._loop = self._loop or asyncio.get_running_loop()
        if self._loop is not asyncio.get_running_loop():
            self.check()
            raise errors.NotApplied(
                "the client belongs to another event loop; create one in each asyncio.run()"
            )
        write = _Write(headers, check or self.check)
        start = now()
        channel = last = None
        try:
            async with asyncio.timeout(self.timeout), self._calling:
                channel = self._idle.pop()
                if is_write:
                    write.sequence = next(self._sequences) + channel.number
                for attempts in itertools.count(1):
                    if not write.is_uncertain:
                        write.check()
                    # An attempt with almost no time left would probably end as MaybeApplied.
                    if now() > start + self.timeout * _USABLE:
                        break
                    token = None
                    try:
                        token = await self._log_in(channel)
                        if is_write:
                            return await self._write(channel, method, body, token, write)
                        return await self._post(channel, method, body, token, headers)
                    except Failure as failure:
                        last = failure
                        if not self._recover(failure, method.path, token, write):
                            raise self._error(failure, write) from failure
                    await self.back_off(attempts)
        except TimeoutError:
            pass
        finally:
            if channel:
                self._idle.append(channel)
        self._record_outage(start)
        text = f"the request timed out after {self.timeout:g} s"
        if last:
            text += f"; last error: {last}"
        if write.is_uncertain:
            raise errors.MaybeApplied(f"the write may have been applied: {text}")
        raise errors.Unavailable(text)

    async def attempt[R: Response](
        self, channel: Channel, method: Method[R], body: Json, limit: float
    ) -> R:
        """Make one attempt of at most `limit` seconds, without queueing behind other calls."""
        async with self._logged_in(channel, method.path) as token:
            return await self._post(channel, method, body, token, limit=limit)

    async def stream[R: Response](
        self,
        channel: Channel,
        method: Stream[R],
        body: list[Json],
        receive: Callable[[R], None],
        heartbeat: float = math.inf,
    ) -> errors.PawlError | None:
        """Deliver the messages of one stream until it fails. Return the error if it is permanent.

        `heartbeat` can shorten the heartbeat interval, in seconds.
        """

        def accept(message: R) -> None:
            if not self.is_running:
                self.check()
            receive(self._accept(route, message))

        if not channel.failures:
            channel.alive_at = now()
        try:
            async with self._logged_in(channel, method.path) as token:
                route, headers = self._members.route, self._headers(token)
                headers["pawl-progress-ms"] = str(int(1000 * min(self.idle_timeout / 3, heartbeat)))
                await channel.stream(route, method, body, headers, self.idle_timeout, accept)
        except errors.PawlError as error:
            channel.failures += 1
            self.warn(f"stream {method.path} was interrupted", error, channel.alive_at)
            is_rejection = isinstance(error, errors.Denied | errors.Unsupported)
            return error if is_rejection and not is_transient(error) else None

    async def persist[T](self, state: str, step: Callable[[], Awaitable[T]]) -> T:
        """Retry `step` after each transient error, with a warning and a backoff."""
        while True:
            try:
                return await step()
            except errors.PawlError as error:
                if not is_transient(error):
                    raise
                self.warn(state, error)
            await asyncio.sleep(random.uniform(0, 1))

    def warn(self, state: str, reason: object, failing_since: float = math.inf) -> None:
        """Log at most one warning per call timeout, since thousands of waiters may fail at once."""
        self._record_outage(failing_since)
        if self.is_running and now() > self._warned_at + self.timeout:
            self._warned_at = now()
            log.warning("%s: %s", state, reason)

    async def back_off(self, attempts: int) -> None:
        """Sleep for a random time if every endpoint has been tried."""
        rounds = attempts // len(self._settings.endpoints)
        if rounds > 0:
            await asyncio.sleep(random.uniform(0, 0.025 * 2 ** min(rounds, 5)))

    def start_loop(self, name: str, run: Callable[[], Coroutine[Any, Any, None]]) -> Loop:
        """Run `run()` in the background until it returns, is stopped, or the client terminates."""
        return Loop(self, name, run)

    def spawn[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Run `work` in the background, at most until the engine shuts down."""
        task = asyncio.create_task(work, context=Context())  # It outlives the caller's request.
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        if self._is_shut_down:
            task.cancel()
        return task

    def revoke(self, lease: Lease) -> asyncio.Task[None]:
        """Revoke a lease in a separate task, so that cancelling the caller does not stop it."""

        async def run() -> None:
            try:
                async with self._revoking:  # Queueing here does not use up the timeout.
                    await self.call(REVOKE, {"ID": str(lease.id)}, check=lambda: None)
            except errors.PawlError as error:
                is_gone = (
                    name_of(error) == "LEASE_NOT_FOUND" or type(error) is errors.ClusterIdMismatch
                )
                if not is_gone:
                    log.warning(
                        "failed to revoke lease %x; leaving it to expire: %s", lease.id, error
                    )

        self.leases.forget(lease)
        task = self.spawn(run())
        self._revocations.add(task)
        task.add_done_callback(self._revocations.discard)
        return task

    def stop(self) -> None:
        """Reject all further calls except for revocations, and ask the lock holders to stop."""
        self.end = self.end or errors.NotApplied("the client is closed")
        for notify in list(self.on_end):
            notify()
        for lock in list(self.locks):
            lock._stop()

    def spare_current_task(self) -> None:
        """Do not cancel the caller at the shutdown. It may be a listener that closes its client."""
        self._tasks -= {asyncio.current_task()}

    def is_in_block(self, caller: object) -> bool:
        """Return whether a task or thread would wait in vain for its own block. Thread-safe."""
        return any(lock._inside is caller for lock in self.locks.copy())

    async def finish_revocations(self) -> None:
        """Wait for the pending revocations, however many, while the cluster serves requests."""
        while self._revocations:
            await asyncio.wait(self._revocations, timeout=self.timeout)
            if now() > self._served_at + self.timeout / 2:
                break

    async def shut_down(self) -> None:
        """Wait for revocations, and then close all tasks and channels."""
        session, self._session = self._session, None
        try:
            await self.finish_revocations()
            if session:  # No other client is waiting for the session's lease, so wait only briefly.
                await asyncio.wait([self.revoke(session.lease)], timeout=self.timeout / 5)
        finally:
            for task in self._tasks:
                task.cancel()
            self._is_shut_down = True
            await asyncio.gather(
                *self._tasks, *map(Channel.aclose, self._channels), return_exceptions=True
            )

    # ---- one attempt

    @asynccontextmanager
    async def _logged_in(self, channel: Channel, path: str) -> AsyncIterator[str | None]:
        """Provide the token for a single attempt, and turn its failure into a `PawlError`."""
        token = None
        try:
            token = await self._log_in(channel)
            yield token
        except Failure as failure:
            if self._recover(failure, path, token, _Write()):
                raise errors.Unavailable(str(failure)) from failure
            self._members.fail_over(failure.route)
            raise self._error(failure, _Write()) from failure

    async def _log_in(self, channel: Channel) -> str | None:
        """Return the token, or None if the client has no user. Concurrent calls share a login."""
        if self._settings.user and self._token is None:
            is_of_pool = channel.number < _POOL
            if is_of_pool:
                async with self._logging_in:
                    if self._token is None:
                        self._token = await self._authenticate(channel)
            else:  # Renewals and streams do not wait for another call's login.
                self._token = await self._authenticate(channel)
        return self._token

    async def _authenticate(self, channel: Channel) -> str:
        """Log in. A login is costly for a member, so a rejection also answers the next attempts."""
        if (denial := self._denial) and now() < self._next_login_at:
            await asyncio.sleep(0)  # A caller that retries at once must not block the event loop.
            raise denial()
        self._next_login_at = math.inf  # After a rejection, only one login is sent at a time.
        body = {"name": self._settings.user, "password": self._settings.password}
        delay, token = 0.0, ""
        try:
            token = (await self._post(channel, AUTHENTICATE, body)).token
        except Failure as failure:
            if failure.name in _BAD_LOGIN:
                if not self._denial:
                    self._denied_since = now()
                fields = failure.route, failure.code, failure.text, failure.outcome, failure.name
                self._denial = partial(Failure, *fields)
                delay = min(max(now() - self._denied_since, _LOGIN_DELAY_MIN), _LOGIN_DELAY_MAX)
            if failure.name != "AUTH_NOT_ENABLED":
                raise
        finally:
            self._next_login_at = now() + delay
        self._denial = None
        return token

    async def _open_session(self, channel: Channel, token: str | None) -> _Session | None:
        """Return the session. None means that the cluster is too full to grant one."""
        async with self._opening:
            # After a freeze, the session may have expired, and could not tell a retry's outcome.
            if self._session and self._session.lease.time_left() <= 0:
                self.leases.forget(self._session.lease)
                self._session = None
            if not self._session:
                ttl = math.ceil(2 * self.timeout) + 10
                try:
                    opened = await self._post(channel, OPEN_SESSION, {"TTL": ttl}, token)
                except Failure as failure:
                    if failure.code == Code.RESOURCE_EXHAUSTED:
                        return None
                    raise
                lease = self.leases.keep(Lease(opened.lease, ttl, now()))
                self._session = _Session(lease, opened.session)
            return self._session

    async def _write[R: Response](
        self, channel: Channel, method: Method[R], body: Json, token: str | None, write: _Write
    ) -> R:
        """Make one attempt at a write, which counts as uncertain until a member responds."""
        was_uncertain = write.is_uncertain
        if not was_uncertain:  # A new session has no record of an earlier attempt.
            write.session = await self._open_session(channel, token)
            write.check()
        headers = dict(write.headers or {})
        if write.session:
            headers["pawl-session"] = write.session.name
            headers["pawl-sequence"] = str(write.sequence)
        write.is_uncertain = True
        try:
            # Unlike etcd's paths, those below pawl/ reject a request that has lost its headers.
            method = method.below_pawl if headers else method
            return await self._post(
                channel, method, body, token, headers, is_retryable=bool(write.session)
            )
        except Failure as failure:
            if failure.outcome == "failed":  # This outcome applies to all attempts.
                write.is_uncertain = False
            elif failure.outcome == "not-applied":
                write.is_uncertain = was_uncertain
            raise

    async def _post[R: Response](
        self,
        channel: Channel,
        method: Method[R],
        body: Json,
        token: str | None = None,
        headers: Headers | None = None,
        limit: float | None = None,
        is_retryable: bool = True,
    ) -> R:
        route, start = self._members.route, now()
        headers = {**self._headers(token), **(headers or {})}
        try:
            response = await channel.post(
                route, method, body, headers, limit or self.timeout / 3, is_retryable=is_retryable
            )
        except asyncio.CancelledError:
            # Fail over from a member that hangs, even if the caller's own short timeout always
            # cancels the attempt first.
            if now() - start > _SLOW:
                self._members.fail_over(route)
            raise
        if method.path.startswith("pawl/") or channel.has_session:
            self._is_pawl = True
        return self._accept(route, response)

    def _headers(self, token: str | None) -> dict[str, str]:
        # With hasleader, a member that is partitioned from the quorum rejects a request at once.
        headers = {"hasleader": "true", "pawl-cluster-id": self._cluster_id, "authorization": token}
        return {name: value for name, value in headers.items() if value}

    def _accept[R: Response](self, route: Route, response: R) -> R:
        """Check the cluster ID of a response, because the first requests are sent without one."""
        number = response.header.cluster_id
        if number:
            self._cluster_id = self._cluster_id or f"{number:x}"
            if self._cluster_id != f"{number:x}":
                text = f"pawl: cluster ID mismatch: got {number:x}, expected {self._cluster_id}"
                raise Failure(
                    route, Code.FAILED_PRECONDITION, text, "unknown", "CLUSTER_ID_MISMATCH"
                )
        self._served_at = now()
        if self.is_running:  # After a mismatch, a late response is no recovery.
            self.reachable.set(True)
        return response

    # ---- after a failed attempt

    def _record_outage(self, since: float) -> None:
        unserved_since = max(since, self._served_at)
        if not self.end and now() > unserved_since + self.timeout * _USABLE:
            self.reachable.set(False)

    def _allow_for_proxies(self, failure: Failure, path: str, write: _Write) -> None:
        """Treat unnamed errors as transient proxy errors, once the cluster has been reached.

        A failed login is then transient too, since the password was accepted before.
        """
        needs_pawl = path.startswith("pawl/") or bool(write.sequence)
        may_be_etcd = failure.code == Code.UNIMPLEMENTED and needs_pawl and not self._is_pawl
        if self._cluster_id and not may_be_etcd:
            failure.is_transient = not failure.name or failure.name in _BAD_LOGIN
            if not failure.name and failure.code not in _BAD_REQUEST:
                failure.may_retry = True

    def _recover(self, failure: Failure, path: str, token: str | None, write: _Write) -> bool:
        """Prepare the next attempt, and return whether there should be one."""
        log.debug("request attempt failed: %s", failure)
        if failure.name == "CLUSTER_ID_MISMATCH":
            if self.is_running:
                self.end = errors.ClusterIdMismatch(f"{failure}; {_RESTART}")
                log.error("%s", self.end)
                self.reachable.set(False)
                self.stop()
            return False
        self._allow_for_proxies(failure, path, write)
        if failure.name and not failure.may_retry:  # The member is serving requests.
            self._served_at = now()
        is_decided = failure.outcome in ("failed", "applied", "comparison-failed")
        if is_decided:
            return False
        may_apply_twice = write.is_uncertain and not write.session
        if may_apply_twice:
            self._members.fail_over(failure.route)
            return False
        if token is not None and failure.name in _STALE_LOGIN:
            if self._token == token:
                self._token = None
            return True
        if write.session and failure.name in _STALE_SESSION:
            if self._session is write.session:
                self._session = None
                self.leases.forget(write.session.lease)
            return not write.is_uncertain
        has_unknown_outcome = write.is_uncertain and failure.outcome == "unknown"
        if failure.may_retry or has_unknown_outcome:
            self._members.fail_over(failure.route)
            return True
        if not failure.name:  # The next call may find a proxy that works.
            self._members.fail_over(failure.route)
        return False

    def _error(self, failure: Failure, write: _Write) -> errors.PawlError:
        """Return the exception for a call that ends with this failure."""
        if write.session and failure.outcome in ("applied", "comparison-failed"):
            lost = errors.ResultLost(failure.text)
            lost.succeeded = failure.outcome == "applied"
            return lost
        if write.is_uncertain:
            return errors.MaybeApplied(f"the write may have been applied: {failure}")
        if failure.name == "CLUSTER_ID_MISMATCH":
            return errors.ClusterIdMismatch(f"{failure}; {_RESTART}")
        if failure.name in _FENCED:
            return errors.Fenced(failure.text)
        if failure.name == "INVALID_FENCE":
            return errors.Unsupported(
                f"the write to {failure.route.url} was rejected because its pawl-* headers are "
                "missing; configure the proxy to forward them"
            )
        if failure.code == Code.UNIMPLEMENTED:
            return errors.Unsupported(
                "the endpoint does not support this request "
                f"(it may be etcd or a misconfigured proxy): {failure}"
            )
        if failure.name == "USER_EMPTY":
            return errors.Denied(
                f"{failure.text}; pass user and password (or cert and key) to connect()"
            )
        is_denied = failure.code in (Code.PERMISSION_DENIED, Code.UNAUTHENTICATED)
        if is_denied or failure.name in _DENIED:
            return errors.Denied(failure.text)
        return errors.NotApplied(failure.text)
