// The conditions that decide whether an event is delivered, and whether a view is current.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Compacted, Denied, NotApplied } from "../src/index.ts";
import { LONG, base64, setUp, skipTime, staysPending, until, type Exchange } from "./setup.ts";

function requestOf(stream: Exchange): { watch_id: number; start_revision: string } {
  return (JSON.parse(stream.body) as { create_request: ReturnType<typeof requestOf> })
    .create_request;
}

function eventsFor(stream: Exchange, revision: number, value = "v"): object {
  const kv = { key: base64("k"), value: base64(value), mod_revision: String(revision) };
  return { watch_id: String(requestOf(stream).watch_id), events: [{ kv }] };
}

async function take<T>(iterator: AsyncIterator<T, void>): Promise<T> {
  const result = await iterator.next();
  assert.ok(!result.done);
  return result.value;
}

test("changes arrive once and in order, from after the given revision", async (t) => {
  const { client, other, proxy } = await setUp(t);
  const after = await other.put("k/a", "early");
  await other.txn({
    then: [
      { put: "k/a", value: "" },
      { put: "k/b", value: "2" },
      { put: "k0", value: "" },
    ],
  });
  const changes = client.changes("k/", after);
  const seen = [await take(changes), await take(changes)];
  proxy.server.closeAllConnections();
  await other.delete("k/a");
  seen.push(await take(changes));
  assert.deepEqual(
    seen.map(({ key, revision, text }) => [key, revision - after, text]),
    [
      ["k/a", 1n, ""],
      ["k/b", 1n, "2"],
      ["k/a", 2n, undefined],
    ],
  );
  await changes.return();
});

test("changes after a future revision skip the earlier ones", async (t) => {
  const { client, other, proxy } = await setUp(t);
  const changes = client.changes("k", (await other.put("k", "0")) + 1n);
  const first = take(changes);
  await until(() => proxy.count("watch"));
  assert.equal(requestOf(proxy.last("watch")).start_revision, "3");
  await other.put("k", "1");
  await other.put("k", "2");
  assert.equal((await first).text, "2");
  await changes.return();
});

const POSITIONS: Record<string, [(stream: Exchange) => void, string]> = {
  "its creation": [(s) => s.send({ created: true }, 50n), "2"],
  "a heartbeat before its creation": [(s) => s.send({ watch_id: "-1" }, 50n), "2"],
  "progress before its creation": [(s) => s.send({ ...eventsFor(s, 9), events: [] }, 50n), "2"],
  "an event of another watch": [(s) => s.send({ ...eventsFor(s, 9), watch_id: "77" }), "2"],
  "an event": [(s) => s.send(eventsFor(s, 9), 50n), "10"],
  "a heartbeat and an older one": [
    (s) => {
      s.send({ created: true }, 40n);
      s.send({ watch_id: "-1" }, 50n);
      s.send({ watch_id: "-1" }, 45n);
    },
    "51",
  ],
};
for (const [name, [send, start]] of Object.entries(POSITIONS)) {
  test(`after ${name}, a watch resumes at revision ${start}`, async (t) => {
    const { client, proxy } = await setUp(t);
    proxy.hold("watch");
    await using view = await client.view("k");
    const stream = await proxy.next("watch");
    send(stream);
    stream.response.end();
    assert.equal(requestOf(await proxy.next("watch")).start_revision, start);
    assert.ok(!view.isCurrent);
  });
}

test("a message that is split at each byte is delivered whole", async (t) => {
  const { client, proxy } = await setUp(t);
  proxy.hold("watch");
  await using view = await client.view("k");
  const stream = await proxy.next("watch");
  const line = (n: number) =>
    JSON.stringify({ result: { header: {}, ...eventsFor(stream, n, `v${n}`) } });
  for (const character of `${line(5)}\n${line(6)}\n`) stream.response.write(character);
  assert.equal((await view.wait(5n))?.text("k"), "v6");
});

test("a view is current only when it has caught up, and until its stream is idle", async (t) => {
  const { client, proxy } = await setUp(t);
  proxy.hold("watch");
  await using view = await client.view("k");
  assert.ok(view.isCurrent);
  (await proxy.next("watch")).response.destroy();
  const stream = await proxy.next("watch");
  stream.send({ created: true }, 9n);
  stream.send(eventsFor(stream, 8));
  await view.wait(7n);
  await client.get("k");
  assert.ok(view.staleSince instanceof Date);
  skipTime(31_000);
  stream.send({ watch_id: "-1" }, 9n);
  await until(() => view.isCurrent);
  skipTime(31_000);
  assert.ok(!view.isCurrent);
});

test("a slow consumer is taken off the stream, and misses nothing", async (t) => {
  const { client, other, proxy } = await setUp(t);
  const changes = client.changes("k", 0n);
  await other.put("k", "0");
  await take(changes);
  const stream = proxy.last("watch");
  let puts = 0;
  await until(async () => {
    await other.put("k", String(++puts).padEnd(500_000));
    return stream.response.closed;
  });
  for (let n = 1; n <= puts; n++) assert.equal(Number((await take(changes)).text), n);
  await changes.return();
});

test("after a compaction, changes fail, and a view and an observer read again", async (t) => {
  const { client, other, proxy, ctl } = await setUp(t);
  proxy.hold("watch");
  await using view = await client.view("k");
  const leaders = client.observe("db");
  assert.equal(await take(leaders), undefined);
  await other.lead("db", "a", async () => {
    await other.put("k", "1");
    await ctl(`compaction ${await other.put("k", "2")}`);
    proxy.pass("watch");
    await assert.rejects(take(client.changes("k", 1n)), Compacted);
    assert.equal((await view.wait(1n))?.text("k"), "2");
    assert.equal((await take(leaders))?.text, "a");
  });
  await leaders.return();
});

for (const [name, fields] of [
  ["rejected", { created: true, canceled: true, watch_id: "-1" }],
  ["cancelled for its login", { canceled: true, watch_id: "1", cancel_reason: "rpc error: x" }],
] as const) {
  test(`a feed that is ${name} goes on if it may still read`, async (t) => {
    const { client, other, proxy } = await setUp(t);
    proxy.hold("watch");
    const changes = client.changes("k", 1n);
    const first = take(changes);
    const stream = await proxy.next("watch");
    if (!("created" in fields)) stream.send({ created: true });
    stream.send(fields);
    proxy.pass("watch");
    await other.put("k", "v");
    assert.equal((await first).text, "v");
    await changes.return();
  });
}

test("a view that fails keeps its snapshot, and tells why", async (t) => {
  const { client, other, proxy, logs } = await setUp(t);
  await other.put("k", "v");
  proxy.hold("watch");
  await using view = await client.view("k");
  const snapshots = view[Symbol.asyncIterator]();
  await take(snapshots);
  const failed = assert.rejects(take(snapshots), Denied);
  (await proxy.next("watch")).fail(7, "PERMISSION_DENIED");
  await failed;
  assert.ok(view.error instanceof Denied && !view.isCurrent);
  assert.equal(view.snapshot.text("k"), "v");
  await assert.rejects(view.wait(0n), Denied);
  assert.match(logs.join(), /the view of "k" has stopped/);
});

test("close ends the loop over a view, and fails the other loops", async (t) => {
  const { client, proxy } = await setUp(t);
  const view = await client.view("k");
  const snapshots = Array.fromAsync(view);
  const loops = [client.changes("k", 0n), client.observe("db")].map((loop) =>
    assert.rejects(Array.fromAsync<unknown>(loop), NotApplied),
  );
  await until(() => proxy.count("watch"));
  await client.close();
  await Promise.all(loops);
  assert.deepEqual([(await snapshots).length, view.error, view.isCurrent], [1, undefined, false]);
});

for (const ending of ["abort", "close"]) {
  test(`a loop with a backlog ends at once after ${ending}`, async (t) => {
    const { client, other } = await setUp(t);
    await other.txn({
      then: [
        { put: "a", value: "" },
        { put: "b", value: "" },
      ],
    });
    const stop = new AbortController();
    const changes = client.changes("", 0n, { signal: stop.signal });
    await take(changes);
    if (ending === "abort") stop.abort();
    else await client.close();
    await assert.rejects(take(changes), { name: ending === "abort" ? "AbortError" : "NotApplied" });
  });
}

test("a signal ends the wait for a change", async (t) => {
  const { client } = await setUp(t);
  await using view = await client.view("k");
  const timeout = { name: "TimeoutError" };
  await assert.rejects(view.wait(9n, { signal: AbortSignal.timeout(50) }), timeout);
  await assert.rejects(
    take(client.changes("k", 0n, { signal: AbortSignal.timeout(200) })),
    timeout,
  );
});

test("timers run during a long backlog", async (t) => {
  const { client, other } = await setUp(t);
  await other.txn({
    then: [
      { put: "a", value: "" },
      { put: "b", value: "" },
    ],
  });
  const changes = client.changes("", 0n);
  await take(changes);
  let hasRun = false;
  setImmediate(() => (hasRun = true));
  skipTime(10);
  await take(changes);
  assert.ok(hasRun);
  await changes.return();
});

test("an observer sees each leader and value, and no other key", async (t) => {
  const { client, other, ctl } = await setUp(t);
  await other.put("db/0", "no lease");
  await other.put("db/size", "another lease", LONG);
  const leaders = client.observe("db");
  assert.equal(await take(leaders), undefined);
  await other.lead("db", "a", async (lock) => {
    await lock.proclaim("b");
    await other.put("db/size", "1");
  });
  await other.lead("db", "c", () => undefined);
  await using lock = await other.lock("db", { ...LONG, owner: "d" });
  await ctl("lock-break db --reason=test");
  const seen = [];
  while (seen.length < 7) seen.push((await take(leaders))?.text.split("\n").at(-1));
  assert.deepEqual(seen, ["a", "b", undefined, "c", undefined, "d", undefined]);
  await until(() => !lock.isHeld);
  const next = assert.rejects(take(leaders), NotApplied);
  assert.ok(await staysPending(next));
  await client.close();
});

test("a registered key comes back after a pause, with the last value", async (t) => {
  const { client, other, proxy, ctl } = await setUp(t);
  await using key = await client.register("web/a", "1", LONG);
  const states: boolean[] = [];
  key.onChange((state) => states.push(state));
  proxy.hold("renew");
  skipTime(600_000);
  assert.ok(!key.isRegistered);
  await assert.rejects(key.update("2"), NotApplied);
  await until(() => states.length === 1);
  await ctl(`lease revoke ${(await other.get("web/a"))!.lease.toString(16)}`);
  proxy.pass("renew");
  await until(async () => key.isRegistered && (await other.get("web/a"))?.text === "2");
  await until(() => states.at(-1));
  await other.put("web/a", "taken");
  await until(() => !key.isRegistered);
  await key.close();
  assert.equal((await other.get("web/a"))?.text, "taken");
});

const FAILURES = {
  throws: (): never => assert.fail("on purpose"),
  rejects: () => Promise.reject(new Error("on purpose")),
};
for (const [how, fail] of Object.entries(FAILURES)) {
  test(`a listener or logger that ${how} stops no other listener`, async (t) => {
    const { client, other } = await setUp(t, { logger: { warn: fail, error: fail } });
    await using key = await client.register("web/a", "1", LONG);
    const states: boolean[] = [];
    key.onChange(fail);
    key.onChange((state) => states.push(state));
    await other.delete("web/a");
    await until(() => states.length === 2);
    assert.deepEqual(states, [false, true]);
  });
}
