// The options of calls, and their checks.

const TTL_MIN_MS = 1000; // A member grants whole seconds.
const TTL_MAX_MS = 9e12;

export const DEFAULT_TTL_MS = 10_000;

export interface CallOptions {
  /** Cancels the call, which rejects with the signal's reason. A write may have been applied. */
  signal?: AbortSignal | undefined;
}

export interface TtlOptions extends CallOptions {
  /** The time to live in milliseconds, at least 1000. A member rounds it up to whole seconds. */
  ttlMs?: number | undefined;
}

export interface LeadOptions extends TtlOptions {
  /** For how long the lock stays unavailable after its holder has lost contact. The default is 0. */
  delayMs?: number | undefined;
}

export interface TryLockOptions extends LeadOptions {
  /** Acquires a shared lock, which cannot write. */
  shared?: boolean | undefined;
  /** Acquires one of this many permits of a semaphore. */
  permits?: number | undefined;
  /** What `queue()` and pawlctl show as the owner. The default has the user, host and PID. */
  owner?: string | Uint8Array | undefined;
}

export interface LockOptions extends TryLockOptions {
  /** How long to wait for the lock. By default, there is no limit. */
  timeoutMs?: number | undefined;
}

/** Rejects an unknown option. A `ttl` that is ignored, for example, would leave a key for ever. */
export function checkOptions<T extends object>(options: T, ...known: (keyof T & string)[]): T {
  if (typeof options !== "object") {
    throw new TypeError(`the options must be an object with any of ${known.join(", ")}`);
  }
  for (const name in options) {
    if (!known.includes(name)) {
      throw new TypeError(`unknown option "${name}": expected any of ${known.join(", ")}`);
    }
  }
  return options;
}

export function signalOf(options: CallOptions | undefined): AbortSignal | undefined {
  return options === undefined ? undefined : checkOptions(options, "signal").signal;
}

export function checkRange(name: string, value: unknown, min: number, max: number): void {
  if (typeof value !== "number") {
    throw new TypeError(`${name} must be a number, not ${typeof value}`);
  }
  if (!(value >= min && value <= max)) {
    throw new RangeError(`${name} must be from ${min} to ${max}, not ${value}`);
  }
}

/** Throws unless a member can grant a lease for this TTL and lock-delay. */
export function checkTtl(ttlMs: number, delayMs = 0): void {
  checkRange("ttlMs", ttlMs, TTL_MIN_MS, TTL_MAX_MS);
  checkRange("delayMs", delayMs, 0, TTL_MAX_MS - ttlMs);
}

/** Throws unless `value` is a revision or a token. */
export function checkBigint(name: string, value: unknown): void {
  if (typeof value !== "bigint") {
    throw new TypeError(`${name} must be a bigint, not ${typeof value}`);
  }
}
