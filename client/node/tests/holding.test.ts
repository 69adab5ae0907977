// The conditions that decide whether a lock is held, and whether a write is fenced.

import assert from "node:assert/strict";
import { once } from "node:events";
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { now } from "../src/clock.ts";
import { Fenced, LockLost, NotApplied, type Lock } from "../src/index.ts";
import { LONG, PATIENT, base64, setUp, skipTime, staysPending, until } from "./setup.ts";

function reportFor(lock: Lock, fields: object) {
  const lease = String(BigInt(`0x${lock.key.split("/").at(-1)!}`));
  return { lease, token: String(lock.token), ...fields };
}

const READERS: Record<string, (lock: Lock, signal: AbortSignal) => unknown> = {
  isHeld: (lock) => !lock.isHeld,
  loss: (lock) => lock.loss,
  "a stored signal": (_, signal) => signal.aborted,
  "its reason": (_, signal) => signal.reason instanceof LockLost,
  throwIfAborted: (_, signal) => {
    assert.throws(() => signal.throwIfAborted(), LockLost);
    return true;
  },
};
for (const [name, showsLoss] of Object.entries(READERS)) {
  test(`after a blocked event loop, ${name} shows the expiry before any timer runs`, async (t) => {
    const { client } = await setUp(t, PATIENT);
    await using lock = await client.lock("job", LONG);
    const { signal } = lock;
    skipTime(500_000);
    assert.ok(lock.isHeld && !signal.aborted);
    skipTime(100_000);
    assert.ok(showsLoss(lock, signal));
    assert.match(lock.loss!.message, /could not be renewed/);
  });
}

test("a suspend counts towards the TTL, and a step of the wall clock does not", async (t) => {
  const { client } = await setUp(t, PATIENT);
  await using lock = await client.lock("job", LONG);
  const [wall, boot] = [Date.now(), now() / 1000];
  t.mock.method(Date, "now", () => wall + 700_000);
  assert.ok(lock.isHeld);
  t.mock.method(Date, "now", () => wall + 1400_000);
  t.mock.method(os, "uptime", () => boot + 700);
  syncBuiltinESMExports();
  const { isHeld } = lock;
  t.mock.restoreAll();
  syncBuiltinESMExports();
  assert.equal(isHeld, process.platform !== "linux");
});

test("a renewal counts from when it was sent", async (t) => {
  const { client, proxy } = await setUp(t, PATIENT);
  proxy.hold("renew");
  await using lock = await client.lock("job", LONG);
  skipTime(300_000);
  const renewal = await proxy.next("renew");
  skipTime(250_000);
  renewal.answer({ ttls: ["600"] });
  await proxy.next("renew");
  skipTime(300_000);
  assert.ok(lock.isHeld);
  skipTime(60_000);
  assert.ok(!lock.isHeld);
});

test("a late renewal does not revive a lock", async (t) => {
  const { client, proxy } = await setUp(t, PATIENT);
  proxy.hold("renew");
  await using lock = await client.lock("job", LONG);
  skipTime(300_000);
  const renewal = await proxy.next("renew");
  skipTime(310_000);
  renewal.answer({ ttls: ["600"] });
  await client.get("k");
  assert.ok(!lock.isHeld);
});

for (const ttls of [["-1"], []]) {
  test(`the renewal result [${ttls.join()}] neither extends nor ends a lock`, async (t) => {
    const { client, proxy } = await setUp(t, PATIENT);
    proxy.hold("renew");
    await using lock = await client.lock("job", LONG);
    skipTime(300_000);
    (await proxy.next("renew")).answer({ ttls });
    await proxy.next("renew");
    assert.ok(lock.isHeld);
    skipTime(300_000);
    assert.ok(!lock.isHeld);
  });
}

test("a lock is lost when a renewal returns 0", async (t) => {
  const { client, proxy } = await setUp(t, PATIENT);
  proxy.hold("renew");
  await using lock = await client.lock("job", LONG);
  const lost = once(lock.signal, "abort");
  skipTime(300_000);
  (await proxy.next("renew")).answer({ ttls: ["0"] });
  await lost;
  assert.match(lock.loss!.message, /expired or was revoked/);
});

test("a signal aborts at the expiry without being read", async (t) => {
  const { client, proxy } = await setUp(t, PATIENT);
  proxy.hold("renew", "subscribe");
  await using lock = await client.lock("job", LONG);
  const lost = once(lock.signal, "abort");
  skipTime(600_000);
  await lost;
});

for (const isListed of [true, false]) {
  test(`a stream ${isListed ? "with" : "without"} a complete list decides the confirmation`, async (t) => {
    const { client, proxy } = await setUp(t, { timeoutMs: 100_000 });
    proxy.hold("subscribe", "renew");
    await using lock = await client.lock("job", LONG);
    const stream = await proxy.next("subscribe");
    skipTime(400_000);
    const reports = [reportFor(lock, { holds: true, holder_token: "1" })];
    stream.send({ reports, ...(isListed && { listed_revision: String(lock.token) }) });
    (await proxy.next("renew")).answer({ ttls: ["600"] });
    await client.get("k");
    skipTime(290_000);
    assert.ok(lock.isHeld);
    skipTime(20_000);
    assert.equal(lock.isHeld, isListed);
    if (!isListed) assert.match(lock.loss!.message, /timed out confirming/);
  });
}

const MESSAGES: Record<string, [(lock: Lock) => object, RegExp?]> = {
  "a deletion": [(l) => ({ reports: [reportFor(l, { ended: true })] }), /key was deleted$/],
  "a break": [(l) => ({ reports: [reportFor(l, { ended: true, reason: base64("why") })] }), /why/],
  "a list without the key": [(l) => ({ listed_revision: String(l.token) }), /disconnected/],
  "an older list": [(l) => ({ listed_revision: String(l.token - 1n) })],
  "a list with the key": [(l) => ({ reports: [reportFor(l, {})], listed_revision: "99" })],
  "the end of another token": [(l) => ({ reports: [reportFor(l, { ended: true, token: "99" })] })],
  "the end of another lease": [(l) => ({ reports: [reportFor(l, { ended: true, lease: "9" })] })],
};
for (const [name, [messageFor, reason]] of Object.entries(MESSAGES)) {
  test(`${name} ${reason ? "ends" : "does not end"} a lock`, async (t) => {
    const { client, proxy } = await setUp(t);
    proxy.hold("subscribe");
    await using lock = await client.lock("job", LONG);
    const stream = await proxy.next("subscribe");
    stream.send(messageFor(lock));
    stream.response.end();
    await proxy.next("subscribe"); // The client has read the message.
    if (reason) assert.match(lock.loss!.message, reason);
    else assert.ok(lock.isHeld);
  });
}

test("a new stream does not use the reports of the previous one", async (t) => {
  const { client, proxy } = await setUp(t);
  proxy.hold("subscribe");
  await using lock = await client.lock("job", LONG);
  const first = await proxy.next("subscribe");
  first.send({ reports: [reportFor(lock, {})], listed_revision: "99" });
  first.response.end();
  const second = await proxy.next("subscribe");
  second.send({ reports: [reportFor(lock, { token: "98" })] });
  second.response.end();
  const third = await proxy.next("subscribe");
  assert.ok(lock.isHeld);
  third.send({ listed_revision: "99" });
  await until(() => !lock.isHeld);
});

test("a lock is lost when another cluster responds", async (t) => {
  const { client, proxy } = await setUp(t);
  await using lock = await client.lock("job", LONG);
  proxy.hold("range");
  const read = assert.rejects(client.get("k"), { name: "ClusterIdMismatch" });
  (await proxy.next("range")).answer({ header: { cluster_id: "1" } });
  await read;
  assert.match(lock.loss!.message, /cluster ID mismatch/);
});

test("the server rejects each write of a holder that has missed its break", async (t) => {
  const { client, proxy, other } = await setUp(t);
  proxy.hold("subscribe");
  await other.put("k", "before");
  const writes: ((lock: Lock) => Promise<unknown>)[] = [
    (lock) => lock.put("k", "v"),
    (lock) => lock.put("k", "v", { ttlMs: 5000 }),
    (lock) => lock.delete("k"),
    (lock) => lock.deletePrefix("k"),
    (lock) => lock.txn({ then: [{ put: "k", value: "v" }] }),
    (lock) => lock.update("k", () => "v"),
  ];
  for (const write of writes) {
    await using lock = await client.lock("job", LONG);
    await other.deletePrefix("job/");
    assert.ok(lock.isHeld);
    await assert.rejects(write(lock), Fenced);
    assert.ok(lock.loss);
    const requests = proxy.seen.length;
    await assert.rejects(write(lock), Fenced);
    assert.equal(proxy.seen.length, requests);
  }
  assert.equal((await other.get("k"))?.text, "before");
});

test("a write that a guard rejects does not end the lock", async (t) => {
  const { client, ctl } = await setUp(t);
  await ctl("guard add reports/ report");
  await using lock = await client.lock("job", LONG);
  await assert.rejects(lock.put("reports/a", "v"), Fenced);
  assert.ok(lock.isHeld);
});

test("a write is not sent if the lock expires while the session is opened", async (t) => {
  const { client, proxy } = await setUp(t, { timeoutMs: 2_000_000 });
  proxy.hold("open");
  await using lock = await client.lock("job", LONG);
  const write = assert.rejects(lock.put("k", "v"), Fenced);
  const open = await proxy.next("open");
  skipTime(600_000);
  open.forward();
  await write;
  assert.equal(proxy.count("put"), 0);
});

test("a writer with a given token is fenced by that holder", async (t) => {
  const { client, other } = await setUp(t);
  const lock = await other.lock("job", LONG);
  const writer = client.fenced(lock.key, lock.token);
  await writer.put("k", "v");
  await lock.release();
  await assert.rejects(writer.put("k", "late"), Fenced);
});

test("a release aborts the signal, is no loss, and is idempotent", async (t) => {
  const { client, proxy } = await setUp(t);
  const lock = await client.lock("job", LONG);
  const { signal } = lock;
  await Promise.all([lock.release(), lock.release()]);
  assert.deepEqual([lock.isHeld, lock.loss, signal.aborted], [false, undefined, true]);
  assert.equal(await client.holder("job"), undefined);
  await assert.rejects(lock.put("k", "v"), Fenced);
  assert.equal(proxy.count("revoke"), 1);
});

for (const delayMs of [0, 5000]) {
  test(`the release of an expired lock with the delay ${delayMs} does not wait`, async (t) => {
    const { client, proxy } = await setUp(t, PATIENT);
    proxy.hold("revoke");
    const lock = await client.lock("job", { ...LONG, delayMs });
    skipTime(600_000);
    await lock.release();
    assert.ok(lock.loss && lock.signal.aborted);
    proxy.pass("revoke");
    await client.close();
    assert.equal(proxy.count("revoke"), delayMs ? 0 : 1);
  });
}

test("a lost lock is no longer renewed", async (t) => {
  const { client, proxy } = await setUp(t, PATIENT);
  proxy.hold("renew", "put");
  await using lost = await client.lock("a", LONG);
  await using kept = await client.lock("b", LONG);
  const write = assert.rejects(lost.put("k", "v"), Fenced);
  (await proxy.next("put")).fail(9, "FENCED", "failed");
  await write;
  skipTime(201_000);
  const { body } = await proxy.next("renew");
  assert.ok(body.includes(reportFor(kept, {}).lease) && !body.includes(reportFor(lost, {}).lease));
});

test("close asks a holder to stop, and only the release passes the lock on", async (t) => {
  const { client, other } = await setUp(t, PATIENT);
  const lock = await client.lock("job", { ...LONG, delayMs: 600_000 });
  const closed = client.close();
  assert.match(String(lock.signal.reason), /LockLost.*the client is closed/);
  await assert.rejects(lock.put("k", "v"), Fenced);
  await assert.rejects(client.lock("other"), NotApplied);
  assert.ok(await staysPending(closed));
  assert.equal((await other.holder("job"))?.token, lock.token);
  await lock.release();
  await closed;
  assert.equal(await other.holder("job"), undefined);
});

test("withLock returns the result, and keeps an error of the work", async (t) => {
  const { client } = await setUp(t);
  assert.equal(await client.withLock("job", (lock) => lock.name), "job");
  await assert.rejects(
    client.withLock("job", (l) => l.put("k", ""), { shared: true }),
    Fenced,
  );
  assert.deepEqual(await client.queue("job"), []);
});

test("after a loss, an error of the work is the cause of LockLost", async (t) => {
  const { client, other } = await setUp(t);
  const own = new SyntaxError("of the work");
  const causeAfterLoss = async (errorOf: (lock: Lock) => unknown): Promise<unknown> => {
    const work = async (lock: Lock): Promise<void> => {
      await other.deletePrefix("job/");
      await until(() => !lock.isHeld);
      throw errorOf(lock);
    };
    const error = await client.withLock("job", work).catch((error: unknown) => error);
    assert.ok(error instanceof LockLost);
    return error.cause;
  };
  assert.equal(await causeAfterLoss(() => own), own);
  assert.equal(await causeAfterLoss((lock) => lock.signal.reason), undefined);
});

const ENDINGS: Record<string, (lock: Lock) => unknown> = {
  returns: () => undefined,
  writes: (lock) => lock.put("k", "v"),
  sleeps: (lock) => sleep(600_000, null, { signal: lock.signal }),
};
for (const [name, end] of Object.entries(ENDINGS)) {
  test(`withLock reports the loss or the abort, if the work then ${name}`, async (t) => {
    const { client, other } = await setUp(t);
    const stop = new AbortController();
    const after = (fault: () => unknown) => async (lock: Lock) => {
      await fault();
      await until(() => !lock.isHeld);
      await end(lock);
    };
    await assert.rejects(
      client.withLock(
        "job",
        after(() => other.deletePrefix("job/")),
      ),
      LockLost,
    );
    const aborted = client.withLock(
      "job",
      after(() => stop.abort()),
      { signal: stop.signal },
    );
    await assert.rejects(aborted, (error) => error === stop.signal.reason);
    assert.deepEqual(await client.queue("job"), []);
  });
}
