// The state of a client, its hold on the process, its log, and its listeners.
//
//     open --close()--> closing --no lock is held--> halted
//       |                  |                           ^
//       +------------------+-----------fail()----------+
//
// A closing client rejects new work, but still renews and revokes leases.

import { setInterval, clearInterval } from "node:timers";
import { ClusterIdMismatch, NotApplied, messageOf } from "./errors.ts";
import { Condition, TIMER_MAX_MS } from "./waiting.ts";

/** Receives a client's messages. `console` and the loggers of pino and winston all fit. */
export interface Logger {
  warn(message: string): unknown;
  error(message: string): unknown;
}

/** Receives a new state. If it returns a promise, the client's next listener waits for that. */
export type Listener = (state: boolean) => unknown;

export class Lifecycle {
  /** These functions are called after each change of the state. */
  readonly onEnd = new Set<() => void>();
  readonly #logger: Logger;
  readonly #ended = new Condition();
  readonly #keepAlive = setInterval(() => undefined, TIMER_MAX_MS).unref();
  #state: "open" | "closing" | "halted" = "open";
  #failure: NotApplied | undefined;
  #references = 0;
  #listeners: Promise<unknown> = Promise.resolve();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  get isOpen(): boolean {
    return this.#state === "open";
  }

  /** Whether the background loops run. */
  get isRunning(): boolean {
    return this.#state !== "halted";
  }

  /** The error that has halted the client, if it did not halt because it was closed. */
  get failure(): NotApplied | undefined {
    return this.#failure;
  }

  /** Returns a new error that says why the client is not open. */
  endError(): NotApplied {
    const kind = this.#failure instanceof ClusterIdMismatch ? ClusterIdMismatch : NotApplied;
    return new kind(this.#failure?.message ?? "the client is closed");
  }

  checkOpen(): void {
    if (!this.isOpen) throw this.endError();
  }

  close(): void {
    if (this.isOpen) this.#enter("closing");
  }

  halt(): void {
    if (this.isRunning) this.#enter("halted");
    clearInterval(this.#keepAlive); // Whatever is pending now ends without any I/O or timer.
  }

  /** Halts the client because of an error from which it cannot recover. */
  fail(kind: typeof NotApplied, reason: string): void {
    if (!this.isRunning) return;
    this.#failure = new kind(`${reason}; the client has stopped, so restart the program`);
    this.log("error", this.#failure.message);
    this.halt();
  }

  /** Lets `work` run in the background. If it crashes, the whole client fails. */
  spawn(name: string, work: Promise<unknown>): void {
    work.catch((error: unknown) => this.fail(NotApplied, `${name} crashed: ${traceOf(error)}`));
  }

  /** Keeps the process alive until `unref()`. The client's sockets and timers never do. */
  ref(): void {
    if (this.#references++ === 0) this.#keepAlive.ref();
  }

  unref(): void {
    if (--this.#references === 0) this.#keepAlive.unref();
  }

  get isReferenced(): boolean {
    return this.#references > 0;
  }

  /** Keeps the process alive while the program waits for `work`. */
  async awaiting<T>(work: Promise<T>): Promise<T> {
    this.ref();
    try {
      return await work;
    } finally {
      this.unref();
    }
  }

  /** Sleeps, but returns early if the state changes. */
  async sleep(ms: number, signal?: AbortSignal): Promise<void> {
    if (this.isRunning) await this.#ended.wait(ms, signal);
  }

  log(level: keyof Logger, message: string): void {
    // A logger that throws or rejects must not stop the renewal of leases, or end the process.
    Promise.try(() => this.#logger[level](`pawl: ${message}`)).catch(() => undefined);
  }

  /** Calls a listener once all earlier calls of the client's listeners have finished. */
  callListener(listener: Listener, state: boolean): void {
    this.#listeners = this.#listeners
      .then(() => listener(state))
      .catch((error: unknown) => this.log("error", `a listener failed: ${traceOf(error)}`));
  }

  #enter(state: "closing" | "halted"): void {
    this.#state = state;
    this.#ended.notifyAll();
    for (const notify of this.onEnd) notify();
  }
}

export function traceOf(error: unknown): string {
  return (error instanceof Error && error.stack) || messageOf(error);
}

/** A boolean with listeners. It is true at first. */
export class Flag {
  readonly #life: Lifecycle;
  readonly #listeners: Listener[] = [];
  #state = true;

  constructor(life: Lifecycle) {
    this.#life = life;
  }

  listen(listener: Listener): void {
    this.#listeners.push(listener);
    if (!this.#state) this.#life.callListener(listener, false);
  }

  set(state: boolean): void {
    if (state === this.#state) return;
    this.#state = state;
    for (const listener of this.#listeners) this.#life.callListener(listener, state);
  }
}
