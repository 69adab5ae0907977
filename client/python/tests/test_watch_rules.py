"""Each condition that decides whether an event is delivered, in simulated time."""

import asyncio
from asyncio import ensure_future, sleep
from contextvars import ContextVar
from typing import Any

import pytest
from simulation import DOWN, TIMEOUT, Member, Stream, pause_process, rejection, settle, simulated

import pawl
from pawl import _watches
from pawl._messages import Header, Pair, WatchEvent, WatchMessage
from pawl.aio import Client, View

REOPENED = 0.2  # After this many seconds, a stream that may end has been replaced.


def stream(member: Member) -> Stream:
    return member.streams["watch"][-1]


def requests(member: Member) -> list[dict[str, Any]]:
    return [each["create_request"] for each in stream(member).body]


def starts(member: Member) -> list[int]:
    return [request["start_revision"] for request in requests(member)]


def send(member: Member, revision: int = 10, watch: int = 0, **fields: Any) -> None:
    watch_id = fields.pop("watch_id", None) or requests(member)[watch]["watch_id"]
    stream(member).send(WatchMessage(Header(1, revision), watch_id, **fields))


def create(member: Member, revision: int = 10) -> None:
    for watch in range(len(requests(member))):
        send(member, revision, watch, created=True)


def heartbeat(member: Member, revision: int) -> None:
    send(member, revision, watch_id=-1)


def change(member: Member, *revisions: int, watch: int = 0, value: bytes = b"") -> None:
    events = [WatchEvent(Pair(b"k", revision, value)) for revision in revisions]
    send(member, 99, watch, events=events)  # The header may be ahead of the events.


async def follow(aio: Client, after: int = 10) -> tuple[list[int], asyncio.Future[None]]:
    async def collect() -> None:
        async for event in aio.changes("k", after):
            revisions.append(event.revision)

    revisions: list[int] = []
    task = ensure_future(collect())
    task.add_done_callback(lambda _: task.cancelled() or task.exception())
    await settle()
    return revisions, task


async def open_view(aio: Client) -> View:
    view = await aio.view("k")
    await sleep(REOPENED)
    return view


async def break_stream(member: Member) -> None:
    stream(member).end.set_exception(DOWN)
    await sleep(1)


@simulated
async def test_broken_stream_resumes_after_the_last_event_or_heartbeat(
    aio: Client, member: Member
) -> None:
    revisions, _ = await follow(aio, 3)
    heartbeat(member, 10)  # It does not cover a watch that is not running yet.
    send(member, 10)
    await break_stream(member)
    assert starts(member) == [4]
    create(member)
    change(member, 4, 5)
    await break_stream(member)
    assert starts(member) == [6]
    create(member)
    heartbeat(member, 20)
    heartbeat(member, 15)
    await break_stream(member)
    assert (starts(member), revisions) == ([21], [4, 5])


@simulated
async def test_feed_from_a_future_revision_skips_earlier_events(
    aio: Client, member: Member
) -> None:
    revisions, _ = await follow(aio, 12)
    assert starts(member) == [11]
    create(member)
    change(member, 11, 12, 13)
    await settle()
    assert revisions == [13]


@simulated
async def test_slow_consumer_is_paused_and_misses_nothing(
    aio: Client, member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_watches, "_BACKLOG_BYTES", 1000)
    revisions, _ = await follow(aio)
    create(member)
    change(member, 11, value=bytes(1000))
    change(member, 12)
    change(member, 13)
    heartbeat(member, 13)
    await sleep(REOPENED)
    assert (revisions, starts(member)) == ([11], [12])


@pytest.mark.parametrize(
    ("end", "error"),
    [
        ({"compact_revision": 20}, pawl.Compacted),
        ({"cancel_reason": "unknown"}, pawl.NotApplied),
        ({"cancel_reason": "rpc error: invalid auth token"}, None),
        ({"created": True, "watch_id": -1}, None),
    ],
    ids=str,
)
@simulated
async def test_cancelled_feed_goes_on_only_if_it_has_no_gap(
    aio: Client, member: Member, end: dict[str, Any], error: type | None
) -> None:
    _, task = await follow(aio)
    if "created" not in end:
        create(member)
    send(member, canceled=True, **end)
    await sleep(1)
    if error:
        assert type(task.exception()) is error
        assert stream(member).end.done()
    else:
        assert not task.done() and len(member.streams["watch"]) == 2


@simulated
async def test_permanent_error_of_the_stream_ends_feeds_and_views(
    aio: Client, member: Member, caplog: pytest.LogCaptureFixture
) -> None:
    view = await open_view(aio)
    create(member)
    _, task = await follow(aio)
    stream(member).end.set_exception(rejection("PERMISSION_DENIED"))
    await settle()
    assert isinstance(task.exception(), pawl.Denied)
    with pytest.raises(pawl.Denied):
        await view.wait(0)
    assert view.snapshot == {} and not view.is_current and isinstance(view.error, pawl.Denied)
    assert "the view of 'k' has stopped" in caplog.text


@simulated
async def test_view_that_notices_a_close_by_another_thread_has_no_error(
    aio: Client, member: Member, caplog: pytest.LogCaptureFixture
) -> None:
    view = await open_view(aio)
    create(member)
    change(member, 11)
    aio._connection.end = pawl.NotApplied("the client is closed")  # as the blocking `close()` does
    assert await view.wait(99) is None
    assert view.error is None and not caplog.records


@pytest.mark.parametrize("error", [rejection("NEW_ERROR"), rejection("AUTH_FAILED")], ids=str)
@simulated
async def test_feed_outlasts_any_other_error_of_the_stream(
    aio: Client, member: Member, error: Exception
) -> None:
    revisions, _ = await follow(aio)
    stream(member).end.set_exception(error)
    await sleep(1)
    create(member)
    stream(member).send(WatchMessage(Header(), -1))  # A header need not have the cluster ID.
    change(member, 11)
    await settle()
    assert revisions == [11]


@simulated
async def test_failing_stream_is_an_outage_only_after_the_timeout(
    aio: Client, member: Member
) -> None:
    states: list[bool] = []
    aio.on_connection(states.append)
    await follow(aio)
    await break_stream(member)
    assert states == []
    for _ in range(TIMEOUT + 1):
        await break_stream(member)
    create(member)
    await settle()
    assert states == [False, True]


@simulated
async def test_view_is_opened_once_and_stays_closed(aio: Client, member: Member) -> None:
    unused = aio.view("k")
    await unused.close()
    with pytest.raises(RuntimeError, match="not open"):
        await unused.wait(0)
    async with await open_view(aio) as view:
        assert len(member.sent("range")) == 1
    assert view._loop and view._loop.task.done()
    member.header = Header(2, 10)
    with pytest.raises(pawl.ClusterIdMismatch):
        await aio.get("k")
    await view.close()
    assert view.snapshot == {}


@simulated
async def test_view_reads_again_after_a_compaction(aio: Client, member: Member) -> None:
    view = await open_view(aio)
    create(member)
    member.header, member.pairs = Header(1, 30), [Pair(b"k", 25, b"new")]
    send(member, canceled=True, compact_revision=20)
    await sleep(REOPENED)
    assert (view.snapshot.text("k"), starts(member)) == ("new", [31])
    create(member, 30)
    assert await view.wait(30, timeout=1) is None
    waiting = ensure_future(view.wait(30))
    await settle()
    send(member, events=[WatchEvent(Pair(b"k", 31), "DELETE")])
    assert await waiting == {}
    await view.close()
    assert [snapshot.revision async for snapshot in view] == [31]


@simulated
async def test_view_is_current_only_while_it_has_caught_up_and_hears_from_its_member(
    aio: Client, member: Member
) -> None:
    view = await open_view(aio)
    create(member)
    pause_process(TIMEOUT + 1)
    assert not view.is_current
    heartbeat(member, 10)
    since = view._mirror._current_at
    assert view.is_current
    await break_stream(member)
    create(member, 12)
    change(member, 11)
    await settle()
    assert view._mirror.stale_since == since
    heartbeat(member, 12)
    stream(member).end.set_exception(DOWN)
    view._mirror.close()  # It has caught up, but has not applied the changes.
    assert view._mirror.stale_since == since
    await sleep(1)
    create(member, 12)
    heartbeat(member, 12)
    await settle()
    assert view.is_current


@simulated
async def test_view_that_never_catches_up_becomes_stale(aio: Client, member: Member) -> None:
    view = await open_view(aio)
    create(member, 50)
    for revision in range(11, 12 + TIMEOUT):
        change(member, revision)
        await sleep(1)
    assert not view.is_current


@simulated
async def test_new_view_joins_after_any_history_of_the_stream(aio: Client, member: Member) -> None:
    views = []
    for count in range(1, 6):
        views.append(await open_view(aio))
        assert len(requests(member)) == count
        create(member)
        if is_catch_up := stream(member).headers["pawl-progress-ms"] == "50":
            heartbeat(member, 10)
            change(member, 10)  # An event after the catch-up does not undo it.
        assert is_catch_up == (count % 2 == 0)
    change(member, 11, watch=4)
    await settle()
    assert [view.snapshot.revision for view in views[1:]] == [10, 10, 10, 11]


@simulated
async def test_stream_stays_until_it_has_created_its_watches(aio: Client, member: Member) -> None:
    await open_view(aio)
    create(member)
    heartbeat(member, 10)
    await open_view(aio)
    send(member, created=True)
    heartbeat(member, 10)
    await open_view(aio)
    assert len(requests(member)) == 2
    send(member, watch=1, created=True)
    await sleep(REOPENED)
    assert len(requests(member)) == 3


@pytest.mark.parametrize("progress", ["heartbeat", "backlog", "cancellation", "close"])
@simulated
async def test_catch_up_stream_stays_until_its_watches_are_served(
    aio: Client, member: Member, progress: str
) -> None:
    first = await open_view(aio)
    create(member, 20)
    second = await open_view(aio)
    create(member, 20)
    await open_view(aio)
    await second.close()
    heartbeat(member, 15)
    change(member, 16)
    await sleep(1)
    assert len(member.streams["watch"]) == 2
    match progress:
        case "heartbeat":
            heartbeat(member, 20)
        case "backlog":
            change(member, 17)
        case "cancellation":
            send(member, canceled=True, compact_revision=18)
        case "close":
            await first.close()
    await sleep(REOPENED)
    assert len(member.streams["watch"]) == 3


@simulated
async def test_closed_view_does_not_end_a_stream_that_others_need(
    aio: Client, member: Member
) -> None:
    first = await open_view(aio)
    create(member, 20)
    await open_view(aio)
    await first.close()  # The catch-up stream has not created the second watch yet.
    await sleep(REOPENED)
    assert len(member.streams["watch"]) == 2


@simulated
async def test_idle_stream_stays_open_and_a_catch_up_stream_does_not(
    aio: Client, member: Member
) -> None:
    await open_view(aio)
    create(member)
    await sleep(5)
    assert len(member.streams["watch"]) == 1
    await open_view(aio)
    create(member)
    heartbeat(member, 10)
    await sleep(0.5)
    assert len(member.streams["watch"]) == 2
    await sleep(1)
    assert stream(member).headers["pawl-progress-ms"] == "2000"


@pytest.mark.parametrize("is_mismatch", [False, True])
@simulated
async def test_end_of_the_client_ends_a_view_and_a_backlog(
    aio: Client, member: Member, is_mismatch: bool
) -> None:
    changes = aio.changes("k", 10)
    first = ensure_future(anext(changes))
    view = await open_view(aio)
    create(member)
    await sleep(REOPENED)
    change(member, 11, 12)
    await first
    if is_mismatch:
        member.header = Header(2, 10)
        with pytest.raises(pawl.ClusterIdMismatch):
            await aio.get("k")
        with pytest.raises(pawl.ClusterIdMismatch):
            await view.wait(99)
    else:
        await aio.close()
        assert await view.wait(99) is None
    assert view.snapshot.revision >= 10 and not view.is_current
    assert isinstance(view.error, pawl.ClusterIdMismatch) if is_mismatch else view.error is None
    with pytest.raises(pawl.NotApplied):
        await anext(changes)


@pytest.mark.parametrize("kind", ["changes", "observe"])
@simulated
async def test_backlog_does_not_starve_the_renewals(aio: Client, member: Member, kind: str) -> None:
    lock = await aio.lock("job", ttl=3)
    member.pairs = [Pair(b"k/a", 1, b"", 1, 1, 10)]
    items = aio.observe("k") if kind == "observe" else aio.changes("k", 10)
    first = ensure_future(anext(items))
    if kind == "observe":
        await first
        first = ensure_future(anext(items))
    await settle()
    create(member)
    send(member, events=[WatchEvent(Pair(b"k/a", n, b"", 1, n, 10)) for n in range(11, 700)])
    await first
    for _ in range(600):
        pause_process(0.01)  # The program's own work.
        await anext(items)
    assert lock.is_held
    await lock.release()


@simulated
async def test_observer_yields_each_leader_once(aio: Client, member: Member) -> None:
    async def collect() -> None:
        async for leader in aio.observe("k"):
            leaders.append(leader and leader.text)

    def candidate(lease: int, token: int, revision: int, value: bytes) -> Pair:
        return Pair(b"k/%x" % lease, revision, value, token, 1, lease)

    leaders: list[str | None] = []
    others = [Pair(b"k/0", 1, b"no lease", 1), Pair(b"k/other", 2, b"other", 2, 1, 9)]
    member.pairs = [others[0], candidate(10, 5, 5, b"A"), others[1]]
    task = ensure_future(collect())
    await settle()
    create(member)
    events = [
        WatchEvent(Pair(b"k/other", 11, b"changed", 2, 2, 9)),
        WatchEvent(candidate(11, 12, 12, b"B")),
        WatchEvent(candidate(10, 5, 13, b"A2")),
        WatchEvent(Pair(b"k/a", 14), "DELETE"),
        WatchEvent(Pair(b"k/b", 15), "DELETE"),
    ]
    send(member, events=events)
    await settle()
    member.header, member.pairs = Header(1, 30), [candidate(12, 25, 25, b"C")]
    send(member, canceled=True, compact_revision=20)
    await settle()
    task.cancel()
    assert leaders == ["A", "A2", "B", None, "C"]


@simulated
async def test_listener_does_not_get_the_context_variables_of_another_task(
    aio: Client, member: Member
) -> None:
    async def handle_request() -> None:
        request.set("first")
        with pytest.raises(pawl.Unavailable):
            await aio.get("k")

    request, seen = ContextVar("request", default=""), list[str]()
    aio.on_connection(lambda _: seen.append(request.get()))
    member.always["range"] = DOWN
    await ensure_future(handle_request())
    await settle()
    assert seen == [""]
