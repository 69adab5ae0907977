// The changes to a range of keys, for one consumer.

import { now } from "./clock.ts";
import type { Engine } from "./engine.ts";
import { Compacted, NotApplied, PawlError } from "./errors.ts";
import { RANGE, type WatchEvent } from "./messages.ts";
import type { KeyRange } from "./values.ts";
import { Condition } from "./waiting.ts";
import type { Watcher, WatchMessage } from "./watches.ts";

const BACKLOG_BYTES = 4 * 2 ** 20; // A watch with this much unread data is suspended.
const EVENT_BYTES = 100; // What an event counts in addition to its key and value.

/** A watch keeps the process alive until it is disposed of. */
export class Watch implements Watcher, Disposable {
  readonly keys: KeyRange;
  position: bigint;
  createdAt: bigint | undefined;
  protected readonly engine: Engine;
  protected readonly signal: AbortSignal | undefined;
  readonly #changed = new Condition();
  #id = 0; // This is 0 while the watch is not part of the stream.
  #unread: WatchEvent[] = [];
  #unreadBytes = 0;
  #end: WatchMessage | PawlError | undefined; // What has suspended the watch.
  #rejections = 0; // Their number since it was last current.
  #confirmedAt = now(); // When it was last known to be current.
  #currentAt = Date.now(); // The same by the wall clock, which may jump, and is only reported.
  #staleSince: number | undefined; // The value of `#currentAt` when it was suspended.
  #isDisposed = false;

  constructor(engine: Engine, keys: KeyRange, position: bigint, signal: AbortSignal | undefined) {
    this.engine = engine;
    this.keys = keys;
    this.position = position;
    this.signal = signal;
    engine.life.ref();
  }

  get hasCaughtUp(): boolean {
    return this.createdAt !== undefined && this.position >= this.createdAt;
  }

  /** The wall-clock time when the consumer was last current, or undefined if it is current. */
  get staleSince(): number | undefined {
    const isIdle = now() - this.#confirmedAt > this.engine.connection.idleTimeoutMs;
    return this.#staleSince ?? (isIdle ? this.#currentAt : undefined);
  }

  /** Reads one key. That renews the login, or fails with a named error. */
  async checkAccess(): Promise<void> {
    const { engine, signal } = this;
    const read = () => engine.caller.call(RANGE, { ...this.keys, limit: 1 }, { signal });
    const { revision } = await engine.connection.persist("failed to start a watch", read, signal);
    // A watch that starts at a future revision would stop the heartbeats of the whole stream.
    if (revision < this.position) this.position = revision;
  }

  /** Waits for whole revisions, and returns all unread events, or none after `skipGap()`. */
  async next(): Promise<WatchEvent[]> {
    const { connection, life, watches } = this.engine;
    while (this.#unread.length === 0) {
      this.signal?.throwIfAborted();
      life.checkOpen();
      const end = this.#end;
      this.#end = undefined;
      if (end instanceof PawlError) throw end;
      if (end === undefined) {
        this.#id ||= watches.add(this);
        if (this.hasCaughtUp) {
          this.#staleSince = undefined;
          this.#rejections = 0;
        }
        await this.#changed.wait(Infinity, this.signal);
      } else if (end.created || end.cancelReason.startsWith("rpc error")) {
        // A running watch is also rejected, if its login has expired or its permission was revoked.
        connection.warn("the server rejected a watch", end.cancelReason);
        await connection.backOff(++this.#rejections, this.signal);
        await this.checkAccess();
      } else {
        await this.skipGap(end);
        break;
      }
    }
    this.#unreadBytes = 0;
    return this.#unread.splice(0);
  }

  receive(message: WatchMessage): void {
    const { events, revision } = message;
    if (message.canceled) {
      this.suspend(message);
    } else if (message.created) {
      this.createdAt = revision;
    } else if (events.length === 0) {
      if (this.createdAt !== undefined && revision > this.position) this.position = revision;
    } else if (this.#unreadBytes >= BACKLOG_BYTES) {
      this.suspend(); // A slow consumer must not block the stream.
    } else {
      for (const event of events) {
        this.#unread.push(event);
        this.#unreadBytes += EVENT_BYTES + event.kv.key.length + event.kv.value.length;
        this.position = event.kv.modRevision;
      }
    }
    if (this.hasCaughtUp) this.confirm();
    if (this.#unread.length > 0 || this.#staleSince !== undefined) this.#changed.notifyAll();
  }

  /** Removes the watch from the stream. `next()` handles `end`, and adds the watch again. */
  suspend(end?: WatchMessage | PawlError): void {
    this.#end = end;
    this.createdAt = undefined;
    this.#staleSince ??= this.#currentAt;
    this.engine.watches.remove(this.#id);
    this.#id = 0;
    this.#changed.notifyAll();
  }

  [Symbol.dispose](): void {
    this.suspend();
    if (!this.#isDisposed) this.engine.life.unref();
    this.#isDisposed = true;
  }

  protected confirm(): void {
    this.#confirmedAt = now();
    this.#currentAt = Date.now();
  }

  /** Recovers from changes that are no longer available. Only a subclass can do so. */
  protected skipGap({ compactRevision, cancelReason }: WatchMessage): Promise<void> {
    if (compactRevision) {
      throw new Compacted(`required revision ${this.position + 1n} has been compacted`);
    }
    throw new NotApplied(
      `the server cancelled the watch after revision ${this.position}: ${cancelReason}`,
    );
  }
}
