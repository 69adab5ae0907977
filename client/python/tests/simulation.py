"""The asyncio client against a scripted member, without a network and on a simulated clock."""

import asyncio
import functools
import inspect
import itertools
import logging
import selectors
import time
from collections.abc import Awaitable, Callable
from logging.handlers import BufferingHandler
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pawl
from pawl import _base, _http
from pawl import _messages as messages
from pawl._messages import Header, Json

TIMEOUT = 6  # The call timeout in seconds, which is also the idle timeout of a stream.
TOKEN = 7


class Rejection(Exception):
    """An error response. Its arguments are the code, the text, the outcome and the name."""


def rejection(name: str, code: int = 9, outcome: str = "not-applied") -> Rejection:
    return Rejection(code, name.lower(), outcome, name)


DOWN = rejection("NO_LEADER", 14)


class Stream:
    """An open stream. It ends when the test fails it or the client closes it."""

    def __init__(self, body: list[Json], headers: Json, receive: Callable[[Any], None]) -> None:
        self.body, self.headers, self.send = body, headers, receive
        self.end: asyncio.Future[None] = asyncio.Future()


class Member:
    """It answers each call as a healthy member would, unless `script` has a step for it.

    A step is an exception, a response, or a future of either. The key is the last word of the path.
    """

    def __init__(self) -> None:
        self.requests: list[tuple[str, Json, Json]] = []
        self.script: dict[str, list[Any]] = {}
        self.always: dict[str, Any] = {}  # The step that follows the end of a script.
        self.streams: dict[str, list[Stream]] = {"subscribe": [], "watch": []}
        self.header, self.pairs = Header(1, 10), list[messages.Pair]()

    def sent(self, word: str) -> list[Json]:
        return [body for path, body, _ in self.requests if path.endswith(word)]

    def acquisition(self, *, acquired: bool = True, token: int = TOKEN) -> messages.Acquisition:
        return messages.Acquisition(self.header, acquired, b"job/1", token, token * acquired)

    def report(self, listed: int = 0, token: int = TOKEN, **state: Any) -> None:
        """Send a report on the newest lease, or without `state` a heartbeat or a list's end."""
        lease = int(self.sent("grant")[-1]["ID"])
        reports = [messages.Report(lease, token, **state)] if state else []
        self.streams["subscribe"][-1].send(messages.Reports(self.header, reports, listed))

    async def post(
        self, route: Any, method: Any, body: Json, headers: Json, *_: Any, **__: Any
    ) -> Any:
        word = method.path.rpartition("/")[2]
        self.requests.append((method.path, body, headers))
        step = self.script[word].pop(0) if self.script.get(word) else self.always.get(word)
        await asyncio.sleep(0.001)
        if isinstance(step, asyncio.Future):
            step = await step
        if isinstance(step, Rejection):
            raise _http.Failure(route, *step.args)
        return step or self._respond(word, body)

    async def stream(
        self, route: Any, method: Any, body: Any, headers: Json, _: float, receive: Any
    ) -> None:
        stream = Stream(body, headers, receive)
        self.streams[method.path.rpartition("/")[2]].append(stream)
        try:
            await stream.end
        except Rejection as error:
            raise _http.Failure(route, *error.args) from None

    def _respond(self, word: str, body: Json) -> messages.Response:
        match word:
            case "grant":
                return messages.Grant(self.header, 1)
            case "renew":
                return messages.Renewal(self.header, [1] * len(body["leases"]))
            case "acquire":
                return self.acquisition()
            case "open":
                return messages.OpenedSession(self.header, 1, "session")
            case "range":
                return messages.Range(self.header, self.pairs)
        return messages.Response(self.header)


class _Loop(asyncio.SelectorEventLoop):
    """An event loop that advances its clock instead of sleeping."""

    def __init__(self) -> None:
        self.clock, iterations = 1000.0, itertools.count()

        def select(timeout: float | None) -> list[Any]:
            assert timeout is not None, "all tasks wait for ever"
            assert next(iterations) < 50_000, "the test does not end"
            self.clock += timeout + 1e-7
            return []

        selector: Any = selectors.SelectSelector()
        selector.select = select
        super().__init__(selector)

    def time(self) -> float:
        return self.clock


def clock() -> float:
    return asyncio.get_running_loop().time()


def pause_process(seconds: float) -> None:
    """Let time pass while no task runs."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, _Loop)
    loop.clock += seconds


async def settle() -> None:
    """Let all work finish that waits for no more than a few responses."""
    await asyncio.sleep(0.02)


def simulated(test: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    """Turn `async def test(aio, member, ...)` into a test. Its other parameters are pytest's."""

    async def main(member: Member, arguments: Json) -> None:
        async with pawl.aio.connect("member.invalid", timeout=TIMEOUT, user="") as client:
            await test(client, member, **arguments)

    @functools.wraps(test)
    def run(**arguments: Any) -> None:
        loop, member, crashes = _Loop(), Member(), BufferingHandler(10_000)
        module = SimpleNamespace(**vars(time))
        module.monotonic, module.clock_gettime = loop.time, lambda _: loop.time()
        with (
            patch.object(_base, "time", module),
            patch.object(logging.getLogger(), "handlers", [*logging.getLogger().handlers, crashes]),
            patch.multiple(_http.Channel, post=member.post, stream=member.stream),
        ):
            asyncio.run(main(member, arguments), loop_factory=lambda: loop)
        assert not [record for record in crashes.buffer if record.exc_info]

    signature = inspect.signature(test)
    vars(run)["__signature__"] = signature.replace(parameters=[*signature.parameters.values()][2:])
    return run
