// The iterators over changes and over the leaders of an election.

import { now } from "./clock.ts";
import type { Engine } from "./engine.ts";
import type { WatchEvent } from "./messages.ts";
import { Mirror } from "./mirror.ts";
import { Change, prefixRange, type KeyRange, type KeyValue } from "./values.ts";
import { nextTurn } from "./waiting.ts";
import { Watch } from "./watch.ts";

const TIME_SLICE_MS = 5; // For how long a backlog may keep the event loop.

/** Lets renewals and other work run, and returns the end of the next time slice. */
async function takeTurns(): Promise<number> {
  await nextTurn();
  return now() + TIME_SLICE_MS;
}

export async function* followChanges(
  engine: Engine,
  keys: KeyRange,
  after: bigint,
  signal: AbortSignal | undefined,
): AsyncGenerator<Change, void> {
  using watch = new Watch(engine, keys, after > 0n ? after : 0n, signal);
  await watch.checkAccess();
  for (;;) {
    const events = await watch.next();
    let sliceEnd = now() + TIME_SLICE_MS;
    for (const { kv, isDelete } of events) {
      if (now() > sliceEnd) sliceEnd = await takeTurns();
      signal?.throwIfAborted();
      engine.life.checkOpen();
      if (kv.modRevision <= after) continue; // The access check may have lowered the position.
      yield new Change(kv.key, kv.modRevision, isDelete ? undefined : kv.value);
    }
  }
}

/** The leader is the oldest of the keys that are named "NAME/<their own lease in hex>". */
export async function* followLeaders(
  engine: Engine,
  name: string,
  signal: AbortSignal | undefined,
): AsyncGenerator<KeyValue | undefined, void> {
  using mirror = new Mirror(engine, prefixRange(`${name}/`), signal);
  const queue = new Map<string, KeyValue>(); // A map keeps the order in which its keys were added.
  const apply = ({ kv, isDelete }: WatchEvent): void => {
    const isCandidate =
      !isDelete && kv.lease !== 0n && kv.key === `${name}/${kv.lease.toString(16)}`;
    if (isCandidate) queue.set(kv.key, kv);
    else queue.delete(kv.key);
  };
  const rebuild = (): void => {
    const kvs = [...mirror.snapshot.values()];
    queue.clear();
    kvs.sort((a, b) => Number(a.createRevision - b.createRevision));
    for (const kv of kvs) apply({ kv, isDelete: false });
  };
  const first = (): KeyValue | undefined => queue.values().next().value;

  await engine.connection.persist("failed to observe an election", () => mirror.read(), signal);
  rebuild();
  let leader = first();
  yield leader;
  for (;;) {
    const revisions = [...Map.groupBy(await mirror.advance(), ({ kv }) => kv.modRevision).values()];
    if (revisions.length === 0) rebuild();
    let sliceEnd = now() + TIME_SLICE_MS;
    for (const events of revisions.length > 0 ? revisions : [[]]) {
      events.forEach(apply);
      if (now() > sliceEnd) sliceEnd = await takeTurns();
      signal?.throwIfAborted();
      engine.life.checkOpen();
      if (first()?.key === leader?.key && first()?.modRevision === leader?.modRevision) continue;
      leader = first();
      yield leader;
    }
  }
}
