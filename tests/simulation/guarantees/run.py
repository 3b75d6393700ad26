"""Runs the shared workload on simulated regions, and gives its history to the shared checker."""

from __future__ import annotations

import gc
import logging
import traceback
from typing import TYPE_CHECKING, NamedTuple

import pytest

from rucket_platform.histories.regions.checks.checker import find_breaches
from rucket_platform.histories.regions.workload.plan import Plan
from rucket_platform.histories.regions.workload.replication import await_guarantees
from rucket_platform.histories.regions.workload.run import Workload
from tests.simulation.guarantees.sites import Layout, SimulatedSites
from tests.simulator.errors import SimulationError
from tests.simulator.scheduler import Scheduler
from tests.simulator.trace import Trace

if TYPE_CHECKING:
    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.histories.regions.calls import RegionHistory
    from rucket_platform.histories.regions.schedule import Schedule

_UPTIME_S = 10.0
_TURN_COUNT_MAX = 5_000_000
_POLL_INTERVALS_S = {
    "rucket.jobs.regions.replication._POLL_INTERVAL_S": 0.2,
    "rucket.jobs.regions.restrictions.lane._POLL_S": 0.1,
    "rucket.jobs.bucket_replication.follower._POLL_INTERVAL_S": 5.0,
}
"""Polling takes most of the CPU time. All other timers have their production values."""


class _NoTrace(Trace):
    """The history says more than the scheduler's steps, whose trace takes much CPU time."""

    def add(self, now_s, actor, what):
        """Ignores a step."""


class Result(NamedTuple):
    """What the clients of a seed saw.

    Attributes:
        error: what ended the run early, for example an exception in a server.
    """

    description: str
    history: RegionHistory
    schedule: Schedule
    breaches: list[Breach]
    error: BaseException | None

    def problems(self):
        """Returns the kind and the full text of each failure."""
        found = [(str(breach.rule), str(breach)) for breach in self.breaches]
        if self.error is not None:
            cause = self.error.__cause__ or self.error
            text = "".join(traceback.format_exception(self.error, limit=-4))
            found.append((f"the run stops with {type(cause).__name__}", text))
        return found


def run_seed(seed, plan=None, layout=None, on_start=lambda _scheduler: None):
    """Runs a seed. A test can replace its plan or its layout."""
    plan, layout = plan or Plan.of(seed), layout or Layout.of(seed)
    scheduler = Scheduler(f"guarantees/{seed}", _NoTrace())
    scheduler.now_s, scheduler.turn_count_max = _UPTIME_S, _TURN_COUNT_MAX
    on_start(scheduler)
    sites, error = SimulatedSites(scheduler, layout), None
    workload = Workload(sites, plan, "s")

    async def live():
        await sites.wait_until_ready()
        problem = await await_guarantees(sites)
        assert not problem, problem
        await workload.run()

    try:
        with pytest.MonkeyPatch.context() as patch:
            for name, interval_s in _POLL_INTERVALS_S.items():
                patch.setattr(name, interval_s)
            scheduler.run(sites.process, live())
    except (Exception, SimulationError) as caught:  # noqa: BLE001 -- reported with the seed
        error = caught
    finally:
        scheduler.close()
    faults = [each.fault + " (silent)" * each.is_silent for each in plan.rounds]
    description = (
        f"seed {seed}: {', '.join(layout.modes)}; {', '.join(plan.stories)}; "
        f"faults {', '.join(faults)}; clock error {sites.clock_error_s:.3f} s; "
        f"{len(workload.history.calls)} calls in {scheduler.now_s - _UPTIME_S:.0f} s"
    )
    breaches = [] if error else find_breaches(workload.history, workload.schedule)
    return Result(description, workload.history, workload.schedule, breaches, error)


def run_seeds(seeds, plan_of=Plan.of):
    """Yields each seed with its result, without the servers' logs."""
    logging.disable()
    for seed in seeds:
        gc.collect()
        gc.freeze()  # Each run ends with a collection, which need not scan the modules.
        yield seed, run_seed(seed, plan_of(seed))
