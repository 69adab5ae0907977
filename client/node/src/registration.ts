// Ephemeral keys: see "Register a key" in docs/internals/lock-protocol.md.

import type { Engine } from "./engine.ts";
import { NotApplied, PawlError } from "./errors.ts";
import { causeOf } from "./failure.ts";
import { Flag, type Listener } from "./lifecycle.ts";
import { TXN } from "./messages.ts";
import { Mirror } from "./mirror.ts";
import { signalOf, type CallOptions } from "./options.ts";
import { LEASE_ENDED, type Lease } from "./renewer.ts";
import { encodeSwap } from "./transaction.ts";
import {
  KeyValue,
  encodeKey,
  encodeValue,
  keyToBytes,
  keyToString,
  quote,
  type Data,
} from "./values.ts";
import { Condition, Semaphore } from "./waiting.ts";

type Signal = AbortSignal | undefined;

/** An ephemeral key that is re-created if it is lost. See `Client.register()`. */
export class Registration implements AsyncDisposable {
  readonly key: string;
  readonly #engine: Engine;
  readonly #ttlMs: number;
  readonly #mirror: Mirror;
  readonly #registered: Flag;
  readonly #closed = new AbortController();
  readonly #changed = new Condition();
  readonly #writing = new Semaphore(1);
  #value: string; // The latest value, in base64.
  #lease: Lease | undefined;
  #revision = 0n; // The revision of the key's latest known state, or 0.
  #stored: Pick<KeyValue, "modRevision" | "lease"> | undefined; // That state, if the key exists.
  #revocation: Promise<void> | undefined;

  private constructor(engine: Engine, key: Data, value: Data, ttlMs: number) {
    this.key = keyToString(keyToBytes(key));
    this.#engine = engine;
    this.#value = encodeValue(value);
    this.#ttlMs = ttlMs;
    this.#registered = new Flag(engine.life);
    this.#mirror = new Mirror(engine, { key: encodeKey(key) }, this.#closed.signal);
  }

  /** @internal */
  static async open(
    engine: Engine,
    key: Data,
    value: Data,
    ttlMs: number,
    signal: Signal,
  ): Promise<Registration> {
    const registration = new Registration(engine, key, value, ttlMs);
    await registration.#start(signal);
    return registration;
  }

  /** Whether the key exists and belongs to this registration, as far as the client knows. */
  get isRegistered(): boolean {
    const lease = this.#lease;
    if (!lease || this.#stored?.lease !== lease.id) return false;
    return !lease.end && lease.timeLeft() > 0;
  }

  /** Calls `listener` with false when the key is lost, and with true when it is re-created. */
  onChange(listener: Listener): void {
    this.#registered.listen(listener);
  }

  /**
   * Changes the value. Even if this rejects, a lost key is re-created with the new value. It has
   * the errors of a write, and rejects with `NotApplied` if the key is not currently registered.
   */
  async update(value: Data, options?: CallOptions): Promise<void> {
    const signal = signalOf(options);
    this.#value = encodeValue(value);
    await this.#writing.acquire(Infinity, signal);
    try {
      while (this.isRegistered) {
        if (await this.#put(this.#stored?.modRevision, signal)) return;
      }
    } finally {
      this.#writing.release();
    }
    throw new NotApplied(`key ${quote(this.key)} is not currently registered by this client`);
  }

  /** Deletes the key. This never rejects. If no member responds, the key expires after its TTL. */
  async close(): Promise<void> {
    this.#end();
    await this.#engine.leases.waitFor(this.#revocation);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #start(signal: Signal): Promise<void> {
    const { life } = this.#engine;
    life.onEnd.add(this.#onClientEnd);
    try {
      await this.#mirror.read(signal);
      await this.#grant(signal);
      await this.#put(undefined, signal);
    } catch (error) {
      await this.close();
      throw error;
    }
    life.spawn(
      "a registration",
      this.#repeat(() => this.#follow()),
    );
    life.spawn(
      "a registration",
      this.#repeat(() => this.#recreate()),
    );
  }

  async #repeat(step: () => Promise<void>): Promise<void> {
    const { life, connection } = this.#engine;
    const { signal } = this.#closed;
    const subject = `the registration of key ${quote(this.key)}`;
    try {
      for (;;) await connection.persist(`failed to refresh ${subject}`, step, signal);
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof PawlError)) throw error;
      life.log("error", `${subject} failed permanently: ${error.message}`);
      this.#registered.set(false);
      this.#end();
    }
  }

  async #follow(): Promise<void> {
    await this.#mirror.advance();
    const { snapshot } = this.#mirror;
    this.#learn(snapshot.revision, snapshot.get(this.key));
  }

  /** Takes the next step towards re-creating a lost key, or else waits for a change. */
  async #recreate(): Promise<void> {
    const { signal } = this.#closed;
    if (this.#lease?.end) return this.#grant(signal);
    if (this.#stored) {
      await this.#changed.wait(Infinity, signal);
      return;
    }
    await this.#writing.acquire(Infinity, signal);
    try {
      await this.#put(0n, signal);
    } finally {
      this.#writing.release();
    }
  }

  async #grant(signal: Signal): Promise<void> {
    const { leases } = this.#engine;
    if (this.#lease) leases.forget(this.#lease);
    const lease = await leases.grant(this.#ttlMs, 0, signal);
    lease.notify = () => this.#notify();
    if (this.#closed.signal.aborted) void leases.revoke(lease);
    else this.#lease = lease;
  }

  /**
   * Puts the latest value if the key still has this revision, so that a delayed request is harmless.
   * Only the first put has no condition.
   */
  async #put(modRevision: bigint | undefined, signal: Signal): Promise<boolean> {
    const lease = this.#lease;
    this.#engine.life.checkOpen();
    if (!lease) throw new NotApplied(`the registration of key ${quote(this.key)} is closed`);
    const body = encodeSwap(this.key, modRevision, { value: this.#value, lease: String(lease.id) });
    try {
      const { succeeded, revision, results } = await this.#engine.caller.call(TXN, body, {
        isWrite: true,
        signal,
      });
      const found = results[0] instanceof KeyValue ? results[0] : undefined;
      this.#learn(revision, succeeded ? { modRevision: revision, lease: lease.id } : found);
      return succeeded;
    } catch (error) {
      if (causeOf(error)?.errorName !== "LEASE_NOT_FOUND" || modRevision === undefined) throw error;
      lease.end = LEASE_ENDED;
      this.#notify();
      return false;
    }
  }

  #learn(revision: bigint, stored: Pick<KeyValue, "modRevision" | "lease"> | undefined): void {
    if (revision < this.#revision) return; // Responses and watch events can arrive in any order.
    this.#revision = revision;
    this.#stored = stored;
    this.#notify();
  }

  #notify(): void {
    this.#changed.notifyAll();
    if (this.#revision && !this.#closed.signal.aborted) this.#registered.set(this.isRegistered);
  }

  readonly #onClientEnd = (): void => {
    if (this.#engine.life.failure) this.#registered.set(false);
    this.#end();
  };

  /** Revokes the lease. The key is never deleted directly, because another process may own it. */
  #end(): void {
    this.#closed.abort();
    this.#mirror[Symbol.dispose]();
    this.#engine.life.onEnd.delete(this.#onClientEnd);
    if (this.#lease) this.#revocation = this.#engine.leases.revoke(this.#lease);
    this.#lease = undefined;
  }
}
