// A server for the tests of an application.

import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { clearTimeout } from "node:timers";
import { connect, type Client } from "./client.ts";
import type { ConnectOptions } from "./settings.ts";
import { startTimer } from "./waiting.ts";

const START_MS = 60_000;

/**
 * Starts an empty single-member pawld, on a free port and in a temporary directory. The program is
 * $PAWLD, or else pawld from $PATH, and `flags` are its additional arguments. If the server does not
 * start, this rejects with an error that contains its log.
 */
export async function startServer(...flags: string[]): Promise<TestServer> {
  for (;;) {
    const listener = createServer().listen(0, "127.0.0.1");
    await once(listener, "listening");
    const address = `127.0.0.1:${(listener.address() as AddressInfo).port}`;
    await listener[Symbol.asyncDispose]();
    const server = new TestServer(`http://${address}`, flags);
    try {
      await server.ready();
      return server;
    } catch (error) {
      await server.close();
      const isPortTaken = server.log.includes(address) && server.log.includes("in use");
      if (!isPortTaken) throw error;
    }
  }
}

/** A running pawld. `await using` or `close()` stops it, and so does `process.exit()`. */
class TestServer implements AsyncDisposable {
  /** The URL for `connect()` or PAWLCTL_ENDPOINTS. */
  readonly endpoint: string;
  /** The server's process, for tests that send it signals. */
  readonly process: ChildProcess;
  readonly #directory = mkdtempSync(join(tmpdir(), "pawl-"));
  readonly #exited: Promise<unknown>;
  #log = "";

  constructor(endpoint: string, flags: readonly string[]) {
    const own = [
      `--data-dir=${this.#directory}/data`,
      `--listen-client-urls=${endpoint}`,
      "--listen-peer-urls=http://127.0.0.1:0",
    ];
    const variables = Object.entries(process.env).filter(([name]) => !/^(PAWL|ETCD)_/.test(name));
    this.endpoint = endpoint;
    this.process = spawn(process.env.PAWLD || "pawld", [...own, ...flags], {
      env: Object.fromEntries(variables),
      stdio: ["ignore", "ignore", "pipe"],
    });
    this.process.stderr?.setEncoding("utf8").on("data", (text: string) => (this.#log += text));
    this.process.on("error", (error) => {
      this.#log += `${error.message}: add pawld to PATH, or set PAWLD to its path\n`;
    });
    this.#exited = new Promise((resolve) => this.process.on("close", resolve));
    process.on("exit", this.#destroy);
  }

  /** What the server has logged so far. */
  get log(): string {
    return this.#log;
  }

  /** Returns a new client for this server, without the files and the user of the environment. */
  connect(options: ConnectOptions = {}): Promise<Client> {
    return connect({ endpoints: this.endpoint, ca: "", cert: "", key: "", user: "", ...options });
  }

  /** Stops the server, and deletes its data. */
  async close(): Promise<void> {
    this.process.kill("SIGKILL");
    await this.#exited;
    process.off("exit", this.#destroy);
    this.#destroy();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** @internal */
  async ready(): Promise<void> {
    const timer = startTimer(START_MS, () => this.process.kill("SIGKILL"));
    // Only the log can show that the port belongs to this process, and not to another one.
    const isReady = (): boolean => this.#log.includes("ready to serve client requests");
    await new Promise<unknown>((resolve) => {
      this.process.stderr?.on("data", () => isReady() && resolve(undefined));
      void this.#exited.then(resolve);
    });
    clearTimeout(timer);
    if (!isReady()) throw new Error(`pawld did not start. Its log:\n${this.#log}`);
    await using client = await this.connect({ timeoutMs: START_MS });
    await client.get("ready");
  }

  readonly #destroy = (): void => {
    if (this.process.pid) this.process.kill("SIGKILL");
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 });
  };
}

export type { TestServer };
