// Timers and synchronization. Nothing here keeps the process alive: see `Lifecycle.ref()`.

// Unlike the global functions, these are not replaced by the fake timers of a program's tests.
import { clearTimeout, setImmediate, setTimeout } from "node:timers";
import { now } from "./clock.ts";

/** The longest delay of a timer. Node.js would run a timer with a longer one immediately. */
export const TIMER_MAX_MS = 2 ** 31 - 1;

export function startTimer(ms: number, callback: () => void): NodeJS.Timeout {
  return setTimeout(callback, Math.min(Math.max(Math.ceil(ms), 1), TIMER_MAX_MS)).unref();
}

/** Lets the event loop run its timers and read its sockets. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** A queue of waiters. Each wait rejects with the reason of its signal, if that is aborted. */
export class Condition {
  readonly #waiters = new Set<(isNotified: boolean) => void>();
  // A new iterator would have to skip the deleted entries, which is slow in a long queue.
  #oldest: Iterator<(isNotified: boolean) => void, undefined> | undefined;

  /** Waits for a notification, and returns false if `ms` passes first. */
  wait(ms = Infinity, signal?: AbortSignal): Promise<boolean> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const wake = (isNotified: boolean): void => {
        this.#waiters.delete(wake);
        clearTimeout(timer);
        signal?.removeEventListener("abort", abort);
        resolve(isNotified);
      };
      const abort = (): void => {
        reject(signal?.reason as Error);
        wake(false);
      };
      const timer = ms === Infinity ? undefined : startTimer(ms, () => wake(false));
      signal?.addEventListener("abort", abort);
      this.#waiters.add(wake);
    });
  }

  /** Waits until `isDone()` is true after a notification, or `ms` has passed. */
  async until(isDone: () => boolean, ms = Infinity): Promise<void> {
    const deadline = now() + ms;
    while (!isDone() && now() < deadline) await this.wait(deadline - now());
  }

  notifyAll(): void {
    for (const wake of this.#waiters) wake(true);
  }

  /** Wakes the oldest waiter, and returns whether there was one. */
  notifyOne(): boolean {
    if (this.#waiters.size === 0) return false;
    this.#oldest ??= this.#waiters.values();
    this.#oldest.next().value?.(true);
    return true;
  }
}

export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  await new Condition().wait(ms, signal);
}

/** Waits for a promise that never rejects, but for at most `ms`. */
export async function waitAtMost(ms: number, promise: Promise<void>): Promise<void> {
  const done = new Condition();
  void promise.then(() => done.notifyAll());
  await done.wait(ms);
}

/** Permits that are handed out in the order of their requests. */
export class Semaphore {
  readonly #released = new Condition();
  #permits: number;

  constructor(permits: number) {
    this.#permits = permits;
  }

  tryAcquire(): boolean {
    if (this.#permits === 0) return false;
    this.#permits--;
    return true;
  }

  /** Waits for a permit, and returns false if `ms` passes first. */
  async acquire(ms = Infinity, signal?: AbortSignal): Promise<boolean> {
    return this.tryAcquire() || this.#released.wait(ms, signal);
  }

  release(): void {
    if (!this.#released.notifyOne()) this.#permits++;
  }
}
