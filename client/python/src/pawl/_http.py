"""The HTTP transport, which makes single attempts.

A `Member` holds the measured response times of one endpoint. A `Route` lasts from the choice of a
member until the client fails over to the next one. A `Channel` owns at most one connection, and
reconnects when the route changes.
"""

import asyncio
import math
import socket
import ssl
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from enum import IntEnum
from functools import partial
from typing import Any, NoReturn

import msgspec

from ._base import in_thread, now
from ._link import Link, format_head
from ._messages import Json, Method, Response, Stream, encode
from ._settings import Settings

Headers = Mapping[str, str]

_SLOW_HEALTH_CHECK_MEMORY = 10  # A slow check lengthens the timeout for this many seconds.
_DOUBLINGS_MAX = 4  # The backoff between health checks doubles at most this many times.
_HEALTH_CHECK_TIME_MAX = 1.5  # A health check's measured time is capped at this many seconds.
_NEXT_ADDRESS_DELAY = 0.25  # The seconds after which a name's next address is tried too (RFC 8305).
_TIMEOUT_SLICES = 5  # The timeout is counted in this many sleeps, to detect a late timer.


class Code(IntEnum):
    """The gRPC status codes that this library distinguishes."""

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


# etcd's errors have no names, so a part of the message is mapped to pawl's name for the error.
_ETCD_ERROR_NAMES = {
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
_RETRYABLE_CODES = (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED, Code.CANCELLED)
# These codes mean that the attempt was not applied, even if the response has no pawl-outcome.
_REJECTIONS = (
    Code.INVALID_ARGUMENT,
    Code.NOT_FOUND,
    Code.PERMISSION_DENIED,
    Code.FAILED_PRECONDITION,
    Code.OUT_OF_RANGE,
    Code.UNIMPLEMENTED,
    Code.UNAUTHENTICATED,
)


class Failure(Exception):
    """The error of one attempt: see docs/reference/errors.md. `name` and `outcome` may be empty."""

    def __init__(
        self, route: Route, code: int, text: str, outcome: str = "", name: str = ""
    ) -> None:
        super().__init__(f"{route.url}: {text}")
        self.route, self.code, self.text, self.name = route, code, text, name
        self.outcome = outcome
        if not outcome and code in _REJECTIONS:
            self.outcome = "not-applied"
        self.may_retry = code in _RETRYABLE_CODES or name == "NOT_SUPPORTED_FOR_LEARNER"
        # Locks and views survive a transient error. `Connection` sets this for errors of proxies
        # and for failed logins.
        self.is_transient = False


def name_of(error: Exception) -> str:
    """Return the name of the server's error that has caused `error`, or an empty string."""
    return error.__cause__.name if isinstance(error.__cause__, Failure) else ""


def code_of(error: Exception) -> int | None:
    return error.__cause__.code if isinstance(error.__cause__, Failure) else None


class Member:
    """The liveness, response times and pending attempts of one endpoint. Times are in seconds."""

    def __init__(self, url: str, on_wait: Callable[[Route], None]) -> None:
        self.url, self.on_wait = url, on_wait
        self.attempts: set[Channel] = set()
        self.heard_at = -math.inf  # When the member last sent any data.
        self.is_unresponsive = False
        # The exponent of the backoff between health checks. It grows with each health check that is
        # answered while a call is waiting, and a prompt response to a call resets it.
        self.n_health_checks = 0
        self.time_to_connect = 0.0  # How long the first connection took to open.
        self._response_time = math.inf  # This estimate falls immediately and rises slowly.
        self._slowest_health_check, self._slowest_at = 0.0, -math.inf

    def record_arrival(self) -> None:
        self.heard_at, self.is_unresponsive = now(), False

    def record_response(self, duration: float, *, is_health_check: bool) -> None:
        self.record_arrival()
        self._response_time = min(duration, self._response_time * 9 / 8 + 0.001)
        if not is_health_check:
            is_prompt = duration < self.health_check_delay()
            if is_prompt:
                self.n_health_checks = 0
            return
        is_busy = self.waiting_since() < math.inf
        if is_busy:
            self.n_health_checks = min(self.n_health_checks + 1, _DOUBLINGS_MAX)
        self._record_health_check_time(duration)

    def waiting_since(self) -> float:
        """Return when the oldest waiting attempt began, or infinity if none waits."""
        return min((channel.waiting_since for channel in self.attempts), default=math.inf)

    def health_check_delay(self) -> float:
        """Return how long the member may be idle before the first health check is sent."""
        return max(0.15, 2 * self._round_trip())

    def health_check_timeout(self) -> float:
        """Return how long a health check may take, including the time to open a new connection."""
        return max(0.25, 2 * self._slowest_recent_health_check(), 4 * self._round_trip())

    async def responds_in_time(self, has_responded: Callable[[], bool]) -> bool:
        """Return whether the member responds in time. If not, the next timeout is longer."""
        waited, longer = 0.0, self.health_check_timeout() * 5 / 4
        while not has_responded():
            if waited >= self.health_check_timeout():
                self._record_health_check_time(longer / 2)
                return False
            length, before = self.health_check_timeout() / _TIMEOUT_SLICES, now()
            await asyncio.sleep(length)
            # A sleep that ends much too late does not count: this process or its event loop was
            # not running, so it could not have seen a response.
            if now() - before < 2 * length:
                waited += now() - before
        return True

    def interrupt(self) -> None:
        for channel in self.attempts:
            channel.interrupt()

    def _round_trip(self) -> float:
        return self._response_time if self._response_time < math.inf else self.time_to_connect

    def _record_health_check_time(self, duration: float) -> None:
        if duration >= self._slowest_recent_health_check():
            self._slowest_health_check, self._slowest_at = (
                min(duration, _HEALTH_CHECK_TIME_MAX),
                now(),
            )

    def _slowest_recent_health_check(self) -> float:
        return (
            self._slowest_health_check
            if now() < self._slowest_at + _SLOW_HEALTH_CHECK_MEMORY
            else 0
        )


class Route:
    """The choice of an endpoint, until it fails. The route `number + 1` uses the next endpoint.

    A route resolves its host name once. Each round through the endpoints starts with a different
    address of that host.
    """

    def __init__(self, members: list[Member], number: int) -> None:
        self.number, self._round = number, number // len(members)
        self.member = members[number % len(members)]
        self.url = self.member.url
        self._scheme, _, self._address = self.url.partition("://")
        # A proxy that routes by name may not expect the default port.
        host = self._address.lower().removesuffix(":443" if self._scheme == "https" else ":80")
        self.host_header = "localhost" if self._scheme == "unix" else host
        self._lookup: asyncio.Future[Any] | None = None

    async def connect(self, tls: ssl.SSLContext | None, errors: list[str]) -> Link:
        """Connect to the first address that accepts, or raise `OSError`. Append to `errors`."""
        loop, new_link = asyncio.get_running_loop(), partial(Link, self.member.record_arrival)
        if self._scheme == "unix":
            return (await loop.create_unix_connection(new_link, self._address))[1]
        host, _, port = self._address.rpartition(":")
        host = host.strip("[]")
        options: dict[str, Any] = {}
        if self._scheme == "https":
            options = {"ssl": tls, "server_hostname": host.partition("%")[0].rstrip(".")}
        links: list[Link] = []
        addresses = await self._resolve(host)

        async def try_address(address: str) -> None:
            try:
                _, link = await loop.create_connection(new_link, address, int(port), **options)
                links.append(link)
            except OSError as error:
                text = str(error) or "the connection was closed"
                errors.append(text if address == host else f"{address}: {text}")

        attempts: set[asyncio.Task[None]] = set()
        try:
            while not links:
                if addresses:
                    attempts.add(asyncio.create_task(try_address(addresses.pop(0))))
                elif not attempts:
                    raise OSError("; ".join(errors))
                delay = _NEXT_ADDRESS_DELAY if addresses else None
                done, attempts = await asyncio.wait(
                    attempts, timeout=delay, return_when=asyncio.FIRST_COMPLETED
                )
                for attempt in done:
                    attempt.result()
            if options and not (links[0].is_open and _is_verified(links[0].transport)):
                raise OSError("the connection is closed, or bypasses the client's TLS settings")
            return links.pop(0)
        finally:
            for attempt in attempts:  # The rest have lost the race, or the call was cancelled.
                attempt.cancel()
            for link in links:
                link.abort()

    async def _resolve(self, host: str) -> list[str]:
        if ":" in host or host.replace(".", "").isdigit():
            return [host]
        look_up = partial(socket.getaddrinfo, host.encode(), 0, 0, socket.SOCK_STREAM)
        try:
            self._lookup = self._lookup or in_thread(look_up)
            found = await asyncio.shield(self._lookup)
        except RuntimeError:  # The process cannot start a thread, or is exiting.
            found = look_up()
        first = self._round % len(found)
        return [address[0] for *_, address in found[first:] + found[:first]]


class Channel:
    """At most one connection, for one request at a time. A new route gets a new connection."""

    def __init__(self, settings: Settings, number: int = 0) -> None:
        self.number = number
        self.alive_at = 0.0  # When a stream on this channel last received a message.
        self.failures = 0  # The number of streams that have failed since `alive_at`.
        self.waiting_since = math.inf  # When the attempt began; infinity once a stream is open.
        self.has_session = False  # The last response had a session header, which etcd never sends.
        self._settings = settings
        self._route: Route | None = None
        self._link: Link | None = None
        self._is_closed = False
        self._task: asyncio.Task[Any] | None = None  # The task that `interrupt()` may cancel.
        self._is_connected = self._is_interrupted = False  # These describe the current attempt.
        self._errors: list[str] = []  # Why addresses have failed. A timeout must not hide that.
        self._has_timed_out = False  # The last attempt got no response in time.

    async def post[R: Response](
        self,
        route: Route,
        method: Method[R],
        body: Json,
        headers: Headers,
        limit: float,
        *,
        is_retryable: bool = True,
    ) -> R:
        """Return the response to one request, within `limit` seconds."""
        with self._attempt(route, is_retryable):
            async with asyncio.timeout(limit):
                reply = await self._send(route, method.path, encode(body), headers)
                data = await reply.read_all()
        self.has_session = b"grpc-metadata-pawl-session" in reply.headers
        return _parse(route, method, body, data, reply)

    async def check_health(self, route: Route, limit: float, keeps_connection: bool) -> None:
        """Send the cheapest request that a member answers locally. Any response shows liveness."""
        began = now()
        headers = {} if keeps_connection else {"Connection": "close"}
        with self._failures(route):
            async with asyncio.timeout(limit):
                reply = await self._request(route, "version", headers)
                route.member.record_response(now() - began, is_health_check=True)
                await reply.read_all()
            if not keeps_connection:
                reply.abort()

    async def stream[R: Response](
        self,
        route: Route,
        method: Stream[R],
        body: list[Json],
        headers: Headers,
        limit: float,
        receive: Callable[[R], None],
    ) -> NoReturn:
        """Call `receive` for each message of a stream. Fail if it is idle for `limit` seconds."""
        with self._attempt(route, is_retryable=True):
            async with asyncio.timeout(limit / 3):
                reply = await self._send(route, method.path, b"".join(map(encode, body)), headers)
            self.waiting_since = math.inf
            line = bytearray()
            while True:
                async with asyncio.timeout(limit):
                    data = await reply.read_some()
                if not data:
                    break
                *ends, rest = data.split(b"\n")
                for end in ends:
                    line += end
                    receive(_parse(route, method, {}, line, reply))
                    self.failures, self.alive_at = 0, now()
                    line.clear()
                line += rest
                if ends:
                    await asyncio.sleep(0)  # Let consumers and lease renewals run.
            if reply.status != 200:  # The body is an error, which `_parse()` raises.
                _parse(route, method, {}, line, reply)
        raise Failure(route, Code.UNAVAILABLE, "the server closed the stream")

    def interrupt(self) -> None:
        """Make the current attempt fail immediately, if it is retryable."""
        if self._task and not self._is_interrupted:
            self._is_interrupted = self._task.cancel()

    async def aclose(self) -> None:
        self._is_closed = True
        if self._link:
            await self._link.aclose()

    async def _send(self, route: Route, path: str, data: bytes, headers: Headers) -> Link:
        if self._has_timed_out:
            await self._check_own_connection(route)
        response = await self._request(route, f"v3/{path}", headers, data)
        route.member.record_response(now() - self.waiting_since, is_health_check=False)
        return response

    async def _check_own_connection(self, route: Route) -> None:
        """Check the member's health on this channel's connection, before a retry is sent on it.

        Behind a load balancer, a health check on another connection may reach another member.
        """

        async def give_up() -> None:
            await asyncio.sleep(route.member.health_check_delay())
            await route.member.responds_in_time(lambda: False)  # A response cancels this task.
            self.interrupt()

        self._has_timed_out = False
        timer = asyncio.create_task(give_up())
        try:
            reply = await self._request(route, "version", {})
            await reply.read_all()
        finally:
            timer.cancel()
            self._is_connected = False  # The request itself has not been sent.

    async def _request(
        self, route: Route, path: str, headers: Headers, data: bytes | None = None
    ) -> Link:
        head = format_head(route.host_header, path, headers, None if data is None else len(data))
        link = self._link
        if not link or not link.is_reusable or route is not self._route:
            link = await self._connect(route)
            if not link.is_open:  # A load balancer without a backend closes each new connection.
                raise OSError("the server closed the connection")
        self._is_connected = True
        await link.request(head, data or b"")
        return link

    async def _connect(self, route: Route) -> Link:
        if self._link:
            self._link.abort()
        if not self._is_closed:
            began = now()
            self._link, self._route = await route.connect(self._settings.tls, self._errors), route
            route.member.time_to_connect = route.member.time_to_connect or now() - began
        if self._is_closed or not self._link:  # It may have been closed during the connect.
            await self.aclose()
            raise Failure(route, Code.FAILED_PRECONDITION, "the client is closed")
        return self._link

    @contextmanager
    def _attempt(self, route: Route, is_retryable: bool) -> Iterator[None]:
        """Register the attempt, so that it is interrupted if its member is unresponsive."""
        task = asyncio.current_task()
        assert task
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
                # `interrupt()` cancels the task. A cancellation by the program must propagate.
                if self._is_interrupted and task.uncancel() <= earlier_cancels:
                    raise TimeoutError("the member is unresponsive") from None
                raise
            finally:
                route.member.attempts.discard(self)
                self._task = None  # Its result may be large.

    @contextmanager
    def _failures(self, route: Route) -> Iterator[None]:
        """Turn a network error into a `Failure`, which is "not-applied" if it did not connect."""
        self._is_connected, self._errors = False, []
        try:
            yield
        except OSError as error:
            self._has_timed_out = isinstance(error, TimeoutError)
            if self._is_connected:
                text = f"the connection failed: {str(error) or 'timed out waiting for a response'}"
                raise Failure(route, Code.UNAVAILABLE, text) from None
            text = f"cannot connect: {str(error) or '; '.join([*self._errors, 'timed out'])}"
            raise Failure(route, Code.UNAVAILABLE, text, "not-applied") from None
        finally:
            if self._link and not self._link.is_reusable:
                self._link.abort()


def _is_verified(transport: asyncio.Transport) -> bool:
    """Return whether our own context has checked a certificate of the server.

    Another library may have replaced the event loop's TLS, OpenSSL accepts any name if it is given
    none, and its configuration file can enable ciphers that need no certificate.
    """
    if transport.get_extra_info("peercert") is None:
        return False
    tls = transport.get_extra_info("ssl_object")
    if not hasattr(tls, "pawl_uses_ca_file") or not tls.server_hostname:
        return False
    # An unverified certificate is empty. Without a CA file, truststore may have verified it.
    return bool(transport.get_extra_info("peercert")) or not tls.pawl_uses_ca_file


def _parse[R: Response](
    route: Route,
    method: Method[R],
    request: Json,
    data: bytes | bytearray,
    response: Link,
) -> R:
    """Return the message, or raise its error. A proxy's error page becomes an unnamed error."""
    status = response.status
    with suppress(msgspec.DecodeError, UnicodeDecodeError):
        if status == 200 and (result := method.decode(data)).answers(request):
            return result
    try:
        message = msgspec.json.decode(data)
        error = message["error"] if isinstance(message.get("error"), dict) else message
        code, text = int(error["code"]), str(error["message"])
        has_pawl_name = error.get("name", "").isupper()
        name = error["name"] if has_pawl_name else _name_for_etcd(text)
    except msgspec.DecodeError, ValueError, LookupError, TypeError, AttributeError:
        text = f"HTTP status {status}: {data[:200].decode(errors='replace').strip()}"
        code, name, error = _PROXY_STATUS_CODES.get(status, Code.UNAVAILABLE), "", {}
    if status == 404 and text == "Not Found":  # The server does not have this method.
        code = Code.UNIMPLEMENTED
    outcome = response.headers.get(b"grpc-metadata-pawl-outcome", b"").decode("latin-1")
    failure = Failure(route, code, text, outcome, name)
    failure.may_retry = error.get("retry", failure.may_retry)
    raise failure


def _name_for_etcd(text: str) -> str:
    for part, name in _ETCD_ERROR_NAMES.items():
        if part in text:
            return name
    return ""


_PROXY_STATUS_CODES = {
    400: Code.INVALID_ARGUMENT,
    401: Code.PERMISSION_DENIED,
    403: Code.PERMISSION_DENIED,
    404: Code.UNIMPLEMENTED,
    413: Code.INVALID_ARGUMENT,
    421: Code.PERMISSION_DENIED,
    501: Code.UNIMPLEMENTED,
}
