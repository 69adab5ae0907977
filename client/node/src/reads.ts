// Reads that take several pages.

import type { Engine } from "./engine.ts";
import { Compacted } from "./errors.ts";
import { Code, causeOf } from "./failure.ts";
import { HISTORY, RANGE, type Header, type Method } from "./messages.ts";
import { Snapshot, SortedKeys } from "./snapshot.ts";
import { Change, encodeKey, keyToBytes, keyToString } from "./values.ts";
import type { Data, KeyRange, KeyValue, PastChange } from "./values.ts";

// A page must arrive within one attempt, and must not block the event loop for long.
const PAGE_BYTES = 3 * 2 ** 18; // In base64, this is 1 MiB.
const FIRST_PAGE_KEYS = 16;
const PAGE_KEYS_MAX = 1000;

type Signal = AbortSignal | undefined;
type PageRequest = Record<string, unknown> & { limit: number };

export interface Page {
  readonly kvs: readonly KeyValue[];
  readonly revision: bigint;
}

/** Makes a call, and halves the limit in `request` until the response is small enough. */
async function readPage<R extends Header>(
  engine: Engine,
  method: Method<R>,
  request: PageRequest,
  signal: Signal,
): Promise<R> {
  for (;;) {
    try {
      return await engine.caller.call(method, request, { signal });
    } catch (error) {
      if (causeOf(error)?.code !== Code.RESOURCE_EXHAUSTED || request.limit === 1) throw error;
      request.limit >>= 1;
    }
  }
}

/** Yields the pages of a range, all at one revision. The size of a page sets the next limit. */
export async function* readPages(
  engine: Engine,
  keys: KeyRange,
  signal: Signal,
): AsyncGenerator<Page> {
  const request: PageRequest = { ...keys, limit: FIRST_PAGE_KEYS };
  let revision;
  for (;;) {
    const { kvs, more, ...header } = await readPage(engine, RANGE, request, signal);
    revision ??= header.revision;
    yield { kvs, revision };
    if (!more) return;
    const bytes = kvs.reduce((sum, kv) => sum + kv.key.length + kv.value.length, 0);
    const fitting = Math.ceil((request.limit * PAGE_BYTES) / bytes);
    request.limit = Math.min(fitting, 4 * request.limit, PAGE_KEYS_MAX);
    request.key = encodeKey(`${kvs.at(-1)!.key}\0`);
    request.revision = String(revision);
  }
}

/** Returns a whole range. The read starts again if its revision is compacted. */
export async function readRange(engine: Engine, keys: KeyRange, signal: Signal): Promise<Page> {
  for (;;) {
    try {
      const pages = await Array.fromAsync(readPages(engine, keys, signal));
      return { kvs: pages.flatMap((page) => page.kvs), revision: pages[0]!.revision };
    } catch (error) {
      if (!(error instanceof Compacted)) throw error;
    }
  }
}

export function toSnapshot({ kvs, revision }: Page): Snapshot {
  return new Snapshot(SortedKeys.of(kvs), revision);
}

export async function readHistory(
  engine: Engine,
  key: Data,
  signal: Signal,
): Promise<PastChange[]> {
  const name = keyToString(keyToBytes(key));
  const request: PageRequest = { key: encodeKey(key), limit: 100 };
  const changes: PastChange[] = [];
  for (;;) {
    const page = await readPage(engine, HISTORY, request, signal);
    for (const { revision, value, time, user } of page.changes) {
      changes.push(Object.assign(new Change(name, revision, value), { time, user }));
      request.before = String(revision);
    }
    if (!page.more) return changes;
  }
}
