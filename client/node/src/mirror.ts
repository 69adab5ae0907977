// A copy of a range of keys, which a watch keeps up to date.

import type { Engine } from "./engine.ts";
import type { WatchEvent } from "./messages.ts";
import { readRange } from "./reads.ts";
import { Snapshot, SortedKeys } from "./snapshot.ts";
import type { KeyRange } from "./values.ts";
import { Watch } from "./watch.ts";

/** The keys are read again after a compaction. */
export class Mirror extends Watch {
  #keys = SortedKeys.of([]);
  snapshot = new Snapshot(this.#keys, 0n);

  constructor(engine: Engine, keys: KeyRange, signal: AbortSignal | undefined) {
    super(engine, keys, 0n, signal);
  }

  async read(signal = this.signal): Promise<void> {
    const { kvs, revision } = await readRange(this.engine, this.keys, signal);
    this.#keys = SortedKeys.of(kvs);
    this.snapshot = new Snapshot(this.#keys, revision);
    this.position = revision;
    this.confirm();
  }

  /** Waits for changes, and applies all that have arrived. After a new read, it returns none. */
  async advance(): Promise<WatchEvent[]> {
    const events = await this.next();
    for (const { kv, isDelete } of events) {
      this.#keys = this.#keys.with(kv.key, isDelete ? undefined : kv);
    }
    const last = events.at(-1);
    if (last) this.snapshot = new Snapshot(this.#keys, last.kv.modRevision);
    return events;
  }

  protected override skipGap(): Promise<void> {
    const read = () => this.read();
    return this.engine.connection.persist("failed to refresh a stale view", read, this.signal);
  }
}
