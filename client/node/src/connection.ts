// What all attempts of a client share: the route, the login, the cluster ID and the reachability.
//
// A *call* is one request together with all its *attempts*. A *handle* is a long-lived object, such
// as a lock, a pending lock request or a view. An error is *transient* if handles retry after it.

import type { Channel } from "./channel.ts";
import { now } from "./clock.ts";
import * as errors from "./errors.ts";
import { BAD_LOGIN, Code, Failure, STALE_LOGIN, isTransient } from "./failure.ts";
import { Flag, Lifecycle } from "./lifecycle.ts";
import { Login } from "./login.ts";
import type { Route } from "./member.ts";
import { AUTHENTICATE, type Header, type Json, type Method } from "./messages.ts";
import { Router } from "./router.ts";
import type { Settings } from "./settings.ts";

const SLOW_MS = 50; // An attempt that is aborted after this time causes a failover.
/** The fraction of the timeout during which a new attempt may start. */
export const USABLE = 0.9;

/** Where the attempts of one call are sent, and what ends them. */
export interface Scope {
  readonly channel: Channel;
  readonly deadline: number;
  readonly signal?: AbortSignal | undefined;
}

export interface PostOptions {
  readonly token: string;
  /** Names and values, alternating. */
  readonly headers?: readonly string[] | undefined;
  readonly limitMs?: number;
  readonly isRetryable?: boolean;
}

export class Connection {
  readonly life: Lifecycle;
  readonly router: Router;
  readonly login: Login;
  readonly reachable: Flag;
  readonly timeoutMs: number;
  /** A stream that is idle for this long fails. */
  readonly idleTimeoutMs: number;
  /** When a member last served a request. */
  servedAt = -Infinity;
  readonly #settings: Settings;
  #clusterId = ""; // In decimal. It is empty until the first response.
  // With hasleader, a member that is partitioned from the quorum rejects a request at once.
  readonly #commonHeaders = ["hasleader", "true"];
  #isPawl = false; // A response has shown that the server is pawl, and not etcd.
  #warnedAt = -Infinity;

  constructor(settings: Settings) {
    this.#settings = settings;
    this.timeoutMs = settings.timeoutMs;
    this.idleTimeoutMs = Math.max(settings.timeoutMs, 300);
    this.life = new Lifecycle(settings.logger);
    this.router = new Router(this.life, settings.endpoints);
    this.login = new Login(settings.login !== undefined);
    this.reachable = new Flag(this.life);
    this.life.onEnd.add(() => {
      if (this.life.failure) this.reachable.set(false);
    });
  }

  /** Makes one attempt, which rejects with a `Failure` or with the reason of the signal. */
  async post<R extends Header>(
    { channel, deadline, signal }: Scope,
    method: Method<R>,
    body: Json,
    { token, headers, limitMs = this.timeoutMs / 3, isRetryable = true }: PostOptions,
  ): Promise<R> {
    const { route } = this.router;
    const began = now();
    try {
      const response = await channel.post(method, body, {
        route,
        headers: this.headers(token, headers),
        limitMs: Math.min(limitMs, deadline - began),
        signal,
        isRetryable,
      });
      this.#isPawl ||= channel.hasSession || method.path.startsWith("pawl/");
      this.accept(route, response);
      return response;
    } catch (error) {
      // The client must leave a member that hangs, even if a short signal always aborts first.
      if (signal?.aborted && now() - began > SLOW_MS) this.router.failOver(route);
      throw error;
    }
  }

  /** Returns the token for an attempt, after a login if that is necessary. */
  async logIn(scope: Scope): Promise<string> {
    const body = { ...this.#settings.login };
    const authenticate = () => this.post(scope, AUTHENTICATE, body, { token: "" });
    return this.login.token ?? this.login.renew(authenticate);
  }

  /** Makes one attempt outside the pool, and turns its failure into a `PawlError`. */
  async once<T>(scope: Scope, path: string, attempt: (token: string) => Promise<T>): Promise<T> {
    let token;
    try {
      token = await this.logIn(scope);
      return await attempt(token);
    } catch (failure) {
      if (!(failure instanceof Failure)) throw failure;
      if (this.recover(failure, token, path.startsWith("pawl/"))) {
        throw new errors.Unavailable(failure.message, { cause: failure });
      }
      this.router.failOver(failure.origin);
      throw this.errorOf(failure);
    }
  }

  headers(token: string, others: readonly string[] = []): string[] {
    const headers = [...this.#commonHeaders, ...others];
    if (token) headers.push("authorization", token);
    return headers;
  }

  /** Checks the cluster ID of a response, because the first requests are sent without one. */
  accept(route: Route, { clusterId }: Header): void {
    if (clusterId && clusterId !== this.#clusterId) {
      const hex = BigInt(clusterId).toString(16);
      if (this.#clusterId) {
        const text = `cluster ID mismatch: got ${hex}, expected ${BigInt(this.#clusterId).toString(16)}`;
        throw new Failure(route, Code.FAILED_PRECONDITION, text, "unknown", "CLUSTER_ID_MISMATCH");
      }
      this.#clusterId = clusterId;
      this.#commonHeaders.push("pawl-cluster-id", hex);
    }
    this.servedAt = now();
    if (this.life.isRunning) this.reachable.set(true); // After a mismatch, it stays false.
  }

  /** Prepares the next attempt, and returns whether it can succeed where this one has failed. */
  recover(failure: Failure, token: string | undefined, needsPawl: boolean): boolean {
    const name = failure.errorName;
    if (name === "CLUSTER_ID_MISMATCH") this.life.fail(errors.ClusterIdMismatch, failure.message);
    if (!this.life.isRunning) return false;

    // Once the cluster has been reached, an error without a name is that of a proxy, and transient.
    // So is a failed login, because the password was accepted before.
    const mayBeEtcd = failure.code === Code.UNIMPLEMENTED && needsPawl && !this.#isPawl;
    if (this.#clusterId && !mayBeEtcd) {
      const isBadRequest = [Code.INVALID_ARGUMENT, Code.RESOURCE_EXHAUSTED].some(
        (code) => code === failure.code,
      );
      failure.isTransient = !name || BAD_LOGIN.includes(name);
      failure.mayRetry ||= !name && !isBadRequest;
    }
    if (name && !failure.mayRetry) this.servedAt = now();
    if (["failed", "applied", "comparison-failed"].includes(failure.outcome)) return false;
    if (STALE_LOGIN.includes(name) && this.login.discard(token)) return true;
    // Without a name, even an error that is not retried may be that of only one proxy.
    if (failure.mayRetry || !name) this.router.failOver(failure.origin);
    return failure.mayRetry;
  }

  /** Returns the error for a call that ends with this failure, and that has changed nothing. */
  errorOf(failure: Failure): errors.NotApplied {
    return this.life.isRunning ? failure.toError() : this.life.endError();
  }

  /** Retries `step` after each transient error, with a warning and a backoff. */
  async persist<T>(state: string, step: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    for (;;) {
      try {
        return await step();
      } catch (error) {
        signal?.throwIfAborted();
        if (!isTransient(error)) throw error;
        this.life.checkOpen();
        this.warn(state, error);
      }
      await this.life.sleep(Math.random() * 1000, signal);
    }
  }

  /** Sleeps for a random time if every endpoint has been tried. */
  async backOff(attempts: number, signal?: AbortSignal, maxMs = Infinity): Promise<void> {
    const rounds = Math.floor(attempts / this.#settings.endpoints.length);
    const ms = Math.random() * 25 * 2 ** Math.min(rounds, 5);
    if (rounds > 0) await this.life.sleep(Math.min(ms, maxMs), signal);
  }

  /** Logs at most one warning per call timeout, since thousands of waiters may fail at once. */
  warn(state: string, reason: unknown, failingSince = Infinity): void {
    this.recordOutage(failingSince);
    if (this.life.isRunning && now() > this.#warnedAt + this.timeoutMs) {
      this.#warnedAt = now();
      this.life.log("warn", `${state}: ${errors.messageOf(reason)}`);
    }
  }

  recordOutage(since: number): void {
    const isLong = now() > Math.max(since, this.servedAt) + this.timeoutMs * USABLE;
    if (isLong && this.life.isOpen) this.reachable.set(false);
  }
}
