// The retry loop of calls, with the pool of channels and the session that makes writes exactly-once.

import type { Channel } from "./channel.ts";
import { now } from "./clock.ts";
import { USABLE, type Connection, type Scope } from "./connection.ts";
import { MaybeApplied, ResultLost, Unavailable, type PawlError } from "./errors.ts";
import { Code, Failure } from "./failure.ts";
import { OPEN_SESSION, type Header, type Json, type Method } from "./messages.ts";
import { Lease, type Renewer } from "./renewer.ts";
import { Semaphore } from "./waiting.ts";

/** The number of channels for calls. Renewals and the two streams have their own. */
export const POOL = 8;
const SLOTS = 64; // The number of slots in a session. Each channel of the pool uses one.
const STALE_SESSION = ["SESSION_ENDED", "SEQUENCE_TOO_OLD", "SEQUENCE_REUSED"];

export interface CallRules {
  readonly signal?: AbortSignal | undefined;
  /** Unless this is set, the request must be idempotent. */
  readonly isWrite?: boolean;
  /** Names and values, alternating. */
  readonly headers?: readonly string[] | undefined;
  /** This may throw to prevent an attempt. By default, it requires that the client is open. */
  readonly check?: () => void;
  /** A background call does not keep the process alive. */
  readonly isBackground?: boolean;
}

interface Session {
  readonly name: string;
  readonly lease: Lease;
}

/** The state that all attempts of one call share. */
interface Call extends Scope {
  readonly rules: CallRules;
  /** The sequence number of a write, or 0. */
  readonly sequence: number;
  session: Session | undefined;
  /** Whether an attempt may have been applied. */
  isUncertain: boolean;
}

/** The call's time has run out while it waited for another call to log in or to open the session. */
class Expired extends Error {}

export class Caller {
  readonly #connection: Connection;
  readonly #renewer: Renewer;
  readonly #idle: { channel: Channel; slot: number }[]; // A stack needs the fewest connections.
  readonly #calling = new Semaphore(POOL); // Each permit guarantees an item in `#idle`.
  readonly #preparing = new Semaphore(1); // Concurrent calls share a login and a new session.
  #session: Session | undefined;
  #writes = 0;

  constructor(connection: Connection, renewer: Renewer) {
    this.#connection = connection;
    this.#renewer = renewer;
    const newItem = (_: unknown, slot: number) => ({
      channel: connection.router.newChannel(),
      slot,
    });
    this.#idle = Array.from({ length: POOL }, newItem).reverse();
  }

  /** Retries a request until it has a definite result, or the timeout has passed. */
  async call<R extends Header>(method: Method<R>, body: Json, rules: CallRules = {}): Promise<R> {
    const { life, timeoutMs } = this.#connection;
    const { signal, isWrite, isBackground } = rules;
    const deadline = now() + timeoutMs;
    let item;
    if (!isBackground) life.ref();
    try {
      if (!this.#calling.tryAcquire() && !(await this.#calling.acquire(timeoutMs, signal))) {
        throw this.#timedOut(deadline, false, `all ${POOL} connections were busy`);
      }
      item = this.#idle.pop()!;
      const { channel, slot } = item;
      const sequence = isWrite ? ++this.#writes * SLOTS + slot : 0;
      const call = {
        channel,
        deadline,
        signal,
        rules,
        sequence,
        session: undefined,
        isUncertain: false,
      };
      return await this.#retry(call, method, body);
    } finally {
      if (item) {
        this.#idle.push(item);
        this.#calling.release();
      }
      if (!isBackground) life.unref();
    }
  }

  /** Stops using the session, and returns its lease if there is one. */
  endSession(): Lease | undefined {
    const lease = this.#session?.lease;
    this.#session = undefined;
    if (lease) this.#renewer.forget(lease);
    return lease;
  }

  async #retry<R extends Header>(call: Call, method: Method<R>, body: Json): Promise<R> {
    const connection = this.#connection;
    // An attempt with almost no time left would probably end as MaybeApplied.
    const lastStart = call.deadline - connection.timeoutMs * (1 - USABLE);
    let last: Failure | undefined;
    for (let attempts = 1; ; attempts++) {
      if (!call.isUncertain) this.#check(call);
      if (now() > lastStart) break;
      let token = connection.login.token;
      try {
        token ??= await this.#exclusively(call, () => connection.logIn(call));
        if (call.sequence) return await this.#write(call, method, body, token);
        return await connection.post(call, method, body, { token, headers: call.rules.headers });
      } catch (failure) {
        if (failure instanceof Expired) break;
        if (!(failure instanceof Failure)) throw failure;
        // An attempt that the deadline has cut short says less than the one before it.
        if (!last || now() < call.deadline - 1) last = failure;
        if (!this.#recover(call, failure, method.path, token)) throw this.#errorOf(call, failure);
      }
      await connection.backOff(attempts, call.signal, call.deadline - now());
    }
    throw this.#timedOut(call.deadline, call.isUncertain, last && `last error: ${last.message}`);
  }

  #check({ rules, signal }: Call): void {
    signal?.throwIfAborted();
    if (rules.check) rules.check();
    else this.#connection.life.checkOpen();
  }

  async #exclusively<T>({ deadline, signal }: Call, step: () => Promise<T>): Promise<T> {
    if (!(await this.#preparing.acquire(deadline - now(), signal))) throw new Expired();
    try {
      return await step();
    } finally {
      this.#preparing.release();
    }
  }

  /** Makes one attempt at a write, which counts as uncertain until a member responds. */
  async #write<R extends Header>(
    call: Call,
    method: Method<R>,
    body: Json,
    token: string,
  ): Promise<R> {
    const wasUncertain = call.isUncertain;
    // A new session has no record of an earlier attempt, so an uncertain write keeps its own.
    if (!wasUncertain) {
      call.session =
        this.#validSession() ??
        (await this.#exclusively(call, () => this.#openSession(call, token)));
      this.#check(call);
    }
    const { session, sequence } = call;
    const headers = [...(call.rules.headers ?? [])];
    if (session) headers.push("pawl-session", session.name, "pawl-sequence", String(sequence));
    // Unlike etcd's paths, those below pawl/ reject a request that has lost its headers.
    const target = headers.length > 0 ? { ...method, path: `pawl/${method.path}` } : method;
    call.isUncertain = true;
    try {
      return await this.#connection.post(call, target, body, {
        token,
        headers,
        isRetryable: !!session,
      });
    } catch (failure) {
      const outcome = failure instanceof Failure ? failure.outcome : "";
      if (outcome === "failed") call.isUncertain = false; // This outcome applies to all attempts.
      if (outcome === "not-applied") call.isUncertain = wasUncertain;
      throw failure;
    }
  }

  /** After a freeze, the session may have expired, and could not tell the outcome of a retry. */
  #validSession(): Session | undefined {
    const lease = this.#session?.lease;
    if (lease && (lease.end || lease.timeLeft() <= 0)) this.endSession();
    return this.#session;
  }

  /** Returns the session, or undefined if the cluster is too full to grant one. */
  async #openSession(call: Call, token: string): Promise<Session | undefined> {
    if (this.#session) return this.#session;
    const ttl = Math.ceil((2 * this.#connection.timeoutMs) / 1000) + 10;
    const sentAt = now();
    try {
      const opened = await this.#connection.post(call, OPEN_SESSION, { TTL: ttl }, { token });
      const lease = new Lease(opened.lease, ttl * 1000, sentAt);
      lease.notify = () => this.#validSession();
      this.#session = { name: opened.session, lease };
      this.#renewer.keep(lease);
      return this.#session;
    } catch (failure) {
      if (failure instanceof Failure && failure.code === Code.RESOURCE_EXHAUSTED) return undefined;
      throw failure;
    }
  }

  /** Prepares the next attempt, and returns whether there should be one. */
  #recover(call: Call, failure: Failure, path: string, token: string | undefined): boolean {
    const { life, router } = this.#connection;
    const needsPawl = call.sequence > 0 || path.startsWith("pawl/");
    const mayRetry = this.#connection.recover(failure, token, needsPawl);
    if (!life.isRunning) return false;
    if (call.session && STALE_SESSION.includes(failure.errorName)) {
      if (this.#session === call.session) this.endSession();
      return !call.isUncertain;
    }
    if (!call.isUncertain) return mayRetry;
    const isUnknown = failure.outcome === "unknown";
    if (isUnknown || !call.session) router.failOver(failure.origin);
    // Without a session, a retry could apply the write twice.
    return call.session !== undefined && (mayRetry || isUnknown);
  }

  #errorOf(call: Call, cause: Failure): PawlError {
    if (call.session && ["applied", "comparison-failed"].includes(cause.outcome)) {
      return new ResultLost(cause.text, cause.outcome === "applied", { cause });
    }
    if (!call.isUncertain) return this.#connection.errorOf(cause);
    return new MaybeApplied(`the write may have been applied: ${cause.message}`, { cause });
  }

  #timedOut(deadline: number, isUncertain: boolean, detail: string | undefined): PawlError {
    const { timeoutMs } = this.#connection;
    this.#connection.recordOutage(deadline - timeoutMs);
    const text = `the request timed out after ${timeoutMs} ms${detail ? `; ${detail}` : ""}`;
    if (isUncertain) return new MaybeApplied(`the write may have been applied: ${text}`);
    return new Unavailable(text);
  }
}
