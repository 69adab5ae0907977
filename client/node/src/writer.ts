// The writes of a client, and the fenced ones of a lock.

import type { Engine } from "./engine.ts";
import { ResultLost } from "./errors.ts";
import { causeOf } from "./failure.ts";
import { DELETE, GRANT, PUT, RANGE, TXN, type Header, type Json, type Method } from "./messages.ts";
import { checkOptions, checkTtl, signalOf, type CallOptions, type TtlOptions } from "./options.ts";
import { encodeSwap, encodeTxn, type Txn, type TxnResult } from "./transaction.ts";
import { KeyValue, encodeKey, encodeValue, prefixRange, type Data } from "./values.ts";

// A member revokes a lease with this mark once its key has left it, so it must serve only one put.
const SINGLE_USE = ["Grpc-Metadata-Pawl-Single-Use", "true"];

type Signal = AbortSignal | undefined;

/** The lock key that must hold its lock for a write to be applied. */
export interface Fence {
  readonly key: Data;
  readonly token: bigint;
  /** Throws if the client already knows that the lock is not held. */
  checkHeld?(): void;
  /** Receives the reason with which a member has rejected the token. */
  lose?(reason: string): void;
}

export interface DeletePrefixOptions extends CallOptions {
  /** Allows the empty prefix, which deletes all keys. */
  allKeys?: boolean | undefined;
}

/**
 * The write methods of a `Client`, and the fenced ones of a `Lock` or of `Client.fenced()`.
 *
 * A write is never applied twice, however often it is retried. It rejects with `NotApplied` or one
 * of its subclasses if nothing was written, with `MaybeApplied` if that is unknown, and with
 * `ResultLost` if it was executed but its response is lost.
 */
export class Writer {
  readonly #engine: Engine;
  readonly #fence: Fence | undefined;

  /** @internal */
  constructor(engine: Engine, fence?: Fence) {
    this.#engine = engine;
    this.#fence = fence;
  }

  /**
   * Sets `key` to `value`, and returns the revision of the write.
   *
   * With `ttlMs`, the key is deleted after that time, even if this process still runs. A later put
   * replaces or removes the expiry.
   */
  async put(key: Data, value: Data, options: TtlOptions = {}): Promise<bigint> {
    const { ttlMs, signal } = checkOptions(options, "ttlMs", "signal");
    const body: Record<string, string> = { key: encodeKey(key), value: encodeValue(value) };
    if (ttlMs !== undefined) {
      checkTtl(ttlMs);
      // Nothing renews the lease, so it expires even if the put fails.
      const rules = { signal, headers: SINGLE_USE, check: this.#check };
      const grant = await this.#engine.caller.call(GRANT, { TTL: Math.ceil(ttlMs / 1000) }, rules);
      body.lease = String(grant.id);
    }
    return (await this.write(PUT, body, signal)).revision;
  }

  /** Deletes `key`. Returns 1, or 0 if it did not exist. */
  async delete(key: Data, options?: CallOptions): Promise<number> {
    return (await this.write(DELETE, { key: encodeKey(key) }, signalOf(options))).deleted;
  }

  /** Deletes all keys that begin with `prefix`, and returns their number. */
  async deletePrefix(prefix: Data, options: DeletePrefixOptions = {}): Promise<number> {
    const { allKeys, signal } = checkOptions(options, "allKeys", "signal");
    if (encodeKey(prefix) === "" && allKeys !== true) {
      throw new RangeError("the prefix is empty; to delete all keys, pass { allKeys: true }");
    }
    return (await this.write(DELETE, prefixRange(prefix), signal)).deleted;
  }

  /** Executes `then` if all comparisons hold, or else `otherwise`, in one atomic step. */
  async txn(txn: Txn, options?: CallOptions): Promise<TxnResult> {
    const { succeeded, revision, results } = await this.write(
      TXN,
      encodeTxn(txn),
      signalOf(options),
    );
    return { succeeded, revision, results };
  }

  /**
   * Replaces the value of `key` by the result of `change` atomically, and returns the new value.
   *
   * `change` receives undefined if the key does not exist. It is called again whenever another
   * client has changed the key meanwhile. If it throws, nothing is written. The key keeps its lease.
   */
  async update<Value extends Data>(
    key: Data,
    change: (old: KeyValue | undefined) => Value | Promise<Value>,
    options?: CallOptions,
  ): Promise<Value> {
    const signal = signalOf(options);
    let old = await this.read(key, signal);
    for (;;) {
      const value = await change(old);
      const put = { value: encodeValue(value), ignore_lease: old !== undefined };
      try {
        const { succeeded, results } = await this.write(
          TXN,
          encodeSwap(key, old?.modRevision ?? 0n, put),
          signal,
        );
        if (succeeded) return value;
        old = results[0] instanceof KeyValue ? results[0] : undefined;
      } catch (error) {
        if (!(error instanceof ResultLost)) throw error;
        if (error.succeeded) return value;
        old = await this.read(key, signal);
      }
    }
  }

  /** @internal */
  protected async read(key: Data, signal: Signal): Promise<KeyValue | undefined> {
    const rules = { signal, check: this.#check };
    return (await this.#engine.caller.call(RANGE, { key: encodeKey(key) }, rules)).kvs[0];
  }

  /** @internal */
  protected async write<R extends Header>(
    method: Method<R>,
    body: Json,
    signal: Signal,
  ): Promise<R> {
    const fence = this.#fence;
    const headers = fence && [
      "pawl-fence-key-bin",
      encodeKey(fence.key),
      "pawl-fence-token",
      String(fence.token),
    ];
    try {
      return await this.#engine.caller.call(method, body, {
        isWrite: true,
        headers,
        signal,
        check: this.#check,
      });
    } catch (error) {
      const cause = causeOf(error);
      if (cause?.errorName === "FENCED") fence?.lose?.(cause.text);
      throw error;
    }
  }

  readonly #check = (): void => {
    this.#fence?.checkHeld?.();
    this.#engine.life.checkOpen();
  };
}
