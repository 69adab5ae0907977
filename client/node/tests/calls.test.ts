// Keys, transactions, retries and the transport.

import assert from "node:assert/strict";
import { getEventListeners, once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import { test } from "node:test";
import { inspect } from "node:util";
import {
  KeyValue,
  MaybeApplied,
  NotApplied,
  ResultLost,
  Unavailable,
  connect,
} from "../src/index.ts";
import { SortedKeys } from "../src/snapshot.ts";
import { keyToBytes, keyToString } from "../src/values.ts";
import { PATIENT, base64, setUp, until } from "./setup.ts";

test("keys that are not UTF-8 stay distinct, sorted and usable", async (t) => {
  const { client } = await setUp(t);
  const keys = ["\ufeff", "\ufffd", "😀", Buffer.of(0xfe), Buffer.of(0xff), Buffer.of(0xff, 0xff)];
  await using view = await client.view("");
  let revision = 0n;
  for (const [i, key] of [...keys.entries()].reverse()) revision = await client.put(key, String(i));
  for (const snapshot of [await client.getPrefix(""), (await view.wait(revision - 1n))!]) {
    assert.deepEqual(Array.from(snapshot.values(), (kv) => kv.text).join(""), "012345");
    for (const [key, kv] of snapshot) {
      assert.equal(snapshot.get(keys[Number(kv.text)]!), kv);
      assert.equal((await client.get(key))?.text, kv.text);
    }
  }
  assert.equal(await client.deletePrefix(Buffer.of(0xff)), 2);
});

test("a value is only its own part of a larger buffer", async (t) => {
  const { client } = await setUp(t);
  await client.put("k", Uint8Array.of(1, 0, 255, 4).subarray(1, 3));
  assert.deepEqual((await client.get("k"))?.value, Buffer.of(0, 255));
});

test("sorted keys agree with a map, and earlier versions do not change", () => {
  const model = new Map<string, KeyValue>();
  const fields = {
    value: Buffer.of(),
    createRevision: 1n,
    modRevision: 1n,
    version: 1n,
    lease: 0n,
  };
  const versions: [SortedKeys, string[]][] = [];
  let keys = SortedKeys.of([]);
  for (let step = 0; step < 9000; step++) {
    const key = keyToString(
      Buffer.of(((step * 7919) % 3000) >> 4, (((step * 7919) % 3000) & 15) * 16),
    );
    const kv = step >= 6000 || step % 7 === 0 ? undefined : new KeyValue({ key, ...fields });
    if (kv) model.set(key, kv);
    else model.delete(key);
    keys = keys.with(key, kv);
    assert.deepEqual([keys.get(key), keys.size], [kv, model.size]);
    if (step % 1000 === 999) versions.push([keys, [...model.keys()]]);
  }
  for (const [version, names] of versions) {
    names.sort((a, b) => Buffer.compare(keyToBytes(a), keyToBytes(b)));
    assert.deepEqual(
      version.chunks.flat().map((kv) => kv.key),
      names,
    );
  }
});

test("pages have one revision, and a history has all changes", async (t) => {
  const { client } = await setUp(t);
  await client.txn({
    then: Array.from({ length: 100 }, (_, i) => ({ put: `k/${i}`, value: "old" })),
  });
  const values = [];
  for await (const page of client.getPages("k/")) {
    values.push(...page.values().map((kv) => kv.text));
    await client.put("k/99", "new");
  }
  assert.deepEqual(values, Array<string>(100).fill("old"));
  await Promise.all(Array.from({ length: 120 }, () => client.put("h", "")));
  const history = await client.history("h");
  assert.equal(new Set(history.map((change) => change.revision)).size, 120);
  assert.ok(Math.abs(history[0]!.time.getTime() - Date.now()) < 600_000);
});

test("concurrent updates lose no increment, and keep the lease", async (t) => {
  const { client } = await setUp(t);
  await client.put("n", "0", { ttlMs: 600_000 });
  await Promise.all(
    Array.from({ length: 12 }, () => client.update("n", (old) => String(Number(old!.text) + 1))),
  );
  const counter = await client.get("n");
  assert.ok(counter?.text === "12" && counter.lease !== 0n);
});

test("a transaction gives the results of the branch that was executed", async (t) => {
  const { client } = await setUp(t);
  const revision = await client.put("k", "b");
  const { succeeded, results } = await client.txn({
    compare: [
      ["k", "value", ">", "a"],
      ["k", "modRevision", "<", revision],
    ],
    otherwise: [{ get: "k" }, { get: "none" }, { delete: "none" }, { put: "p", value: "" }],
  });
  assert.deepEqual([succeeded, results], [false, [await client.get("k"), undefined, 0, undefined]]);
});

test("an invalid argument is rejected before anything is sent", async (t) => {
  const { client, proxy } = await setUp(t);
  const wrong = (value: unknown) => value as never;
  const calls: [() => unknown, RegExp][] = [
    [() => client.put("k", wrong(1)), /string or a Uint8Array, not number/],
    [() => client.get(wrong(undefined)), /not undefined/],
    [() => client.get("\ud83d"), /half of a surrogate pair/],
    [() => client.get("k", wrong(AbortSignal.abort())), /unknown option/],
    [() => client.put("k", "v", wrong({ ttl: 60 })), /unknown option "ttl".*ttlMs/],
    [() => client.put("k", "v", { ttlMs: 60 }), /ttlMs must be from 1000/],
    [() => client.lock("k", wrong(5000)), /must be an object/],
    [() => client.lock("k", { ttlMs: wrong("5000") }), /must be a number/],
    [() => client.lock("k", { timeoutMs: NaN }), /timeoutMs/],
    [() => client.lock("k", { delayMs: -1 }), /delayMs/],
    [() => client.lock("k", { permits: 1.5 }), /integer/],
    [() => client.lock("k", { permits: 2, shared: true }), /shared/],
    [() => client.tryLock("k", wrong({ timeoutMs: 1 })), /unknown option/],
    [() => client.register("k", "v", { ttlMs: Infinity }), /ttlMs/],
    [() => client.deletePrefix(""), /allKeys/],
    [() => client.changes("k", wrong(0)), /must be a bigint/],
    [() => client.fenced("", 1n), /a fence needs/],
    [() => client.fenced("k", 0n), /a fence needs/],
    [() => client.txn(wrong({ else: [] })), /unknown option "else"/],
    [() => client.txn({ then: [wrong({ put: "k", value: "v", ttlMs: 1000 })] }), /unknown option/],
    [() => client.txn({ compare: [["k", "version", wrong(">="), 1]] }), /one of the operators/],
    [() => client.txn({ compare: [["k", "version", "==", 2 ** 60]] }), /integer/],
  ];
  for (const [call, message] of calls) await assert.rejects(Promise.try(call), message);
  assert.equal(proxy.seen.length, 0);
});

test("consecutive calls share a connection, also after an error", async (t) => {
  const { client, proxy } = await setUp(t, PATIENT);
  proxy.hold("range");
  const sockets = new Set();
  for (let i = 0; i < 20; i++) {
    const read = Promise.allSettled([client.get("k")]);
    const exchange = await proxy.next("range");
    sockets.add(exchange.request.socket);
    if (i % 2) exchange.fail(7, "PERMISSION_DENIED");
    else exchange.answer({});
    await read;
  }
  assert.equal(sockets.size, 1);
});

test("a write whose response is lost is applied once", async (t) => {
  const { client, proxy } = await setUp(t);
  proxy.hold("put");
  const write = client.put("k", "v");
  (await proxy.next("put")).forward(true);
  proxy.pass("put");
  const revision = await write;
  const stored = await client.get("k");
  assert.deepEqual([stored?.version, stored?.modRevision], [1n, revision]);
});

const AFTER_A_LOST_RESPONSE = [
  ["SESSION_ENDED", "not-applied", MaybeApplied],
  ["PERMISSION_DENIED", "not-applied", MaybeApplied],
  ["NO_SPACE", "failed", NotApplied],
  ["RESULT_COMPACTED", "applied", ResultLost],
] as const;
for (const [name, outcome, kind] of AFTER_A_LOST_RESPONSE) {
  test(`${name} after a lost response is ${kind.name}`, async (t) => {
    const { client, proxy } = await setUp(t);
    proxy.hold("put");
    const write = assert.rejects(client.put("k", "v"), kind);
    (await proxy.next("put")).response.destroy();
    (await proxy.next("put")).fail(9, name, outcome);
    await write;
  });
}

test("a write that was not applied gets a new session", async (t) => {
  const { client, proxy } = await setUp(t);
  proxy.hold("put");
  const write = client.put("k", "v");
  (await proxy.next("put")).fail(9, "SESSION_ENDED");
  proxy.pass("put");
  await write;
  assert.equal(proxy.count("open"), 2);
});

test("a write without a session is not retried", async (t) => {
  const { client, proxy } = await setUp(t);
  proxy.hold("open", "put");
  const write = assert.rejects(client.put("k", "v"), MaybeApplied);
  (await proxy.next("open")).fail(8, "TOO_MANY_LEASES");
  (await proxy.next("put")).response.destroy();
  proxy.pass("put");
  await write;
});

test("an abort ends calls that are sent or queued, and leaves no listener", async (t) => {
  const { client, proxy } = await setUp(t, PATIENT);
  const stop = new AbortController();
  const { signal } = stop;
  await client.withLock("job", (lock) => lock.put("k", "v", { signal }), { signal });
  assert.equal(getEventListeners(signal, "abort").length, 0);
  proxy.hold("range");
  const reads = Array.from({ length: 30 }, () =>
    assert.rejects(client.get("k", { signal }), { name: "AbortError" }),
  );
  await until(() => proxy.count("range") >= 8);
  stop.abort();
  await Promise.all(reads);
  await assert.rejects(client.put("k", "late", { signal }), { name: "AbortError" });
  proxy.pass("range");
  assert.equal((await client.get("k"))?.text, "v");
});

test("a request that is too large is rejected, and the next call works", async (t) => {
  const { server } = await setUp(t);
  await using client = await server.connect({ timeoutMs: 30_000 });
  for (const size of [2e6, 30e6])
    await assert.rejects(client.put("k", Buffer.alloc(size)), NotApplied);
  assert.equal(await client.get("k"), undefined);
});

const GOOD = JSON.stringify({
  header: {},
  kvs: [{ key: base64("k"), value: base64("v".repeat(3e6)), mod_revision: "1" }],
});
const HEAD = `HTTP/1.1 200 OK\r\nContent-Length: ${GOOD.length}\r\n\r\n`;
const RESPONSES: [name: string, response: string, isValid: boolean][] = [
  ["a large response before a close", HEAD + GOOD, true],
  ["a body that ends with its connection", `HTTP/1.0 200 OK\r\n\r\n${GOOD}`, true],
  ["an interim response", `HTTP/1.1 103 Early Hints\r\n\r\n${HEAD}${GOOD}`, true],
  ["a body that is cut off", HEAD + GOOD.slice(0, 99), false],
  ["no response", "", false],
  ["another protocol", "SSH-2.0-OpenSSH\r\n", false],
  ["an upgrade", "HTTP/1.1 101 Switching\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n", false],
  ["a redirect", "HTTP/1.1 307 Moved\r\nLocation: /other\r\nContent-Length: 0\r\n\r\n", false],
  ["null", "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nnull", false],
];
for (const [name, response, isValid] of RESPONSES) {
  test(`${name} gives ${isValid ? "the value" : "a retry"}`, async () => {
    let connections = 0;
    await using server = createServer((socket) => {
      socket.on("error", () => undefined);
      socket.once("data", () => socket.end(connections++ === 0 ? response : HEAD + GOOD));
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    const endpoints = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    await using client = await connect({ endpoints, ...PATIENT });
    assert.equal((await client.get("k"))?.value.length, 3e6);
    if (!isValid) assert.ok(connections > 1);
    assert.equal((await client.get("k"))?.value.length, 3e6);
  });
}

test("an outage gives Unavailable with its cause, and neither shows the password", async (t) => {
  const { server } = await setUp(t);
  await server.close();
  await using client = await server.connect({ timeoutMs: 1000, user: "app:secret" });
  const states: boolean[] = [];
  client.onConnection((state) => states.push(state));
  const error = await client.put("k", "v").catch((reason: unknown) => reason);
  assert.ok(error instanceof Unavailable);
  assert.match(error.message, /ECONNREFUSED/);
  assert.doesNotMatch(inspect([error, client], { depth: 9, showHidden: true }), /secret/);
  await until(() => states.includes(false));
});

test("the fake timers of a program do not stop the client", async (t) => {
  const { server } = await setUp(t);
  await server.close();
  t.mock.timers.enable();
  await using client = await server.connect({ timeoutMs: 300 });
  await assert.rejects(client.get("k"), Unavailable);
  t.mock.timers.reset();
});
