// The parts of a client, and its end. Only the program releases a lock, so they outlive `close()`.

import { Caller } from "./caller.ts";
import { Connection } from "./connection.ts";
import { Leases } from "./leases.ts";
import type { Lifecycle } from "./lifecycle.ts";
import { Renewer } from "./renewer.ts";
import type { Settings } from "./settings.ts";
import { Subscription } from "./subscription.ts";
import { quote } from "./values.ts";
import { Condition, waitAtMost } from "./waiting.ts";
import { Watches } from "./watches.ts";

export class Engine {
  readonly connection: Connection;
  readonly life: Lifecycle;
  readonly caller: Caller;
  readonly leases: Leases;
  readonly subscription: Subscription;
  readonly watches: Watches;
  readonly #holds = new Set<{ readonly name: string }>(); // They are neither released nor lost.
  readonly #noHolds = new Condition();
  #closed: Promise<void> | undefined;

  constructor(settings: Settings) {
    const connection = new Connection(settings);
    const renewer = new Renewer(connection);
    this.connection = connection;
    this.life = connection.life;
    this.caller = new Caller(connection, renewer);
    this.leases = new Leases(connection, this.caller, renewer);
    this.subscription = new Subscription(connection, this.leases);
    this.watches = new Watches(connection);
  }

  addHold(hold: { readonly name: string }): void {
    this.#holds.add(hold);
  }

  removeHold(hold: { readonly name: string }): void {
    this.#holds.delete(hold);
    if (this.#holds.size === 0) this.#noHolds.notifyAll();
  }

  close(): Promise<void> {
    this.life.close();
    this.#closed ??= this.life.awaiting(this.#finish());
    return this.#closed;
  }

  async #finish(): Promise<void> {
    const { timeoutMs } = this.connection;
    const hasNoHolds = (): boolean => this.#holds.size === 0;
    await this.#noHolds.until(hasNoHolds, timeoutMs);
    if (hasNoHolds()) return this.#halt();
    this.life.log(
      "error",
      `locks are still held ${timeoutMs} ms after close(), and are renewed until the program ` +
        `releases them or exits: ${Array.from(this.#holds, ({ name }) => quote(name)).join(", ")}`,
    );
    this.life.spawn(
      "closing",
      this.#noHolds.until(hasNoHolds).then(() => this.#halt()),
    );
    await this.leases.finishRevocations();
  }

  async #halt(): Promise<void> {
    await this.leases.finishRevocations();
    // No other client is waiting for the session's lease, so this wait is brief.
    const session = this.caller.endSession();
    if (session) await waitAtMost(this.connection.timeoutMs / 5, this.leases.revoke(session));
    this.life.halt();
  }
}
