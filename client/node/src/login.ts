// The authentication token that all attempts of a client share.

import { now } from "./clock.ts";
import { BAD_LOGIN, Failure } from "./failure.ts";
import { nextTurn } from "./waiting.ts";

// These are the bounds of the pause after a rejected password.
const PAUSE_MIN_MS = 250;
const PAUSE_MAX_MS = 10_000;

export class Login {
  /** This is undefined if a login is needed, and empty if there is no user or authentication. */
  token: string | undefined;
  readonly #hasUser: boolean;
  #denial: Failure | undefined; // The rejection of the password, until a login works again.
  #deniedSince = 0;
  #nextLoginAt = 0;

  constructor(hasUser: boolean) {
    this.#hasUser = hasUser;
    this.token = hasUser ? undefined : "";
  }

  /** Discards a token that a member has rejected. Returns whether a new login can help. */
  discard(token: string | undefined): boolean {
    if (!this.#hasUser || token === undefined) return false;
    if (this.token === token) this.token = undefined;
    return true;
  }

  /** Logs in. A login is costly for a member, so a rejection also answers the next attempts. */
  async renew(authenticate: () => Promise<{ token: string }>): Promise<string> {
    if (this.#denial && now() < this.#nextLoginAt) {
      const { origin, code, text, outcome, errorName } = this.#denial;
      await nextTurn(); // A caller that retries at once must not block the event loop.
      throw new Failure(origin, code, text, outcome, errorName);
    }
    this.#nextLoginAt = Infinity; // After a rejection, only one login is sent at a time.
    let pause = 0;
    try {
      this.token = (await authenticate()).token;
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      if (BAD_LOGIN.includes(error.errorName)) {
        if (!this.#denial) this.#deniedSince = now();
        this.#denial = error;
        pause = Math.min(Math.max(now() - this.#deniedSince, PAUSE_MIN_MS), PAUSE_MAX_MS);
      }
      if (error.errorName !== "AUTH_NOT_ENABLED") throw error;
      this.token = "";
    } finally {
      this.#nextLoginAt = now() + pause;
    }
    this.#denial = undefined;
    return this.token;
  }
}
