"""asyncio_client.py - what users of aetcd rely on."""

import asyncio
import io
import sys

import aetcd

from facts import (ENDPOINTS, FACTS, FAILED, OWN_CONNECTIONS, cluster, fact,
                   is_complete_snapshot, port_of, reported)


def connect(first=None):
    """A client that uses the endpoint with the port first until it fails."""
    endpoints = sorted(ENDPOINTS, key=lambda endpoint: endpoint[1] != first)
    # aetcd joins host and port to a target for gRPC, which may be a list.
    target = "ipv4:" + ",".join("%s:%d" % endpoint for endpoint in endpoints)
    return aetcd.Client(*target.rsplit(":", 1), options=OWN_CONNECTIONS)


async def until_answered(call):
    """Applications retry a request if the member that received it has died."""
    while True:
        try:
            return await call()
        except aetcd.ConnectionFailedError:
            await asyncio.sleep(0.05)


async def connect_to_leader():
    while not (leader := (await until_answered(client.status)).leader):
        await asyncio.sleep(0.05)
    return connect(port_of(leader.client_urls[0]))


async def put_while_leader_dies(prefix):
    """40 puts, the leader is killed after 10; the revision of each response."""
    writer = await connect_to_leader()
    revisions = {}
    for i in range(40):
        key = b"%s%02d" % (prefix, i)
        response = await until_answered(lambda: writer.put(key, key))
        revisions[key] = response.header.revision
        if i == 10:
            await asyncio.to_thread(cluster, "kill-leader")
    await asyncio.to_thread(cluster, "restart")
    await writer.close()
    return revisions


@fact("keys are put, read in order, compared and deleted")
async def _():
    for key, value in ((b"kv/a", b"2"), (b"kv/b", b"3"), (b"kv/c", b"1")):
        await client.put(key, value)
    by_value = await client.get_prefix(b"kv/", sort_order="ascend",
                                       sort_target="value")
    assert [kv.value for kv in by_value] == [b"1", b"2", b"3"]
    assert await client.replace(b"kv/a", b"2", b"4")
    assert not await client.replace(b"kv/a", b"2", b"5")
    assert (await client.put(b"kv/a", b"6", prev_kv=True)).prev_kv.value == b"4"
    assert (await client.delete(b"kv/a", prev_kv=True)).prev_kv.value == b"6"
    assert await client.get(b"kv/a") is None
    assert (await client.delete_prefix(b"kv/")).deleted == 2


@fact("a watch delivers only the kind of event that it asks for")
async def _():
    start = (await client.put(b"watch/a", b"1")).header.revision
    await client.delete(b"watch/a")
    await client.put(b"watch/a", b"2")
    watch = await client.watch(b"watch/a", start_revision=start, prev_kv=True,
                               kind=aetcd.EventKind.DELETE)
    async for event in watch:
        assert event.kind == "DELETE" and event.prev_kv.value == b"1"
        assert event.kv.mod_revision == start + 1
        break
    await watch.cancel()


@fact("a lease with a chosen id exists once, and deletes its keys at its end")
async def _():
    lease = await client.lease(5, lease_id=42)
    await client.put(b"lease", b"1", lease=lease)
    try:
        await client.lease(5, lease_id=42)
        assert False, "granted twice"
    except aetcd.DuplicateLeaseError:
        pass
    assert (await lease.refresh()).TTL == 5
    assert list(await lease.keys()) == [b"lease"]
    event = await client.watch_once(b"lease")
    assert event.kind == "DELETE" and await lease.remaining_ttl() == -1


@fact("a lock is free for another client after its release")
async def _():
    first, second = client.lock(b"lock", 600), connect().lock(b"lock", 600)
    assert await first.acquire()
    waiting = asyncio.create_task(second.acquire(None))
    await asyncio.wait([waiting], timeout=0.5)
    assert not waiting.done() and await first.release() and await waiting
    assert await second.is_acquired() and await second.release()


@fact("members, status, hash, alarms and a snapshot")
async def _():
    members = [member async for member in client.members()]
    status = await client.status()
    assert len(members) == 3 and status.leader.id in [m.id for m in members]
    assert await client.hash() > 0
    assert [alarm async for alarm in client.list_alarms()] == []
    file = io.BytesIO()
    await client.snapshot(file)
    assert is_complete_snapshot(file.getvalue())


@fact("acknowledged puts and a watch's events are complete after the leader's death")
async def _():
    watcher = await connect_to_leader()
    start = (await client.put(b"death/", b"start")).header.revision
    got = []

    async def watch():
        next_revision = start
        while True:
            try:
                async for event in await watcher.watch_prefix(
                        b"death/", start_revision=next_revision):
                    got.append((event.kv.key, event.kv.mod_revision))
                    next_revision = event.kv.mod_revision + 1
                    if event.kv.key == b"death/39":
                        return
            except Exception as error:  # the connection; errors of gRPC, too
                print("the watch starts again:", repr(error), file=sys.stderr)
                await asyncio.sleep(0.05)

    watching = asyncio.create_task(watch())
    revisions = await put_while_leader_dies(b"death/")
    await watching
    stored = await client.get_prefix(b"death/")
    assert {kv.key: kv.mod_revision for kv in stored} == {
        b"death/": start, **revisions}
    assert [r for _, r in got] == sorted({r for _, r in got})
    # A put that was retried without need is an event more.
    assert len(got) == sum(kv.version for kv in stored)
    assert set(got) >= {(kv.key, kv.mod_revision) for kv in stored}


async def main():
    global client
    client = connect()
    await client.delete_range(b"\0", b"\0")  # what the programs before left
    for text, function in FACTS:
        with reported(f"aetcd: {text}"):
            await function()
    await client.close()


asyncio.run(main())
sys.exit(bool(FAILED))
