// What the client has measured about one endpoint: see "Failover" in docs/internals/lock-protocol.md.

import { lookup, type LookupAddress } from "node:dns";
import type { LookupFunction } from "node:net";
import { now } from "./clock.ts";
import type { Endpoint } from "./settings.ts";
import { sleep } from "./waiting.ts";

const SLOW_CHECK_MEMORY_MS = 10_000; // A slow health check lengthens the timeout for this long.
const SLOW_CHECK_MAX_MS = 1500;
const DOUBLINGS_MAX = 4; // The delay between health checks doubles at most this many times.
const TIMEOUT_SLICES = 5; // A timeout is counted in this many sleeps, to detect a late timer.

export interface Attempt {
  /** When the attempt began. It is Infinity once a stream is open. */
  readonly waitingSince: number;
  /** Makes the attempt fail immediately, if it can be retried. */
  interrupt(): void;
}

export class Member {
  readonly endpoint: Endpoint;
  readonly attempts = new Set<Attempt>();
  /** When the member last sent any data. */
  heardAt = -Infinity;
  isUnresponsive = false;
  /** How long the first connection took to open. */
  connectMs = 0;
  #responseMs = Infinity; // This estimate falls immediately, and rises slowly.
  #doublings = 0;
  #slowCheck = { ms: 0, at: -Infinity };

  constructor(endpoint: Endpoint) {
    this.endpoint = endpoint;
  }

  recordArrival(): void {
    this.heardAt = now();
    this.isUnresponsive = false;
  }

  recordResponse(ms: number, isHealthCheck: boolean): void {
    this.#responseMs = Math.min(ms, (this.#responseMs * 9) / 8 + 1);
    if (isHealthCheck) {
      const isBusy = this.waitingSince() < Infinity;
      if (isBusy) this.#doublings = Math.min(this.#doublings + 1, DOUBLINGS_MAX);
      this.#recordSlowCheck(ms);
    } else if (ms < this.healthCheckDelay()) {
      this.#doublings = 0;
    }
  }

  /** Returns when the oldest waiting attempt began, or Infinity if none waits. */
  waitingSince(): number {
    return Math.min(...this.attempts.values().map((attempt) => attempt.waitingSince));
  }

  /** Returns when the next health check is due, unless something arrives first. */
  nextHealthCheck(): number {
    const quietSince = Math.max(this.waitingSince(), this.heardAt);
    return quietSince + this.healthCheckDelay() * 2 ** this.#doublings;
  }

  healthCheckDelay(): number {
    return Math.max(150, 2 * this.#roundTrip());
  }

  /** Returns how long a health check may take, including the time to open a new connection. */
  healthCheckTimeout(): number {
    return Math.max(250, 2 * this.#recentSlowCheck(), 4 * this.#roundTrip());
  }

  /** Returns whether the member responds in time. If it does not, the next timeout is longer. */
  async respondsInTime(hasResponded: () => boolean): Promise<boolean> {
    const longer = (this.healthCheckTimeout() * 5) / 4;
    let waited = 0;
    while (!hasResponded()) {
      if (waited >= this.healthCheckTimeout()) {
        this.#recordSlowCheck(longer / 2);
        return false;
      }
      const slice = this.healthCheckTimeout() / TIMEOUT_SLICES;
      const began = now();
      await sleep(slice);
      // A late timer means that the event loop was not running, so it could not see a response.
      const slept = now() - began;
      if (slept < 2 * slice) waited += slept;
    }
    return true;
  }

  #roundTrip(): number {
    return this.#responseMs < Infinity ? this.#responseMs : this.connectMs;
  }

  #recordSlowCheck(ms: number): void {
    if (ms < this.#recentSlowCheck()) return;
    this.#slowCheck = { ms: Math.min(ms, SLOW_CHECK_MAX_MS), at: now() };
  }

  #recentSlowCheck(): number {
    return now() < this.#slowCheck.at + SLOW_CHECK_MEMORY_MS ? this.#slowCheck.ms : 0;
  }
}

/** The choice of a member, until it fails. The route `number + 1` leads to the next endpoint. */
export class Route {
  readonly number: number;
  readonly member: Member;
  readonly url: string;
  readonly #round: number;
  #addresses: Promise<LookupAddress[]> | undefined;

  constructor(members: readonly Member[], number: number) {
    this.number = number;
    this.member = members[number % members.length]!;
    this.url = this.member.endpoint.url;
    this.#round = Math.floor(number / members.length);
  }

  /** Resolves the host once. Each round through the endpoints begins with another address. */
  readonly lookup: LookupFunction = (host, _options, callback) => {
    this.#addresses ??= new Promise((resolve, reject) => {
      lookup(host, { all: true }, (error, found) => (error ? reject(error) : resolve(found)));
    });
    this.#addresses.then(
      (found) => {
        const first = this.#round % found.length;
        process.nextTick(callback, null, [...found.slice(first), ...found.slice(0, first)]);
      },
      (error: unknown) => process.nextTick(callback, error, []),
    );
  };
}
