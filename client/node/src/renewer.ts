// One loop renews all leases of a client: see "Leases" in docs/internals/lock-protocol.md.

import type { Channel } from "./channel.ts";
import { now } from "./clock.ts";
import type { Connection } from "./connection.ts";
import { PawlError } from "./errors.ts";
import { RENEW } from "./messages.ts";
import { Condition } from "./waiting.ts";

export const LEASE_ENDED = "the lease expired or was revoked";
const BATCH = 1000; // The maximum number of leases in one renewal.
const ELECTION_MS = 600; // A renewal may take this long during a leader election.

export class Lease {
  readonly id: bigint;
  readonly ttlMs: number;
  /** When the last successful grant or renewal was sent. */
  renewedAt: number;
  /** Why the lease has ended, or its lock key was deleted. It is empty until then. */
  end = "";
  /** This is called after each change, and when the lease or its confirmation expires. */
  notify = (): void => undefined;
  /** Returns the time until the confirmation of the lease's lock key expires. */
  confirmationLeft = (): number => Infinity;

  constructor(id: bigint, ttlMs: number, grantedAt: number) {
    this.id = id;
    this.ttlMs = ttlMs;
    this.renewedAt = grantedAt;
  }

  timeLeft(time = now()): number {
    return this.renewedAt + this.ttlMs - time;
  }
}

export class Renewer {
  readonly #connection: Connection;
  readonly #channel: Channel;
  readonly #leases = new Map<bigint, Lease>();
  readonly #rescheduled = new Condition();
  #isStarted = false;
  #shortestTtl = Infinity;
  #attempt: AbortController | undefined; // This aborts the renewal that is in flight.
  #timeouts = 0; // The number of consecutive attempts that have timed out.

  constructor(connection: Connection) {
    this.#connection = connection;
    this.#channel = connection.router.newChannel();
    connection.life.onEnd.add(() => this.#rescheduled.notifyAll());
  }

  /** Renews `lease` until it ends or is forgotten. */
  keep(lease: Lease): void {
    this.#leases.set(lease.id, lease);
    if (!this.#isStarted) {
      this.#isStarted = true;
      this.#connection.life.spawn("the renewal of leases", this.#renewAll());
      this.#connection.life.spawn("the expiry of leases", this.#expireAll());
    } else if (lease.ttlMs < this.#shortestTtl) {
      // The loops may be waiting for longer than this TTL.
      this.#shortestTtl = lease.ttlMs;
      this.#attempt?.abort();
      this.#rescheduled.notifyAll();
    }
  }

  forget(lease: Lease): void {
    this.#leases.delete(lease.id);
  }

  has(id: bigint): boolean {
    return this.#leases.has(id);
  }

  /** Notifies the owner of each lease that has expired, or whose confirmation has. */
  async #expireAll(): Promise<void> {
    while (this.#connection.life.isRunning) {
      let delay = Math.min(this.#shortestTtl / 3, 1000); // Timers stop during a suspend.
      for (const lease of this.#leases.values()) {
        const left = Math.min(lease.timeLeft(), lease.confirmationLeft());
        if (left > 0) delay = Math.min(delay, left);
        else lease.notify();
      }
      await this.#rescheduled.wait(delay);
    }
  }

  async #renewAll(): Promise<void> {
    while (this.#connection.life.isRunning) {
      const leases = [...this.#leases.values()].filter((lease) => !lease.end);
      let dueAt = Infinity;
      this.#shortestTtl = Infinity;
      for (const { renewedAt, ttlMs } of leases) {
        dueAt = Math.min(dueAt, renewedAt + ttlMs / 3);
        this.#shortestTtl = Math.min(this.#shortestTtl, ttlMs);
      }
      const began = now();
      const backoff = Math.min(this.#shortestTtl / 20, 250);
      let pause = Math.max(backoff, Math.min(dueAt - began, 3 * backoff));
      if (dueAt <= began) {
        this.#attempt = new AbortController();
        const { signal } = this.#attempt;
        try {
          // Leases that are due soon are renewed early, so that renewals form few batches.
          const due = leases.filter((lease) => lease.timeLeft(began) < (lease.ttlMs * 5) / 6);
          await this.#renew(
            due.sort((a, b) => a.timeLeft(began) - b.timeLeft(began)),
            signal,
          );
        } catch (error) {
          if (signal.aborted) continue;
          if (!(error instanceof PawlError)) throw error;
          this.#connection.warn("failed to renew leases", error, dueAt);
          // The time spent waiting for an unresponsive member counts towards the backoff.
          pause = began + Math.random() * backoff - now();
        }
      }
      await this.#rescheduled.wait(pause);
    }
  }

  async #renew(leases: readonly Lease[], signal: AbortSignal): Promise<void> {
    for (let start = 0; start < leases.length; start += BATCH) {
      const batch = leases.slice(start, start + BATCH);
      const sentAt = now();
      const ttls = await this.#send(batch, signal);
      for (const [i, lease] of batch.entries()) {
        const ttl = ttls[i] ?? -1n; // A negative TTL means that the lease's state is unknown.
        lease.notify(); // A late response must not revive a lost lock.
        if (ttl > 0n) lease.renewedAt = sentAt;
        else if (ttl === 0n) lease.end ||= LEASE_ENDED;
        lease.notify();
      }
    }
  }

  /**
   * Makes one attempt. Its timeout leaves room for a retry within the shortest TTL, unless such a
   * short timeout would prevent the other leases from being renewed.
   */
  async #send(batch: readonly Lease[], signal: AbortSignal): Promise<bigint[]> {
    const connection = this.#connection;
    const limitFor = (ttlMs: number): number =>
      Math.max(Math.min(ttlMs / 3, connection.timeoutMs), ELECTION_MS);
    const longest = limitFor(Math.max(...batch.map((lease) => lease.ttlMs)));
    const limitMs = Math.min(limitFor(this.#shortestTtl) * 2 ** this.#timeouts, longest);
    const scope = { channel: this.#channel, deadline: Infinity, signal };
    const body = { leases: batch.map((lease) => String(lease.id)) };
    const began = now();
    try {
      const { ttls } = await connection.once(scope, RENEW.path, (token) =>
        connection.post(scope, RENEW, body, { token, limitMs }),
      );
      this.#timeouts = 0;
      return ttls;
    } catch (error) {
      // A timer of Node.js may fire up to a millisecond early.
      if (limitMs < longest && now() - began >= limitMs - 1) this.#timeouts++;
      throw error;
    }
  }
}
