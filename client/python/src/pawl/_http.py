"""Single attempts over HTTP. Only this module knows aiohttp.

aiohttp suits exactly-once writes: it never repeats a POST by itself, and it ignores
HTTP_PROXY and .netrc unless it is asked to read them.
"""

import asyncio
import io
import json
import socket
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
        self.outcome = outcome or ("not-applied" if code in _REFUSALS else "")
        self.may_retry = code in _TRANSIENT or name == "NOT_SUPPORTED_FOR_LEARNER"


def name_of(error: Exception) -> str:
    return error.__cause__.name if isinstance(error.__cause__, Failure) else ""


def code_of(error: Exception) -> int | None:
    return error.__cause__.code if isinstance(error.__cause__, Failure) else None


class Route(AbstractResolver):
    """An endpoint that is in use until it fails. The next number selects the next endpoint.

    A route looks up its host name once, and each round begins with another of its addresses.
    """

    def __init__(self, urls: list[str], number: int) -> None:
        self.number, self.url, self._round = number, urls[number % len(urls)], number // len(urls)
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
        return [{**common, "family": a[0], "host": a[4][0]} for a in found[first:] + found[:first]]

    async def close(self) -> None:
        pass


class Channel:
    """At most one connection, for one request at a time. A new route gets a new connection."""

    def __init__(self, settings: Settings, number: int = 0) -> None:
        self.number = number
        self.alive_at = 0.0  # When a stream has last had a message.
        self.failures = 0  # The streams that have failed since then.
        self._settings = settings
        self._route = Route(settings.endpoints, 0)
        self._session: aiohttp.ClientSession | None = None
        self._is_closed = False

    async def post(
        self, route: Route, path: str, body: Json, headers: Headers, limit: float
    ) -> Json:
        """Return the response to one request, within `limit` seconds."""
        with self._failures():
            async with time_limit(limit), await self._send(route, path, [body], headers) as reply:
                return self._parse(await reply.read(), reply)

    async def stream(
        self,
        route: Route,
        path: str,
        body: list[Json],
        headers: Headers,
        limit: float,
        receive: Callable[[Json], None],
    ) -> NoReturn:
        """Pass on the messages of a stream. It fails after `limit` seconds of silence."""
        with self._failures():
            async with time_limit(limit / 3):
                response = await self._send(route, path, body, headers)
            async with response:
                line = bytearray()  # aiohttp's readline() has a limit, and a message has none.
                while True:
                    async with time_limit(limit):
                        data = await response.content.readany()
                    if not data:
                        break
                    *ends, rest = data.split(b"\n")
                    for end in ends:
                        receive(self._parse(bytes(line + end), response))
                        self.failures, self.alive_at = 0, now()
                        line.clear()
                        await asyncio.sleep(0)  # The consumers and the renewals get their turn.
                    line += rest
                if response.status != 200:
                    self._parse(bytes(line), response)
        raise Failure(route, Code.UNAVAILABLE, "the stream has ended")

    async def aclose(self) -> None:
        self._is_closed = True
        if self._session:
            await self._session.close()

    async def _send(
        self, route: Route, path: str, body: list[Json], headers: Headers
    ) -> aiohttp.ClientResponse:
        old_route, self._route = self._route, route
        if self._session and route is not old_route:
            await self._session.close()
        if self._is_closed:
            raise Failure(route, Code.FAILED_PRECONDITION, "the client is closed")
        is_unix = route.url.startswith("unix://")
        if not self._session or self._session.closed:
            self._session = aiohttp.ClientSession(
                connector=aiohttp.UnixConnector(route.url.removeprefix("unix://"))
                if is_unix
                else aiohttp.TCPConnector(ssl=self._settings.tls or True, resolver=route),
                headers={"Pawl-Client": "pawl-python", "Content-Type": "application/json"},
                cookie_jar=aiohttp.DummyCookieJar(),
                # This timeout precedes the attempt's, so its error proves that nothing was sent.
                timeout=aiohttp.ClientTimeout(
                    connect=self._settings.timeout * 0.3, ceil_threshold=float("inf")
                ),
            )
        url = f"{'http://localhost' if is_unix else route.url}/v3/{path}"
        text = "".join(map(json.dumps, body)).encode()
        data = text if len(text) < 2**20 else io.BytesIO(text)  # aiohttp warns of large bytes.
        return await self._session.post(url, data=data, headers=headers, allow_redirects=False)

    @contextmanager
    def _failures(self) -> Iterator[None]:
        try:
            yield
        except (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError) as error:
            text = f"cannot connect: {str(error.__cause__ or error) or 'timed out'}"
            raise Failure(self._route, Code.UNAVAILABLE, text, "not-applied") from None
        except (asyncio.TimeoutError, aiohttp.ClientError, OSError) as error:
            text = f"the connection failed: {str(error) or 'no response in time'}"
            raise Failure(self._route, Code.UNAVAILABLE, text) from None

    def _parse(self, data: bytes, response: aiohttp.ClientResponse) -> Json:
        status = response.status
        try:
            message = json.loads(data)
            result: Json = message.get("result", message)
            if status == 200 and "header" in result:
                return result
            error = message["error"] if isinstance(message.get("error"), dict) else message
            code, text = int(error["code"]), str(error["message"])
        except (ValueError, LookupError, TypeError, AttributeError):
            text = f"HTTP status {status}: {data[:200].decode(errors='replace').strip()}"
            code, error = _CODES_OF_PROXIES.get(status, Code.UNAVAILABLE), {}
        if status == 404 and text == "Not Found":  # It is the path that was not found.
            code = Code.UNIMPLEMENTED
        outcome = response.headers.get("grpc-metadata-pawl-outcome", "")
        names = (name for part, name in _NAMES_OF_ETCD.items() if part in text)
        failure = Failure(self._route, code, text, outcome, error.get("name") or next(names, ""))
        failure.may_retry = error.get("retry", failure.may_retry)
        raise failure


_CODES_OF_PROXIES = {
    400: Code.INVALID_ARGUMENT,
    401: Code.PERMISSION_DENIED,
    403: Code.PERMISSION_DENIED,
    404: Code.UNIMPLEMENTED,
    413: Code.INVALID_ARGUMENT,
    421: Code.PERMISSION_DENIED,
    501: Code.UNIMPLEMENTED,
}
