// A stream that its owner opens again and again, on a channel of its own.

import type { Channel } from "./channel.ts";
import { now } from "./clock.ts";
import type { Connection } from "./connection.ts";
import { Denied, PawlError, Unsupported } from "./errors.ts";
import { isTransient } from "./failure.ts";
import type { Header, Json, Method } from "./messages.ts";

export class Stream<R extends Header> {
  readonly #connection: Connection;
  readonly #method: Method<R>;
  readonly #receive: (message: R) => void;
  readonly #channel: Channel;
  #aliveAt = 0; // When the last message arrived.
  #failures = 0; // The number of failures since then.

  constructor(connection: Connection, method: Method<R>, receive: (message: R) => void) {
    this.#connection = connection;
    this.#method = method;
    this.#receive = receive;
    this.#channel = connection.router.newChannel();
  }

  /** Delivers messages until the stream fails or is aborted. Returns the error if it is permanent. */
  async run(
    requests: readonly Json[],
    heartbeatMs = Infinity,
    signal?: AbortSignal,
  ): Promise<PawlError | undefined> {
    const connection = this.#connection;
    const { path } = this.#method;
    const limitMs = connection.idleTimeoutMs;
    const progress = ["pawl-progress-ms", String(Math.floor(Math.min(limitMs / 3, heartbeatMs)))];
    const open = (token: string): Promise<never> => {
      const { route } = connection.router;
      const headers = connection.headers(token, progress);
      const options = { route, headers, limitMs, signal, isRetryable: true };
      return this.#channel.stream(this.#method, requests, options, (message) => {
        connection.accept(route, message);
        this.#failures = 0;
        this.#aliveAt = now();
        this.#receive(message);
      });
    };
    if (this.#failures === 0) this.#aliveAt = now();
    try {
      return await connection.once(
        { channel: this.#channel, deadline: Infinity, signal },
        path,
        open,
      );
    } catch (error) {
      if (signal?.aborted) return undefined;
      if (!(error instanceof PawlError)) throw error;
      this.#failures++;
      connection.warn(`stream ${path} was interrupted`, error, this.#aliveAt);
      const isRejection = error instanceof Denied || error instanceof Unsupported;
      return isRejection && !isTransient(error) ? error : undefined;
    }
  }

  backOff(): Promise<void> {
    return this.#connection.backOff(this.#failures);
  }
}
