// A local copy of the keys under a prefix: see docs/develop/discovery.md.

import type { Engine } from "./engine.ts";
import { PawlError } from "./errors.ts";
import { Mirror } from "./mirror.ts";
import { checkBigint, signalOf, type CallOptions } from "./options.ts";
import type { Snapshot } from "./snapshot.ts";
import { prefixRange, quote, type Data, type KeyRange } from "./values.ts";
import { Condition } from "./waiting.ts";

/**
 * A copy of the keys under a prefix, which the client keeps up to date. See `Client.view()`.
 *
 * `for await` yields the current snapshot, and then the latest one after each change. It ends when
 * the view or its client is closed, and throws `error` if the view fails.
 */
export class View implements AsyncIterable<Snapshot>, AsyncDisposable {
  readonly #engine: Engine;
  readonly #mirror: Mirror;
  readonly #ended = new AbortController();
  readonly #changed = new Condition();
  readonly #onClientEnd = (): void => this.#end(this.#engine.life.failure);
  #error: PawlError | undefined;

  private constructor(engine: Engine, keys: KeyRange) {
    this.#engine = engine;
    this.#mirror = new Mirror(engine, keys, this.#ended.signal);
  }

  /** @internal */
  static async open(engine: Engine, prefix: Data, signal: AbortSignal | undefined): Promise<View> {
    const view = new View(engine, prefixRange(prefix));
    try {
      await view.#mirror.read(signal);
      engine.life.checkOpen();
    } catch (error) {
      view.#end(undefined);
      throw error;
    }
    engine.life.onEnd.add(view.#onClientEnd);
    engine.life.spawn("a view", view.#follow(prefix));
    return view;
  }

  /** The newest snapshot. The view keeps it during an outage, and after it has ended. */
  get snapshot(): Snapshot {
    return this.#mirror.snapshot;
  }

  /** Whether a member is keeping the snapshot up to date. */
  get isCurrent(): boolean {
    return this.#mirror.staleSince === undefined;
  }

  /** When the view was last known to be current, or undefined if it is current now. */
  get staleSince(): Date | undefined {
    const since = this.#mirror.staleSince;
    return since === undefined ? undefined : new Date(since);
  }

  /**
   * Why the view has failed permanently, such as `ClusterIdMismatch` or `Denied`. It is undefined
   * while the view is open, even during an outage, and after the view or its client was closed.
   */
  get error(): PawlError | undefined {
    return this.#error;
  }

  /**
   * Returns a snapshot whose revision is above `after` as soon as there is one, or undefined if the
   * view is closed first. If the view has failed, this rejects with `error`.
   */
  async wait(after: bigint, options?: CallOptions): Promise<Snapshot | undefined> {
    checkBigint("after", after);
    const signal = signalOf(options);
    while (this.snapshot.revision <= after && !this.#ended.signal.aborted) {
      await this.#changed.wait(Infinity, signal);
    }
    if (this.#error) throw this.#error;
    return this.snapshot.revision > after ? this.snapshot : undefined;
  }

  /** Stops updating the view. */
  close(): Promise<void> {
    this.#end(undefined);
    return Promise.resolve();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Snapshot, void> {
    let snapshot = await this.wait(-1n);
    for (; snapshot; snapshot = await this.wait(snapshot.revision)) yield snapshot;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #follow(prefix: Data): Promise<void> {
    try {
      for (;;) {
        await this.#mirror.advance();
        this.#changed.notifyAll();
      }
    } catch (error) {
      if (this.#ended.signal.aborted) return;
      if (!(error instanceof PawlError)) throw error;
      const text = `the view of ${quote(prefix)} has stopped after a permanent error`;
      this.#engine.life.log("error", `${text}: ${error.message}`);
      this.#end(error);
    }
  }

  #end(error: PawlError | undefined): void {
    if (this.#ended.signal.aborted) return;
    this.#error = error;
    this.#ended.abort();
    this.#mirror[Symbol.dispose]();
    this.#engine.life.onEnd.delete(this.#onClientEnd);
    this.#changed.notifyAll();
  }
}
