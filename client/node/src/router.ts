// The choice of a member: see "Failover" in docs/internals/lock-protocol.md.

import { Channel } from "./channel.ts";
import { now } from "./clock.ts";
import type { Lifecycle } from "./lifecycle.ts";
import { Member, Route } from "./member.ts";
import type { Endpoint } from "./settings.ts";

// A health check stays open for this many timeouts, since a late response counts too.
const HEALTH_CHECK_TIMEOUTS = 8;

/** All attempts use one route. It changes after a failure, or if its member is unresponsive. */
export class Router {
  route: Route;
  readonly #life: Lifecycle;
  readonly #members: readonly Member[];
  readonly #channels: Channel[] = [];
  readonly #healthChannels = new Map<Member, Channel>();
  readonly #checked = new Set<Member>(); // A health check is in flight for these members.
  readonly #watched = new Set<Member>(); // `#watch()` runs for these members.

  constructor(life: Lifecycle, endpoints: readonly Endpoint[]) {
    this.#life = life;
    this.#members = endpoints.map((endpoint) => new Member(endpoint));
    this.route = new Route(this.#members, 0);
    life.onEnd.add(() => {
      if (!life.isRunning) for (const channel of this.#channels) channel.close();
    });
  }

  /** Returns a channel whose attempts are watched, and that is closed when the client halts. */
  newChannel(): Channel {
    const channel = new Channel(this.#life, (route) => {
      if (!this.#watched.has(route.member)) this.#life.spawn("a health check", this.#watch(route));
    });
    this.#channels.push(channel);
    return channel;
  }

  /** Leaves the route with this number, unless another attempt has already done so. */
  failOver({ number }: { readonly number: number }): void {
    const failed = this.route;
    if (failed.number !== number) return;
    const routes = this.#members.map((_, i) => new Route(this.#members, number + 1 + i));
    const rank = ({ member }: Route): number =>
      2 * Number(member.isUnresponsive) + Number(this.#checked.has(member));
    this.route = routes.reduce((best, route) => (rank(route) < rank(best) ? route : best));
    if (!this.#life.isReferenced) return;
    for (const other of routes) {
      // Other machines may have failed too. They are checked now, so their timeouts do not add up.
      const mayBeDeadToo = failed.member.isUnresponsive && other !== this.route;
      if (other.member.isUnresponsive || mayBeDeadToo) this.#checkHealth(other, false);
    }
  }

  /** Checks the health of a member whenever it is quiet, for as long as attempts wait for it. */
  async #watch(route: Route): Promise<void> {
    const { member } = route;
    this.#watched.add(member);
    while (this.#life.isRunning && member.waitingSince() < Infinity) {
      const delay = member.healthCheckDelay();
      const untilCheck = member.nextHealthCheck() - now();
      if (untilCheck > 0) {
        await this.#life.sleep(Math.min(untilCheck, delay)); // A prompt response brings it forward.
        continue;
      }
      // The client may have returned to this member by a newer route.
      if (this.route.member === member) route = this.route;
      const began = now();
      this.#checkHealth(route, true);
      if (await member.respondsInTime(() => member.heardAt >= began)) continue;
      member.isUnresponsive = true;
      if (this.route.member === member) this.failOver(this.route);
      for (const attempt of member.attempts) attempt.interrupt();
      await this.#life.sleep(delay); // A write without a sequence number may still be pending.
    }
    this.#watched.delete(member);
  }

  #checkHealth(route: Route, keepsConnection: boolean): void {
    const { member } = route;
    if (this.#checked.has(member)) return;
    this.#checked.add(member);
    // A socket keeps the process alive while it connects. So if nothing else of the client does,
    // health checks must not overlap.
    const timeouts = this.#life.isReferenced ? HEALTH_CHECK_TIMEOUTS : 1;
    void this.#healthChannels
      .getOrInsertComputed(member, () => this.newChannel())
      .checkHealth(route, timeouts * member.healthCheckTimeout(), keepsConnection)
      .then(() => this.#checked.delete(member));
  }
}
