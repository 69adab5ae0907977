// One stream reports on all lock keys of a client: see "Subscribe" in docs/internals/lock-protocol.md.

import { now } from "./clock.ts";
import type { Connection } from "./connection.ts";
import type { PawlError } from "./errors.ts";
import type { Leases } from "./leases.ts";
import { SUBSCRIBE, type ACQUIRE, type ResponseOf } from "./messages.ts";
import type { Lease } from "./renewer.ts";
import { Stream } from "./stream.ts";

type Message = ResponseOf<typeof SUBSCRIBE>;

const UNLISTED = "the lock key was deleted while the lock event stream was disconnected";

/** A lease, and what is known about its key in the queue of a lock. */
export class Ticket {
  readonly lease: Lease;
  key = "";
  /** This is 0 until Acquire has returned the key. */
  token = 0n;
  /** This is 0 until the lock is granted. */
  holderToken = 0n;
  /** When Acquire last returned the key. */
  acquiredAt = Infinity;
  /** The reports of the current stream, by token. */
  readonly reports = new Map<bigint, Message["reports"][number]>();
  /** Why no reports can arrive. */
  error: PawlError | undefined;

  constructor(lease: Lease) {
    this.lease = lease;
  }
}

export class Subscription {
  readonly #connection: Connection;
  readonly #leases: Leases;
  readonly #tickets = new Map<bigint, Ticket>(); // They are indexed by lease ID.
  #isStarted = false;
  #listed = 0n; // The revision of the current stream's initial list, or 0 until that is complete.
  #reportedAt = -Infinity; // When a stream with a complete list last sent a message.

  constructor(connection: Connection, leases: Leases) {
    this.#connection = connection;
    this.#leases = leases;
  }

  /** Begins to store the reports for a lease, which may arrive before the response to Acquire. */
  add(lease: Lease): Ticket {
    const ticket = new Ticket(lease);
    const lifetime = lease.ttlMs + this.#connection.idleTimeoutMs;
    lease.confirmationLeft = () => Math.max(ticket.acquiredAt, this.#reportedAt) + lifetime - now();
    this.#tickets.set(lease.id, ticket);
    return ticket;
  }

  /** Keeps a ticket up to date with the key that Acquire has returned. */
  track(ticket: Ticket, response: ResponseOf<typeof ACQUIRE>): void {
    if (!this.#isStarted) this.#connection.life.spawn("the lock event stream", this.#run());
    ticket.key = response.key;
    ticket.token = response.token;
    ticket.holderToken ||= response.holderToken;
    ticket.acquiredAt = now();
    ticket.error = undefined;
    this.#evaluate(ticket);
  }

  /** Stops following and renewing a ticket, and leaves its lease to expire. */
  abandon({ lease }: Ticket): void {
    this.#tickets.delete(lease.id);
    this.#leases.forget(lease);
  }

  /** Removes a ticket's key from its queue. The promise never rejects. */
  revoke(ticket: Ticket): Promise<void> {
    this.abandon(ticket);
    return this.#leases.revoke(ticket.lease);
  }

  async #run(): Promise<void> {
    this.#isStarted = true;
    const stream = new Stream(this.#connection, SUBSCRIBE, (message) => this.#receive(message));
    while (this.#connection.life.isRunning) {
      const error = await stream.run([{ block: String(this.#leases.block) }]);
      this.#listed = 0n;
      for (const ticket of this.#tickets.values()) {
        ticket.reports.clear();
        ticket.error = error;
        if (error) ticket.lease.notify();
      }
      await stream.backOff();
    }
  }

  #receive({ reports, listedRevision }: Message): void {
    const reported = [];
    for (const report of reports) {
      const ticket = this.#tickets.get(report.lease);
      ticket?.reports.set(report.token, report);
      if (ticket) reported.push(ticket);
    }
    this.#listed ||= listedRevision;
    if (this.#listed) this.#reportedAt = now();
    for (const ticket of listedRevision ? this.#tickets.values() : reported) this.#evaluate(ticket);
  }

  #evaluate(ticket: Ticket): void {
    const { lease, token } = ticket;
    const report = ticket.reports.get(token);
    if (report?.ended) lease.end = report.reason || "the lock key was deleted";
    else if (report) ticket.holderToken ||= report.holderToken;
    else if (token > 0n && token <= this.#listed) lease.end = UNLISTED;
    lease.notify();
  }
}
