"""The engine of a client, and its retry loop: the choice of a member, the login, the session."""

import asyncio
import inspect
import itertools
import math
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import aclosing, asynccontextmanager, nullcontext
from dataclasses import dataclass
from typing import Any

from . import _errors as errors
from ._base import log, now, time_limit
from ._http import Channel, Code, Failure, Headers, Route, name_of
from ._leases import Lease, Leases
from ._settings import Settings
from ._types import Json, T
from ._watches import Watches

Listener = Callable[[bool], object]

_SLOTS = 64  # The slots of a session. A write uses the one with the number of its channel.
_POOL = 8  # The channels for calls. The renewals and the two streams have their own.
_SLOW = 0.05  # The seconds after which a cancelled attempt counts against its member.
_STALE_LOGIN = ("INVALID_AUTH_TOKEN", "AUTH_OLD_REVISION", "USER_EMPTY")
_STALE_SESSION = ("SESSION_ENDED", "OLD_SEQUENCE", "REUSED_SEQUENCE")
_PASSING = ("CORRUPT", "NO_SPACE", "TOO_MANY_LEASES", "OVER_SHARE", "RESPONSE_DROPPED")
_DENIED = ("PERMISSION_DENIED", "AUTH_FAILED", "NO_PASSWORD_USER", *_STALE_LOGIN)
_FENCED = ("FENCED", "GUARDED", "SHARED_TOKEN")


def can_pass(error: errors.PawlError) -> bool:
    """Return whether a wait goes on after this error."""
    passing = errors.Unavailable | errors.MaybeApplied | errors.ResultLost
    return isinstance(error, passing) or name_of(error) in _PASSING


@dataclass
class _Session:
    lease: Lease
    name: str


@dataclass
class _Write:
    """What the attempts of one write have in common."""

    fence: Headers | None = None
    check: Callable[[], None] = lambda: None
    sequence: int = 0
    session: _Session | None = None
    is_uncertain: bool = False  # An attempt may have been applied.


class Flag:
    """A boolean with listeners. All listeners of a client run one at a time, in order."""

    def __init__(self, connection: "Connection") -> None:
        self._connection, self._state, self._listeners = connection, True, list[Listener]()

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
                if inspect.isawaitable(result := listener(state)):
                    await result
            except Exception:
                log.exception("a listener has failed")


class Connection:
    """The state that all calls of a client share. It belongs to one event loop."""

    def __init__(self, settings: Settings) -> None:
        self.timeout = settings.timeout
        self.silence = max(self.timeout, 0.3)  # The seconds after which a stream has failed.
        self.end: errors.NotApplied | None = None  # Why no call can be made any more.
        self.on_end: set[Callable[[], object]] = set()
        self._settings = settings
        self._route = Route(settings.endpoints, 0)
        self._search: asyncio.Task[None] | None = None
        self._served_at = self._warned_at = -math.inf
        self._is_closed = False
        self._cluster_id = ""
        self._token: str | None = None  # Empty while authentication is off.
        self._session: _Session | None = None
        self._logging_in, self._opening = asyncio.Lock(), asyncio.Lock()
        self._sequences = itertools.count(_SLOTS, _SLOTS)
        self._channels: list[Channel] = []
        self._idle = [self.new_channel() for _ in range(_POOL)][::-1]
        self._calling, self._revoking = asyncio.Semaphore(_POOL), asyncio.Semaphore(_POOL - 1)
        self._tasks: set[asyncio.Task[Any]] = set()
        self._revocations: set[asyncio.Task[None]] = set()
        self.listening, self.reachable = asyncio.Lock(), Flag(self)
        self.leases, self.watches = Leases(self), Watches(self)

    def new_channel(self) -> Channel:
        self._channels.append(Channel(self._settings, len(self._channels)))
        return self._channels[-1]

    def check(self) -> None:
        if self.end:
            raise type(self.end)(*self.end.args)

    async def call(
        self,
        path: str,
        body: Json,
        *,
        is_write: bool = False,
        fence: Headers | None = None,
        check: Callable[[], None] | None = None,
    ) -> Json:
        """Repeat a request until a member decides on it, or the timeout has passed.

        A request must be idempotent, unless it `is_write`. `check` runs before each attempt,
        and can end the call.
        """
        write, last, channel, start = _Write(fence, check or self.check), None, None, now()
        try:
            async with time_limit(self.timeout), self._calling:
                channel = self._idle.pop()
                if is_write:
                    write.sequence = next(self._sequences) + channel.number
                for attempts in itertools.count(1):
                    if not write.is_uncertain:
                        write.check()
                    # An attempt with almost no time left would probably end as MaybeApplied.
                    if now() > start + self.timeout * 0.9:
                        break
                    token = None
                    try:
                        token = await self._log_in(channel)
                        if is_write:
                            return await self._write(channel, path, body, token, write)
                        return await self._post(channel, path, body, token)
                    except Failure as failure:
                        last = failure
                        if not self._recover(failure, token, write):
                            raise self._error(failure, write) from failure
                    await self.back_off(attempts)
        except asyncio.TimeoutError:
            pass
        finally:
            if channel:
                self._idle.append(channel)
        self._note_outage(start)
        text = f"no member has served the call within {self.timeout:g} s"
        text += f"; the last error was {last}" if last else ""
        if write.is_uncertain:
            raise errors.MaybeApplied(f"the write may have been applied: {text}")
        raise errors.Unavailable(text)

    async def attempt(self, channel: Channel, path: str, body: Json, limit: float) -> Json:
        """Make one attempt of at most `limit` seconds, without a wait for other calls."""
        async with self._logged_in(channel) as token:
            return await self._post(channel, path, body, token, limit=limit)

    async def stream(
        self, channel: Channel, path: str, body: list[Json], receive: Callable[[Json], None]
    ) -> errors.PawlError | None:
        """Pass on the messages of one stream until it fails. Return an error that cannot pass."""

        def accept(message: Json) -> None:
            self.check()
            receive(self._accept(route, message))

        if not channel.failures:
            channel.alive_at = now()
        try:
            async with self._logged_in(channel) as token:
                route, headers = self._route, self._headers(token)
                headers["pawl-progress-ms"] = str(int(self.silence * 1000 / 3))
                await channel.stream(route, path, body, headers, self.silence, accept)
        except errors.PawlError as error:
            channel.failures += 1
            self.warn(f"the stream {path} is interrupted", error, channel.alive_at)
            return error if isinstance(error, errors.Denied | errors.Unsupported) else None

    async def persist(self, state: str, step: Callable[[], Awaitable[T]]) -> T:
        """Repeat `step` after each error that can pass, with a warning and a pause."""
        while True:
            try:
                return await step()
            except errors.PawlError as error:
                if not can_pass(error):
                    raise
                self.warn(state, error)
            await asyncio.sleep(random.uniform(0, 1))

    def warn(self, state: str, reason: object, failing_since: float = math.inf) -> None:
        """Log at most one warning in each timeout, since thousands of waiters may fail together."""
        self._note_outage(failing_since)
        if not self.end and now() > self._warned_at + self.timeout:
            self._warned_at = now()
            log.warning("%s: %s", state, reason)

    async def back_off(self, attempts: int, limit: float = math.inf) -> None:
        """Sleep for a random time if each endpoint has had an attempt, and wait for the search."""
        if rounds := attempts // len(self._settings.endpoints):
            await asyncio.sleep(random.uniform(0, min(0.025 * 2 ** min(rounds, 5), limit)))
        if self._search:
            await asyncio.wait([self._search], timeout=min(limit, self.timeout))

    def spawn(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Run `work` in the background, at most until the client is closed."""
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        if self._is_closed:
            task.cancel()
        return task

    def revoke(self, lease: Lease) -> asyncio.Task[None]:
        """Revoke a lease in a task of its own, so that a cancelled caller does not stop it."""

        async def run() -> None:
            try:
                async with self._revoking:  # The wait for a turn does not use up the timeout.
                    await self.call("lease/revoke", {"ID": str(lease.id)}, check=lambda: None)
            except errors.PawlError as error:
                if name_of(error) != "LEASE_NOT_FOUND" and type(error) is not errors.OtherCluster:
                    log.warning("lease %x was not revoked, and will expire: %s", lease.id, error)

        self.leases.forget(lease)
        task = self.spawn(run())
        self._revocations.add(task)
        task.add_done_callback(self._revocations.discard)
        return task

    def stop(self, reason: errors.NotApplied) -> None:
        """Refuse all further calls, except for revocations."""
        self.end = self.end or reason
        for notify in list(self.on_end):
            notify()

    async def close(self) -> None:
        session, self._session = self._session, None
        try:
            while self._revocations:
                await asyncio.wait(self._revocations, timeout=self.timeout)
                if now() > self._served_at + self.timeout / 2:
                    break
            if session:  # No other client waits for this lease to end, so the wait is short.
                await asyncio.wait([self.revoke(session.lease)], timeout=self.timeout / 5)
        finally:
            tasks = self._tasks - {asyncio.current_task()}  # A listener may close its client.
            for task in tasks:
                task.cancel()
            self._is_closed = True
            await asyncio.gather(
                *tasks, *map(Channel.aclose, self._channels), return_exceptions=True
            )

    # ---- one attempt

    @asynccontextmanager
    async def _logged_in(self, channel: Channel) -> AsyncIterator[str | None]:
        token = None
        try:
            yield (token := await self._log_in(channel))
        except Failure as failure:
            if self._recover(failure, token, _Write()):
                raise errors.Unavailable(str(failure)) from failure
            self._leave(failure.route)
            raise self._error(failure, _Write()) from failure

    async def _log_in(self, channel: Channel) -> str | None:
        if self._settings.user and self._token is None:
            # The renewals and the streams do not wait for the login of a call.
            async with self._logging_in if channel.number < _POOL else nullcontext():
                if self._token is None:
                    body = {"name": self._settings.user, "password": self._settings.password}
                    try:
                        login = await self._post(channel, "auth/authenticate", body)
                        self._token = login["token"]
                    except Failure as failure:
                        if failure.name != "AUTH_NOT_ENABLED":
                            raise
                        self._token = ""
        return self._token

    async def _open_session(self, channel: Channel, token: str | None) -> _Session | None:
        """Return the session. None means that the cluster is too full to grant one."""
        async with self._opening:
            if not self._session:
                ttl = math.ceil(2 * self.timeout) + 10
                try:
                    opened = await self._post(channel, "pawl/session/open", {"TTL": ttl}, token)
                except Failure as failure:
                    if failure.code == Code.RESOURCE_EXHAUSTED:
                        return None
                    raise
                lease = self.leases.keep(Lease(int(opened["lease"]), ttl, now()))
                self._session = _Session(lease, opened["session"])
            return self._session

    async def _write(
        self, channel: Channel, path: str, body: Json, token: str | None, write: _Write
    ) -> Json:
        was_uncertain = write.is_uncertain
        if not was_uncertain:  # A new session has no record of an earlier attempt.
            write.session = await self._open_session(channel, token)
            write.check()
        headers = dict(write.fence or {})
        if write.session:
            headers["pawl-session"] = write.session.name
            headers["pawl-sequence"] = str(write.sequence)
        write.is_uncertain = True
        try:
            # Unlike etcd's paths, those below pawl/ refuse a request that has lost its headers.
            path = f"pawl/{path}" if headers else path
            return await self._post(channel, path, body, token, headers)
        except Failure as failure:
            if failure.outcome == "failed":  # It is the result of all attempts.
                write.is_uncertain = False
            elif failure.outcome == "not-applied":
                write.is_uncertain = was_uncertain
            raise

    async def _post(
        self,
        channel: Channel,
        path: str,
        body: Json,
        token: str | None = None,
        headers: Headers | None = None,
        limit: float | None = None,
    ) -> Json:
        route, start = self._route, now()
        headers = {**self._headers(token), **(headers or {})}
        try:
            response = await channel.post(route, path, body, headers, limit or self.timeout / 3)
        except asyncio.CancelledError:
            # A caller with a short timeout of its own must also get away from a member that hangs.
            if now() - start > _SLOW:
                self._leave(route)
            raise
        return self._accept(route, response)

    def _headers(self, token: str | None) -> dict[str, str]:
        # With hasleader, a member that is partitioned from the quorum refuses a request at once.
        headers = {"hasleader": "true", "pawl-cluster-id": self._cluster_id, "authorization": token}
        return {name: value for name, value in headers.items() if value}

    def _accept(self, route: Route, response: Json) -> Json:
        """Check the cluster id of a response: the first requests are sent without an id."""
        if number := int(response["header"].get("cluster_id", 0)):
            self._cluster_id = self._cluster_id or f"{number:x}"
            if self._cluster_id != f"{number:x}":
                text = f"pawl: cluster ID mismatch: it has {number:x}, not {self._cluster_id}"
                raise Failure(route, Code.FAILED_PRECONDITION, text, "unknown", "OTHER_CLUSTER")
        self._served_at = now()
        self.reachable.set(True)
        return response

    # ---- after a failed attempt

    def _note_outage(self, since: float) -> None:
        if not self.end and now() > max(since, self._served_at) + self.timeout * 0.9:
            self.reachable.set(False)

    def _recover(self, failure: Failure, token: str | None, write: _Write) -> bool:
        """Prepare the next attempt, and return whether there should be one."""
        log.debug("an attempt has failed: %s", failure)
        if failure.name == "OTHER_CLUSTER":
            self.stop(errors.OtherCluster(f"{failure}; after a recovery, connect again"))
            return False
        if failure.name and not failure.may_retry:  # A refusal shows that the member serves.
            self._served_at = now()
        if failure.outcome in ("failed", "applied", "comparison-failed"):
            return False
        if write.is_uncertain and not write.session:
            self._leave(failure.route)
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
        if failure.may_retry or (write.is_uncertain and failure.outcome == "unknown"):
            self._leave(failure.route)
            return True
        return False

    def _leave(self, route: Route) -> None:
        if self._route is route:  # Otherwise another call has moved on already.
            self._route = Route(self._settings.endpoints, route.number + 1)
            if len(self._settings.endpoints) > 1 and not self._search:
                self._search = self.spawn(self._find_member(self._route.number))

    async def _find_member(self, first: int) -> None:
        """Probe all endpoints in quick succession, and use the first one that serves."""
        urls, limit = self._settings.endpoints, self.timeout / 3

        async def probe(number: int) -> Route:
            await asyncio.sleep((number - first) * min(0.1, limit / 2 / len(urls)))
            route, body = Route(urls, number), {"linearizable": True}
            async with aclosing(Channel(self._settings)) as channel:
                while True:
                    try:
                        headers = self._headers(self._token)
                        await channel.post(route, "cluster/member/list", body, headers, limit)
                        return route
                    except Failure as failure:
                        if not failure.may_retry:  # The caller's own attempt gets the error.
                            return route
                    await asyncio.sleep(random.uniform(0.1, 0.4))

        probes = [self.spawn(probe(first + step)) for step in range(len(urls))]
        done, _ = await asyncio.wait(probes, timeout=limit, return_when=asyncio.FIRST_COMPLETED)
        for task in probes:
            task.cancel()
        self._search = None
        self._route = next((task.result() for task in probes if task in done), self._route)

    def _error(self, failure: Failure, write: _Write) -> errors.PawlError:
        if write.session and failure.outcome in ("applied", "comparison-failed"):
            lost = errors.ResultLost(failure.text)
            lost.succeeded = failure.outcome == "applied"
            return lost
        if write.is_uncertain:
            return errors.MaybeApplied(f"the write may have been applied: {failure}")
        if failure.name == "OTHER_CLUSTER":
            return errors.OtherCluster(f"{failure}; after a recovery, connect again")
        if failure.name in _FENCED:
            return errors.Fenced(failure.text)
        if failure.name == "BAD_FENCE":
            return errors.Unsupported(
                f"the write reached {failure.route.url} without its metadata, and was refused: "
                "a proxy must pass on all headers that begin with pawl-"
            )
        if failure.code == Code.UNIMPLEMENTED:
            return errors.Unsupported(
                f"{failure}; writes, locks and history need pawld: etcd does not have these calls"
            )
        if failure.name == "USER_EMPTY":
            return errors.Denied(f"{failure.text}; pass user and password, or cert and key")
        is_denied = failure.code in (Code.PERMISSION_DENIED, Code.UNAUTHENTICATED)
        if is_denied or failure.name in _DENIED:
            return errors.Denied(failure.text)
        return errors.NotApplied(failure.text)
