"""One HTTP/1.1 connection, with one request at a time. httptools parses the responses.

Every failure is an `OSError`. Nothing is retried or redirected, and no proxy setting is read.
"""

import asyncio
from collections.abc import Callable, Mapping
from typing import cast

import httptools

from ._base import now

_OVERHEAD_MAX = 2**16  # The limit on consecutive bytes that are not body, such as headers.
# The size of the one read in each iteration of the event loop. Without a buffer, asyncio maps new
# memory for each. With less than its TLS layer reads at once, a close drops the end of a response.
_BUFFER = 2**18
_UNREAD_MAX = 2**20  # Reading pauses while a stream's consumer is this many bytes behind.
_SMALL_BODY = 2**14  # A larger body is neither copied, nor certain to be read by the server.
_IDLE_MAX = 15.0  # An idle connection is closed after this many seconds, before a NAT drops it.


def format_head(host: str, path: str, headers: Mapping[str, str], size: int | None) -> bytes:
    """Return the start of a POST whose body has `size` bytes, or of a GET if that is None."""
    values = "".join(headers.values())
    if not values.isascii() or not values.isprintable():
        raise OSError("a request header has a character that is not allowed")
    fields = "".join([f"{name}: {value}\r\n" for name, value in headers.items()])
    if size is not None:
        fields += f"Content-Type: application/json\r\nContent-Length: {size}\r\n"
    return (
        f"{'GET' if size is None else 'POST'} /{path} HTTP/1.1\r\nHost: {host}\r\n"
        f"User-Agent: pawl-python\r\nPawl-Client: pawl-python\r\n{fields}\r\n"
    ).encode()


class Link(asyncio.BufferedProtocol):
    """A connection, and the response to its latest request. It belongs to one event loop.

    `on_data` is called whenever bytes of a response arrive.
    """

    def __init__(self, on_data: Callable[[], None]) -> None:
        self.status = 0  # It is 0 until the headers of the final response are complete.
        self.headers: dict[bytes, bytes] = {}  # The names are in lower case.
        self._on_data = on_data
        self._loop = asyncio.get_running_loop()
        self._pieces: list[bytes] = []  # The body that has not been read yet.
        self._unread = self._overhead = self._body_size = 0
        self._is_complete = True  # No response is outstanding.
        self._keeps_alive, self._is_paused = True, False
        self._error = ""  # Why the connection has ended, if it has.
        self._idle_since = now()
        self._waiter: asyncio.Future[None] | None = None
        self._wants_all = False  # The waiter is not woken for each piece of the body.
        self._idle_timer: asyncio.TimerHandle | None = None
        self._lost: asyncio.Future[None] = self._loop.create_future()

    @property
    def is_open(self) -> bool:
        """Whether `transport` exists and may be used. uvloop rejects a write to a closed one."""
        return not self._error and not self.transport.is_closing()

    @property
    def is_reusable(self) -> bool:
        # The idle timer is late if the event loop has not been running.
        is_fresh = now() < self._idle_since + _IDLE_MAX
        return self._is_complete and self._keeps_alive and self.is_open and is_fresh

    async def request(self, head: bytes, body: bytes) -> None:
        """Send a request, and wait for the headers of its response. It must be reusable."""
        self.status, self.headers, self._pieces = 0, {}, []
        self._unread, self._overhead, self._body_size = 0, 0, len(body)
        self._is_complete = self._wants_all = False
        if len(body) <= _SMALL_BODY:
            self.transport.write(head + body)
        else:
            self.transport.writelines((head, body))
        while not self.status:
            await self._wait()

    async def read_some(self) -> bytes:
        """Return the next bytes of the body, or none at its end."""
        while not self._pieces and not self._is_complete:
            await self._wait()
        return self._take()

    async def read_all(self) -> bytes:
        """Return the rest of the body, once it is complete."""
        self._wants_all = True
        while not self._is_complete:
            await self._wait()
        return self._take()

    def abort(self, reason: str = "the connection was closed") -> None:
        if not self._error:
            self._error = reason
            self.transport.abort()

    async def aclose(self) -> None:
        """Abort the connection, and wait until its socket is closed."""
        self.abort()
        await asyncio.shield(self._lost)

    def _take(self) -> bytes:
        pieces, self._pieces, self._unread = self._pieces, [], 0
        self._resume()
        return b"".join(pieces)

    def _resume(self) -> None:
        if self._is_paused and self.is_open:
            self._is_paused = False
            self.transport.resume_reading()

    def _wait(self) -> asyncio.Future[None]:
        if self._error:
            self._pieces = []
            raise OSError(self._error)
        self._resume()
        self._waiter = self._loop.create_future()
        return self._waiter

    def _wake(self) -> None:
        if self._waiter and not self._waiter.done():
            self._waiter.set_result(None)

    def _close_if_idle(self) -> None:
        left = self._idle_since + _IDLE_MAX - now() if self._is_complete else _IDLE_MAX
        if left > 0:
            self._idle_timer = self._loop.call_later(left, self._close_if_idle)
        else:
            self.abort()

    # ---- the callbacks of asyncio

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        # These come only now, because no `connection_lost()` follows a failed TLS handshake.
        self._parser = httptools.HttpResponseParser(self)
        self._buffer = memoryview(bytearray(_BUFFER))
        self._idle_since = now()
        self._close_if_idle()

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        if self._error:
            return
        if self._is_complete:  # A proxy may send 408 before it closes an idle connection.
            self.abort()
            return
        self._on_data()
        self._overhead += nbytes
        try:
            self._parser.feed_data(self._buffer[:nbytes])
        except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
            self.abort(f"the response is not valid HTTP: {error}")
            # httptools wraps whatever a callback raises, even the SystemExit of a signal handler.
            is_wrapped = isinstance(error, httptools.HttpParserCallbackError)
            if is_wrapped and (cause := error.__context__) and not isinstance(cause, OSError):
                raise cause from None
        if self._overhead > _OVERHEAD_MAX:
            self.abort("the headers of the response are too large")
        if self._is_complete or not self._wants_all:
            self._wake()
            if self._unread > _UNREAD_MAX and self.is_open:
                self._is_paused = True
                self.transport.pause_reading()

    def connection_lost(self, error: Exception | None) -> None:
        is_chunked = self.headers.get(b"transfer-encoding", b"").lower().endswith(b"chunked")
        ends_with_connection = not is_chunked and b"content-length" not in self.headers
        if self.status and ends_with_connection and not error and not self._error:
            self._is_complete = True
        self._error = self._error or str(error or "") or "the server closed the connection"
        if self._idle_timer:
            self._idle_timer.cancel()
        # Cycles through this object would keep the buffers until a full garbage collection.
        del self._parser, self.transport, self._buffer
        self._lost.set_result(None)
        self._wake()

    # ---- the callbacks of httptools

    def on_message_begin(self) -> None:
        if self._is_complete:
            raise OSError("a second response")  # It ends `feed_data()`.
        self.headers = {}

    def on_header(self, name: bytes, value: bytes) -> None:
        if not self.status:  # Trailers are ignored.
            self.headers[name.lower()] = value.strip()

    def on_headers_complete(self) -> None:
        status = self._parser.get_status_code()
        self.status = status if status >= 200 else 0

    def on_body(self, piece: bytes) -> None:
        self._pieces.append(piece)
        self._unread += len(piece)
        self._overhead = 0

    def on_message_complete(self) -> None:
        if self.status:
            # A server that has rejected a large request may not read the rest of it.
            may_be_early = self.status != 200 and self._body_size > _SMALL_BODY
            self._keeps_alive = self._parser.should_keep_alive() and not may_be_early
            self._is_complete, self._idle_since = True, now()
