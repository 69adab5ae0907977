"""Real connections, under asyncio's own event loop and under uvloop."""

import asyncio
import gc
import os
import socket
import ssl
import subprocess
import threading
import time
import tracemalloc
from contextlib import contextmanager, suppress

import pytest
import uvloop

import pawl
from pawl._http import Channel, Failure, Member, Route
from pawl._messages import RANGE
from pawl._settings import resolve

SIZE = 2**21
BODY = b'{"header": {"revision": "7"}}'


@pytest.fixture(params=[asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def run(request):
    return request.param


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    directory = tmp_path_factory.mktemp("tls")
    command = [os.environ.get("PAWLCTL", "pawlctl"), "cert", "all", "127.0.0.1"]
    subprocess.run(command, cwd=directory, check=True, capture_output=True)
    return directory


@contextmanager
def serve(files, scheme, body):
    """Yield the URL of a server that closes each connection, after a response if it has a body."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files / "server.crt", files / "server.key")

    def respond(connection):
        if scheme == "https":
            connection = context.wrap_socket(connection, server_side=True)
        with connection:
            if body:
                connection.recv(2**16)
                connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body))
                connection.sendall(body)

    def accept():
        with suppress(OSError):
            while True:
                with listener.accept()[0] as connection, suppress(OSError):
                    respond(connection)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=accept)
        thread.start()
        try:
            yield f"{scheme}://127.0.0.1:{listener.getsockname()[1]}"
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()


async def post(files, url, limit=60):
    """Make one attempt on a new connection."""
    channel = Channel(resolve(url, 60, files / "ca.crt", None, None, "", None))
    try:
        return await channel.post(Route([Member(url, lambda _: None)], 0), RANGE, {}, {}, limit)
    finally:
        await channel.aclose()


async def beside_other_work(work):
    """Return the number of iterations of the event loop, in each of which the server gets ahead."""
    task, iterations = asyncio.create_task(work), 0
    while not task.done():
        time.sleep(0.02)
        await asyncio.sleep(0)
        iterations += 1
    task.result()
    return iterations


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_connection_that_is_closed_at_once_fails_the_attempt(run, files, scheme):
    with serve(files, scheme, b"") as url, pytest.raises(Failure) as caught:
        run(beside_other_work(post(files, url)))
    assert caught.value.may_retry


def test_tls_connection_that_ends_before_it_is_verified_fails_the_attempt(run, files):
    async def main():
        loop = asyncio.get_running_loop()
        connect = loop.create_connection

        async def connect_and_lose(*arguments, **options):
            transport, link = await connect(*arguments, **options)
            await link.aclose()
            return transport, link

        loop.create_connection = connect_and_lose
        await post(files, url)

    with serve(files, "https", BODY) as url, pytest.raises(Failure, match="closed") as caught:
        run(main())
    assert caught.value.outcome == "not-applied"


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_busy_program_reads_a_large_response_that_a_close_follows(run, files, scheme):
    with serve(files, scheme, BODY + b" " * SIZE) as url:
        iterations = run(beside_other_work(post(files, url)))
    assert iterations < SIZE / 2**16


@pytest.mark.parametrize("body", [BODY, b""], ids=["response", "failure"])
@pytest.mark.parametrize(
    ("scheme", "start"),
    [
        ("http", "http://127.0.0.1"),
        ("https", "https://127.0.0.1"),
        ("http", "https://127.0.0.1"),
        ("https", "https://other.example"),
    ],
    ids=["http", "https", "no handshake", "rejected certificate"],
)
def test_closed_connection_frees_its_buffers_without_a_collection(
    run, files, monkeypatch, scheme, start, body
):
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_: [(0, 0, 0, "", ("127.0.0.1", 0))])

    async def main():
        for _ in range(20):
            with suppress(Failure):
                await post(files, f"{start}:{url.rpartition(':')[2]}")
        return tracemalloc.get_traced_memory()[0]

    gc.disable()
    tracemalloc.start()
    try:
        with serve(files, scheme, body) as url:
            assert run(main()) < 20 * 2**16
    finally:
        tracemalloc.stop()
        gc.enable()


@pytest.mark.parametrize("last", ["refuses", "hangs"])
def test_last_address_does_not_hide_a_rejected_certificate(run, files, monkeypatch, last):
    found = [(0, 0, 0, "", (address, 0)) for address in ("127.0.0.1", "127.0.0.2")]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_: found)
    with serve(files, "https", BODY) as url, socket.socket() as other:
        port = int(url.rpartition(":")[2])
        other.bind(("127.0.0.2", port))
        if last == "hangs":
            other.listen()
        with pytest.raises(Failure, match=r"127\.0\.0\.1: .*CERTIFICATE_VERIFY_FAILED"):
            run(post(files, f"https://other.example:{port}", limit=3))


def test_call_in_a_second_event_loop_fails_before_its_write(run, server, client, name):
    other, first = pawl.aio.connect(server.endpoint, timeout=30), asyncio.new_event_loop()
    first.run_until_complete(other.put(name, "first"))
    with pytest.raises(pawl.NotApplied, match="another event loop"):
        run(other.put(name, "second"))
    first.run_until_complete(other.close())
    first.close()
    with pytest.raises(pawl.NotApplied, match="closed"):
        run(other.put(name, "second"))
    assert client.get(name).text == "first"
