// What most tests need: a server, and a client behind a proxy that the test can take over.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import * as http from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import type { ConnectOptions } from "../src/index.ts";
import { startServer } from "../src/testing.ts";

export const run = promisify(execFile);
export const LONG = { ttlMs: 600_000 };
/** A client with this timeout is never saved by it. */
export const PATIENT = { timeoutMs: 600_000 };

for (const name of Object.keys(process.env)) {
  if (/^(PAWL|ETCD)CTL_/.test(name)) Reflect.deleteProperty(process.env, name);
}

export async function until(condition: () => unknown): Promise<void> {
  const deadline = Date.now() + Number(process.env.WAIT_TIMEOUT_S ?? 60) * 1000;
  while (!(await condition())) {
    assert.ok(Date.now() < deadline, `this did not become true: ${condition.toString()}`);
    await sleep(5);
  }
}

/** Returns whether a promise is still pending, after the client has had time to react. */
export async function staysPending(promise: Promise<unknown>): Promise<boolean> {
  const settled = Promise.allSettled([promise]).then(() => false);
  return Promise.race([settled, sleep(200, true)]);
}

/** Moves the client's clock without running a timer, as a blocked event loop does. */
export function skipTime(ms: number): void {
  const uptime = process.uptime.bind(process);
  process.uptime = () => uptime() + ms / 1000;
}

export function temporaryDirectory(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), "pawl-node-"));
  t.after(() => rmSync(directory, { recursive: true, maxRetries: 5 }));
  return directory;
}

export function base64(data: string): string {
  return Buffer.from(data).toString("base64");
}

/** One request to the proxy. Its name is the last word of its path. */
export class Exchange {
  readonly name: string;
  readonly request: http.IncomingMessage;
  readonly body: string;
  readonly response: http.ServerResponse;
  readonly #target: string;

  constructor(
    request: http.IncomingMessage,
    body: string,
    response: http.ServerResponse,
    target: string,
  ) {
    this.name = request.url!.split("/").at(-1)!;
    this.request = request;
    this.body = body;
    this.response = response;
    this.#target = target;
  }

  get fields(): Record<string, string> {
    return JSON.parse(this.body) as Record<string, string>;
  }

  /** Passes the request on. With `dropsResponse`, the client's connection then breaks. */
  forward(dropsResponse = false): void {
    const { method, headers, url } = this.request;
    const upstream = http.request(
      this.#target + url!,
      { method, headers, agent: false },
      (reply) => {
        reply.on("error", () => this.response.destroy());
        if (dropsResponse) this.response.destroy();
        else reply.pipe(this.response.writeHead(reply.statusCode!, reply.headers));
      },
    );
    upstream.on("error", () => this.response.destroy()).end(this.body);
    this.response.on("close", () => upstream.destroy());
  }

  answer(fields: object): void {
    this.response.end(JSON.stringify({ header: { revision: "1" }, ...fields }));
  }

  fail(code: number, name: string, outcome = "not-applied", retry = false): void {
    this.response.writeHead(400, { "grpc-metadata-pawl-outcome": outcome });
    this.response.end(JSON.stringify({ code, message: name.toLowerCase(), name, retry }));
  }

  /** Sends one message of a stream. */
  send(fields: object, revision = 1n): void {
    const result = { header: { revision: String(revision) }, ...fields };
    this.response.write(`${JSON.stringify({ result })}\n`);
  }
}

export class Proxy {
  readonly seen: Exchange[] = [];
  readonly server: http.Server;
  target: string;
  readonly #held = new Map<string, Exchange[]>();

  constructor(target: string) {
    this.target = target;
    this.server = http.createServer((request, response) => {
      const receive = (body: string): void => {
        const exchange = new Exchange(request, body, response, this.target);
        this.seen.push(exchange);
        const queue = this.#held.get(exchange.name);
        if (queue) queue.push(exchange);
        else exchange.forward();
      };
      text(request).then(receive, () => undefined);
    });
  }

  /** Keeps the next requests with these names for `next()`. */
  hold(...names: string[]): void {
    for (const name of names) this.#held.set(name, []);
  }

  /** Forwards such requests again, including those that are waiting. */
  pass(name: string): void {
    for (const exchange of this.#held.get(name) ?? []) exchange.forward();
    this.#held.delete(name);
  }

  async next(name: string): Promise<Exchange> {
    await until(() => this.#held.get(name)?.length);
    return this.#held.get(name)!.shift()!;
  }

  last(name: string): Exchange {
    return this.seen.findLast((exchange) => exchange.name === name)!;
  }

  count(name: string): number {
    return this.seen.filter((exchange) => exchange.name === name).length;
  }
}

/** `client` connects through the proxy, and logs to `logs`. `other` connects directly. */
export async function setUp(t: TestContext, options: ConnectOptions = {}) {
  const server = await startServer("--bcrypt-cost=4");
  const proxy = new Proxy(server.endpoint);
  await once(proxy.server.listen(0, "127.0.0.1"), "listening");
  const endpoints = `127.0.0.1:${(proxy.server.address() as AddressInfo).port}`;
  const logs: string[] = [];
  const logger = { warn: logs.push.bind(logs), error: logs.push.bind(logs) };
  const client = await server.connect({ endpoints, logger, timeoutMs: 30_000, ...options });
  const other = await server.connect({ timeoutMs: 30_000 });
  const ctl = (line: string) =>
    run(process.env.PAWLCTL!, [`--endpoints=${server.endpoint}`, ...line.split(" ")]);
  t.after(async () => {
    await Promise.all([client.close(), other.close()]);
    proxy.server.close().closeAllConnections();
    await server.close();
  });
  return { server, proxy, client, other, logs, ctl };
}
