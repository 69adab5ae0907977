// The wait for a lock: see "Acquire and release" in docs/internals/lock-protocol.md.

import { now } from "./clock.ts";
import type { Engine } from "./engine.ts";
import { NotAcquired } from "./errors.ts";
import { causeOf, isTransient } from "./failure.ts";
import { Hold } from "./hold.ts";
import { ACQUIRE, type Json } from "./messages.ts";
import type { Ticket } from "./subscription.ts";
import { encodeKey, quote } from "./values.ts";
import { Condition } from "./waiting.ts";

const POSITION_LOST = ["LEASE_NOT_FOUND", "LOCK_LOST"];

export interface LockRequest {
  readonly name: string;
  /** The fields of Acquire that give the mode and the value. */
  readonly mode: Json;
  readonly ttlMs: number;
  readonly delayMs: number;
  /** This is 0 for a try-lock. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
}

export class Waiter {
  readonly #engine: Engine;
  readonly #request: LockRequest;
  readonly #deadline: number;
  readonly #changed = new Condition();
  #ticket: Ticket | undefined;
  #revocation: Promise<void> | undefined;

  constructor(engine: Engine, request: LockRequest) {
    this.#engine = engine;
    this.#request = request;
    this.#deadline = now() + request.timeoutMs;
  }

  /** Waits for the lock. If this rejects, the request has left the queue. */
  async acquire(): Promise<Hold> {
    const { life, leases } = this.#engine;
    const { name, timeoutMs } = this.#request;
    // The revocation starts immediately, so that `close()` waits for it.
    const onEnd = (): void => this.#leave();
    life.onEnd.add(onEnd);
    life.ref();
    try {
      do {
        const hold = await this.#enqueueAndWait().catch((error: unknown) => this.#recover(error));
        if (hold) return hold;
      } while (now() < this.#deadline);
      throw new NotAcquired(`timed out after ${timeoutMs} ms waiting for lock ${quote(name)}`);
    } catch (error) {
      this.#leave();
      await leases.waitFor(this.#revocation);
      throw error;
    } finally {
      life.onEnd.delete(onEnd);
      life.unref();
    }
  }

  /** Joins the queue, and waits until the grant, the deadline, or the loss of the lock key. */
  async #enqueueAndWait(): Promise<Hold | undefined> {
    const { caller, leases, subscription } = this.#engine;
    const { name, mode, ttlMs, delayMs, timeoutMs, signal } = this.#request;
    const ticket = this.#ticket ?? subscription.add(await leases.grant(ttlMs, delayMs, signal));
    this.#ticket = ticket;
    ticket.lease.notify = () => this.#changed.notifyAll();
    const wait = timeoutMs === 0 ? "try_only" : "queue_only";
    const body = { ...mode, name: encodeKey(name), lease: String(ticket.lease.id), [wait]: true };
    const response = await caller.call(ACQUIRE, body, { signal });
    if (ticket.token && ticket.token !== response.token) {
      // The key was deleted, and a copy of this process may own the lease and its new key. So the
      // lease is not revoked, and the request starts again with another one.
      subscription.abandon(ticket);
      this.#ticket = undefined;
      return undefined;
    }
    if (!response.token) throw new NotAcquired(`lock ${quote(name)} is already held`);
    subscription.track(ticket, response);
    return this.#waitForGrant(ticket);
  }

  async #waitForGrant(ticket: Ticket): Promise<Hold | undefined> {
    const { life, connection } = this.#engine;
    const { name, ttlMs, delayMs, signal } = this.#request;
    const { lease } = ticket;
    while (!lease.end) {
      signal?.throwIfAborted();
      life.checkOpen();
      // While no reports arrive, only another Acquire can show a grant.
      if (lease.confirmationLeft() <= ttlMs / 3) return undefined;
      // After a pause or an outage, a grant may be outdated, so it needs a renewal first.
      const isGranted = ticket.holderToken !== 0n;
      if (isGranted && lease.timeLeft() > ttlMs / 3) {
        this.#ticket = undefined;
        return new Hold(this.#engine, name, ticket, delayMs > 0);
      }
      if (ticket.error) throw ticket.error;
      const left = this.#deadline + (isGranted ? connection.timeoutMs : 0) - now();
      if (left <= 0) return undefined;
      await this.#changed.wait(left, signal);
    }
    this.#leave();
    return undefined;
  }

  /** Prepares the next try, or throws `error` if there is none. */
  async #recover(error: unknown): Promise<undefined> {
    const { life, connection } = this.#engine;
    const { name, signal } = this.#request;
    signal?.throwIfAborted();
    life.checkOpen();
    if (POSITION_LOST.includes(causeOf(error)?.errorName ?? "")) {
      this.#leave();
    } else if (isTransient(error) && now() < this.#deadline) {
      connection.warn(`still waiting for lock ${quote(name)}`, error);
      await this.#changed.wait(Math.min(Math.random() * 1000, this.#deadline - now()), signal);
    } else {
      throw error;
    }
  }

  #leave(): void {
    if (this.#ticket) this.#revocation = this.#engine.subscription.revoke(this.#ticket);
    this.#ticket = undefined;
    this.#changed.notifyAll();
  }
}
