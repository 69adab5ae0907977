"""Lease management: one loop renews all leases, and one stream reports on their lock keys."""

import asyncio
import itertools
import math
import random
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from ._base import now
from ._errors import NotApplied, PawlError
from ._http import name_of
from ._messages import GRANT, RENEW, SUBSCRIBE, Acquisition, Renewal, Report, Reports

if TYPE_CHECKING:
    from ._connection import Connection, Loop

ENDED = "the lease expired or was revoked"
_UNLISTED = "the lock key was deleted while the lock event stream was disconnected"
_TTL_MAX = 9_000_000_000  # The longest lease that a member grants, in seconds.
_BLOCK = 2**24  # The number of lease IDs that one Subscribe stream covers.
_BATCH = 1000  # The maximum number of leases in one renewal call.
_ELECTION = 0.6  # How many seconds a renewal may take during a leader election.


def check_ttl(ttl: float, delay: float = 0) -> None:
    """Raise ValueError unless a member can grant a lease for `ttl` and a lock-delay."""
    if not (ttl > 0 and delay >= 0 and ttl + delay <= _TTL_MAX):
        raise ValueError(
            f"ttl must be positive, delay must not be negative, and their sum must be at most "
            f"{_TTL_MAX} s: got {ttl} and {delay}"
        )


@dataclass
class Lease:
    """A lease. The fields from `token` on describe its key in the queue of a lock, if any."""

    id: int
    ttl: float
    renewed_at: float  # When the last successful grant or renewal was sent.
    notify: Callable[[], None] = lambda: None  # Called after each change, and when the TTL passes.
    end: str = ""  # Why the lease ended or its lock key was deleted.
    token: int = 0  # The fencing token of that key.
    acquired_at: float = math.inf  # When Acquire last returned that key.
    holder_token: int = 0  # 0 until the lock is granted.
    # The current stream's reports, by token.
    reports: dict[int, Report] = field(default_factory=dict)
    error: PawlError | None = None  # Why no reports can arrive.

    @property
    def is_granted(self) -> bool:
        """Whether its key has been granted the lock."""
        return self.holder_token != 0

    def time_left(self) -> float:
        return self.renewed_at + self.ttl - now()

    def is_due_soon(self) -> bool:
        """Whether to renew the lease early, so that renewals are batched into few calls."""
        return self.time_left() < self.ttl * 5 / 6


class Leases:
    """All leases of a client. See "Leases" and "Subscribe" in docs/internals/lock-protocol.md."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._renewals, self._reports = connection.new_channel(), connection.new_channel()
        self._block = 0  # The first grant chooses it, so copies of an unused client differ.
        self._counter = itertools.count(random.SystemRandom().randrange(_BLOCK))
        self._leases: dict[int, Lease] = {}
        self._shortest_ttl = math.inf
        self._timers: list[Loop] = []
        self._n_timeouts = 0  # The number of consecutive renewal attempts that timed out.
        self._stream: Loop | None = None
        # The revision of the current stream's initial list; 0 until it is complete.
        self._listed = 0
        self._reported_at = -math.inf  # When a stream with a complete list last sent a message.

    async def grant(self, ttl: float, delay: float, notify: Callable[[], None]) -> Lease:
        # Copies of a process can share the state of getrandom(), so the wall clock is mixed in.
        bits = random.SystemRandom().getrandbits(64)
        self._block = self._block or 1 + (bits ^ time.time_ns()) % (2**39 - 1)
        exact = {"pawl-exact-ttl": "true"}
        while True:
            number = self._block * _BLOCK + next(self._counter) % _BLOCK
            lease = Lease(number, ttl, now(), notify)
            body = {"ID": str(lease.id), "TTL": math.ceil(ttl + delay)}
            try:
                if lease.id not in self._leases:
                    await self._connection.call(GRANT, body, headers=exact)
                    return self.keep(lease)
            except NotApplied as error:
                if name_of(error) != "LEASE_EXIST":
                    raise

    def keep(self, lease: Lease) -> Lease:
        """Renew `lease` until it ends or is forgotten."""
        self._leases[lease.id] = lease
        if lease.ttl < self._shortest_ttl:
            # Restart the loops, because they may be waiting for longer than this TTL.
            self._shortest_ttl = lease.ttl
            for timer in self._timers:
                timer.stop()
            self._timers = [
                self._connection.start_loop("lease renewal", self._renew_all),
                self._connection.start_loop("lease expiry", self._expire),
            ]
        return lease

    def forget(self, lease: Lease) -> None:
        self._leases.pop(lease.id, None)

    def is_valid(self, lease: Lease) -> bool:
        """Return whether a lock's lease is still renewed, and there is no sign of a loss."""
        is_renewed = self._connection.is_running and lease.id in self._leases and not lease.end
        return is_renewed and lease.time_left() > 0 and self.confirmation_left(lease) > 0

    def track_key(self, lease: Lease, response: Acquisition) -> None:
        """Keep `lease` up to date with the key that Acquire has returned."""
        self._stream = self._stream or self._connection.start_loop("lock events", self._subscribe)
        lease.token, lease.acquired_at, lease.error = response.token, now(), None
        if response.acquired:
            lease.holder_token = response.holder_token
        self._apply_report(lease)

    def confirmation_left(self, lease: Lease) -> float:
        """Return the seconds until the confirmation of the lock key expires. Thread-safe."""
        newest = max(lease.acquired_at, self._reported_at)
        return newest + lease.ttl + self._connection.idle_timeout - now()

    async def _expire(self) -> None:
        """Notify the owner of each lease whose TTL or confirmation has expired."""
        while self._connection.is_running:
            delay = min(self._shortest_ttl / 3, 1)  # Timers stop while the machine is suspended.
            for lease in list(self._leases.values()):
                left = min(lease.time_left(), self.confirmation_left(lease))
                if left > 0:
                    delay = min(delay, left)
                else:
                    lease.notify()
            await asyncio.sleep(delay)

    async def _renew_all(self) -> None:
        while self._connection.is_running:
            leases = [lease for lease in self._leases.values() if not lease.end]
            self._shortest_ttl = min((lease.ttl for lease in leases), default=math.inf)
            due_at = min((lease.renewed_at + lease.ttl / 3 for lease in leases), default=math.inf)
            began, backoff = now(), min(self._shortest_ttl / 20, 0.25)
            try:
                if due_at <= now():
                    await self._renew([lease for lease in leases if lease.is_due_soon()])
            except PawlError as error:
                self._connection.warn("failed to renew leases", error, due_at)
                # Time spent waiting for an unresponsive member counts towards the backoff.
                await asyncio.sleep(began + random.uniform(0, backoff) - now())
            else:
                await asyncio.sleep(max(backoff, min(due_at - now(), 3 * backoff)))

    async def _renew(self, leases: list[Lease]) -> None:
        leases.sort(key=Lease.time_left)
        for start in range(0, len(leases), _BATCH):
            batch, sent = leases[start : start + _BATCH], now()
            result = await self._attempt(batch)
            for lease, ttl in zip(batch, result.ttls, strict=False):
                lease.notify()  # A late response must not revive a lost lock.
                if ttl > 0:
                    lease.renewed_at = sent
                elif ttl == 0:  # A negative TTL means that the lease's state is unknown.
                    lease.end = lease.end or ENDED
                lease.notify()

    async def _attempt(self, batch: list[Lease]) -> Renewal:
        """Make one attempt to renew a batch of leases.

        The timeout leaves room for a retry within the shortest TTL, unless such a short timeout
        would prevent the other leases from being renewed.
        """
        shortest = self._limit_for(self._shortest_ttl)
        longest = self._limit_for(max(lease.ttl for lease in batch))
        limit = min(shortest * 2**self._n_timeouts, longest)
        began = now()
        body = {"leases": [str(lease.id) for lease in batch]}
        try:
            result = await self._connection.attempt(self._renewals, RENEW, body, limit)
        except PawlError:
            if limit < longest and now() - began >= limit:
                self._n_timeouts += 1
            raise
        self._n_timeouts = 0
        return result

    def _limit_for(self, ttl: float) -> float:
        """Return the timeout in seconds for one attempt to renew a lease with this TTL."""
        return max(min(ttl / 3, self._connection.timeout), _ELECTION)

    async def _subscribe(self) -> None:
        body = [{"block": str(self._block)}]
        while self._connection.is_running:
            try:
                error = await self._connection.stream(self._reports, SUBSCRIBE, body, self._receive)
            finally:
                self._listed = 0
                for lease in self._leases.values():
                    lease.reports = {}
            for lease in list(self._leases.values()):
                lease.error = error
                if error:
                    lease.notify()
            await self._connection.back_off(self._reports.failures)

    def _receive(self, message: Reports) -> None:
        changed = []
        for report in message.reports:
            if lease := self._leases.get(report.lease):
                lease.reports[report.token] = report
                changed.append(lease)
        if message.listed_revision:
            self._listed = message.listed_revision
            changed = list(self._leases.values())
        if self._listed:
            self._reported_at = now()
        for lease in changed:
            self._apply_report(lease)

    def _apply_report(self, lease: Lease) -> None:
        report = lease.reports.get(lease.token)
        is_missing_from_list = not report and 0 < lease.token <= self._listed
        if report and report.ended:
            reason = report.reason.decode(errors="replace")
            lease.end = reason or "the lock key was deleted"
        elif is_missing_from_list:
            lease.end = _UNLISTED
        elif report and report.holds:
            lease.holder_token = report.holder_token
        lease.notify()
