"""Single attempts over HTTP. Only this module knows aiohttp.

A `Member` is an endpoint with its measured times. A `Route` is one period in which the client uses
a member. A `Channel` is a place for one connection, which follows the present route.

aiohttp suits exactly-once writes: it never retries a POST by itself, and it ignores
HTTP_PROXY and .netrc unless it is asked to read them.
"""

import asyncio
import io
import json
import math
import socket
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from enum import IntEnum
from functools import partial
from typing import Any, NoReturn

import aiohttp
from aiohttp.abc import AbstractResolver

from ._base import in_thread, now, time_limit
from ._settings import Settings
from ._types import Json

Headers = Mapping[str, str]

_RECENT = 10  # The seconds for which a slow probe lengthens the timeout.
_DOUBLINGS_MAX = 4  # The probe delay doubles at most this many times.
_PROBE_MAX = 1.5  # A slower probe counts as this many seconds.
_SLICES = 5  # The parts in which the probe timeout is counted.


class Code(IntEnum):
    """The status codes of gRPC that this library tells apart."""

    CANCELLED = 1
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    UNAVAILABLE = 14
    UNAUTHENTICATED = 16


# etcd sends no names.
_NAMES_OF_ETCD = {
    "invalid auth token": "INVALID_AUTH_TOKEN",
    "revision of auth store is old": "AUTH_OLD_REVISION",
    "user name is empty": "USER_EMPTY",
    "authentication is not enabled": "AUTH_NOT_ENABLED",
    "authentication failed": "AUTH_FAILED",
    "permission denied": "PERMISSION_DENIED",
    "requested lease not found": "LEASE_NOT_FOUND",
    "required revision has been compacted": "COMPACTED",
    "rpc not supported for learner": "NOT_SUPPORTED_FOR_LEARNER",
}
_TRANSIENT = (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED, Code.CANCELLED)
# An error with one of these codes has refused the attempt, even if it lacks pawl-outcome.
_REFUSALS = (
    Code.INVALID_ARGUMENT,
    Code.NOT_FOUND,
    Code.PERMISSION_DENIED,
    Code.FAILED_PRECONDITION,
    Code.OUT_OF_RANGE,
    Code.UNIMPLEMENTED,
    Code.UNAUTHENTICATED,
)


class Failure(Exception):
    """An attempt has failed: see docs/reference/errors.md. `name` and `outcome` may be empty."""

    def __init__(
        self, route: "Route", code: int, text: str, outcome: str = "", name: str = ""
    ) -> None:
        super().__init__(f"{route.url}: {text}")
        self.route, self.code, self.text, self.name = route, code, text, name
        self.outcome = outcome
        if not outcome and code in _REFUSALS:
            self.outcome = "not-applied"
        self.may_retry = code in _TRANSIENT or name == "NOT_SUPPORTED_FOR_LEARNER"
        self.is_transient = False  # It does not end a lock or a view. The connection sets this.


def name_of(error: Exception) -> str:
    """Return the name of the server's error that has caused `error`, or an empty string."""
    return error.__cause__.name if isinstance(error.__cause__, Failure) else ""


def code_of(error: Exception) -> int | None:
    return error.__cause__.code if isinstance(error.__cause__, Failure) else None


class Member:
    """What has arrived from one endpoint, and what waits for it. All times are in seconds."""

    def __init__(self, url: str, on_wait: Callable[["Route"], None]) -> None:
        self.url, self.on_wait = url, on_wait
        self.attempts: set[Channel] = set()
        self.heard_at = -math.inf  # When anything has last arrived.
        self.is_unresponsive = False
        self.n_probes = 0  # Those answered while a call has waited, since a prompt response.
        self.time_to_connect = 0.0  # That of the first connection.
        self._response_time = math.inf  # It falls at once and rises slowly.
        self._slowest_probe, self._slowest_at = 0.0, -math.inf

    def hear(self) -> None:
        self.heard_at, self.is_unresponsive = now(), False

    def note_response(self, duration: float, *, is_probe: bool) -> None:
        self.hear()
        self._response_time = min(duration, self._response_time * 9 / 8 + 0.001)
        if not is_probe:
            is_prompt = duration < self.probe_delay()
            if is_prompt:
                self.n_probes = 0
            return
        is_busy = self.waiting_since() < math.inf
        if is_busy:
            self.n_probes = min(self.n_probes + 1, _DOUBLINGS_MAX)
        self._note_probe_time(duration)

    def waiting_since(self) -> float:
        """Return when the oldest waiting attempt began, or infinity if none waits."""
        return min((channel.waiting_since for channel in self.attempts), default=math.inf)

    def probe_delay(self) -> float:
        """Return the idle time after which the first probe is due."""
        return max(0.15, 2 * self._round_trip())

    def probe_timeout(self) -> float:
        """Return the time in which a probe must be answered. It may need a new connection."""
        return max(0.25, 2 * self._slowest_recent_probe(), 4 * self._round_trip())

    async def wait_for(self, has_responded: Callable[[], bool]) -> bool:
        """Return whether the member responds in time. If not, the next timeout is longer."""
        waited, longer = 0.0, self.probe_timeout() * 5 / 4
        while not has_responded():
            if waited >= self.probe_timeout():
                self._note_probe_time(longer / 2)
                return False
            length, before = self.probe_timeout() / _SLICES, now()
            await asyncio.sleep(length)
            if now() - before < 2 * length:  # Otherwise this process or its loop did not run.
                waited += now() - before
        return True

    def interrupt(self) -> None:
        for channel in self.attempts:
            channel.interrupt()

    def _round_trip(self) -> float:
        return self._response_time if self._response_time < math.inf else self.time_to_connect

    def _note_probe_time(self, duration: float) -> None:
        if duration >= self._slowest_recent_probe():
            self._slowest_probe, self._slowest_at = min(duration, _PROBE_MAX), now()

    def _slowest_recent_probe(self) -> float:
        return self._slowest_probe if now() < self._slowest_at + _RECENT else 0


class Route(AbstractResolver):
    """An endpoint that is in use until it fails. The next number selects the next endpoint.

    A route looks up its host name once, and each round begins with another of its addresses.
    """

    def __init__(self, members: list[Member], number: int) -> None:
        self.number, self._round = number, number // len(members)
        self.member = members[number % len(members)]
        self.url = self.member.url
        self._lookup: asyncio.Future[Any] | None = None

    async def resolve(self, host: str, port: int = 0, family: int = 0) -> list[Any]:
        look_up = partial(socket.getaddrinfo, host, port, family, socket.SOCK_STREAM)
        try:
            self._lookup = self._lookup or in_thread(look_up)
            found = await asyncio.shield(self._lookup)
        except RuntimeError:  # The process has no thread left, or is exiting.
            found = look_up()
        first = self._round % len(found)
        common = {"hostname": host, "port": port, "proto": 0, "flags": socket.AI_NUMERICHOST}
        return [
            {**common, "family": its_family, "host": address[0]}
            for its_family, _, _, _, address in found[first:] + found[:first]
        ]

    async def close(self) -> None:
        pass


class Channel:
    """At most one connection, for one request at a time. A new route gets a new connection."""

    def __init__(self, settings: Settings, number: int = 0) -> None:
        self.number = number
        self.alive_at = 0.0  # When a stream has last had a message.
        self.failures = 0  # The streams that have failed since then.
        self.waiting_since = math.inf  # When the attempt began. An open stream does not wait.
        self.has_session = False  # The last response had a session, as a grant of pawl has.
        self._settings = settings
        self._route: Route | None = None
        self._session: aiohttp.ClientSession | None = None
        self._is_closed = False
        self._task: asyncio.Task[Any] | None = None  # That of an attempt that may be interrupted.
        self._is_connected = self._is_interrupted = False  # These describe the present attempt.
        self._has_timed_out = False  # The last attempt got no response in time.

    async def post(
        self,
        route: Route,
        path: str,
        body: Json,
        headers: Headers,
        limit: float,
        *,
        is_retryable: bool = True,
    ) -> Json:
        """Return the response to one request, within `limit` seconds."""
        with self._attempt(route, is_retryable):
            async with time_limit(limit), await self._send(route, path, [body], headers) as reply:
                data = bytearray()
                while piece := await reply.content.readany():  # Each is a liveness signal.
                    route.member.hear()
                    data += piece
        self.has_session = "grpc-metadata-pawl-session" in reply.headers
        return _parse(route, bytes(data), reply)

    async def probe(self, route: Route, limit: float, keeps_connection: bool) -> None:
        """Send the cheapest request that a member answers by itself. Any response counts."""
        began = now()
        headers = {} if keeps_connection else {"Connection": "close"}
        with self._failures(route):
            async with time_limit(limit), await self._request(route, "version", headers) as reply:
                route.member.note_response(now() - began, is_probe=True)
                await reply.read()

    async def stream(
        self,
        route: Route,
        path: str,
        body: list[Json],
        headers: Headers,
        limit: float,
        receive: Callable[[Json], None],
    ) -> NoReturn:
        """Pass on the messages of a stream. It fails if it is idle for `limit` seconds."""
        with self._attempt(route, is_retryable=True):
            async with time_limit(limit / 3):
                response = await self._send(route, path, body, headers)
            self.waiting_since = math.inf
            async with response:
                line = bytearray()  # aiohttp's readline() has a limit, and a message has none.
                while True:
                    async with time_limit(limit):
                        data = await response.content.readany()
                    if not data:
                        break
                    route.member.hear()
                    *ends, rest = data.split(b"\n")
                    for end in ends:
                        receive(_parse(route, bytes(line + end), response))
                        self.failures, self.alive_at = 0, now()
                        line.clear()
                        await asyncio.sleep(0)  # The consumers and the renewals get their turn.
                    line += rest
                if response.status != 200:  # The body is an error, which this raises.
                    _parse(route, bytes(line), response)
        raise Failure(route, Code.UNAVAILABLE, "the stream has ended")

    def interrupt(self) -> None:
        """Make the present attempt fail at once, if it can be retried."""
        if self._task and not self._is_interrupted:
            self._is_interrupted = self._task.cancel()

    async def aclose(self) -> None:
        self._is_closed = True
        if self._session:
            await self._session.close()

    async def _send(
        self, route: Route, path: str, body: list[Json], headers: Headers
    ) -> aiohttp.ClientResponse:
        text = "".join(map(json.dumps, body)).encode()
        data = text if len(text) < 2**20 else io.BytesIO(text)  # aiohttp warns of large bytes.
        if self._has_timed_out:
            await self._probe_own_connection(route)
        response = await self._request(route, f"v3/{path}", headers, data)
        route.member.note_response(now() - self.waiting_since, is_probe=False)
        return response

    async def _probe_own_connection(self, route: Route) -> None:
        """Behind a load balancer, a probe on another connection may reach another member."""

        async def give_up() -> None:
            await asyncio.sleep(route.member.probe_delay())
            await route.member.wait_for(lambda: False)  # A response cancels this task.
            self.interrupt()

        self._has_timed_out = False
        timer = asyncio.create_task(give_up())
        try:
            async with await self._request(route, "version", {}) as reply:
                route.member.hear()
                await reply.read()
        finally:
            timer.cancel()
            self._is_connected = False  # The request itself has not been sent.

    async def _request(
        self, route: Route, path: str, headers: Headers, data: bytes | io.BytesIO | None = None
    ) -> aiohttp.ClientResponse:
        old_route, self._route = self._route, route
        if self._session and route is not old_route:
            await self._session.close()
        if self._is_closed:
            raise Failure(route, Code.FAILED_PRECONDITION, "the client is closed")
        if not self._session or self._session.closed:
            self._session = aiohttp.ClientSession(
                connector=self._new_connector(route),
                headers={"Pawl-Client": "pawl-python", "Content-Type": "application/json"},
                cookie_jar=aiohttp.DummyCookieJar(),
                timeout=aiohttp.ClientTimeout(),  # None: each attempt has its own limit.
            )
        base = "http://localhost" if route.url.startswith("unix://") else route.url
        return await self._session.request(
            "GET" if data is None else "POST",
            f"{base}/{path}",
            data=data,
            headers=headers,
            allow_redirects=False,
        )

    def _new_connector(self, route: Route) -> aiohttp.BaseConnector:
        """Return a connector that notes when a request gets its connection."""
        connector = (
            aiohttp.UnixConnector(route.url.removeprefix("unix://"))
            if route.url.startswith("unix://")
            else aiohttp.TCPConnector(ssl=self._settings.tls or True, resolver=route)
        )
        plain_connect = connector.connect

        async def connect(*arguments: Any, **options: Any) -> Any:
            began = now()
            connection = await plain_connect(*arguments, **options)
            self._is_connected = True
            route.member.time_to_connect = route.member.time_to_connect or now() - began
            return connection

        connector.connect = connect  # type: ignore[method-assign]
        return connector

    @contextmanager
    def _attempt(self, route: Route, is_retryable: bool) -> Iterator[None]:
        """Register the attempt, so that it is interrupted if its member is unresponsive."""
        task = asyncio.current_task()
        earlier_cancels = 0
        assert task
        if sys.version_info >= (3, 11):
            earlier_cancels = task.cancelling()
        self._task = task if is_retryable else None
        self._is_interrupted = False
        self.waiting_since = now()
        with self._failures(route):
            try:
                route.member.attempts.add(self)
                route.member.on_wait(route)
                yield
            except asyncio.CancelledError:
                # `interrupt()` cancels the task. A cancellation by the program must stay one.
                is_own_cancel = self._is_interrupted
                if sys.version_info >= (3, 11) and is_own_cancel:
                    is_own_cancel = task.uncancel() <= earlier_cancels
                if is_own_cancel:
                    raise TimeoutError("the member is unresponsive") from None
                raise
            finally:
                route.member.attempts.discard(self)

    @contextmanager
    def _failures(self, route: Route) -> Iterator[None]:
        """Turn an error of the network into a `Failure`. Without a connection, nothing was sent."""
        self._is_connected = False
        try:
            yield
        except (asyncio.TimeoutError, aiohttp.ClientError, OSError) as error:
            self._has_timed_out = isinstance(error, asyncio.TimeoutError | TimeoutError)
            if self._is_connected:
                text = f"the connection failed: {str(error) or 'no response in time'}"
                raise Failure(route, Code.UNAVAILABLE, text) from None
            cause = str(error.__cause__) if error.__cause__ else ""
            text = f"cannot connect: {cause or str(error) or 'timed out'}"
            raise Failure(route, Code.UNAVAILABLE, text, "not-applied") from None


def _parse(route: Route, data: bytes, response: aiohttp.ClientResponse) -> Json:
    """Return the message, or raise its error. The page of a proxy gives an error without a name."""
    status = response.status
    try:
        message = json.loads(data)
        result: Json = message.get("result", message)
        if status == 200 and isinstance(result.get("header"), dict):
            return result
        error = message["error"] if isinstance(message.get("error"), dict) else message
        code, text = int(error["code"]), str(error["message"])
        has_name_of_pawl = error.get("name", "").isupper()
        name = error["name"] if has_name_of_pawl else _name_for_etcd(text)
    except (ValueError, LookupError, TypeError, AttributeError):
        text = f"HTTP status {status}: {data[:200].decode(errors='replace').strip()}"
        code, name, error = _CODES_OF_PROXIES.get(status, Code.UNAVAILABLE), "", {}
    if status == 404 and text == "Not Found":  # It is the path that was not found.
        code = Code.UNIMPLEMENTED
    outcome = response.headers.get("grpc-metadata-pawl-outcome", "")
    failure = Failure(route, code, text, outcome, name)
    failure.may_retry = error.get("retry", failure.may_retry)
    raise failure


def _name_for_etcd(text: str) -> str:
    for part, name in _NAMES_OF_ETCD.items():
        if part in text:
            return name
    return ""


_CODES_OF_PROXIES = {
    400: Code.INVALID_ARGUMENT,
    401: Code.PERMISSION_DENIED,
    403: Code.PERMISSION_DENIED,
    404: Code.UNIMPLEMENTED,
    413: Code.INVALID_ARGUMENT,
    421: Code.PERMISSION_DENIED,
    501: Code.UNIMPLEMENTED,
}
