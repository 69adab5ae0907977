// Immutable sets of keys. A changed set shares most of its memory with the original.

import { keyToBytes, keyToString, type Data, type KeyValue } from "./values.ts";

const CHUNK = 256; // The number of keys in a new chunk. A chunk is split at twice that size.
const SURROGATE = /[\ud800-\udfff]/;

/** Returns whether `a` precedes `b` in the order of their bytes, which is the order of the store. */
function precedes(a: string, b: string): boolean {
  if (!SURROGATE.test(a) && !SURROGATE.test(b)) return a < b;
  return Buffer.compare(keyToBytes(a), keyToBytes(b)) < 0;
}

/** Returns the index of the first item that is not before `key`. */
function search<T>(items: readonly T[], key: string, keyOf: (item: T) => string): number {
  let [low, high] = [0, items.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (precedes(keyOf(items[middle]!), key)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Keys in order. A change copies one chunk and the list of chunks. No chunk is empty. */
export class SortedKeys {
  readonly chunks: readonly (readonly KeyValue[])[];
  readonly size: number;

  private constructor(chunks: readonly (readonly KeyValue[])[], size: number) {
    this.chunks = chunks;
    this.size = size;
  }

  /** Returns the set of `kvs`, which must be sorted. */
  static of(kvs: readonly KeyValue[]): SortedKeys {
    const length = Math.ceil(kvs.length / CHUNK);
    const chunks = Array.from({ length }, (_, i) => kvs.slice(i * CHUNK, (i + 1) * CHUNK));
    return new SortedKeys(chunks, kvs.length);
  }

  get(key: string): KeyValue | undefined {
    return this.#locate(key).found;
  }

  /** Returns a set in which `key` has this state, or does not exist. */
  with(key: string, kv: KeyValue | undefined): SortedKeys {
    const { number, chunk, index, found } = this.#locate(key);
    const changed = chunk.toSpliced(index, found ? 1 : 0, ...(kv ? [kv] : []));
    const parts =
      changed.length < 2 * CHUNK ? [changed] : [changed.slice(0, CHUNK), changed.slice(CHUNK)];
    const chunks = this.chunks.toSpliced(number, 1, ...(changed.length > 0 ? parts : []));
    return new SortedKeys(chunks, this.size + changed.length - chunk.length);
  }

  #locate(key: string) {
    const first = search(this.chunks, key, (chunk) => chunk.at(-1)!.key);
    const number = Math.max(Math.min(first, this.chunks.length - 1), 0);
    const chunk = this.chunks[number] ?? [];
    const index = search(chunk, key, (kv) => kv.key);
    return { number, chunk, index, found: chunk[index]?.key === key ? chunk[index] : undefined };
  }
}

/** An immutable map of the keys under a prefix at one revision, sorted by full key. */
export class Snapshot implements Iterable<[string, KeyValue]> {
  /** The revision of the store that this snapshot shows. */
  readonly revision: bigint;
  readonly #keys: SortedKeys;

  /** @internal */
  constructor(keys: SortedKeys, revision: bigint) {
    this.#keys = keys;
    this.revision = revision;
  }

  get size(): number {
    return this.#keys.size;
  }

  get(key: Data): KeyValue | undefined {
    return this.#keys.get(keyToString(keyToBytes(key)));
  }

  has(key: Data): boolean {
    return this.get(key) !== undefined;
  }

  /** Returns the value of `key` as UTF-8 text, or undefined if the key does not exist. */
  text(key: Data): string | undefined {
    return this.get(key)?.text;
  }

  keys(): IteratorObject<string, undefined> {
    return this.values().map((kv) => kv.key);
  }

  values(): IteratorObject<KeyValue, undefined> {
    return this.#keys.chunks.values().flatMap((chunk) => chunk);
  }

  entries(): IteratorObject<[string, KeyValue], undefined> {
    return this.values().map((kv) => [kv.key, kv]);
  }

  [Symbol.iterator](): IteratorObject<[string, KeyValue], undefined> {
    return this.entries();
  }

  /** @internal */
  [Symbol.for("nodejs.util.inspect.custom")](): unknown {
    return { revision: this.revision, keys: new Map(this.values().map((kv) => [kv.key, kv.text])) };
  }
}
