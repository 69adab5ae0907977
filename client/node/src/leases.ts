// The grant and the revocation of leases for locks and registered keys.

import { POOL, type Caller } from "./caller.ts";
import { now } from "./clock.ts";
import type { Connection } from "./connection.ts";
import { messageOf } from "./errors.ts";
import { causeOf } from "./failure.ts";
import { GRANT, REVOKE } from "./messages.ts";
import { Lease, type Renewer } from "./renewer.ts";
import { Condition, Semaphore, waitAtMost } from "./waiting.ts";

const BLOCK = 2n ** 24n; // The number of lease IDs that one subscription covers.
const EXACT_TTL = ["pawl-exact-ttl", "true"];

export class Leases {
  /** The block of lease IDs. The first grant chooses it, so that copies of an unused client differ. */
  block = 0n;
  readonly #connection: Connection;
  readonly #caller: Caller;
  readonly #renewer: Renewer;
  readonly #revoking = new Semaphore(POOL - 1); // One channel is reserved for other calls.
  readonly #revoked = new Condition();
  #revocations = 0; // The number that are pending.
  #counter = 0n;

  constructor(connection: Connection, caller: Caller, renewer: Renewer) {
    this.#connection = connection;
    this.#caller = caller;
    this.#renewer = renewer;
  }

  /** Grants a lease, which is renewed until it is forgotten or revoked. */
  async grant(ttlMs: number, delayMs: number, signal: AbortSignal | undefined): Promise<Lease> {
    for (;;) {
      const lease = new Lease(this.#nextId(), ttlMs, now());
      const body = { ID: String(lease.id), TTL: Math.ceil((ttlMs + delayMs) / 1000) };
      try {
        await this.#caller.call(GRANT, body, { headers: EXACT_TTL, signal });
        this.#renewer.keep(lease);
        return lease;
      } catch (error) {
        if (causeOf(error)?.errorName !== "LEASE_EXIST") throw error;
      }
    }
  }

  /** Stops renewing a lease, and leaves it to expire. */
  forget(lease: Lease): void {
    this.#renewer.forget(lease);
  }

  /** Revokes a lease in the background. The promise never rejects. */
  async revoke(lease: Lease): Promise<void> {
    const { life } = this.#connection;
    this.forget(lease);
    this.#revocations++;
    await this.#revoking.acquire(); // Queueing here does not use up the timeout.
    try {
      const rules = { check: () => undefined, isBackground: true };
      if (life.isRunning) await this.#caller.call(REVOKE, { ID: String(lease.id) }, rules);
    } catch (error) {
      if (life.isRunning && causeOf(error)?.errorName !== "LEASE_NOT_FOUND") {
        const text = `failed to revoke lease ${lease.id.toString(16)}; leaving it to expire`;
        life.log("warn", `${text}: ${messageOf(error)}`);
      }
    }
    this.#revoking.release();
    if (--this.#revocations === 0) this.#revoked.notifyAll();
  }

  /** Lets the program wait for a revocation, for at most the call timeout. */
  async waitFor(revocation: Promise<void> | undefined): Promise<void> {
    const { life, timeoutMs } = this.#connection;
    if (revocation) await life.awaiting(waitAtMost(timeoutMs, revocation));
  }

  /** Waits for the pending revocations, however many, as long as the cluster serves requests. */
  async finishRevocations(): Promise<void> {
    const connection = this.#connection;
    while (this.#revocations > 0) {
      await this.#revoked.wait(connection.timeoutMs);
      if (now() > connection.servedAt + connection.timeoutMs / 2) break;
    }
  }

  #nextId(): bigint {
    if (!this.block) {
      // Copies of a process can get the same random numbers, so the wall clock is mixed in.
      const [bits = 0n, counter = 0n] = crypto.getRandomValues(new BigUint64Array(2));
      this.block = 1n + ((bits ^ BigInt(Date.now())) % (2n ** 39n - 1n));
      this.#counter = counter;
    }
    for (;;) {
      const id = this.block * BLOCK + (this.#counter++ % BLOCK);
      if (!this.#renewer.has(id)) return id;
    }
  }
}
