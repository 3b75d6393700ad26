"""The regions of a run, the links between them, and the model that judges them."""

from __future__ import annotations

from collections import Counter
from inspect import isawaitable

from tests.simulation.product.links import Links
from tests.simulation.product.model import Model
from tests.simulation.product.overlaps import Activity
from tests.simulation.product.plan import REGION_NAMES
from tests.simulation.product.region import Region
from tests.simulation.product.serving import PATIENCE_S
from tests.simulation.product.workload import Workload
from tests.simulator.errors import SimulationError
from tests.simulator.process import Process, SimulatedTasks
from tests.simulator.scheduler import Scheduler

_UPTIME_S = 10.0
_POLL_S = 0.3
_TIMEOUT_S = 100.0
_TURN_COUNT_MAX = 2_000_000


class StuckError(SimulationError):
    """A procedure does not finish, although all faults have long ended."""


class Deployment:
    """The state that clients, the operator and the checks share.

    Attributes:
        regions: the regions that the deployment currently lists, by name.
        bodies: the data of each write, by write ID.
        claim_counts: how often each kind of claim has been checked.
        unmapped_copies: see `counting_unmapped_copies`.
        keeper: a region that is never destroyed and never loses a blob.
        has_old_state: whether a region has returned from a snapshot or a backup.
        confirmed_removals: for each region that was lost and then removed, the timestamp up to
            which all of its peers knew that they had received its removals.
        patience_s: how long the operator lets a region catch up before an override.
        actions: the procedures and faults that have started, each with the name of its region.
    """

    def __init__(self, seed, trace, plan):
        self.plan = plan
        self.scheduler = Scheduler(f"product/{seed}", trace)
        self.scheduler.now_s = _UPTIME_S
        self.scheduler.turn_count_max = _TURN_COUNT_MAX
        self.random = self.scheduler.random_stream("deployment")
        self.observer = Process(self.scheduler, "observer")
        self.tasks = SimulatedTasks(self.observer)
        self.sleep = self.tasks.sleep
        self.activity = Activity(self.now_s)
        self.model = Model(self.now_s, self.activity, self.log)
        self.bodies = {}
        self.claim_counts = Counter()
        self.unmapped_copies = Counter()
        self.ways = Links(self.scheduler)
        self.workload = Workload(self)
        self.has_old_state = False
        self.confirmed_removals = {}
        self.patience_s = PATIENCE_S
        self.actions = []
        self.regions = {}
        names = REGION_NAMES[: len(plan.node_counts)]
        for name, node_count in zip(names, plan.node_counts, strict=True):
            self.start_region(name, tuple(each for each in names if each != name), node_count)
        self.keeper = self.regions[names[-1]]

    def start_region(self, name, others, node_count):
        """Starts an empty region, which takes over the address of any earlier one."""
        region = Region(self, name, others, node_count)
        self.regions[name] = self.ways.regions[name] = region
        region.start()
        return region

    def peers_of(self, region):
        """Returns the other regions that still have their disks."""
        return [it for it in self.regions.values() if it is not region and not it.is_destroyed]

    def now_s(self):
        """Returns the simulated time."""
        return self.scheduler.now_s

    def log(self, text):
        """Adds a line to the trace."""
        self.scheduler.trace.add(self.now_s(), "product:", text)

    async def until(self, poll, what, timeout_s=_TIMEOUT_S):
        """Calls a function or coroutine function until its result is true, and returns that."""
        if result := await self.holds_within(poll, timeout_s):
            return result
        raise StuckError(f"still waiting for {what} after {timeout_s:.0f} s")

    async def until_none(self, find_problems, error, timeout_s):
        """Waits until a function yields no problem. Raises an error with those that remain."""
        if not await self.holds_within(lambda: not any(find_problems()), timeout_s):
            raise error("; ".join(list(find_problems())[:4]))

    async def holds_within(self, poll, timeout_s):
        """Like `until`, but returns None if the time runs out."""
        deadline_s = self.now_s() + timeout_s
        while self.now_s() < deadline_s:
            result = poll()
            if result := await result if isawaitable(result) else result:
                return result
            await self.sleep(_POLL_S)
        return None

    async def gather(self, coroutines):
        """Runs coroutines concurrently, because simulated time costs CPU time."""
        return [await task for task in [self.tasks.spawn(it, it.__name__) for it in coroutines]]
