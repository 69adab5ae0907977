// The driver of the conformance suite for the Node.js library: see ../README.md.

import { once } from "node:events";
import { readdirSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import * as pawl from "pawl-client";

const KINDS = [
  [pawl.Fenced, "fenced"],
  [pawl.NotAcquired, "not-acquired"],
  [pawl.Denied, "denied"],
  [pawl.Unsupported, "unsupported"],
  [pawl.ClusterIdMismatch, "cluster-id-mismatch"],
  [pawl.Compacted, "compacted"],
  [pawl.NotApplied, "not-applied"],
  [pawl.MaybeApplied, "maybe-applied"],
  [pawl.ResultLost, "result-lost"],
] as const;

type Word = string | number | bigint | boolean;

const output = process.stdout;
const ownThreads = new Set(readdirSync("/proc/self/task"));
const client = await pawl.connect({ timeoutMs: Number(process.argv[2]) });
const held = new Set<pawl.Lock>(); // The driver releases these locks when it exits.
const bulk = { locks: [] as pawl.Lock[], views: [] as pawl.View[] };
const threads = new Map<string, { locks: pawl.Lock[]; take?: AbortController }>();
let lock: pawl.Lock;
let leadership: pawl.Lock;
let view: pawl.View;
let registration: pawl.Registration;
let resign: () => Promise<void>;
let isClosing = false; // The input has ended. What the close causes is not reported.

function say(...words: Word[]): void {
  if (!isClosing) output.write(`${words.join(" ").replaceAll("\n", " ")}\n`);
}

function kindOf(error: unknown): string {
  return KINDS.find(([kind]) => error instanceof kind)?.[1] ?? "other";
}

function inBackground(work: () => Promise<unknown>): Word[] {
  work().catch((error: unknown) => say("event failed", kindOf(error), String(error)));
  return [];
}

function optionsOf(words: string[]): pawl.LockOptions {
  const options: pawl.LockOptions = {};
  for (const [name, value] of words.map((word) => word.split("="))) {
    if (name === "ttl" || name === "delay") options[`${name}Ms`] = 1000 * Number(value);
    else if (name === "timeout") options.timeoutMs = Number(value);
    else if (name === "permits") options.permits = Number(value);
    else if (name === "shared") options.shared = true;
    else if (name !== "try") throw new Error(`unknown option ${name}`);
  }
  return options;
}

async function acquire(name: string, words: string[], signal?: AbortSignal): Promise<pawl.Lock> {
  const method = words.includes("try") ? "tryLock" : "lock";
  const acquired = await client[method](name, { ...optionsOf(words), signal });
  held.add(acquired);
  return acquired;
}

function release(released: pawl.Lock): Promise<void> {
  held.delete(released);
  return released.release();
}

function threadOf(name: string) {
  return threads.getOrInsert(name, { locks: [] });
}

function addOne(old: pawl.KeyValue | undefined): string {
  return String(Number(old?.text ?? 0) + 1);
}

function failingListener(): never {
  throw new Error("this listener fails on purpose");
}

/** Each command returns the words of its response after "ok". */
const commands: Record<string, (...words: string[]) => Word[] | Promise<Word[]>> = {
  put: (key, value) => client.put(key, value).then(() => []),
  get: async (key) => [(await client.get(key))?.text ?? "-"],
  delete: async (key) => [await client.delete(key)],
  history: async (key) => (await client.history(key)).map((change) => change.text ?? "-"),
  held: () => [lock.isHeld],
  "fenced-put": (key, value) => lock.put(key, value).then(() => []),
  "fenced-increment": async (key) => [await lock.update(key, addOne)],
  unlock: () => release(lock).then(() => []),
  close: () => inBackground(() => client.close().then(() => say("event closed"))),
  resign: () => resign().then(() => []),
  proclaim: (value) => leadership.proclaim(value).then(() => []),
  update: (value) => registration.update(value).then(() => []),
  unregister: () => registration.close().then(() => []),
  stale: () => [view.staleSince ? Date.now() - view.staleSince.getTime() : "-"],

  async create(key, value) {
    const then = [{ put: key, value }];
    return [(await client.txn({ compare: [[key, "version", "==", 0]], then })).succeeded];
  },
  async swap(key, value) {
    return [(await client.txn({ then: [{ get: key }, { put: key, value }] })).succeeded];
  },
  async increment(key, count = "1") {
    for (let i = 1; i < Number(count); i++) await client.update(key, addOne);
    return [await client.update(key, addOne)];
  },
  async gets(key, count) {
    await Promise.all(Array.from({ length: Number(count) }, () => client.get(key)));
    return [];
  },
  async lock(name, ...words) {
    const own = await acquire(name, words);
    own.signal.addEventListener("abort", () => own.loss && say("event lost", own.loss.message));
    lock = own;
    return [own.token];
  },
  async queue(name) {
    const holder = await client.holder(name);
    return [
      holder?.token ?? "-",
      ...(await client.queue(name)).map((k) => `${k.token}:${k.holds}`),
    ];
  },
  lead(name, value, ...words) {
    const stop = new AbortController();
    const work = async (own: pawl.Lock): Promise<void> => {
      leadership = own;
      say("event leading", own.token);
      await once(own.signal, "abort");
      say("event stopped");
    };
    const leading = client.lead(name, value, work, { ...optionsOf(words), signal: stop.signal });
    resign = async () => {
      stop.abort();
      await Promise.allSettled([leading]);
    };
    return inBackground(() =>
      leading.catch((error: unknown) => {
        if (error !== stop.signal.reason) throw error;
      }),
    );
  },
  observe: (name) =>
    inBackground(async () => {
      for await (const leader of client.observe(name)) say("event leader", leader?.text ?? "-");
    }),
  view: (prefix) =>
    inBackground(async () => {
      view = await client.view(prefix);
      for await (const snapshot of view) {
        const pairs = snapshot.values().map((kv) => `${kv.key}=${kv.text}`);
        say("event view", snapshot.revision, ...pairs);
      }
    }),
  changes: (prefix, after) =>
    inBackground(async () => {
      for await (const change of client.changes(prefix, BigInt(after))) {
        say("event change", change.revision, change.key, change.text ?? "-");
      }
    }),
  async peek(prefix, ms) {
    const opened = await client.view(prefix);
    await sleep(Number(ms));
    await opened.close();
    return [];
  },
  async register(key, value, ...words) {
    registration = await client.register(key, value, optionsOf(words));
    registration.onChange(failingListener);
    registration.onChange((state) => say("event registered", state));
    return [];
  },
  listen() {
    client.onConnection(failingListener);
    client.onConnection(async (isReachable) => {
      if (isReachable) await client.get("k");
      say("event reachable", isReachable);
    });
    return [];
  },
  async bulk(locks, waiters, views, ...words) {
    let next = 0;
    const holdSome = async (): Promise<void> => {
      while (next < Number(locks)) bulk.locks.push(await acquire(`bulk/${next++}`, words));
    };
    await Promise.all(Array.from({ length: 16 }, holdSome));
    for (let i = 0; i < Number(waiters); i++) {
      inBackground(async () => bulk.locks.push(await acquire("gate", [...words, "shared"])));
    }
    for (let i = 0; i < Number(views); i++) bulk.views.push(await client.view("config/"));
    return [];
  },
  "bulk-stats": () => [
    bulk.locks.filter((each) => each.isHeld).length,
    bulk.views.filter((each) => each.snapshot.size > 0).length,
    new Set(readdirSync("/proc/self/task")).difference(ownThreads).size,
  ],
  take(thread, name, ...words) {
    const take = new AbortController();
    threadOf(thread).take = take;
    acquire(name, words, take.signal).then(
      (own) => {
        threadOf(thread).locks.push(own);
        say("event thread", thread, own.token);
      },
      (error: unknown) => {
        say("event thread", thread, error === take.signal.reason ? "cancelled" : kindOf(error));
      },
    );
    return [];
  },
  drop: (thread) =>
    inBackground(async () => {
      await release(threadOf(thread).locks.pop()!);
      say("event thread", thread, "dropped");
    }),
  cancel(thread) {
    threadOf(thread).take?.abort();
    return [];
  },
  /** Makes the next renewal crash, when it sorts its leases. */
  async sabotage() {
    const { sort } = Array.prototype;
    await new Promise<void>((resolve) => {
      Array.prototype.sort = () => {
        Array.prototype.sort = sort;
        setImmediate(resolve);
        throw new Error("this crash is on purpose");
      };
    });
    return [];
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [name = "", ...words] = line.split(" ");
  try {
    const command = commands[name];
    if (!command) throw new Error(`unknown command ${name}`);
    say("ok", ...(await command(...words)));
  } catch (error) {
    say("error", kindOf(error), String(error));
  }
}
isClosing = true;
await Promise.all([client.close(), ...Array.from(held, release)]);
