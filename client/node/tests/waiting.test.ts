// The wait for a lock or a leadership.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Denied, NotAcquired, NotApplied, type Lock } from "../src/index.ts";
import { LONG, PATIENT, base64, setUp, skipTime, staysPending, until } from "./setup.ts";

const WAITING = { key: base64("job/1"), token: "7" };
const ACQUIRED = { ...WAITING, acquired: true, holder_token: "7" };

test("waiters get the lock in order, and only after a release", async (t) => {
  const { client } = await setUp(t);
  const first = await client.lock("job", { ...LONG, owner: "ann" });
  const waiter = client.lock("job", LONG);
  await until(async () => (await client.queue("job")).length === 2);
  await assert.rejects(client.tryLock("job"), NotAcquired);
  await assert.rejects(client.lock("job", { timeoutMs: 50 }), NotAcquired);
  assert.ok(await staysPending(waiter));
  assert.deepEqual(await client.holder("job"), { token: first.token, owner: "ann", holds: true });
  await first.release();
  await using second = await waiter;
  assert.ok(second.token > first.token && second.holderToken === second.token);
  assert.equal((await client.queue("job")).length, 1);
});

test("an aborted wait rejects with the reason, and has left the queue", async (t) => {
  const { client, other } = await setUp(t);
  await using holder = await other.lock("job", LONG);
  const stop = new AbortController();
  const waiter = client.lock("job", { ...LONG, signal: stop.signal });
  await until(async () => (await other.queue("job")).length === 2);
  stop.abort("enough");
  await assert.rejects(waiter, (reason) => reason === "enough");
  assert.deepEqual(
    (await other.queue("job")).map((key) => key.token),
    [holder.token],
  );
});

test("the signal of a request has no effect after the grant", async (t) => {
  const { client } = await setUp(t);
  const stop = new AbortController();
  await using lock = await client.lock("job", { ...LONG, signal: stop.signal });
  stop.abort();
  assert.ok(lock.isHeld);
});

test("close ends a wait, and returns when the key is gone", async (t) => {
  const { client, other } = await setUp(t);
  await using holder = await other.lock("job", LONG);
  const waiter = assert.rejects(client.lock("job", LONG), NotApplied);
  await until(async () => (await other.queue("job")).length === 2);
  await client.close();
  assert.deepEqual(
    (await other.queue("job")).map((key) => key.token),
    [holder.token],
  );
  await waiter;
});

test("a grant that arrives after close is not handed out", async (t) => {
  const { client, proxy } = await setUp(t);
  proxy.hold("acquire", "revoke");
  const waiter = assert.rejects(client.lock("job", LONG), NotApplied);
  const acquire = await proxy.next("acquire");
  const closed = client.close();
  acquire.answer(ACQUIRED);
  await staysPending(waiter);
  proxy.pass("revoke");
  await Promise.all([waiter, closed]);
});

test("an old grant is trusted only after a renewal, even past the timeout", async (t) => {
  const { client, proxy } = await setUp(t, PATIENT);
  proxy.hold("acquire", "renew", "subscribe");
  const waiter = client.tryLock("job", LONG);
  const acquire = await proxy.next("acquire");
  skipTime(410_000);
  acquire.answer(ACQUIRED);
  const renewal = await proxy.next("renew");
  assert.ok(await staysPending(waiter));
  renewal.answer({ ttls: ["600"] });
  await (await waiter).release();
});

for (const [name, ended] of [
  ["grant", false],
  ["deletion", true],
] as const) {
  test(`the report of a ${name} counts, although it overtakes the response`, async (t) => {
    const { client, proxy } = await setUp(t);
    proxy.hold("subscribe");
    await (await client.lock("first")).release();
    const stream = await proxy.next("subscribe");
    proxy.hold("acquire");
    const waiter = client.lock("job", LONG);
    const acquire = await proxy.next("acquire");
    const report = {
      lease: acquire.fields.lease,
      token: "7",
      holds: true,
      holder_token: "7",
      ended,
    };
    stream.send({ reports: [report], listed_revision: "1" });
    await staysPending(waiter);
    acquire.answer(ended ? ACQUIRED : WAITING);
    proxy.pass("acquire");
    await using lock = await waiter;
    assert.equal(lock.token === 7n, !ended);
  });
}

test("a list that arrives before the response does not end a new key", async (t) => {
  const { client, proxy } = await setUp(t);
  proxy.hold("subscribe");
  await (await client.lock("first")).release();
  proxy.hold("acquire");
  const waiter = client.lock("job", LONG);
  const acquire = await proxy.next("acquire");
  (await proxy.next("subscribe")).send({ listed_revision: "6" });
  await staysPending(waiter);
  acquire.answer(ACQUIRED);
  proxy.pass("acquire");
  await using lock = await waiter;
  assert.equal(lock.token, 7n);
});

for (const token of ["7", "8"]) {
  test(`a waiter without reports repeats Acquire, which returns the token ${token}`, async (t) => {
    const { client, proxy } = await setUp(t, { timeoutMs: 100_000 });
    proxy.hold("acquire", "subscribe");
    const waiter = client.lock("job", LONG);
    const first = await proxy.next("acquire");
    first.answer(WAITING);
    await proxy.next("subscribe");
    skipTime(510_000);
    const second = await proxy.next("acquire");
    assert.equal(second.fields.lease, first.fields.lease);
    second.answer({ ...ACQUIRED, token });
    proxy.pass("acquire");
    await using lock = await waiter;
    assert.equal(lock.key === "job/1", token === "7");
    assert.equal(proxy.count("revoke"), 0); // The lease may belong to a copy of the process.
  });
}

for (const [name, grants] of [
  ["LEASE_NOT_FOUND", 2],
  ["NO_SPACE", 1],
] as const) {
  test(`a waiter goes on after ${name}`, async (t) => {
    const { client, proxy } = await setUp(t);
    proxy.hold("acquire");
    const waiter = client.lock("job", LONG);
    (await proxy.next("acquire")).fail(5, name);
    proxy.pass("acquire");
    await (await waiter).release();
    assert.equal(proxy.count("grant"), grants);
  });
}

test("a waiter fails if it may not subscribe", async (t) => {
  const { client, proxy } = await setUp(t);
  proxy.hold("acquire", "subscribe");
  const waiter = assert.rejects(client.lock("job", LONG), Denied);
  (await proxy.next("acquire")).answer(WAITING);
  (await proxy.next("subscribe")).fail(7, "PERMISSION_DENIED");
  await waiter;
});

test("a deposed leader campaigns again, but only when its work has ended", async (t) => {
  const { client, other, logs } = await setUp(t);
  const finish = Promise.withResolvers<undefined>();
  const terms: Lock[] = [];
  const leading = client.lead("db", "a", async (lock) => {
    if (terms.push(lock) === 2) return (await client.leader("db"))?.text;
    await lock.proclaim("b");
    await finish.promise;
    throw new Error("the database has rejected the token");
  });
  await until(async () => (await other.leader("db"))?.text === "b");
  await other.deletePrefix("db/");
  await until(() => !terms[0]!.isHeld);
  assert.ok(await staysPending(leading));
  assert.deepEqual([terms.length, await other.leader("db")], [1, undefined]);
  finish.resolve(undefined);
  assert.equal(await leading, "a");
  assert.equal(await other.leader("db"), undefined);
  assert.match(logs.join(), /rejected the token/);
});

test("a leader that is asked to stop resigns when its work has ended", async (t) => {
  const { client, other } = await setUp(t);
  const stop = new AbortController();
  const work = async (lock: Lock): Promise<void> => {
    const stopped = once(lock.signal, "abort");
    stop.abort();
    await stopped;
    await staysPending(new Promise(() => undefined));
    const leader = await other.leader("db");
    hasLed = leader?.createRevision === lock.token;
  };
  let hasLed = false;
  await assert.rejects(client.lead("db", "a", work, { signal: stop.signal }), {
    name: "AbortError",
  });
  assert.ok(hasLed);
  assert.equal(await other.leader("db"), undefined);
});

test("an error of the leader's work ends lead", async (t) => {
  const { client } = await setUp(t);
  await assert.rejects(
    client.lead("db", "a", (lock) => lock.proclaim("pawl-lock: x")),
    RangeError,
  );
  assert.equal(await client.leader("db"), undefined);
});
