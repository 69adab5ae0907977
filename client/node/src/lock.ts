// Locks and leaderships as the program sees them.

import { hostname, userInfo } from "node:os";
import type { Engine } from "./engine.ts";
import { Fenced, LockLost, PawlError } from "./errors.ts";
import type { Hold } from "./hold.ts";
import { traceOf } from "./lifecycle.ts";
import { PUT } from "./messages.ts";
import { DEFAULT_TTL_MS, checkRange, checkTtl, signalOf } from "./options.ts";
import type { CallOptions, LockOptions } from "./options.ts";
import {
  encodeKey,
  encodeValue,
  keyToBytes,
  keyToString,
  quote,
  toBytes,
  type Data,
} from "./values.ts";
import { Waiter, type LockRequest } from "./waiter.ts";
import { Writer } from "./writer.ts";

const PERMITS_MAX = 1_000_000; // This is the limit of a member.
const RESERVED = "pawl-lock: "; // pawl's own values for a lock mode or a broken lock begin so.

/** Work that runs under a lock. It must end soon after `lock.signal` has aborted. */
export type Work<T> = (lock: Lock) => T | Promise<T>;

/**
 * A lock or a leadership. Its writes are applied only while it is held, and otherwise reject with
 * `Fenced`. It is renewed until it is released or lost, or the process ends.
 */
export class Lock extends Writer implements AsyncDisposable {
  readonly name: string;
  /** The key of this holder in the queue of the lock. */
  readonly key: string;
  /** The fencing token. It is higher for each new holder. */
  readonly token: bigint;
  /** The token of the oldest holder at the grant. For an exclusive lock, it equals `token`. */
  readonly holderToken: bigint;
  readonly #hold: Hold;
  readonly #isLeadership: boolean;

  /** @internal */
  constructor(engine: Engine, hold: Hold, request: LockRequest) {
    super(engine, hold);
    this.name = hold.name;
    this.key = hold.key;
    this.token = hold.token;
    this.holderToken = hold.holderToken;
    this.#hold = hold;
    this.#isLeadership = request.mode.campaign === true;
  }

  /** Whether the lock is held, as far as this process knows. Once false, it stays false. */
  get isHeld(): boolean {
    return this.#hold.isHeld;
  }

  /** Why the lock was lost. It is undefined while the lock is held, and after a release. */
  get loss(): LockLost | undefined {
    return this.#hold.loss;
  }

  /** Aborts when `isHeld` becomes false. After a loss, its reason is `loss`. */
  get signal(): AbortSignal {
    return this.#hold.signal;
  }

  /** Changes the leader's value with a fenced write. The token does not change. */
  async proclaim(value: Data, options?: CallOptions): Promise<void> {
    if (!this.#isLeadership) throw new TypeError("only an election leader can proclaim a value");
    if (toBytes(value).toString("latin1", 0, RESERVED.length) === RESERVED) {
      throw new RangeError(`a leader's value must not begin with "${RESERVED}"`);
    }
    const body = { key: encodeKey(this.key), value: encodeValue(value), ignore_lease: true };
    await this.write(PUT, body, signalOf(options));
  }

  /**
   * Releases the lock. This is idempotent, is safe after a loss, and never rejects. If no member
   * responds, a warning is logged, and the lock expires after its TTL.
   */
  release(): Promise<void> {
    return this.#hold.release();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}

let user: string | undefined;

function defaultOwner(): string {
  try {
    user ??= userInfo().username;
  } catch {
    user = "unknown"; // A container may run with a user that has no name.
  }
  return `${user}@${hostname()}, pid ${process.pid}`;
}

/** Checks the options of a lock. With `campaignValue`, the request is that of a candidate. */
export function toRequest(name: Data, options: LockOptions, campaignValue?: string): LockRequest {
  const { ttlMs = DEFAULT_TTL_MS, delayMs = 0, timeoutMs = Infinity, permits, signal } = options;
  const shared = Boolean(options.shared);
  checkTtl(ttlMs, delayMs);
  checkRange("timeoutMs", timeoutMs, 0, Infinity);
  if (permits !== undefined) {
    checkRange("permits", permits, 1, PERMITS_MAX);
    if (shared || !Number.isInteger(permits)) {
      throw new RangeError("permits must be an integer, and cannot be combined with shared");
    }
  }
  const mode =
    campaignValue === undefined
      ? { shared, permits, value: encodeValue(options.owner ?? defaultOwner()) }
      : { campaign: true, value: campaignValue };
  return { name: keyToString(keyToBytes(name)), mode, ttlMs, delayMs, timeoutMs, signal };
}

export async function acquire(engine: Engine, request: LockRequest): Promise<Lock> {
  return new Lock(engine, await new Waiter(engine, request).acquire(), request);
}

/** Runs `work` and releases the lock. The request's signal asks the work to stop. */
async function runHolding<T>(
  engine: Engine,
  hold: Hold,
  request: LockRequest,
  work: Work<T>,
): Promise<T> {
  const { signal } = request;
  const stop = (): void => hold.stop(signal?.reason);
  signal?.addEventListener("abort", stop);
  try {
    if (signal?.aborted) stop();
    hold.signal.throwIfAborted();
    const result = await work(new Lock(engine, hold, request));
    if (hold.loss) throw hold.loss;
    signal?.throwIfAborted();
    return result;
  } catch (error) {
    // The functions of Node.js wrap the reason of a signal in an AbortError.
    const isAbort =
      error instanceof Error && hold.signal.aborted && error.cause === hold.signal.reason;
    if (isAbort || error instanceof Fenced) {
      if (hold.loss) throw hold.loss;
      signal?.throwIfAborted();
    }
    throw error;
  } finally {
    signal?.removeEventListener("abort", stop);
    await hold.release();
  }
}

export async function withLock<T>(engine: Engine, request: LockRequest, work: Work<T>): Promise<T> {
  const hold = await new Waiter(engine, request).acquire();
  try {
    return await runHolding(engine, hold, request, work);
  } catch (error) {
    const { loss } = hold;
    if (!loss || error === loss) throw error;
    // Many libraries report an aborted signal with an error of their own.
    throw new LockLost(loss.message, { cause: error });
  }
}

export async function lead<T>(engine: Engine, request: LockRequest, work: Work<T>): Promise<T> {
  for (;;) {
    const hold = await new Waiter(engine, request).acquire();
    try {
      return await runHolding(engine, hold, request, work);
    } catch (error) {
      request.signal?.throwIfAborted();
      if (!hold.loss) throw error;
      if (error instanceof PawlError) continue;
      // Another store may have rejected the token of the deposed leader.
      const text = `the leader task for ${quote(request.name)} failed after leadership ended`;
      engine.life.log("warn", `${text}: ${traceOf(error)}`);
    }
  }
}
