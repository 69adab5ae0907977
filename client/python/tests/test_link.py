"""The HTTP connection, against whatever a proxy may send."""

import asyncio
import os
import random
import socket

import pytest

from pawl import _link
from pawl._http import Member, Route
from pawl._link import Link, format_head

BODY = b'{"header": {"revision": "7"}}\n' * 3
SIZED = b"HTTP/1.1 200 OK\r\nX-Name: a\r\nContent-Length: %d\r\n\r\n%s" % (len(BODY), BODY)
CHUNKED = (
    b"HTTP/1.1 200 OK\r\nx-name:  a \r\nTransfer-Encoding: chunked\r\n\r\n"
    b"5;ext=1\r\n%s\r\n%x\r\n%s\r\n0\r\nX-Name: trailer\r\n\r\n"
    % (BODY[:5], len(BODY) - 5, BODY[5:])
)
HINTED = b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\n" + SIZED
UNSIZED = b"HTTP/1.0 200 OK\r\nX-Name: a\r\n\r\n" + BODY
FRAMED = {"sized": SIZED, "chunked": CHUNKED, "hinted": HINTED}


class Wire(asyncio.Transport):
    def __init__(self):
        self.link = Link(lambda: None)
        self.is_closed = self.is_paused = False
        self.link.connection_made(self)

    def write(self, data):
        pass

    def pause_reading(self):
        self.is_paused = True

    def resume_reading(self):
        self.is_paused = False

    def is_closing(self):
        return self.is_closed

    def abort(self, error=None):
        if not self.is_closed:
            self.is_closed = True
            asyncio.get_running_loop().call_soon(self.link.connection_lost, error)

    async def feed(self, pieces):
        for piece in pieces:
            await asyncio.sleep(0)
            if not self.is_closed:
                self.link.get_buffer(-1)[: len(piece)] = piece
                self.link.buffer_updated(len(piece))


async def exchange(wire, pieces, *, closes=False, error=None, body=b"", streams=False):
    """Return the body of the response that consists of these pieces, or the error."""

    async def read():
        await wire.link.request(b"", body)
        if not streams:
            return await wire.link.read_all()
        data = b""
        while piece := await wire.link.read_some():
            data += piece
        return data

    reading = asyncio.create_task(read())
    await wire.feed(pieces)
    if closes:
        wire.abort(error)
    try:
        return await asyncio.wait_for(reading, 60)
    except TimeoutError:
        raise AssertionError("the response never ends") from None
    except OSError as failure:
        return failure


def run(pieces, **options):
    async def main():
        wire = Wire()
        return await exchange(wire, pieces, **options), wire.link

    return asyncio.run(main())


@pytest.fixture
def dice():
    seed = int(os.environ.get("SEED") or random.getrandbits(32))
    print(f"SEED={seed}")
    return random.Random(seed)


def split(dice, data):
    cuts = sorted(dice.sample(range(1, len(data)), dice.randrange(min(len(data), 12))))
    return [data[start:end] for start, end in zip([0, *cuts], [*cuts, len(data)], strict=True)]


def test_any_splits_of_any_responses_on_one_connection_give_the_same_result(dice):
    async def main():
        wire = Wire()
        for _ in range(600):
            pieces = split(dice, dice.choice(list(FRAMED.values())))
            assert await exchange(wire, pieces, streams=dice.random() < 0.5) == BODY
            assert (wire.link.status, wire.link.headers[b"x-name"]) == (200, b"a")
            assert b"link" not in wire.link.headers
            assert wire.link.is_reusable

    asyncio.run(main())


@pytest.mark.parametrize("streams", [False, True])
@pytest.mark.parametrize("response", FRAMED.values(), ids=FRAMED)
def test_truncated_response_is_never_a_result(response, streams):
    async def main():
        for size in range(len(response)):
            pieces = [response[:size]] if size else []
            result = await exchange(Wire(), pieces, closes=True, streams=streams)
            assert isinstance(result, OSError), size

    asyncio.run(main())


def test_corrupted_response_gives_an_error_or_only_bytes_that_were_sent(dice):
    async def main():
        for _ in range(1500):
            data = bytearray(dice.choice([*FRAMED.values(), UNSIZED]))
            at = dice.randrange(len(data))
            data[at : at + dice.randrange(3)] = dice.randbytes(dice.randrange(3))
            result = await exchange(Wire(), split(dice, bytes(data)), closes=True)
            sent = iter(data)
            assert isinstance(result, OSError) or all(byte in sent for byte in result), data

    asyncio.run(main())


def test_response_may_end_with_its_connection_unless_that_is_reset():
    assert run([UNSIZED], closes=True)[0] == BODY
    assert isinstance(run([UNSIZED], closes=True, error=ConnectionResetError())[0], OSError)


@pytest.mark.parametrize(
    ("pieces", "size", "is_reusable"),
    [
        ([SIZED], 10**6, True),
        ([SIZED.replace(b"200", b"400")], 10, True),
        ([SIZED.replace(b"200", b"413")], 10**6, False),
        ([SIZED.replace(b"X-Name: a", b"Connection: close")], 0, False),
        ([SIZED + SIZED.replace(b"7", b"8")], 0, False),
        ([SIZED, b"HTTP/1.1 408 Request Timeout\r\n\r\n"], 0, False),
        ([SIZED, b"\r\n"], 0, False),
    ],
    ids=["large", "rejected", "early", "close", "two responses", "idle timeout", "stray bytes"],
)
def test_connection_is_reused_only_after_a_clean_exchange(pieces, size, is_reusable):
    result, link = run(pieces, body=bytes(size))
    assert (result, link.is_reusable) == (BODY, is_reusable)


def test_connection_that_the_server_is_closing_is_not_reused():
    _, link = run([SIZED])
    link.transport.is_closed = True
    assert not link.is_reusable


@pytest.mark.parametrize(
    "pieces",
    [
        [b"HTTP/1.1 200 OK\r\nX: ", *[b"x" * 1000] * 100],
        [b"HTTP/1.1 200 OK\r\n", *[b"X: y\r\n" * 200] * 100],
        [b"HTTP/1.1 100 Continue\r\n\r\n" * 40] * 100,
        [CHUNKED[:-4], *[b"x" * 1000] * 100],
    ],
    ids=["one header", "many headers", "many hints", "trailer"],
)
def test_endless_headers_are_an_error(pieces):
    assert "too large" in str(run(pieces)[0])


def test_large_headers_and_a_body_in_tiny_chunks_are_accepted():
    head = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nX: %s\r\n\r\n" % (b"x" * 60_000)
    assert run([head, *[b"1\r\nx\r\n" * 200] * 100, b"0\r\n\r\n"])[0] == b"x" * 20_000


def test_upgrade_is_an_error():
    response = b"HTTP/1.1 101 Switching\r\nConnection: upgrade\r\nUpgrade: h2c\r\n\r\n"
    assert isinstance(run([response])[0], OSError)


@pytest.mark.parametrize("error", [SystemExit, KeyboardInterrupt, MemoryError])
@pytest.mark.parametrize("callback", [name for name in vars(Link) if name.startswith("on_")])
def test_parser_passes_on_the_exception_of_a_signal_handler(monkeypatch, callback, error):
    def interrupt(*arguments):
        raise error

    async def main():
        wire = Wire()
        request = asyncio.create_task(exchange(wire, []))
        await asyncio.sleep(0)
        with pytest.raises(error):
            await wire.feed([SIZED])
        assert isinstance(await request, OSError)

    monkeypatch.setattr(Link, callback, interrupt)
    asyncio.run(main())


def test_invalid_response_does_not_raise_the_exception_that_the_program_is_handling():
    try:
        raise LookupError
    except LookupError:
        assert "not valid HTTP" in str(run([b"SSH-2.0\r\n"])[0])


def test_slow_consumer_stops_the_reading_of_a_stream():
    async def main():
        wire = Wire()
        await asyncio.gather(wire.link.request(b"", b""), wire.feed([UNSIZED]))
        assert not wire.is_paused
        await wire.feed([bytes(2**16)] * 20)
        assert wire.is_paused
        assert len(await wire.link.read_some()) == len(BODY) + 5 * 2**18
        assert not wire.is_paused

    asyncio.run(main())


def test_idle_connection_is_closed_but_a_waiting_one_is_not(monkeypatch):
    monkeypatch.setattr(_link, "_IDLE_MAX", 0.01)

    async def main():
        waiting = Wire()
        await asyncio.gather(waiting.link.request(b"", b""), waiting.feed([UNSIZED]))
        for _ in range(2):
            idle = Wire()
            while not idle.is_closed:
                await asyncio.sleep(0.001)
        assert not waiting.is_closed

    asyncio.run(main())


def test_idle_connection_is_not_reused_although_its_event_loop_has_not_run(monkeypatch):
    _, link = run([SIZED])
    assert link.is_reusable
    later = _link.now() + _link._IDLE_MAX
    monkeypatch.setattr(_link, "now", lambda: later + 1)
    assert not link.is_reusable


@pytest.mark.parametrize(
    ("url", "host"),
    [
        ("https://Pawl.example:443", "pawl.example"),
        ("http://[::1]:80", "[::1]"),
        ("https://pawl.example:80", "pawl.example:80"),
        ("http://pawl.example:443", "pawl.example:443"),
        ("https://pawl.example:8443", "pawl.example:8443"),
        ("unix:///run/pawl.sock", "localhost"),
    ],
)
def test_host_header_is_in_the_normal_form_that_proxies_match(url, host):
    assert Route([Member(url, lambda _: None)], 0).host_header == host


def test_address_that_hangs_or_refuses_does_not_hide_the_next_one(monkeypatch):
    names = ["127.0.0.2", "127.0.0.3", "127.0.0.1"]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_: [(0, 0, 0, "", (n, 0)) for n in names])

    async def main():
        loop = asyncio.get_running_loop()
        connect = loop.create_connection

        async def hang_or_connect(factory, host, port):
            return await (asyncio.Future() if host == names[0] else connect(factory, host, port))

        monkeypatch.setattr(loop, "create_connection", hang_or_connect)
        with socket.socket() as server:
            server.bind((names[2], 0))
            server.listen()
            url = f"http://pawl.example:{server.getsockname()[1]}"
            link = await asyncio.wait_for(Route([Member(url, print)], 0).connect(None, []), 60)
            assert link.transport.get_extra_info("peername") == server.getsockname()
            await link.aclose()

    asyncio.run(main())


@pytest.mark.parametrize("value", ["a\r\nX: y", "a\nb", "a\rb", "a\0", "a\x85", "ä"])
def test_no_text_breaks_out_of_a_header(value):
    with pytest.raises(OSError, match="not allowed"):
        format_head("host", "version", {"a": "b", "authorization": value}, 0)
