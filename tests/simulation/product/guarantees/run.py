"""Runs the shared workload on simulated regions, and gives its history to the shared checker."""

from __future__ import annotations

import logging
from collections import Counter
from contextlib import contextmanager, nullcontext
from functools import partial

import pytest

from rucket_platform.histories.regions.checks.checker import find_breaches
from rucket_platform.histories.regions.workload.plan import Plan
from rucket_platform.histories.regions.workload.replication import await_guarantees
from rucket_platform.histories.regions.workload.run import Workload
from tests.simulation.product.guarantees.sites import Layout, SimulatedSites
from tests.simulation.product.world.deployment import Deployment
from tests.simulation.product.world.ways import DistantWays
from tests.simulator.errors import SimulationError
from tests.simulator.trace import Trace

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


class BreachError(SimulationError):
    """The history of the clients breaks a guarantee.

    Attributes:
        kinds: the rules that are broken.
    """

    def __init__(self, breaches):
        super().__init__("\n  ".join(map(str, breaches)))
        self.kinds = {str(breach.rule) for breach in breaches}


class _Run(Deployment):
    def __init__(self, seed, plan, layout):
        super().__init__(
            f"guarantees/{seed}", _NoTrace(), partial(DistantWays, bulk_s=layout.bulk_s)
        )
        self.scheduler.now_s, self.scheduler.turn_count_max = _UPTIME_S, _TURN_COUNT_MAX
        self._plan, self._layout = plan, layout
        self._sites = SimulatedSites(self, layout)
        self.workload = Workload(self._sites, plan, "s")

    async def live(self):
        await self._sites.wait_until_ready()
        problem = await await_guarantees(self._sites)
        assert not problem, problem
        await self.workload.run()

    def describe(self):
        faults = [each.fault + " (silent)" * each.is_silent for each in self._plan.rounds]
        return (
            f"Regions: {', '.join(self._layout.modes)}. Stories: {', '.join(self._plan.stories)}. "
            f"Faults: {', '.join(faults)}. Clock error: {self._sites.clock_error_s:.3f} s."
        )

    def result(self):
        calls, trace = self.workload.history.calls, Trace()
        for call in calls:
            trace.add(call.started_s, "client", str(call))
        return super().result()._replace(digest=trace.hexdigest(), counts=Counter(call=len(calls)))


@contextmanager
def _replaying(run, listener):
    """Gives a listener the requests, the faults and the servers' logs, in the order of time."""
    lines = []

    class Handler(logging.Handler):
        def emit(self, record):
            process = run.scheduler.current_process
            text = f"log of {process.name if process else 'a server'}: {record.getMessage()}"
            lines.append((run.now_s(), f"{run.now_s():.3f} {text}"))

    logging.basicConfig(level=logging.INFO, handlers=[Handler()], force=True)
    try:
        yield
    finally:
        schedule = run.workload.schedule
        for call in run.workload.history.calls:
            entries = (f"\n        {' '.join(filter(None, entry))}" for entry in call.entries)
            lines.append((call.started_s, f"{call}{''.join(entries)}"))
        lines += [(fault.started_s, str(fault)) for fault in schedule.faults]
        lines += [(it, f"{it:.3f} the regions have caught up") for it in schedule.settled_s]
        for _, line in sorted(lines, key=lambda each: each[0]):
            listener(line)


def run_seed(seed, plan=None, layout=None, listener=None):
    """Runs a seed. A test can replace its plan or its layout.

    Raises:
        ProductFailedError: a guarantee is broken, or a server has failed.
    """
    run = _Run(seed, plan or Plan.of(seed), layout or Layout.of(seed))
    replay = _replaying(run, listener) if listener else nullcontext()
    with replay, run.reporting(seed), pytest.MonkeyPatch.context() as patch:
        for name, interval_s in _POLL_INTERVALS_S.items():
            patch.setattr(name, interval_s)
        run.run(run.live())
        if breaches := find_breaches(run.workload.history, run.workload.schedule):
            raise BreachError(breaches)
        return run.result()
