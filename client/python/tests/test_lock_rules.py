"""Each condition that decides whether a lock is held or a write is fenced, in simulated time."""

import asyncio
from asyncio import ensure_future, sleep
from typing import Any
from unittest.mock import patch

import pytest
from simulation import (
    DOWN,
    TIMEOUT,
    TOKEN,
    Member,
    clock,
    pause_process,
    rejection,
    settle,
    simulated,
)

import pawl
from pawl import _messages as messages
from pawl.aio import Client, Lock

LONG = 600  # A TTL that does not pass during a test.


async def take(aio: Client, **options: Any) -> Lock:
    lock = await aio.lock("job", **{"ttl": LONG, **options})
    await settle()
    return lock


async def queue(aio: Client, member: Member, **options: Any) -> asyncio.Future[Lock]:
    member.always["acquire"] = member.acquisition(acquired=False)
    waiter = ensure_future(aio.lock("job", **{"ttl": LONG, **options}))
    await settle()
    assert not waiter.done()
    return waiter


async def confirm_for(member: Member, seconds: int) -> None:
    for _ in range(seconds):
        member.report(listed=1)
        await sleep(1)


def revoked(member: Member) -> int:
    return len([body for body in member.sent("revoke") if body["ID"] != "1"])  # 1 is the session.


# ---- reports


@pytest.mark.parametrize(
    ("report", "reason"),
    [
        ({"ended": True, "reason": b"it hangs"}, "it hangs"),
        ({"ended": True}, "the lock key was deleted"),
        ({"listed": TOKEN}, "stream was disconnected"),
        ({"listed": TOKEN, "token": TOKEN + 1, "holds": True}, "stream was disconnected"),
        ({"listed": TOKEN - 1}, None),  # The list is older than the key.
        ({"listed": TOKEN, "holds": True, "holder_token": TOKEN}, None),
        ({"listed": TOKEN, "holds": False}, None),
        ({"token": TOKEN + 1, "ended": True}, None),
        ({}, None),
    ],
    ids=str,
)
@simulated
async def test_report_ends_a_lock_only_if_its_key_is_gone(
    aio: Client, member: Member, report: dict[str, Any], reason: str | None
) -> None:
    lock = await take(aio)
    member.requests[:] = member.requests[:1]
    member.report(**report)
    await sleep(0)
    assert lock._ended.is_set() == bool(reason)  # A loss is announced without another request.
    assert (lock.is_held, len(member.requests)) == (not reason, 1)
    assert str(lock.loss).endswith(reason or "None")


@simulated
async def test_list_does_not_end_a_request_that_has_no_key_yet(aio: Client, member: Member) -> None:
    await take(aio)
    member.script["acquire"] = [response := asyncio.Future[Any]()]
    second = ensure_future(aio.lock("job", ttl=LONG))
    await settle()
    member.report(listed=1)
    response.set_result(None)
    assert (await second).is_held and len(member.sent("grant")) == 2


@simulated
async def test_new_stream_forgets_the_old_reports(aio: Client, member: Member) -> None:
    lock = await take(aio)
    member.report(listed=TOKEN, holds=True, holder_token=TOKEN)
    member.streams["subscribe"][0].end.set_exception(DOWN)
    await sleep(1)
    assert lock.is_held
    member.report(listed=TOKEN)
    assert not lock.is_held


@pytest.mark.parametrize("listed", [0, 1])
@simulated
async def test_only_a_stream_with_a_complete_list_confirms_a_lock(
    aio: Client, member: Member, listed: int
) -> None:
    lock = await take(aio, ttl=3)
    member.report(listed=listed)
    for _ in range(3 + TIMEOUT + 1):
        assert lock._ended.is_set() == (not lock.is_held)
        member.report()
        await sleep(1)
    assert ("timed out confirming" in str(lock.loss)) == (not listed)


# ---- renewals


@pytest.mark.parametrize(("ttl", "lost_after"), [(3, None), (0, 1), (-1, 3), (None, 3)])
@simulated
async def test_lock_lasts_as_long_as_its_renewals(
    aio: Client, member: Member, ttl: int | None, lost_after: int | None
) -> None:
    member.always["renew"] = DOWN if ttl is None else messages.Renewal(member.header, [ttl])
    lock = await take(aio, ttl=3)
    await sleep(0.5)
    for second in range(6):
        assert lock._ended.is_set() == (lost_after is not None and second >= lost_after)
        await sleep(1)
    member.requests.clear()
    await sleep(2)
    assert bool(member.sent("renew")) == (lost_after is None)


@simulated
async def test_short_ttl_is_renewed_beside_a_long_one(aio: Client, member: Member) -> None:
    await take(aio)
    lock = await take(aio, ttl=0.3)
    await sleep(3)
    assert lock.is_held
    assert [len(body["leases"]) for body in member.sent("renew")] in [
        [1] * n for n in range(20, 31)
    ]
    assert len(member.streams["subscribe"]) == 1


@simulated
async def test_new_locks_do_not_interrupt_a_slow_renewal(aio: Client, member: Member) -> None:
    member.script["renew"] = [ensure_future(sleep(1.5))]
    member.always["renew"] = DOWN
    lock = await take(aio, ttl=3)
    for _ in range(100):
        await take(aio)
    await sleep(1)
    assert lock.is_held


@simulated
async def test_ended_lease_is_not_renewed(aio: Client, member: Member) -> None:
    member.always["renew"] = messages.Renewal(member.header, [0])
    await aio.put("key", "")  # The session has a lease.
    await sleep(30)
    assert len(member.sent("renew")) == 1


@simulated
async def test_late_renewal_does_not_revive_a_lock(aio: Client, member: Member) -> None:
    member.script["renew"] = [response := asyncio.Future[Any]()]
    lock = await take(aio, ttl=3)
    await sleep(1.5)
    pause_process(2)
    response.set_result(None)
    await settle()
    assert "could not be renewed" in str(lock.loss)


@simulated
async def test_paused_process_notices_the_loss_before_any_task_runs(
    aio: Client, member: Member
) -> None:
    lock = await take(aio, ttl=3)
    pause_process(3)
    assert not lock.is_held


# ---- waiting


@simulated
async def test_waiter_holds_only_after_its_grant(aio: Client, member: Member) -> None:
    unused = aio.lock("job")
    assert not unused.is_held and not unused.loss
    await unused.release()
    with pytest.raises(pawl.Fenced, match="not held"):
        await unused.put("key", "")
    waiter = await queue(aio, member)
    member.report(listed=TOKEN, holds=False, holder_token=3)
    await settle()
    assert not waiter.done()
    member.report(holds=True, holder_token=3)
    lock = await waiter
    assert (lock.is_held, lock.token, lock.holder_token) == (True, TOKEN, 3)
    assert await lock is lock and len(member.sent("acquire")) == 1
    assert "queue_only" in member.sent("acquire")[0]


@simulated
async def test_response_that_names_the_holder_is_no_grant(aio: Client, member: Member) -> None:
    member.always["acquire"] = messages.Acquisition(member.header, False, b"job/1", TOKEN, 3)
    request = aio.lock("job", timeout=1)
    began = clock()
    with pytest.raises(pawl.NotAcquired, match="timed out"):
        await request
    assert (revoked(member), round(clock() - began)) == (1, 1)
    with pytest.raises(RuntimeError, match="already awaited"):
        await request


@simulated
async def test_try_lock_does_not_queue(aio: Client, member: Member) -> None:
    assert (await aio.try_lock("job")).is_held
    member.always["acquire"] = member.acquisition(acquired=False, token=0)
    with pytest.raises(pawl.NotAcquired, match="already held"):
        await aio.try_lock("job")
    assert all("try_only" in body for body in member.sent("acquire"))


@pytest.mark.parametrize("timeout", [None, 2.6])
@simulated
async def test_old_grant_counts_only_after_a_renewal(
    aio: Client, member: Member, timeout: float | None
) -> None:
    member.always["renew"] = DOWN
    waiter = await queue(aio, member, ttl=3, timeout=timeout)
    await sleep(2.5)
    member.report(listed=TOKEN, holds=True, holder_token=TOKEN)
    await sleep(1)  # The TTL passes too, but a waiter keeps its place.
    assert not waiter.done()
    del member.always["renew"]
    assert (await waiter).is_held and len(member.sent("grant")) == 1


@simulated
async def test_waiter_without_reports_asks_again(aio: Client, member: Member) -> None:
    waiter = await queue(aio, member, ttl=3)
    del member.always["acquire"]
    assert (await waiter).is_held and len(member.sent("grant")) == 1


@simulated
async def test_waiter_does_not_adopt_another_token(aio: Client, member: Member) -> None:
    waiter = await queue(aio, member, ttl=3)
    member.always["acquire"] = member.acquisition(token=TOKEN + 1)
    await waiter
    assert (len(member.sent("grant")), revoked(member)) == (2, 0)


@simulated
async def test_waiter_whose_key_is_gone_starts_again(aio: Client, member: Member) -> None:
    member.script["acquire"] = [rejection("LOCK_LOST"), rejection("NO_SPACE")]
    member.always["acquire"] = member.acquisition(acquired=False)
    waiter = ensure_future(aio.lock("job", ttl=LONG, delay=LONG))
    await sleep(2)
    del member.always["acquire"]
    member.report(holds=True, holder_token=TOKEN, ended=True)
    assert (await waiter).is_held and (len(member.sent("grant")), revoked(member)) == (3, 2)


@pytest.mark.parametrize(
    ("name", "error"), [("PERMISSION_DENIED", "denied"), ("NO_SPACE", "space")]
)
@simulated
async def test_wait_ends_with_a_permanent_error_or_the_last_transient_one(
    aio: Client, member: Member, name: str, error: str
) -> None:
    member.always["acquire"] = rejection(name)
    with pytest.raises(pawl.NotApplied, match=error):
        await aio.lock("job", timeout=None if name == "PERMISSION_DENIED" else 0)


@simulated
async def test_wait_fails_if_its_reports_are_denied(aio: Client, member: Member) -> None:
    waiter = await queue(aio, member)
    member.streams["subscribe"][0].end.set_exception(rejection("PERMISSION_DENIED"))
    await settle()
    assert isinstance(waiter.exception(), pawl.Denied)


@pytest.mark.parametrize("is_granted", [False, True])
@pytest.mark.parametrize("ending", ["release", "close"])
@simulated
async def test_cancelled_wait_takes_no_grant(
    aio: Client, member: Member, ending: str, is_granted: bool
) -> None:
    member.always["acquire"] = member.acquisition(acquired=False)
    waiter = ensure_future(lock := aio.lock("job", ttl=LONG))
    await settle()
    if is_granted:
        member.report(holds=True, holder_token=TOKEN)
    await (lock.release() if ending == "release" else aio.close())
    await settle()
    assert isinstance(waiter.exception(), pawl.NotApplied)
    assert (lock.token, revoked(member)) == (0, 1)


# ---- blocks and releases


@pytest.mark.parametrize(
    ("is_lost", "error", "expected"),
    [
        (True, None, pawl.LockLost),
        (True, pawl.Fenced, pawl.LockLost),
        (True, KeyError, KeyError),
        (True, asyncio.CancelledError, asyncio.CancelledError),  # It is not the lock's own.
        (False, pawl.Fenced, pawl.Fenced),
    ],
)
@simulated
async def test_block_raises_the_loss_unless_it_has_an_error_of_its_own(
    aio: Client, member: Member, is_lost: bool, error: Any, expected: Any
) -> None:
    with pytest.raises(expected):
        async with await take(aio):
            member.report(ended=is_lost)
            if error:
                raise error
    await settle()


@pytest.mark.parametrize("then", ["nothing", "cancel", "error"])
@simulated
async def test_loss_cancels_the_block_and_keeps_what_follows(
    aio: Client, member: Member, then: str
) -> None:
    async def work() -> None:
        async with aio.lock("job", ttl=LONG):
            try:
                await sleep(1)
            finally:
                if then == "error":
                    raise KeyError

    task = ensure_future(work())
    await settle()
    member.report(ended=True)
    await sleep(0)
    if then == "cancel":
        task.cancel()
    await settle()
    expected = {"nothing": pawl.LockLost, "cancel": asyncio.CancelledError, "error": KeyError}
    with pytest.raises(expected[then]):
        task.result()
    assert task.cancelling() == (then == "cancel")


@simulated
async def test_block_in_a_cancelled_task_raises_its_loss(aio: Client, member: Member) -> None:
    async def clean_up() -> None:
        try:
            await sleep(1)
        finally:
            async with aio.lock("job", ttl=LONG):
                await sleep(1)

    task = ensure_future(clean_up())
    await settle()
    task.cancel()
    await settle()
    member.report(ended=True)
    with pytest.raises(pawl.LockLost):
        await task


@simulated
async def test_release_inside_a_block_cancels_nothing(aio: Client, member: Member) -> None:
    async with aio.lock("job", ttl=LONG, delay=LONG) as lock:
        began = clock()
        assert not await lock.wait_lost(1) and clock() > began + 1
        with pytest.raises(RuntimeError, match="cannot be reused"):
            await lock.__aenter__()
        await lock.release()
        assert await lock.wait_lost()
    assert (lock.is_held, lock.loss, revoked(member)) == (False, None, 1)


@pytest.mark.parametrize("error", [pawl.Fenced, pawl.LockLost])
@simulated
async def test_block_does_not_begin_without_the_lock(
    aio: Client, member: Member, error: Any
) -> None:
    lock = await take(aio)
    member.report(ended=error is pawl.LockLost)
    await lock.release()
    with pytest.raises(error):
        async with lock:
            pytest.fail("the block has begun")


@pytest.mark.parametrize("delay", [0, LONG])
@pytest.mark.parametrize("events", ["", "close", "loss", "close loss", "loss close"])
@simulated
async def test_release_skips_the_delay_only_without_a_loss(
    aio: Client, member: Member, delay: int, events: str
) -> None:
    lock, other = await take(aio, ttl=30, delay=delay), await take(aio)
    for event in events.split():
        await aio.close() if event == "close" else pause_process(30)
    member.script["revoke"] = [response := asyncio.Future[Any]()]
    releasing = ensure_future(lock.release())
    await settle()
    assert revoked(member) == (not delay or "loss" not in events)
    assert releasing.done() == events.startswith("loss") or not revoked(member)
    response.set_result(None)
    await other.release()


@pytest.mark.parametrize("ending", ["release", "close"])
@simulated
async def test_lock_with_a_rejected_token_keeps_its_delay(
    aio: Client, member: Member, ending: str
) -> None:
    lock = await take(aio, delay=LONG)
    member.script["put"] = [rejection("FENCED", outcome="failed")]
    with pytest.raises(pawl.Fenced):
        await lock.put("key", "")
    if ending == "release":
        await lock.release()
    await settle()
    began = clock()
    await aio.close()
    assert revoked(member) == 0 and clock() < began + 1


@simulated
async def test_forked_child_neither_holds_nor_releases(aio: Client, member: Member) -> None:
    lock = await take(aio)
    with patch("os.getpid", return_value=-1):
        assert not lock.is_held
        await aio.close()
    assert lock.is_held


@simulated
async def test_leader_campaigns_again_only_after_a_loss(aio: Client, member: Member) -> None:
    async def work(lock: Lock) -> None:
        member.report(ended=len(member.sent("grant")) == 1)
        raise pawl.Unavailable

    await take(aio)
    member.requests.clear()
    with pytest.raises(pawl.Unavailable):
        await aio.lead("job", "", work)
    assert len(member.sent("grant")) == 2


# ---- closing


@simulated
async def test_stopped_leader_of_an_open_client_is_renewed_again_after_an_outage(
    aio: Client, member: Member
) -> None:
    lock = await take(aio, ttl=3)
    lock._end_hold()  # This is the effect of `stop` in the blocking `lead()`.
    member.always["renew"] = DOWN
    await confirm_for(member, 4)
    del member.always["renew"]
    before = len(member.sent("renew"))
    await confirm_for(member, 4)
    assert len(member.sent("renew")) > before + 1
    await lock.release()


@simulated
async def test_close_does_not_wait_for_the_block_that_calls_it(aio: Client, member: Member) -> None:
    with pytest.raises(pawl.LockLost, match="closed"):
        async with aio.lock("job", ttl=LONG):
            await aio.close()
            revocations = revoked(member)
    await aio.close()
    assert (revocations, revoked(member), len(asyncio.all_tasks())) == (0, 1, 1)


@pytest.mark.parametrize("cause", ["break", "expiry", "no confirmation", "mismatch"])
@simulated
async def test_engine_outlasts_the_close_until_the_lock_is_lost(
    aio: Client, member: Member, cause: str, caplog: pytest.LogCaptureFixture
) -> None:
    lock = await take(aio, ttl=6)
    closing = ensure_future(aio.close())
    await confirm_for(member, TIMEOUT - 1)
    assert not lock.is_held and not closing.done() and not caplog.records
    await confirm_for(member, 10)
    stream = member.streams["subscribe"][-1]
    assert closing.done() and not stream.end.done()
    assert [record.getMessage()[-7:] for record in caplog.records] == [": 'job'"]
    if cause == "break":
        member.report(ended=True)
    elif cause == "mismatch":
        stream.end.set_exception(rejection("CLUSTER_ID_MISMATCH"))
    elif cause == "expiry":
        member.always["renew"] = DOWN
    await sleep({"expiry": 7, "no confirmation": 12}.get(cause, 0.5))
    assert len(asyncio.all_tasks()) == 1 and revoked(member) == 0


@pytest.mark.parametrize("state", ["held", "broken", "expired"])
@simulated
async def test_close_revokes_no_lease_of_a_lock_but_waits_for_a_release(
    aio: Client, member: Member, state: str
) -> None:
    lock = await take(aio, ttl=30)
    member.report(ended=state == "broken")
    pause_process(30 if state == "expired" else 0)
    began = clock()
    await aio.close()
    assert round(clock() - began) == (TIMEOUT if state == "held" else 0)
    assert revoked(member) == 0
    member.script["revoke"] = [asyncio.get_running_loop().create_task(sleep(1))]
    began = clock()
    release = asyncio.create_task(lock.release(), eager_start=True)
    await aio.close()
    assert revoked(member) == round(clock() - began) == (state == "held")
    await release


@simulated
async def test_close_waits_for_the_last_of_several_locks(aio: Client, member: Member) -> None:
    first, second = await take(aio, ttl=30), await take(aio, ttl=30)
    closing = ensure_future(aio.close())
    await settle()
    await first.release()
    await sleep(1)
    assert not closing.done()
    await second.release()
    await settle()
    assert closing.done() and revoked(member) == 2


@simulated
async def test_mismatch_ends_a_lock_and_its_renewals(aio: Client, member: Member) -> None:
    lock, states = await take(aio, ttl=3), list[bool]()
    aio.on_connection(states.append)
    await aio.put("key", "")  # The session has a lease too.
    member.header = messages.Header(2, 10)
    with pytest.raises(pawl.ClusterIdMismatch):
        await aio.get("key")
    assert "cluster ID mismatch" in str(lock.loss)
    member.header = messages.Header(1, 10)
    await lock.release()  # The old cluster answers this request.
    with pytest.raises(pawl.ClusterIdMismatch):
        member.report()
    member.streams["subscribe"][0].end.set_exception(DOWN)
    await sleep(5)
    assert (states, member.sent("renew"), len(asyncio.all_tasks())) == ([False], [], 1)


# ---- fenced writes


@pytest.mark.parametrize("has_session", [True, False])
@simulated
async def test_fenced_write_has_its_token_and_a_path_that_needs_it(
    aio: Client, member: Member, has_session: bool
) -> None:
    member.always["open"] = None if has_session else rejection("NO_SPACE", 8)
    for writer in (await take(aio), aio.fenced("job/1", TOKEN), aio):
        await writer.put("key", "")
    assert [
        (path, headers.get("pawl-fence-key-bin"), headers.get("pawl-fence-token"))
        for path, _, headers in member.requests
        if path.endswith("put")
    ] == [("pawl/kv/put", "am9iLzE=", "7")] * 2 + [("pawl/" * has_session + "kv/put", None, None)]


@pytest.mark.parametrize("name", ["FENCED", "GUARDED", "PERMISSION_DENIED"])
@simulated
async def test_only_a_rejected_token_ends_the_hold(aio: Client, member: Member, name: str) -> None:
    lock = await take(aio)
    member.script["put"] = [rejection(name, outcome="failed")]
    with pytest.raises(pawl.NotApplied):
        await lock.put("key", "")
    assert lock.is_held == (name != "FENCED")


@pytest.mark.parametrize("moment", ["before", "open", "not-applied", "unknown"])
@simulated
async def test_lost_lock_sends_a_write_only_to_learn_its_outcome(
    aio: Client, member: Member, moment: str
) -> None:
    lock, response = await take(aio), asyncio.Future[Any]()
    member.script["open" if moment == "open" else "put"] = [response]
    write = ensure_future(lock.put("key", ""))
    if moment != "before":
        await settle()
    member.report(ended=True)
    response.set_result(None if moment == "open" else rejection("TIMEOUT", 14, moment))
    await asyncio.wait([write])
    assert isinstance(write.exception(), pawl.Fenced) == (moment != "unknown")
    assert len(member.sent("put")) == {"not-applied": 1, "unknown": 2}.get(moment, 0)
    with pytest.raises(pawl.Fenced, match="deleted"):
        await lock.put("key", "", ttl=1)
    assert len(member.sent("grant")) == 1


@simulated
async def test_only_a_leader_proclaims_and_no_reserved_value(aio: Client, member: Member) -> None:
    async def work(lock: Lock) -> None:
        await lock.proclaim("new")
        with pytest.raises(ValueError):
            await lock.proclaim("pawl-lock: shared")

    await aio.lead("job", "old", work)
    with pytest.raises(ValueError):
        await (await take(aio)).proclaim("new")
