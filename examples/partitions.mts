// A worker that shares partitions with others, which may also run partitions.py.
//
// Usage: node partitions.mts NAME

import { setTimeout as sleep } from "node:timers/promises";
import { LockLost, MaybeApplied, NotAcquired, Unavailable, connect, type Lock } from "pawl-client";

const PARTITIONS = 6;
const TRANSIENT = [LockLost, MaybeApplied, NotAcquired, Unavailable];
const name = process.argv[2];
if (!name) throw new Error("usage: node partitions.mts NAME");

await using client = await connect();
await using workers = await client.view("workers/");
await using registration = await client.register(`workers/${name}`, "");
let isStopping = false;

/** Every worker computes the same assignment, because a snapshot is sorted by key. */
function isMine(partition: number): boolean {
  const keys = [...workers.snapshot.keys()];
  return !isStopping && keys[partition % keys.length] === registration.key;
}

/** The assignment is checked only between items, so an item is finished before a handover. */
async function work(partition: number, lock: Lock): Promise<void> {
  const checkpoint = `checkpoints/${partition}`;
  let item = Number((await client.get(checkpoint))?.text ?? 0);
  while (lock.isHeld && isMine(partition)) {
    console.log(`partition ${partition} item ${item}`); // After a crash, it may be repeated.
    await sleep(100, null, { signal: lock.signal });
    await lock.put(checkpoint, String(++item));
  }
}

async function serve(partition: number): Promise<void> {
  while (!isStopping) {
    if (workers.error) throw workers.error;
    try {
      // The timeout lets a waiter notice that the assignment has changed again.
      const [lockName, options] = [`locks/partition-${partition}`, { timeoutMs: 1000 }];
      if (isMine(partition)) await client.withLock(lockName, (l) => work(partition, l), options);
    } catch (error) {
      if (!TRANSIENT.some((kind) => error instanceof kind)) throw error;
    }
    await sleep(100);
  }
}

for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => (isStopping = true));
await Promise.all(Array.from({ length: PARTITIONS }, (_, partition) => serve(partition)));
