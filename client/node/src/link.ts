// One HTTP/1.1 connection, with one request at a time.
//
// The socket is handed to each request directly. No agent is involved, so neither the global agent
// nor a proxy variable can redirect a request.

import type { IncomingMessage } from "node:http";
import { connect, type Socket } from "node:net";
import { clearInterval, setInterval } from "node:timers";
import { now } from "./clock.ts";
import type { Route } from "./member.ts";

// An import would evaluate every export, and one of them loads all of fetch().
const { ClientRequest } = process.getBuiltinModule("node:http");

const IDLE_MAX_MS = 15_000; // An idle connection is closed after this time, before a NAT drops it.
const SMALL_BODY = 2 ** 14; // A server that rejects a larger body may not read the rest of it.

export interface Request {
  readonly path: string;
  /** Names and values, alternating. */
  readonly headers: readonly string[];
  /** A request without a body is a GET. */
  readonly body?: string;
}

/** If one of these functions throws, the request fails with that error. */
export interface Receiver {
  onHead(response: IncomingMessage): void;
  onData(chunk: Buffer): void;
}

export class Link {
  readonly route: Route;
  /** Resolves once requests may be sent. */
  readonly opened: Promise<void>;
  readonly #socket: Socket;
  readonly #idleTimer: NodeJS.Timeout;
  #reject: ((error: unknown) => void) | undefined; // This is set while connecting or requesting.
  #error: unknown; // Why the connection was closed, if it was.
  #idleSince = now();

  constructor(route: Route, warn: (message: string) => void) {
    const { host, tls } = route.member.endpoint;
    const socket = dial(route, warn);
    this.route = route;
    this.#socket = socket;
    this.#idleTimer = setInterval(() => {
      if (!this.#reject && !this.isReusable) this.close();
    }, IDLE_MAX_MS).unref();
    socket.on("error", (error) => this.close(error));
    this.opened = new Promise((resolve, reject) => {
      this.#reject = reject;
      const onEnd = (): void => this.close();
      socket.once("close", onEnd);
      socket.once(tls ? "secureConnect" : "connect", () => {
        this.#guard(() => tls?.verify(socket, host));
        socket.off("close", onEnd).setNoDelay().unref();
        // A proxy may send the status 408 before it closes an idle connection.
        socket.on("data", () => (this.#reject ? route.member.recordArrival() : this.close()));
        this.#becomeIdle();
        resolve();
      });
    });
  }

  get isReusable(): boolean {
    // The idle timer is late if the event loop has not been running.
    const isFresh = now() < this.#idleSince + IDLE_MAX_MS;
    return isFresh && this.#socket.writable && !this.#socket.readableEnded;
  }

  /** Sends a request, and resolves at the end of its response. A failure closes the connection. */
  request({ path, headers, body }: Request, receiver: Receiver): Promise<IncomingMessage> {
    return new Promise((resolve, reject) => {
      if (this.#socket.destroyed) this.close();
      if (this.#error !== undefined) throw this.#error as Error;
      const size = body === undefined ? 0 : Buffer.byteLength(body);
      const fields = ["Host", this.route.member.endpoint.hostHeader, "Connection", "keep-alive"];
      fields.push("User-Agent", "pawl-node", "Pawl-Client", "pawl-node", ...headers);
      if (size) fields.push("Content-Type", "application/json", "Content-Length", String(size));
      const method = body === undefined ? "GET" : "POST";
      const createConnection = (): Socket => this.#socket;
      const request = new ClientRequest({ method, path, headers: fields, createConnection });
      request.shouldKeepAlive = true; // Without an agent, Node.js would close the connection.
      const fail = (error: Error): void => this.close(error);
      this.#reject = reject;
      request.on("error", fail);
      // Without a listener, this status would end the request with neither a response nor an error.
      request.on("upgrade", () => fail(new Error("the server has switched protocols")));
      request.on("response", (response) => {
        response.on("error", fail);
        response.on("data", (chunk: Buffer) => this.#guard(() => receiver.onData(chunk)));
        response.on("end", () => {
          this.#becomeIdle();
          const isEarly = response.statusCode !== 200 && size > SMALL_BODY;
          if (isEarly || !request.writableFinished) this.close();
          resolve(response);
        });
        this.#guard(() => receiver.onHead(response));
      });
      request.end(body);
    });
  }

  /** Closes the connection, and rejects what is pending with `error`. */
  close(error: unknown = new Error("the connection was closed")): void {
    this.#error ??= error;
    clearInterval(this.#idleTimer);
    this.#socket.destroy();
    this.#reject?.(this.#error);
  }

  #becomeIdle(): void {
    this.#reject = undefined;
    this.#idleSince = now();
  }

  /** Runs a step in an event handler, where an exception would end the process. */
  #guard(step: () => void): void {
    try {
      if (this.#error === undefined) step();
    } catch (error) {
      this.close(error);
    }
  }
}

function dial(route: Route, warn: (message: string) => void): Socket {
  const { host, port, tls } = route.member.endpoint;
  if (port === 0) return connect({ path: host });
  const options = {
    host,
    port,
    lookup: route.lookup,
    autoSelectFamily: true,
    // Node.js gives up an address when it tries the next one, so a distant host needs more time.
    autoSelectFamilyAttemptTimeout: Math.ceil(route.member.healthCheckTimeout()),
  };
  return tls ? tls.connect(options, warn) : connect(options);
}
