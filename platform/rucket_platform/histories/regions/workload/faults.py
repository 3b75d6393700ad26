"""Injects the fault of a round, ends it, and records it in the schedule."""

from __future__ import annotations

from dataclasses import replace
from http import HTTPStatus
from itertools import product
from typing import TYPE_CHECKING, Final

from rucket_platform.histories.regions.calls import Call, Effect, Kind
from rucket_platform.histories.regions.schedule import Absence, Cut, Downtime, Skew
from rucket_platform.histories.regions.workload.documents import admin, s3
from rucket_platform.histories.regions.workload.plan import Fault

if TYPE_CHECKING:
    import random
    from collections.abc import Awaitable, Callable

    from rucket_platform.histories.regions.schedule import Schedule
    from rucket_platform.histories.regions.workload.client import Client
    from rucket_platform.histories.regions.workload.plan import Round

_CLOCK_ERROR_S: Final = 30.0
_SLOW_DELAYS_S: Final = (2.0, 5.0)
_RESTART_PAUSES_S: Final = (0.0, 1.0, 3.0)
_BRIEF_S_MAX: Final = 7.0
"""A request waits ten seconds for a region. The rest of that time is for the request itself."""

_START_S_MAX: Final = 120.0
_POLL_S: Final = 0.1


class Disturbance:
    """The fault of one round.

    Args:
        let_stories_run: Returns when the fault should end.

    Attributes:
        region: The region that the fault concerns.
        is_declaring: Whether the stories should pause until `rucket geo away` has run.
        has_ended: Whether `run` has finished, even with an error.
    """

    def __init__(
        self,
        client: Client,
        schedule: Schedule,
        each: Round,
        source: random.Random,
        let_stories_run: Callable[[], Awaitable[None]],
    ) -> None:
        self._client, self._sites = client, client.sites
        self._schedule = schedule
        self._round = each
        self._random = source
        self._let_stories_run = let_stories_run
        self.region, *self._others = source.sample(schedule.regions, len(schedule.regions))
        self._absences: list[Absence] = []
        self.is_declaring = each.fault is Fault.SPLIT and not each.cut_after_s
        self.has_ended = False

    async def run(self) -> None:
        """Returns when the fault has ended."""
        try:
            await self._sites.sleep(self._round.cut_after_s)
            await self._inject()
        finally:
            self.has_ended = True

    async def _inject(self) -> None:
        match self._round.fault:
            case Fault.NONE:
                pass
            case Fault.ISOLATION | Fault.SPLIT:
                await self._cut(self._others)
            case Fault.ONE_LINK | Fault.ONE_WAY:
                await self._cut(self._others[:1])
            case Fault.SLOW_LINK:
                await self._slow_down()
            case Fault.WRONG_SECRET:
                await self._misconfigure()
            case Fault.WRONG_CLOCK:
                await self._shift_clock()
            case Fault.RESTART | Fault.CRASH | Fault.AWAY:
                await self._crash()

    async def _cut(self, targets: list[str]) -> None:
        sites, fault = self._sites, self._round.fault
        cuts = self._note_cuts(targets)
        is_total = fault is not Fault.ONE_WAY
        try:
            requested = [replace(cut, is_total=is_total) for cut in cuts]
            await sites.cut(requested, is_silent=self._round.is_silent)
            total_cuts = self._note_cuts(targets * is_total, is_total=True)
            if fault is Fault.SPLIT:
                await self._declare(([self.region], targets), (targets, [self.region]))
            await self._let_stories_run()
            self._end(*total_cuts, *self._absences)
            # A region that was declared away may close when it returns.
            closures = [Downtime(it.region, sites.now_s()) for it in self._absences]
            self._schedule.downtimes += closures
        finally:
            await sites.heal()
        self._end(*cuts, *closures)

    async def _slow_down(self) -> None:
        cuts = self._note_cuts(self._others)
        try:
            await self._sites.slow_down(cuts, self._random.choice(_SLOW_DELAYS_S))
            await self._let_stories_run()
        finally:
            await self._sites.heal()
        self._end(*cuts)

    async def _misconfigure(self) -> None:
        cuts = self._note_cuts(self._others)
        await self._set_secret(is_wrong=True)
        is_total = self._sites.node_count(self.region) == 1
        total_cuts = self._note_cuts(self._others * is_total, is_total=True)
        await self._let_stories_run()
        self._end(*total_cuts)
        await self._set_secret(is_wrong=False)
        self._end(*cuts)

    async def _set_secret(self, *, is_wrong: bool) -> None:
        restart = Downtime(self.region, self._sites.now_s())
        await self._sites.set_secret(self.region, is_wrong=is_wrong)
        self._end(restart)
        if restart.ended_s > restart.started_s:  # A simulated node needs no restart.
            self._schedule.downtimes.append(restart)

    async def _shift_clock(self) -> None:
        """The clocks that are behind catch up in the end, so that no timestamp stays ahead."""
        skew = Skew(self._random.choice((1, -1)) * _CLOCK_ERROR_S, self._sites.now_s())
        self._schedule.skews.append(skew)
        await self._sites.shift_clock(self.region, skew.error_s)
        await self._let_stories_run()
        for region in self._others if skew.error_s > 0 else [self.region]:
            await self._sites.shift_clock(region, _CLOCK_ERROR_S)
        self._end(skew)

    async def _crash(self) -> None:
        sites, fault = self._sites, self._round.fault
        cuts, downtime = self._note_cuts(self._others), Downtime(self.region, sites.now_s())
        self._schedule.downtimes.append(downtime)
        self._client.regions = tuple(it for it in sites.regions if it != self.region)
        await sites.stop(self.region)
        total_cuts = self._note_cuts(self._others, is_total=True)
        if fault is Fault.AWAY:
            await self._declare(([self.region], self._others))
        if fault is Fault.RESTART:
            await sites.sleep(self._random.choice(_RESTART_PAUSES_S))
        else:
            await self._let_stories_run()
        self._end(*total_cuts, *self._absences)
        await sites.start(self.region)
        await self._await_service()
        self._client.regions = sites.regions
        self._end(*cuts, downtime)
        is_brief = downtime.ended_s - downtime.started_s <= _BRIEF_S_MAX and not self._absences
        for cut in (*cuts, *total_cuts):
            cut.is_brief = is_brief

    async def _await_service(self) -> None:
        sites = self._sites
        deadline_s = sites.now_s() + _START_S_MAX
        while sites.now_s() < deadline_s:
            response = await sites.send(self.region, s3("GET", "/"), sites.root)
            if response is not None and response.status == HTTPStatus.OK:
                return
            await sites.sleep(_POLL_S)

    async def _declare(self, *sides: tuple[list[str], list[str]]) -> None:
        """In each pair, the second group of regions declares the first group away."""
        self.is_declaring = True
        await self._sites.gather([self._declare_once(*side) for side in sides])
        self.is_declaring = False

    async def _declare_once(self, absent: list[str], remaining: list[str]) -> None:
        """One command must be enough for all remaining regions."""
        has_clients = self._round.fault is Fault.SPLIT
        call = Call(Kind.ADMINISTER, "DeclareRegionAway", remaining[0], effect=Effect.LOCAL)
        document = {"region": absent, "force": has_clients}
        await self._client.require(call, admin("POST", "/_geo/away", document))
        absences = [
            Absence(*pair, call.started_s, call.ended_s, has_clients=has_clients)
            for pair in product(absent, remaining)
        ]
        self._absences += absences
        self._schedule.absences += absences

    def _note_cuts(self, targets: list[str], *, is_total: bool = False) -> list[Cut]:
        """Injecting a fault takes time, so each total cut lies within an unreliable period."""
        cuts = [Cut(self.region, it, self._sites.now_s(), is_total=is_total) for it in targets]
        self._schedule.cuts += cuts
        return cuts

    def _end(self, *faults: Cut | Downtime | Skew | Absence) -> None:
        for fault in faults:
            fault.ended_s = self._sites.now_s()
