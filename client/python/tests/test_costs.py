"""The work for a stream or a view is counted, and must not grow faster than its events."""

import asyncio
import pickle
import random
import tracemalloc
from itertools import islice
from typing import Any

import pytest

import pawl
from pawl import _snapshot, _thread, _watches
from pawl._messages import Pair
from pawl._observer import Observer
from pawl._snapshot import Pairs
from pawl.testing import Server


def count_calls(monkeypatch: pytest.MonkeyPatch, owner: type, name: str) -> list[None]:
    calls: list[None] = []
    method = getattr(owner, name)

    def counted(*arguments: Any, **options: Any) -> Any:
        calls.append(None)
        return method(*arguments, **options)

    monkeypatch.setattr(owner, name, counted)
    return calls


def test_backlog_needs_one_stream_and_few_thread_switches(
    client: pawl.Client, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = client.put("other", "")
    for step in range(300):
        client.txn(then=[pawl.Put(f"{name}/{step}/{i}", "") for i in range(10)])
    streams = count_calls(monkeypatch, _watches.Watches, "_begin")
    switches = count_calls(monkeypatch, _thread.LoopThread, "run")
    assert len({event.key for event in islice(client.changes(name, before), 3000)}) == 3000
    assert len(streams) == 1
    assert len(switches) < 30


@pytest.mark.parametrize(("n_watches", "seconds"), [(100, 0.05), (2000, 1), (100_000, 2)])
def test_stream_with_more_watches_is_reopened_less_often(n_watches: int, seconds: float) -> None:
    connection = pawl.aio.connect("127.0.0.1:1", timeout=6)._connection
    watch = _watches.Watch(connection, {})
    connection.watches._watches = dict.fromkeys(range(n_watches), watch)
    assert _watches._REOPEN_DELAY + connection.watches._extra_lifetime() == pytest.approx(seconds)


def test_observer_looks_at_each_candidate_a_few_times(
    server: Server, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    looks = count_calls(monkeypatch, Observer, "_is_candidate")

    async def main() -> None:
        async with pawl.aio.connect(server.endpoint, timeout=30) as client:
            await client.put(name + "/not-a-candidate", "")
            locks = [await client.lock(name, shared=True, ttl=600) for _ in range(50)]
            leaders = client.observe(name)
            for lock in locks:
                leader = await anext(leaders)
                assert leader and leader.create_revision == lock.token
                await lock.release()
            assert await anext(leaders) is None
            await leaders.aclose()

    asyncio.run(main())
    assert len(looks) < 200


def test_change_does_not_copy_all_keys() -> None:
    pairs = Pairs.of([Pair(b"%06d" % number, 1) for number in range(100_000)])
    tracemalloc.start()
    try:
        pairs.replace(b"050000", None)
        assert tracemalloc.get_traced_memory()[1] < 50_000
    finally:
        tracemalloc.stop()


def test_snapshots_agree_with_dictionaries_and_never_change(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(_snapshot, "_CHUNK", 2)
    keys = [*"abcdefghijklmnopqrsü", "\udcff"]
    pairs, history = Pairs.of([]), []
    model: dict[str, pawl.KeyValue] = {}
    for revision in range(2000):
        key = random.choice(keys)
        raw = key.encode(errors="surrogateescape")
        is_put = random.random() < (0.9 if revision // 100 % 2 else 0.02)
        pairs = pairs.replace(raw, Pair(raw, revision) if is_put else None)
        model = {other: kv for other, kv in model.items() if other != key}
        if is_put:
            model[key] = pawl.KeyValue(key, b"", 0, revision, 0)
        history.append((pawl.Snapshot(pairs, revision), model))
        assert all(0 < len(chunk) < 4 for chunk in pairs.chunks)
    for snapshot, model in history:
        assert list(snapshot) == [key for key in keys if key in model]
        assert [snapshot.get(key) for key in keys] == [model.get(key) for key in keys]
        assert len(snapshot) == len(model)
        assert pickle.loads(pickle.dumps(snapshot)) == pawl.Snapshot(model, 0) == model
