"""Member selection: see "Failover" in docs/internals/lock-protocol.md."""

import asyncio
import math
from contextlib import suppress
from typing import TYPE_CHECKING

from ._base import log, now
from ._http import Failure, Member, Route

if TYPE_CHECKING:
    from ._connection import Connection

# A health check stays open for this many timeouts, since a late response counts too.
_HEALTH_CHECK_TIMEOUTS = 8


class Members:
    """All attempts use one route. It changes after a failure, or if its member is unresponsive."""

    def __init__(self, connection: Connection, urls: list[str]) -> None:
        self._connection = connection
        self._members = [Member(url, self._watch) for url in urls]
        self._channels = {member: connection.new_channel() for member in self._members}
        self._health_checks: dict[Member, asyncio.Task[None]] = {}  # The health checks in flight.
        self._watched: set[Member] = set()
        self.route = Route(self._members, 0)

    def fail_over(self, route: Route) -> None:
        """Fail over to the next member. An unresponsive one is skipped until it responds again."""
        if self.route is not route:  # Another call has already failed over.
            return
        numbers = range(route.number + 1, route.number + 1 + len(self._members))
        routes = [Route(self._members, number) for number in numbers]
        self.route = min(routes, key=self._failover_rank)
        for other in routes:
            # Other machines may have failed too. Check them now, so that their timeouts do not add
            # up.
            may_be_dead_too = route.member.is_unresponsive and other is not self.route
            if other.member.is_unresponsive or may_be_dead_too:
                self._start_health_check(other, keeps_connection=False)

    def _failover_rank(self, route: Route) -> tuple[bool, bool]:
        """Return a sort key that puts members with a pending check late, unresponsive ones last."""
        return route.member.is_unresponsive, route.member in self._health_checks

    def _watch(self, route: Route) -> None:
        if route.member not in self._watched:
            self._watched.add(route.member)
            self._connection.start_loop("health check", lambda: self._check_while_waiting(route))

    async def _check_while_waiting(self, route: Route) -> None:
        member = route.member
        while member.waiting_since() < math.inf:
            delay = member.health_check_delay()
            quiet_since = max(member.waiting_since(), member.heard_at)
            until_health_check = quiet_since + delay * 2**member.n_health_checks - now()
            if until_health_check > 0:
                # A prompt response resets the health check backoff.
                await asyncio.sleep(min(until_health_check, delay))
                continue
            if self.route.member is member:
                # The client may have returned to this member by a newer route.
                route = self.route
            if await self._responds(route):
                continue
            log.debug("%s is unresponsive", member.url)
            member.is_unresponsive = True
            if self.route.member is member:
                self.fail_over(self.route)
            member.interrupt()
            await asyncio.sleep(delay)  # A write without a sequence number may still be pending.
        self._watched.remove(member)

    async def _responds(self, route: Route) -> bool:
        """Send a health check, and return whether anything arrives within its timeout."""
        began = now()
        self._start_health_check(route, keeps_connection=True)
        return await route.member.responds_in_time(lambda: route.member.heard_at >= began)

    def _start_health_check(self, route: Route, *, keeps_connection: bool) -> None:
        member, limit = route.member, _HEALTH_CHECK_TIMEOUTS * route.member.health_check_timeout()

        async def run() -> None:
            with suppress(Failure):
                await self._channels[member].check_health(route, limit, keeps_connection)

        if member not in self._health_checks:
            self._health_checks[member] = self._connection.spawn(run())
            self._health_checks[member].add_done_callback(lambda _: self._health_checks.pop(member))
