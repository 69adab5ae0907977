// The client, which checks the arguments of each call and hands it to the other modules.

import { Engine } from "./engine.ts";
import { followChanges, followLeaders } from "./feeds.ts";
import type { Listener } from "./lifecycle.ts";
import { acquire, lead, toRequest, withLock, type Lock, type Work } from "./lock.ts";
import { INSPECT, LEADER } from "./messages.ts";
import { DEFAULT_TTL_MS, checkBigint, checkOptions, checkTtl, signalOf } from "./options.ts";
import type {
  CallOptions,
  LeadOptions,
  LockOptions,
  TryLockOptions,
  TtlOptions,
} from "./options.ts";
import { readHistory, readPages, readRange, toSnapshot } from "./reads.ts";
import { Registration } from "./registration.ts";
import { resolveSettings, type ConnectOptions } from "./settings.ts";
import type { Snapshot } from "./snapshot.ts";
import { encodeKey, encodeValue, keyToBytes, keyToString, prefixRange, quote } from "./values.ts";
import type { Change, Data, KeyValue, LockKey, PastChange } from "./values.ts";
import { View } from "./view.ts";
import { Writer } from "./writer.ts";

const TRY_LOCK_OPTIONS = ["ttlMs", "delayMs", "shared", "permits", "owner", "signal"] as const;

/**
 * Returns a client. It connects on its first call, so this succeeds even if the cluster is down.
 * It rejects with a TypeError or RangeError if an option is invalid or a TLS file cannot be loaded.
 */
export function connect(options: ConnectOptions = {}): Promise<Client> {
  return Promise.try(() => new Client(new Engine(resolveSettings(options))));
}

/**
 * A client, from `connect()`. It belongs to one thread, in which all code may share it.
 *
 * A read rejects with `NotApplied` or a subclass, such as `Unavailable`, `Denied` or
 * `ClusterIdMismatch`. After `close()`, every call rejects with `NotApplied`.
 */
export class Client extends Writer implements AsyncDisposable {
  readonly #engine: Engine;

  /** @internal */
  constructor(engine: Engine) {
    super(engine);
    this.#engine = engine;
  }

  /** Returns `key` with its value, or undefined if it does not exist. */
  async get(key: Data, options?: CallOptions): Promise<KeyValue | undefined> {
    return await this.read(key, signalOf(options));
  }

  /** Returns all keys that begin with `prefix`, at one revision. */
  async getPrefix(prefix: Data, options?: CallOptions): Promise<Snapshot> {
    return toSnapshot(await readRange(this.#engine, prefixRange(prefix), signalOf(options)));
  }

  /**
   * Yields the keys that begin with `prefix` in sorted pages, all at one revision. A page is read
   * only when the loop asks for it. There is at least one, which may be empty. The loop throws
   * `Compacted` if the revision is compacted before the last page is read.
   */
  async *getPages(prefix: Data, options?: CallOptions): AsyncGenerator<Snapshot, void> {
    const pages = readPages(this.#engine, prefixRange(prefix), signalOf(options));
    for await (const page of pages) yield toSnapshot(page);
  }

  /** Returns the changes of `key` that are not compacted, the newest first. */
  async history(key: Data, options?: CallOptions): Promise<PastChange[]> {
    return readHistory(this.#engine, key, signalOf(options));
  }

  /**
   * Waits for a lock, which `await using` or `release()` must release. The default TTL is 10 s.
   * The signal cancels only the wait.
   *
   * After `timeoutMs`, this rejects with `NotAcquired`, or with `Unavailable` if no member has
   * served the request. Without that option, it outlasts any outage.
   */
  async lock(name: Data, options: LockOptions = {}): Promise<Lock> {
    checkOptions(options, ...TRY_LOCK_OPTIONS, "timeoutMs");
    return acquire(this.#engine, toRequest(name, options));
  }

  /** Like `lock()`, but rejects with `NotAcquired` immediately if the lock is not free. */
  async tryLock(name: Data, options: TryLockOptions = {}): Promise<Lock> {
    return this.lock(name, { ...checkOptions(options, ...TRY_LOCK_OPTIONS), timeoutMs: 0 });
  }

  /**
   * Runs `work` under a lock, releases the lock, and returns the result of `work`. This has the
   * errors of `lock()`, and rejects with `LockLost` if the lock was lost before `work` ended.
   * The signal cancels the wait, or else aborts `lock.signal`.
   */
  async withLock<T>(name: Data, work: Work<T>, options: LockOptions = {}): Promise<T> {
    checkOptions(options, ...TRY_LOCK_OPTIONS, "timeoutMs");
    return withLock(this.#engine, toRequest(name, options), work);
  }

  /** Returns a writer that is fenced by the `key` and `token` of another holder. It renews nothing. */
  fenced(key: Data, token: bigint): Writer {
    checkBigint("token", token);
    if (encodeKey(key) === "" || token <= 0n || token >= 2n ** 63n) {
      throw new RangeError(
        `a fence needs a lock key and a positive token: got ${quote(key)}, ${token}`,
      );
    }
    return new Writer(this.#engine, { key: keyToString(keyToBytes(key)), token });
  }

  /** Returns the holders of a lock, and then its waiters. */
  async queue(name: Data, options?: CallOptions): Promise<LockKey[]> {
    return this.#inspect(name, 0, options);
  }

  /** Returns the oldest holder of a lock, or undefined if the lock is free. */
  async holder(name: Data, options?: CallOptions): Promise<LockKey | undefined> {
    return (await this.#inspect(name, 1, options))[0];
  }

  /**
   * Runs `work` whenever this process leads the election `name`. Other clients see `value` as the
   * leader's value. If the leadership is lost, `lock.signal` aborts, and the next campaign begins
   * once `work` has ended.
   *
   * If `work` returns or throws while the process leads, the process resigns, and this call passes
   * on the result. The signal also aborts `lock.signal`, and the process resigns when `work` has
   * ended. This call rejects with `NotApplied` if the client is closed or a campaign is rejected.
   */
  async lead<T>(name: Data, value: Data, work: Work<T>, options: LeadOptions = {}): Promise<T> {
    checkOptions(options, "ttlMs", "delayMs", "signal");
    return lead(this.#engine, toRequest(name, options, encodeValue(value)), work);
  }

  /** Returns the key and value of the leader of an election, or undefined if it has none. */
  async leader(name: Data, options?: CallOptions): Promise<KeyValue | undefined> {
    const rules = { signal: signalOf(options) };
    return (await this.#engine.caller.call(LEADER, { name: encodeKey(name) }, rules)).kv;
  }

  /**
   * Yields the current leader of an election and then each new one, or undefined for no leader.
   * The loop outlasts an outage. It throws `NotApplied` if the client ends or a read is rejected.
   */
  observe(name: Data, options?: CallOptions): AsyncGenerator<KeyValue | undefined, void> {
    return followLeaders(this.#engine, keyToString(keyToBytes(name)), signalOf(options));
  }

  /**
   * Yields each change under `prefix` after the revision `after`, once and in order. The loop has
   * the errors of `observe()`, and throws `Compacted` if the next change has been compacted.
   */
  changes(prefix: Data, after: bigint, options?: CallOptions): AsyncGenerator<Change, void> {
    checkBigint("after", after);
    return followChanges(this.#engine, prefixRange(prefix), after, signalOf(options));
  }

  /** Opens a view of the keys that begin with `prefix`. The signal cancels only the first read. */
  async view(prefix: Data, options?: CallOptions): Promise<View> {
    return View.open(this.#engine, prefix, signalOf(options));
  }

  /**
   * Puts an ephemeral key, which lasts until it is closed or this process ends. The default TTL is
   * 10 s. This has the errors of a write. The signal cancels only the first put.
   */
  async register(key: Data, value: Data, options: TtlOptions = {}): Promise<Registration> {
    const { ttlMs = DEFAULT_TTL_MS, signal } = checkOptions(options, "ttlMs", "signal");
    checkTtl(ttlMs);
    return Registration.open(this.#engine, key, value, ttlMs, signal);
  }

  /** Calls `listener` with false when the cluster is unreachable, and with true when it is back. */
  onConnection(listener: Listener): void {
    this.#engine.connection.reachable.listen(listener);
  }

  /**
   * Closes the client with its views and registrations. This is idempotent, and never rejects.
   *
   * It aborts the signal of each held lock, and waits for up to the call timeout until the program
   * has released them. A lock that is still held then is logged, and is renewed until it is released
   * or lost, or the process ends. The client no longer keeps the process alive.
   */
  close(): Promise<void> {
    return this.#engine.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #inspect(name: Data, limit: number, options: CallOptions | undefined): Promise<LockKey[]> {
    const rules = { signal: signalOf(options) };
    return (await this.#engine.caller.call(INSPECT, { name: encodeKey(name), limit }, rules)).keys;
  }
}
