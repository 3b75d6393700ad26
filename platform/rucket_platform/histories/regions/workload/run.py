"""Runs a plan: the stories, the faults, and the inspections in between."""

from __future__ import annotations

import random
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket_platform.histories.regions.schedule import Schedule
from rucket_platform.histories.regions.workload.client import Client
from rucket_platform.histories.regions.workload.documents import s3
from rucket_platform.histories.regions.workload.faults import Disturbance
from rucket_platform.histories.regions.workload.plan import STORIES, Fault
from rucket_platform.histories.regions.workload.replication import list_conflicts, settle

if TYPE_CHECKING:
    from rucket_platform.histories.regions.calls import Call, Entry
    from rucket_platform.histories.regions.workload.plan import Plan, Round
    from rucket_platform.histories.regions.workload.sites import Sites
    from rucket_platform.histories.regions.workload.story import Story

_TIMESTAMP_RESOLUTION_S: Final = 0.002
_POLL_S: Final = 0.1
_FAULT_S_MAX: Final = 25.0
_RETURN_S: Final = (3.0, 9.0)


class Workload:
    """One run of a plan. Pass `history` and `schedule` to the checker afterwards.

    Args:
        prefix: The start of every bucket name and identity name that the run creates.
    """

    def __init__(self, sites: Sites, plan: Plan, prefix: str) -> None:
        self._sites = sites
        self._plan = plan
        self._client = Client(sites)
        self._random = random.Random(f"faults/{plan.seed}")
        self._markers = f"{prefix}-markers"
        self._stories = [
            STORIES[kind](
                self._client, f"{prefix}-{kind}{number}", random.Random(f"{plan.seed}/{number}")
            )
            for number, kind in enumerate(plan.stories)
        ]
        self._finished_count = 0
        self.history = self._client.history
        clock_error_s = sites.clock_error_s + _TIMESTAMP_RESOLUTION_S
        self.schedule = Schedule(sites.regions, sites.delay_s, clock_error_s)

    async def run(self) -> None:
        """Runs all rounds, or stops early if the regions do not catch up.

        Raises:
            SetupError: A request has failed without which a story cannot run.
        """
        sites = self._sites
        await sites.gather([self._create_markers(), *(story.set_up() for story in self._stories)])
        if not await self._settle():
            return
        conflicts: list[Call] = []
        for number, each in enumerate(self._plan.rounds):
            if (
                number
                and self._random.choice((True, False))
                and not await self._follow_up(conflicts)
            ):
                return
            await self._run_round(each)
            if not await self._settle(was_cut=each.fault is not Fault.NONE):
                return
            conflicts = await self._inspect()
        await self._follow_up(conflicts)

    async def _create_markers(self) -> None:
        request = s3("PUT", f"/{self._markers}")
        await self._client.administer(self._sites.regions[0], "CreateBucket", request)

    async def _run_round(self, each: Round) -> None:
        self._finished_count = 0
        wait = partial(self._await_stories, 1 if each.heals_early else len(self._stories))
        disturbance = Disturbance(self._client, self.schedule, each, self._random, wait)

        await self._sites.gather(
            [disturbance.run(), *(self._tell(it, each, disturbance) for it in self._stories)]
        )

    async def _tell(self, story: Story, each: Round, disturbance: Disturbance) -> None:
        sites = self._sites
        try:
            for _ in range(story.steps_per_round):
                while disturbance.is_declaring and not disturbance.has_ended:
                    await sites.sleep(_POLL_S)
                await story.step()
        finally:
            self._finished_count += 1
        if each.fault is Fault.AWAY:
            # A change while the region catches up must not slip between its absence and its return.
            await sites.sleep(story.random.uniform(*_RETURN_S))
            await story.step()
            while not disturbance.has_ended:
                await sites.sleep(_POLL_S)
            await story.inspect(disturbance.region)

    async def _await_stories(self, count: int) -> None:
        deadline_s = self._sites.now_s() + _FAULT_S_MAX
        while self._finished_count < count and self._sites.now_s() < deadline_s:
            await self._sites.sleep(_POLL_S)

    async def _settle(self, *, was_cut: bool = False) -> bool:
        if backlog := await settle(self._sites, self._markers if was_cut else ""):
            self.schedule.stalls.append((self._sites.now_s(), backlog))
            return False
        self.schedule.settled_s.append(self._sites.now_s())
        return True

    async def _inspect(self, stories: list[Story] | None = None) -> list[Call]:
        """Lets stories read their state in every region, and returns the lists of conflicts."""
        regions = self._sites.regions
        await self._sites.gather(
            [it.inspect(region) for it in stories or self._stories for region in regions]
        )
        return [await list_conflicts(self._client, region) for region in regions]

    async def _follow_up(self, conflicts: list[Call]) -> bool:
        """Lets the stories act on the conflicts, and returns whether the regions caught up."""
        changed: list[Story] = []

        async def follow_up(story: Story) -> None:
            own: list[tuple[str, Entry]] = [
                (call.region, entry)
                for call in conflicts
                for entry in call.entries
                if story.owns(entry.subject)
            ]
            if await story.follow_up(own):
                changed.append(story)

        await self._sites.gather([follow_up(story) for story in self._stories])
        if not changed:
            return True
        if has_settled := await self._settle():
            await self._inspect(changed)
        return has_settled
