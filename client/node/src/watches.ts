// All watches of a client share one stream: see "Watch" in docs/internals/lock-protocol.md.

import { now } from "./clock.ts";
import type { Connection } from "./connection.ts";
import type { PawlError } from "./errors.ts";
import { WATCH, type Json, type ResponseOf } from "./messages.ts";
import { Stream } from "./stream.ts";
import type { KeyRange } from "./values.ts";
import { Condition } from "./waiting.ts";

export type WatchMessage = ResponseOf<typeof WATCH>;

const REOPEN_DELAY_MS = 50; // New watches are batched for this long before the stream is reopened.
const REOPEN_DELAY_PER_WATCH_MS = 0.5; // This bounds the share of time that is spent on reopening.
const CATCH_UP_MS = 1000; // The minimum time for which a catch-up stream has frequent heartbeats.
const ALL_WATCHES = -1; // The watch ID in a heartbeat.

/** What the stream needs to know about a watch. */
export interface Watcher {
  readonly keys: KeyRange;
  /** The revision up to which the watch has received all changes. */
  readonly position: bigint;
  /** The revision at which the current stream has created it. Only then is it *running*. */
  createdAt: bigint | undefined;
  /** Whether it is running, and has received all changes up to `createdAt`. */
  readonly hasCaughtUp: boolean;
  receive(message: WatchMessage): void;
  /** Tells the watch that the stream has ended, with the error if that is permanent. */
  suspend(error?: PawlError): void;
}

/**
 * The shared stream. It is reopened to change its watches, as the JSON API requires.
 *
 * Frequent reopening must not starve the existing watches. If a stream is closed before they have
 * caught up, the next one is therefore a *catch-up stream*: it has frequent heartbeats, and stays
 * open until they have caught up.
 */
export class Watches {
  readonly #connection: Connection;
  readonly #stream: Stream<WatchMessage>;
  readonly #watches = new Map<number, Watcher>();
  readonly #changed = new Condition();
  #lastId = 0;
  #isLooping = false;
  // The remaining fields describe the current stream.
  #openedAt = 0;
  #uncreated: number[] = []; // The IDs that await "created". The next one is last.
  #isCatchUp = false;
  #hasCaughtUp = true;
  #isOutdated = false; // The set of watches has changed since the stream was opened.
  #mayEnd = false; // The stream has served its watches.

  constructor(connection: Connection) {
    this.#connection = connection;
    this.#stream = new Stream(connection, WATCH, (message) => this.#receive(message));
    connection.life.onEnd.add(() => this.#suspendAll());
  }

  /** Adds a watch to the next stream, and returns its ID. */
  add(watch: Watcher): number {
    this.#watches.set(++this.#lastId, watch);
    this.#outdate();
    if (!this.#isLooping) this.#connection.life.spawn("the watch stream", this.#loop());
    return this.#lastId;
  }

  remove(id: number): void {
    if (!this.#watches.delete(id)) return;
    // A stream without watches has no heartbeats.
    if (this.#isCatchUp && this.#uncreated.length === 0) this.#mayEnd ||= !this.#hasRunning();
    this.#outdate();
  }

  #outdate(): void {
    this.#isOutdated = true;
    this.#changed.notifyAll();
  }

  #running(): IteratorObject<Watcher> {
    return this.#watches.values().filter((watch) => watch.createdAt !== undefined);
  }

  #hasRunning(): boolean {
    return this.#running().some(() => true);
  }

  #suspendAll(error?: PawlError): void {
    for (const watch of this.#watches.values()) watch.suspend(error);
  }

  async #loop(): Promise<void> {
    this.#isLooping = true;
    while (this.#watches.size > 0) {
      await this.#serve();
      await this.#stream.backOff();
    }
    this.#isLooping = false;
    this.#hasCaughtUp = true;
  }

  /** Keeps one stream open, until it fails or can be replaced by one with the present watches. */
  async #serve(): Promise<void> {
    const { life, idleTimeoutMs } = this.#connection;
    const requests = this.#begin();
    const replacement = new AbortController();
    let hasEnded = false;
    const run = async (): Promise<void> => {
      const heartbeatMs = this.#isCatchUp ? REOPEN_DELAY_MS : Infinity;
      const error = await this.#stream.run(requests, heartbeatMs, replacement.signal);
      if (!replacement.signal.aborted) this.#suspendAll(error);
      hasEnded = true;
      this.#changed.notifyAll();
    };
    life.spawn("the watch stream", run());
    await this.#changed.until(() => hasEnded || this.#mayEnd);
    await life.sleep(REOPEN_DELAY_MS);
    // Reopening creates all watches again, but a new view must not become stale while it waits.
    const lifetime = Math.min(this.#watches.size * REOPEN_DELAY_PER_WATCH_MS, idleTimeoutMs / 3);
    await this.#changed.until(() => hasEnded, lifetime - REOPEN_DELAY_MS);
    const limit = this.#isCatchUp ? CATCH_UP_MS : Infinity;
    await this.#changed.until(() => hasEnded || this.#isOutdated, limit);
    replacement.abort();
    await this.#changed.until(() => hasEnded);
  }

  /** Resets the state of the previous stream, and returns the requests for the next one. */
  #begin(): Json[] {
    this.#isCatchUp = !this.#hasCaughtUp;
    this.#hasCaughtUp = this.#isOutdated = this.#mayEnd = false;
    this.#openedAt = now();
    this.#uncreated = [...this.#watches.keys()].reverse();
    return Array.from(this.#watches, ([id, watch]) => {
      watch.createdAt = undefined;
      const start = String(watch.position + 1n);
      return { create_request: { ...watch.keys, watch_id: id, start_revision: start } };
    });
  }

  #receive(message: WatchMessage): void {
    // A rejection has no ID, but the messages with "created" arrive in the order of the requests.
    const id = message.created ? (this.#uncreated.pop() ?? 0) : message.watchId;
    const isHeartbeat = id === ALL_WATCHES;
    if (isHeartbeat) for (const watch of this.#running()) watch.receive(message);
    else this.#watches.get(id)?.receive(message);

    if (this.#hasCaughtUp || this.#uncreated.length > 0) return;
    if (message.events.length > 0) {
      // A long backlog must not starve the new watches either.
      this.#hasCaughtUp = now() > this.#openedAt + CATCH_UP_MS;
    } else if (isHeartbeat) {
      this.#hasCaughtUp = this.#running().every((watch) => watch.hasCaughtUp);
    } else {
      this.#hasCaughtUp = !this.#hasRunning();
    }
    this.#mayEnd ||= this.#hasCaughtUp || !this.#isCatchUp;
    this.#changed.notifyAll();
  }
}
