// Single attempts. A channel owns at most one connection, and reconnects when the route changes.

import type { IncomingMessage } from "node:http";
import { clearTimeout, setImmediate } from "node:timers";
import { now } from "./clock.ts";
import { messageOf } from "./errors.ts";
import { Code, Failure, parseFailure } from "./failure.ts";
import type { Lifecycle } from "./lifecycle.ts";
import { Link, type Receiver, type Request } from "./link.ts";
import type { Attempt, Route } from "./member.ts";
import { object, type Header, type Json, type Method } from "./messages.ts";
import { sleep, startTimer } from "./waiting.ts";

const HEALTH_CHECK: Request = { path: "/version", headers: [] };
const NEWLINE = 10;

export interface AttemptOptions {
  readonly route: Route;
  /** Names and values, alternating. */
  readonly headers: readonly string[];
  /** The time limit of a request, or for how long a stream may be idle. */
  readonly limitMs: number;
  readonly signal: AbortSignal | undefined;
  /** Whether the attempt is given up as soon as its member is unresponsive. */
  readonly isRetryable: boolean;
}

class Timeout extends Error {}

/** Each method rejects with a `Failure`, or with the reason of its signal. */
export class Channel implements Attempt {
  waitingSince = Infinity;
  /** Whether the last response had a session header, which etcd never sends. */
  hasSession = false;
  readonly #life: Lifecycle;
  readonly #onWait: (route: Route) => void;
  #link: Link | undefined;
  #timer: NodeJS.Timeout | undefined; // The time limit of the current attempt.
  #isRetryable = false;
  #hasTimedOut = false; // The last attempt got no response in time.

  /** `onWait` is called whenever an attempt begins. */
  constructor(life: Lifecycle, onWait: (route: Route) => void) {
    this.#life = life;
    this.#onWait = onWait;
  }

  async post<R extends Header>(method: Method<R>, body: Json, options: AttemptOptions): Promise<R> {
    const { route, headers, limitMs } = options;
    const chunks: Buffer[] = [];
    const request = { path: `/v3/${method.path}`, headers, body: JSON.stringify(body) };
    const response = await this.#attempt(request, options, limitMs, {
      onHead: () => route.member.recordResponse(now() - this.waitingSince, false),
      onData: (chunk) => chunks.push(chunk),
    });
    this.hasSession = "grpc-metadata-pawl-session" in response.headers;
    return parse(route, response, chunks, (message) => method.decode(message, body));
  }

  /** Calls `receive` for each message of a stream, until the stream fails. */
  async stream<R extends Header>(
    method: Method<R>,
    requests: readonly Json[],
    options: AttemptOptions,
    receive: (message: R) => void,
  ): Promise<never> {
    const { route, headers, limitMs } = options;
    const body = requests.map((request) => JSON.stringify(request)).join("");
    const decode = (line: unknown): R => method.decode(object(line).result, {});
    let response!: IncomingMessage;
    let line: Buffer[] = [];
    await this.#attempt({ path: `/v3/${method.path}`, headers, body }, options, limitMs / 3, {
      onHead: (head) => {
        response = head;
        route.member.recordResponse(now() - this.waitingSince, false);
        this.waitingSince = Infinity;
        this.#setLimit(limitMs);
      },
      onData: (chunk) => {
        this.#setLimit(limitMs);
        for (let end; (end = chunk.indexOf(NEWLINE)) >= 0; chunk = chunk.subarray(end + 1)) {
          receive(parse(route, response, [...line, chunk.subarray(0, end)], decode));
          line = [];
        }
        if (chunk.length > 0) line.push(chunk);
      },
    });
    if (response.statusCode !== 200) parse(route, response, line, decode); // This throws its error.
    throw new Failure(route, Code.UNAVAILABLE, "the server closed the stream");
  }

  /** Sends the cheapest request that a member answers locally. This never rejects. */
  async checkHealth(route: Route, limitMs: number, keepsConnection: boolean): Promise<void> {
    const began = now();
    try {
      this.#setLimit(limitMs);
      const link = this.#reusableLink(route) ?? (await this.#connect(route));
      await link.request(HEALTH_CHECK, {
        onHead: () => route.member.recordResponse(now() - began, true),
        onData: () => undefined,
      });
      if (!keepsConnection) this.close();
    } catch {
      // The caller sees that nothing has arrived from the member.
    }
    this.#clearLimit();
  }

  interrupt(): void {
    if (this.#isRetryable) this.#link?.close(new Timeout("the member is unresponsive"));
  }

  close(): void {
    this.#link?.close();
  }

  async #attempt(
    request: Request,
    { route, signal, isRetryable }: AttemptOptions,
    limitMs: number,
    receiver: Receiver,
  ): Promise<IncomingMessage> {
    signal?.throwIfAborted();
    const abort = (): void => this.close();
    let isSent = false;
    try {
      signal?.addEventListener("abort", abort);
      this.#isRetryable = isRetryable;
      this.#setLimit(limitMs);
      this.waitingSince = now();
      route.member.attempts.add(this);
      this.#onWait(route);
      if (this.#hasTimedOut) await this.#checkOwnConnection(route);
      const link = this.#reusableLink(route) ?? (await this.#connect(route));
      signal?.throwIfAborted();
      isSent = true;
      return await link.request(request, receiver);
    } catch (error) {
      signal?.throwIfAborted();
      if (error instanceof Failure) throw error;
      this.#hasTimedOut = error instanceof Timeout;
      const text = `${isSent ? "the connection failed" : "cannot connect"}: ${messageOf(error)}`;
      throw new Failure(route, Code.UNAVAILABLE, text, isSent ? "" : "not-applied");
    } finally {
      signal?.removeEventListener("abort", abort);
      this.#clearLimit();
      route.member.attempts.delete(this);
    }
  }

  /**
   * Checks the member's health on this channel's connection, before a retry is sent on it. Behind
   * a load balancer, a health check on another connection may reach another member.
   */
  async #checkOwnConnection(route: Route): Promise<void> {
    let isOver = false;
    const giveUp = async (): Promise<void> => {
      await sleep(route.member.healthCheckDelay());
      if (!(await route.member.respondsInTime(() => isOver))) this.interrupt();
    };
    this.#hasTimedOut = false;
    this.#life.spawn("a health check", giveUp());
    try {
      const link = await this.#connect(route);
      await link.request(HEALTH_CHECK, { onHead: () => undefined, onData: () => undefined });
    } finally {
      isOver = true;
    }
  }

  #reusableLink(route: Route): Link | undefined {
    return this.#link?.route === route && this.#link.isReusable ? this.#link : undefined;
  }

  async #connect(route: Route): Promise<Link> {
    this.close();
    if (!this.#life.isRunning) throw this.#life.endError();
    const began = now();
    const link = new Link(route, (message) => this.#life.log("warn", message));
    this.#link = link;
    await link.opened;
    route.member.connectMs ||= now() - began;
    return link;
  }

  #setLimit(ms: number): void {
    clearTimeout(this.#timer);
    // After a blocked event loop, timers run before a response that has long arrived is read.
    const timer = startTimer(ms, () =>
      setImmediate(() => {
        if (this.#timer === timer) this.#link?.close(new Timeout("timed out"));
      }),
    );
    this.#timer = timer;
  }

  #clearLimit(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }
}

/** Returns the message in `chunks`, or throws its error. A malformed one is an unnamed error. */
function parse<R>(
  route: Route,
  response: IncomingMessage,
  chunks: readonly Buffer[],
  decode: (message: unknown) => R,
): R {
  let text = "";
  try {
    text = (chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks)).toString();
    if (response.statusCode === 200) return decode(JSON.parse(text));
  } catch {
    // A stream reports its errors with the status 200.
  }
  const outcome = response.headers["grpc-metadata-pawl-outcome"]?.toString();
  throw parseFailure(route, response.statusCode ?? 0, text, outcome);
}
