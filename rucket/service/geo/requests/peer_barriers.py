"""Confirms to load balancers that this region has the writes that its peers have acknowledged.

A *round* places a barrier in the log of each peer (`rucket.service.geo.recovery.catch_up`), and
waits for it to arrive. The callers are anonymous, so they share the rounds. A gateway runs one
round at a time, at a limited rate, and only while a caller waits.
"""

from __future__ import annotations

import math
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import OperatingError
from rucket.model.messages.region_messages import BARRIER, Batch
from rucket.service.geo.membership.former_peers import unconfigured_peers
from rucket.service.geo.progress.watermarks import received_position
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.service.shared_work import SharedWork
from rucket.state.regions.restore_notes import may_rejoin

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.peers import Peer

LAG_S_MAX: Final = 5.0
"""A region that has caught up has every write that is older than this."""

WAIT_S_MAX: Final = 4.0
"""How long a caller waits. An unresponsive peer is recognized within this time."""

ROUND_INTERVAL_S_MIN: Final = 0.25
_POLL_S: Final = 0.02
_HANDSHAKE_PAUSE_S_MAX: Final = 1.0


class _Round(NamedTuple):
    """The result of a round.

    Attributes:
        arrivals: Whether the barrier has arrived, for each peer that could place one.
    """

    started_s: float
    arrivals: dict[str, bool]


class PeerBarriers:
    """The rounds of one gateway."""

    def __init__(self, context: ServiceContext) -> None:
        self.region = context.settings.region
        self.peer_names = context.settings.other_regions
        self._context = context
        self._last = _Round(-math.inf, {})
        self._work = SharedWork(context.tasks, "peer-barriers", self._run_round)

    @property
    def has_reachable_peer(self) -> bool:
        """Whether any peer placed a barrier in the last round."""
        return bool(self._last.arrivals)

    async def has_caught_up(self) -> bool:
        """Returns whether this region lags at most `LAG_S_MAX` behind each reachable peer."""
        # A peer that was unreachable may have returned with a backlog.
        is_reusable = len(self._last.arrivals) == len(self.peer_names)
        arrivals = await self._arrivals(LAG_S_MAX if is_reusable else 0.0)
        return arrivals is not None and all(arrivals.values())

    async def has_all_writes(self, sources: Collection[str]) -> bool:
        """Returns whether this region has every write that was acknowledged before this call.

        The result covers all reachable peers. It is False unless those include `sources`.
        """
        arrivals = await self._arrivals(0.0)
        return arrivals is not None and all(arrivals.values()) and arrivals.keys() >= set(sources)

    async def _arrivals(self, age_s_max: float) -> dict[str, bool] | None:
        """Returns the result of a recent round, or None if no such round ends in time."""
        clock = self._context.clock
        if not self.peer_names:
            # Without `[geo]`, the data of a region may be arbitrarily old.
            is_restored = self._context.index.read(partial(may_rejoin, now_ms=clock.wall_ms()))
            return None if is_restored or unconfigured_peers(self._context) else {}
        called_s = clock.monotonic_s()
        while self._last.started_s <= called_s - age_s_max:
            remaining_s = called_s + WAIT_S_MAX - clock.monotonic_s()
            if remaining_s <= 0 or not await self._work.wait(remaining_s):
                return None
        return self._last.arrivals

    async def _run_round(self) -> None:
        clock, tasks = self._context.clock, self._context.tasks
        pause_s = self._last.started_s + ROUND_INTERVAL_S_MIN - clock.monotonic_s()
        await tasks.sleep(max(0.0, pause_s))
        started_s = clock.monotonic_s()
        coordinator = coordinator_of(self._context)
        if coordinator is None:
            self._last = _Round(started_s, dict.fromkeys(self.peer_names, False))
            return
        passes = {
            name: tasks.spawn(self._pass_barrier(peer, started_s + LAG_S_MAX), "peer-barrier")
            for name, peer in coordinator.keys.peers.items()
        }
        results = {name: await each for name, each in passes.items()}
        self._last = _Round(started_s, {name: it for name, it in results.items() if it is not None})

    async def _pass_barrier(self, peer: Peer, deadline_s: float) -> bool | None:
        """Returns whether a new barrier arrives in time, or None if the peer cannot place it."""
        try:
            placed = await peer.ask(peer.region.send_changes, Batch(self.region, (), (BARRIER,)))
        except OperatingError:
            return None
        if not placed.barrier_hlc:
            return False  # The peer's release does not report the timestamp.
        try:
            return await self._await_arrival(peer, placed.barrier_hlc, deadline_s)
        except OperatingError:
            return False

    async def _await_arrival(self, peer: Peer, barrier_hlc: int, deadline_s: float) -> bool:
        context, pause_s = self._context, _POLL_S
        while context.clock.monotonic_s() < deadline_s:
            with context.index.snapshot() as snapshot:
                received = received_position(snapshot, peer.name)
            if received is not None and received.hlc >= barrier_hlc:
                # Only the sender knows of a full sync, and of the versions that it has skipped.
                handshake = await peer.ask(peer.region.handshake, self.region)
                if handshake.told.get(self.region, 0) >= barrier_hlc:
                    return True
                pause_s = min(2 * pause_s, _HANDSHAKE_PAUSE_S_MAX)
            await context.tasks.sleep(pause_s)
        return False
