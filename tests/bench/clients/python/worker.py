"""The worker for the Python clients and the JSON API: see ../run.py.

Each class imports its own library, because the row "start" measures that.
"""

import os
import queue
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from typing import Any

THREADS = 16
URLS = sys.argv[2].split(",")
HOST, PORT = URLS[0].split("//")[1].split(":")
CA, CERT, KEY = (os.environ.get(f"PAWLCTL_{name}") for name in ("CACERT", "CERT", "KEY"))


class Worker:
    """Each operation is a method, which does it once."""

    prefix: str
    key: str
    keys: int
    value: bytes
    get: Callable[[], Any]
    held: list[Any]

    def repeat(self, operation: str, calls: int) -> None:
        if operation == "threads":
            with ThreadPoolExecutor(THREADS) as pool:
                list(pool.map(self.repeat, ["get"] * THREADS, [calls] * THREADS))
            return
        for _ in range(calls):
            getattr(self, operation.replace("prefix", "get_prefix"))()


class AsyncWorker(Worker):
    def __init__(self) -> None:
        import asyncio

        self.asyncio, self.loop = asyncio, asyncio.new_event_loop()
        self.repeat("connect", 1)

    def repeat(self, operation: str, calls: int) -> None:
        async def run(name: str) -> None:
            for _ in range(calls):
                await getattr(self, name.replace("prefix", "get_prefix"))()

        names = ["get"] * THREADS if operation == "threads" else [operation]
        self.loop.run_until_complete(
            self.asyncio.gather(*(self.loop.create_task(run(n)) for n in names))
        )


class Pawl(Worker):
    def __init__(self) -> None:
        import pawl

        self.client = pawl.connect(URLS, timeout=60)

    def get(self) -> None:
        assert self.client.get(self.key).value

    def put(self) -> int:
        return self.client.put(self.key, self.value)

    def get_prefix(self) -> None:
        assert len([kv.value for kv in self.client.get_prefix(self.prefix).values()]) == self.keys

    def backlog(self) -> None:
        for event in islice(self.client.changes(self.prefix, 0), self.keys):
            assert event.value

    def view(self) -> None:
        self.last_view = self.client.view(self.prefix)

    def change(self) -> None:
        assert self.last_view.wait(self.put() - 1)[self.key]

    def lock(self) -> None:
        self.client.lock("lock").release()

    def take(self) -> None:
        self.held.append(self.client.lock(f"lock-{len(self.held)}"))

    def release(self) -> None:
        self.held.pop().release()


class Pyetcd(Worker):
    def __init__(self) -> None:
        import pyetcd

        options = [("grpc.max_receive_message_length", -1)]
        self.client = pyetcd.client(HOST, int(PORT), CA, KEY, CERT, grpc_options=options)

    def get(self) -> None:
        assert self.client.get(self.key)[0]

    def put(self) -> int:
        return self.client.put(self.key, self.value).header.revision

    def get_prefix(self) -> None:
        assert len([value for value, _ in self.client.get_prefix(self.prefix)]) == self.keys

    def backlog(self) -> None:
        events, cancel = self.client.watch_prefix(self.prefix, start_revision=1)
        for event in islice(events, self.keys):
            assert event.value
        cancel()

    def view(self) -> None:
        read = self.client.get_prefix_response(self.prefix)
        self.pairs, self.responses = (
            {kv.key: kv for kv in read.kvs},
            queue.SimpleQueue(),
        )
        self.client.add_watch_prefix_callback(
            self.prefix, self.responses.put, start_revision=read.header.revision + 1
        )

    def change(self) -> None:
        self.put()
        for event in self.responses.get().events:
            self.pairs[event.key] = event

    def lock(self) -> None:
        with self.client.lock("lock"):
            pass

    def take(self) -> None:
        self.held.append(self.client.lock(f"lock-{len(self.held)}", ttl=600))
        assert self.held[-1].acquire()

    def release(self) -> None:
        self.held.pop().release()


class PawlAsyncio(AsyncWorker):
    async def connect(self) -> None:
        import pawl

        self.client = pawl.aio.connect(URLS, timeout=60)

    async def get(self) -> None:
        assert (await self.client.get(self.key)).value

    async def put(self) -> int:
        return await self.client.put(self.key, self.value)

    async def get_prefix(self) -> None:
        snapshot = await self.client.get_prefix(self.prefix)
        assert len([kv.value for kv in snapshot.values()]) == self.keys

    async def backlog(self) -> None:
        events = self.client.changes(self.prefix, 0)
        for _ in range(self.keys):
            assert (await anext(events)).value
        await events.aclose()

    async def view(self) -> None:
        self.last_view = await self.client.view(self.prefix)

    async def change(self) -> None:
        assert (await self.last_view.wait(await self.put() - 1))[self.key]

    async def lock(self) -> None:
        async with self.client.lock("lock"):
            pass

    async def take(self) -> None:
        self.held.append(await self.client.lock(f"lock-{len(self.held)}"))

    async def release(self) -> None:
        await self.held.pop().release()


class Aetcd(AsyncWorker):
    async def connect(self) -> None:
        import aetcd

        options = {"grpc.max_receive_message_length": -1}
        self.client = aetcd.Client(HOST, int(PORT), options=options)

    async def get(self) -> None:
        assert (await self.client.get(self.key.encode())).value

    async def put(self) -> None:
        await self.client.put(self.key.encode(), self.value)

    async def get_prefix(self) -> None:
        read = await self.client.get_prefix(self.prefix.encode())
        assert len([kv.value for kv in read]) == self.keys

    async def backlog(self) -> None:
        watch = await self.client.watch_prefix(self.prefix.encode(), start_revision=1)
        events = aiter(watch)
        for _ in range(self.keys):
            assert (await anext(events)).kv.value
        await watch.cancel()

    async def view(self) -> None:
        read = await self.client.get_prefix(self.prefix.encode())
        self.pairs, after = {kv.key: kv for kv in read}, read.header.revision
        self.events = aiter(
            await self.client.watch_prefix(self.prefix.encode(), start_revision=after + 1)
        )

    async def change(self) -> None:
        await self.put()
        kv = (await anext(self.events)).kv
        self.pairs[kv.key] = kv

    async def lock(self) -> None:
        async with self.client.lock(b"lock"):
            pass

    async def take(self) -> None:
        self.held.append(self.client.lock(b"lock-%d" % len(self.held), ttl=600))
        assert await self.held[-1].acquire()

    async def release(self) -> None:
        await self.held.pop().release()


class Http(Worker):
    """It counts the keys in a response, so that no JSON parser hides the server's share."""

    def __init__(self) -> None:
        import base64
        import http.client
        import json
        import ssl

        self.encode = lambda body: json.dumps(
            body, default=lambda b: base64.b64encode(b).decode()
        ).encode()
        if CA:
            context = ssl.create_default_context(cafile=CA)
            context.load_cert_chain(CERT, KEY)
            self.connection = http.client.HTTPSConnection(HOST, int(PORT), context=context)
        else:
            self.connection = http.client.HTTPConnection(HOST, int(PORT))

    def post(self, path: str, body: dict[str, Any]) -> Any:
        self.connection.request("POST", f"/v3/{path}", self.encode(body))
        response = self.connection.getresponse()
        assert response.status == 200, response.read()
        return response

    def range(self) -> dict[str, bytes]:
        return {
            "key": self.prefix.encode(),
            "range_end": self.prefix.encode() + b"\xff",
        }

    def get(self) -> None:
        self.post("kv/range", {"key": self.key.encode()}).read()

    def put(self) -> None:
        self.post("kv/put", {"key": self.key.encode(), "value": self.value}).read()

    def get_prefix(self) -> None:
        assert self.post("kv/range", self.range()).read().count(b'"key"') == self.keys

    def backlog(self) -> None:
        lines = self.post("watch", {"create_request": {**self.range(), "start_revision": 1}})
        count = 0
        while count < self.keys:
            count += next(lines).count(b'"key"')
        self.connection.close()


def main() -> None:
    kinds = {
        "pawl": Pawl,
        "pyetcd": Pyetcd,
        "pawl.aio": PawlAsyncio,
        "aetcd": Aetcd,
        "http": Http,
    }
    worker = kinds[sys.argv[1]]()
    worker.held = []
    for line in sys.stdin.buffer:
        operation, worker.prefix, keys, size, calls = line.decode().split()
        worker.key, worker.keys, worker.value = (
            worker.prefix + "0",
            int(keys),
            b"v" * int(size),
        )
        worker.repeat(operation, int(calls))
        print("ok", flush=True)


main()
