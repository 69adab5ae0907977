// A granted lock: see "Detect a lost lock" in docs/internals/lock-protocol.md.
//
//     held ---stop()---> stopping        Both are renewed. From either one:
//                                            --a sign of a loss--> lost --release()--> released
//                                            --release()-----------------------------> released
//
// The program sees only "held" as held, so it never sees a lock come back.

import type { Engine } from "./engine.ts";
import { Fenced, LockLost } from "./errors.ts";
import type { Ticket } from "./subscription.ts";
import { quote } from "./values.ts";
import type { Fence } from "./writer.ts";

type State = "held" | "stopping" | "lost" | "released";

export class Hold implements Fence {
  readonly name: string;
  readonly key: string;
  readonly token: bigint;
  readonly holderToken: bigint;
  readonly #engine: Engine;
  readonly #ticket: Ticket;
  readonly #hasDelay: boolean;
  #state: State = "held";
  #reason: unknown; // Why the state is no longer "held", unless that is a release.
  #controller: AbortController | undefined;
  #revocation: Promise<void> | undefined;

  constructor(engine: Engine, name: string, ticket: Ticket, hasDelay: boolean) {
    this.name = name;
    this.key = ticket.key;
    this.token = ticket.token;
    this.holderToken = ticket.holderToken;
    this.#engine = engine;
    this.#ticket = ticket;
    this.#hasDelay = hasDelay;
    ticket.lease.notify = this.#refresh;
    engine.life.onEnd.add(this.#refresh);
    engine.life.ref();
    engine.addHold(this);
  }

  get isHeld(): boolean {
    this.#refresh();
    return this.#state === "held";
  }

  get loss(): LockLost | undefined {
    this.#refresh();
    return this.#reason instanceof LockLost ? this.#reason : undefined;
  }

  get signal(): AbortSignal {
    this.#refresh();
    if (!this.#controller) {
      this.#controller = new AbortController();
      if (this.#state === "held") refreshOnRead(this.#controller.signal, this.#refresh);
      else this.#abort();
    }
    return this.#controller.signal;
  }

  checkHeld(): void {
    if (!this.isHeld)
      throw new Fenced(this.loss?.message ?? `lock ${quote(this.name)} is not held`);
  }

  /** Asks the holder to stop, but keeps renewing the lease, so that no other client gets the lock. */
  stop(reason: unknown): void {
    if (this.#state === "held") this.#enter("stopping", reason);
  }

  lose(why: string): void {
    if (this.#isRenewed) this.#enter("lost", this.#lossFor(why));
  }

  async release(): Promise<void> {
    const { subscription, leases } = this.#engine;
    this.#refresh();
    if (this.#isRenewed) {
      this.#revocation = subscription.revoke(this.#ticket);
    } else if (this.#state === "lost" && !this.#hasDelay) {
      // The cluster may be unreachable, so the program does not wait. With a lock-delay, the lease
      // is left to expire, because the delay exists for this case.
      void subscription.revoke(this.#ticket);
    }
    this.#enter("released", undefined);
    await leases.waitFor(this.#revocation);
  }

  get #isRenewed(): boolean {
    return this.#state === "held" || this.#state === "stopping";
  }

  /** Looks at the clock itself, because timers are late after a blocked event loop or a suspend. */
  readonly #refresh = (): void => {
    if (!this.#isRenewed) return;
    const { life, connection } = this.#engine;
    const { lease } = this.#ticket;
    if (lease.timeLeft() <= 0) {
      this.lose(`the lease could not be renewed within its TTL (${lease.ttlMs} ms)`);
    } else if (lease.end) {
      this.lose(lease.end);
    } else if (life.failure) {
      this.lose(life.failure.message);
    } else if (lease.confirmationLeft() <= 0) {
      const ms = lease.ttlMs + connection.idleTimeoutMs;
      this.lose(`timed out confirming that the lock key still exists (after ${ms} ms)`);
    } else if (!life.isOpen && this.#state === "held") {
      this.stop(this.#lossFor("the client is closed"));
    }
  };

  #lossFor(why: string): LockLost {
    return new LockLost(`lock ${quote(this.name)} was lost: ${why}`);
  }

  #enter(state: State, reason: unknown): void {
    const { life, subscription } = this.#engine;
    const wasHeld = this.#state === "held";
    this.#state = state;
    if (!this.#isRenewed) {
      subscription.abandon(this.#ticket);
      life.onEnd.delete(this.#refresh);
      this.#engine.removeHold(this);
    }
    if (!wasHeld) return;
    this.#reason = reason;
    life.unref();
    this.#abort(); // This comes last, because it runs the program's listeners.
  }

  #abort(): void {
    this.#controller?.abort(this.#reason ?? new Fenced(`lock ${quote(this.name)} was released`));
  }
}

/** Makes a signal exact for code that keeps it in a variable, and polls it without yielding. */
function refreshOnRead(signal: AbortSignal, refresh: () => void): void {
  for (const name of ["aborted", "reason"] as const) {
    const get = (): unknown => {
      refresh();
      return Reflect.get(AbortSignal.prototype, name, signal);
    };
    Object.defineProperty(signal, name, { get });
  }
  Object.defineProperty(signal, "throwIfAborted", {
    value: (): void => {
      if (signal.aborted) throw signal.reason;
    },
  });
}
