"""The decisions of the retry loop, against a member that responds as a table says."""

import asyncio
import json
import socket
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

import pytest
from aiohttp import web

import pawl
from pawl import _connection, _http
from pawl._base import now
from pawl._leases import Lease
from pawl._messages import RENEW
from pawl.testing import Server

HEADER = {"cluster_id": "255", "revision": "7"}
Step = tuple[int, str, str] | str  # A code, a name and pawl-outcome; or a word.

NO_LEADER = (14, "NO_LEADER", "not-applied")
TIMED_OUT = (14, "TIMEOUT", "unknown")
DENIED = (7, "PERMISSION_DENIED", "not-applied")
OLD_TOKEN = (16, "INVALID_AUTH_TOKEN", "not-applied")
NO_SESSION = (9, "SESSION_ENDED", "not-applied")
FENCED = (9, "FENCED", "failed")
MISMATCH = (9, "CLUSTER_ID_MISMATCH", "not-applied")
APPLIED = (6, "RESULT_LOST", "applied")
NOT_SWAPPED = (9, "COMPARISON_FAILED", "comparison-failed")
NO_METADATA = (3, "INVALID_FENCE", "")


class Member:
    """Each write takes the next step; the last step is repeated."""

    def __init__(self, steps: list[Step], is_full: bool = False) -> None:
        self.steps, self.is_full = steps, is_full
        self.writes: list[tuple[str | None, str | None]] = []  # Their sessions and sequences.
        self.sessions = self.logins = self.reads = 0

    async def handle(self, request: web.BaseRequest) -> web.Response:
        fields: dict[str, Any] = {}
        step: Step = "ok"
        if request.path.endswith("authenticate"):
            self.logins += 1
            fields = {"token": f"token{self.logins}"}
        elif request.path.endswith("session/open"):
            self.sessions += 1
            fields = {"lease": "1", "session": f"session{self.sessions}"}
            step = (8, "NO_SPACE", "") if self.is_full else "ok"
        elif request.path.endswith("renew"):
            fields = {"ttls": ["600"]}
        elif request.path.endswith("range"):
            self.reads += 1
            fields = {"header": {**HEADER, "revision": str(self.reads)}}
        elif request.path.endswith("watch"):
            watch = {
                "header": HEADER,
                "watch_id": (await request.json())["create_request"]["watch_id"],
            }
            messages = [{"result": {**watch, state: True}} for state in ("created", "canceled")]
            return web.Response(text="".join(json.dumps(each) + "\n" for each in messages))
        elif request.path.endswith(("put", "txn")):
            headers = request.headers
            assert headers["pawl-cluster-id"] == "ff"
            assert headers["authorization"] == f"token{self.logins}"
            assert ("/pawl/" in request.path) != self.is_full
            self.writes.append((headers.get("pawl-session"), headers.get("pawl-sequence")))
            step = self.steps[min(len(self.writes), len(self.steps)) - 1]
            fields = {"succeeded": True, "responses": [{}]}
        match step:
            case (code, name, outcome):
                metadata = {"Grpc-Metadata-Pawl-Outcome": outcome} if outcome else {}
                retry = name in ("NO_LEADER", "TIMEOUT", "NEW_BUSY")
                error = {"name": name, "retry": retry, "code": code, "message": "a text"}
                return web.json_response(error, status=400, headers=metadata)
            case "hang":
                await asyncio.Event().wait()
            case "drop":
                assert request.transport
                request.transport.abort()
            case "404" | "502":
                return web.Response(status=int(step), text="<html>")
        return web.json_response({"header": HEADER, **fields})

    def serve(self, call: Callable[[pawl.aio.Client], Awaitable[object]], timeout: float) -> object:
        """Return the result of the call, or the type of its error."""

        async def main() -> object:
            runner = web.ServerRunner(web.Server(self.handle, handler_cancellation=True))
            await runner.setup()
            await web.TCPSite(runner, "127.0.0.1", 0).start()
            try:
                with socket.socket() as down:
                    down.bind(("127.0.0.1", 0))
                    ports = (down.getsockname()[1], runner.addresses[0][1])
                    endpoints = [f"http://127.0.0.1:{port}" for port in ports]
                    async with pawl.aio.connect(endpoints, timeout=timeout, user="a:b") as client:
                        return await call(client)
            except pawl.PawlError as error:
                return type(error)
            finally:
                await runner.cleanup()

        return asyncio.run(main())


def put(client: pawl.aio.Client) -> Awaitable[int]:
    return client.put("key", "value")


@pytest.mark.parametrize(
    ("steps", "expected", "sessions"),
    [
        (["drop", "502", TIMED_OUT, NO_LEADER, "ok"], 7, 1),
        (["drop", OLD_TOKEN, "ok"], 7, 1),
        ([NO_LEADER, NO_SESSION, "ok"], 7, 2),
        (["drop", NO_SESSION], pawl.MaybeApplied, 1),
        ([(9, "NEW_BUSY", "not-applied"), "ok"], 7, 1),
        ([(14, "NEW_REJECTION", "not-applied")], pawl.NotApplied, 1),
        ([DENIED], pawl.Denied, 1),
        (["drop", DENIED], pawl.MaybeApplied, 1),
        (["drop", FENCED], pawl.Fenced, 1),
        (["drop", APPLIED], pawl.ResultLost, 1),
        ([MISMATCH], pawl.ClusterIdMismatch, 1),
        (["drop", MISMATCH], pawl.MaybeApplied, 1),
        ([NO_METADATA], pawl.Unsupported, 1),
        (["404", "ok"], 7, 1),
        ([(8, "RESPONSE_DROPPED", "")], pawl.MaybeApplied, 1),
    ],
)
def test_outcome_of_a_write(steps: list[Step], expected: object, sessions: int) -> None:
    member = Member(steps)
    assert member.serve(put, timeout=60) == expected
    assert len(member.writes) == len(steps)
    assert {sequence for _, sequence in member.writes} == {"64"}
    assert len(set(member.writes)) == member.sessions == sessions


def test_member_that_hangs_costs_one_attempt() -> None:
    assert Member(["hang", "ok"]).serve(put, timeout=3) == 7


def test_caller_with_a_short_timeout_gets_away_from_a_member_that_hangs(server: Server) -> None:
    async def read(endpoints: list[str]) -> None:
        async with pawl.aio.connect(endpoints, timeout=600) as client:
            for _ in range(100):
                with suppress(TimeoutError):
                    await asyncio.wait_for(client.get("key"), 0.3)
                    return
        pytest.fail("all calls went to the member that hangs")

    with socket.create_server(("127.0.0.1", 0)) as hangs:
        asyncio.run(read([f"127.0.0.1:{hangs.getsockname()[1]}", server.endpoint]))


def test_timeout_tells_whether_a_write_may_be_applied() -> None:
    assert Member([NO_LEADER]).serve(put, timeout=2) is pawl.Unavailable
    assert Member(["drop", NO_LEADER]).serve(put, timeout=2) is pawl.MaybeApplied


def test_write_without_a_session_is_sent_once() -> None:
    member = Member([NO_LEADER, "drop"], is_full=True)
    assert member.serve(put, timeout=60) is pawl.MaybeApplied
    assert member.writes == [(None, None)] * 2


def test_update_goes_on_after_a_lost_result() -> None:
    member = Member([NOT_SWAPPED, APPLIED])
    assert member.serve(lambda client: client.update("key", lambda old: "new"), 60) == "new"
    assert [sequence for _, sequence in member.writes] == ["64", "128"]


def test_view_reads_again_if_its_watch_is_canceled() -> None:
    async def change(client: pawl.aio.Client) -> bool:
        async with client.view("") as view:
            return await view.wait(after=1, timeout=20) is not None

    assert Member([]).serve(change, timeout=60) is True


def test_loop_that_runs_out_of_memory_is_started_again() -> None:
    async def renew(client: pawl.aio.Client) -> None:
        errors, renewed = [MemoryError(), MemoryError()], asyncio.Event()

        def notify() -> None:
            if errors:
                raise errors.pop()
            if lease.time_left() > 400:
                renewed.set()

        lease = client._connection.leases.keep(Lease(1, 600, now() - 300, notify))
        await asyncio.wait_for(renewed.wait(), 60)

    assert Member([]).serve(renew, timeout=600) is None


def test_renewal_does_not_wait_for_the_login_of_a_call() -> None:
    hangs = asyncio.Event()

    class FirstLoginHangs(Member):
        async def handle(self, request: web.BaseRequest) -> web.Response:
            if request.path.endswith("authenticate") and not hangs.is_set():
                hangs.set()
                await asyncio.Event().wait()
            return await super().handle(request)

    async def renew(client: pawl.aio.Client) -> None:
        connection, renewed = client._connection, asyncio.Event()
        connection.spawn(client.get("key"))
        await hangs.wait()
        connection.leases.keep(Lease(1, 600, now() - 300, renewed.set))
        await asyncio.wait_for(renewed.wait(), 20)

    assert FirstLoginHangs([]).serve(renew, timeout=600) is None


def test_only_the_lease_of_a_put_is_marked_as_single_use() -> None:
    marks = []

    class Granting(Member):
        async def handle(self, request: web.BaseRequest) -> web.Response:
            if mark := request.headers.get("Grpc-Metadata-Pawl-Single-Use"):
                marks.append((request.path, mark))
            if request.path.endswith("grant"):
                return web.json_response({"header": HEADER, "ID": "5"})
            return await super().handle(request)

    async def grant(client: pawl.aio.Client) -> None:
        await client.put("key", "", ttl=600)
        await client.fenced("lock/1", 1).put("key", "", ttl=600)
        await client._connection.leases.grant(600, 0, lambda: None)

    assert Granting(["ok"]).serve(grant, timeout=60) is None
    assert marks == [("/v3/lease/grant", "true")] * 2


class Rejecting(Member):
    """It rejects all logins until `accepts` is set."""

    accepts, rejections = False, 0

    async def handle(self, request: web.BaseRequest) -> web.Response:
        if request.path.endswith("authenticate") and not self.accepts:
            self.rejections += 1
            error = {"name": "AUTH_FAILED", "retry": False, "code": 3, "message": "wrong password"}
            return web.json_response(error, status=400)
        return await super().handle(request)


def test_rejected_password_backs_off_to_one_login_in_ten_seconds(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    member, clock, logins = Rejecting([]), [1000.0], []
    monkeypatch.setattr(_connection, "now", lambda: clock[0])

    async def run(client: pawl.aio.Client) -> None:
        connection = client._connection
        channels = [connection.new_channel() for _ in range(3)]  # Those of the background loops.
        with pytest.raises(pawl.Denied):
            await client.get("key")
        monkeypatch.setattr(connection._members, "fail_over", lambda route: None)  # One is down.
        for step in range(1, 160):
            clock[0], before = 1000 + step / 4, member.rejections
            calls = [connection.attempt(each, RENEW, {}, 60) for each in channels]
            errors = await asyncio.gather(*calls, client.get("key"), return_exceptions=True)
            assert {repr(error) for error in errors} == {"Denied('wrong password')"}
            logins.extend([step / 4] * (member.rejections - before))
        member.accepts = True
        clock[0] = 1046
        await client.get("key")
        connection._token = None  # After a success, concurrent logins are not denied.
        await asyncio.gather(*(connection.attempt(each, RENEW, {}, 60) for each in channels))

    assert member.serve(run, timeout=60) is None
    assert logins == [0.25, 0.5, 1, 2, 4, 8, 16, 26, 36]


def test_mismatch_logs_one_error_and_leaves_the_listeners_at_false(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def run(client: pawl.aio.Client) -> list[bool]:
        connection, states = client._connection, list[bool]()
        client.on_connection(states.append)
        await asyncio.gather(put(client), put(client), return_exceptions=True)
        await connection.revoke(Lease(2, 600, now()))  # The old cluster answers this request.
        client.on_connection(states.append)
        await asyncio.sleep(0)
        return states

    assert Member([MISMATCH]).serve(run, timeout=60) == [False, False]
    [record] = caplog.records
    assert record.levelname == "ERROR" and "restart the program" in record.getMessage()


def test_only_a_prompt_response_ends_the_doubling_of_the_health_check_delay() -> None:
    class Busy(_http.Member):
        def waiting_since(self) -> float:
            return 0

    member = Busy("http://member", lambda _: None)
    member.record_response(0.001, is_health_check=True)
    member.record_response(0.3, is_health_check=False)
    assert member.n_health_checks == 1
    member.record_response(0.001, is_health_check=False)
    assert member.n_health_checks == 0
