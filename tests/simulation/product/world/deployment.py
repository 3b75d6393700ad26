"""The regions of a run, the links between them, and the scheduler that runs them."""

from __future__ import annotations

from collections import Counter
from contextlib import contextmanager
from inspect import isawaitable
from typing import NamedTuple

from tests.simulation.product.world.ways import Ways
from tests.simulator.errors import SimulationError
from tests.simulator.process import Process, SimulatedTasks
from tests.simulator.scheduler import Scheduler

REGION_NAMES = ("ap", "eu", "us")
_POLL_S = 0.3
_TIMEOUT_S = 100.0


class StuckError(SimulationError):
    """A procedure does not finish, although all faults have long ended."""


class ProductFailedError(Exception):
    """A run has found a fault."""

    def __init__(self, seed, deployment, error):
        super().__init__(
            f"seed {seed} fails at {deployment.now_s():.3f} s: {type(error).__name__}: {error}\n"
            f"  {deployment.describe()}"
        )
        self.error = error


class Result(NamedTuple):
    """What a successful run has covered. Runs with the same digest took the same steps.

    Attributes:
        counts: how often each kind of claim, request or fault has occurred.
        pairs: the features that were active together.
    """

    digest: str
    end_s: float
    counts: Counter
    pairs: set | frozenset = frozenset()


class Deployment:
    """The world of every workload and directed test.

    Args:
        name: determines all random draws.

    Attributes:
        observer: the process of clients and checkers, which no fault affects.
        regions: the regions that the deployment currently lists, by name.
        ways, gateway_ways: the links of replication streams and of gateways. A test may give the
            gateways separate links.
    """

    def __init__(self, name, trace, new_ways=Ways):
        self.scheduler = Scheduler(name, trace)
        self.random = self.scheduler.random_stream("deployment")
        self.observer = Process(self.scheduler, "observer")
        self.tasks = SimulatedTasks(self.observer)
        self.sleep = self.tasks.sleep
        self.ways = self.gateway_ways = new_ways(self.scheduler)
        self.regions = {}
        self.counts = Counter()

    def add(self, region):
        """Lists a region, which takes over the address of any earlier region with its name."""
        self.regions[region.name] = self.ways.regions[region.name] = region
        return region

    def describe(self):
        """Returns the details that the report of a failure includes."""
        return "The last steps:\n  " + "\n  ".join(self.scheduler.trace.newest()[-15:])

    def run(self, main):
        """Runs all processes until a coroutine of the observer ends, and returns its result."""
        return self.scheduler.run(self.observer, main)

    @contextmanager
    def reporting(self, seed):
        """Turns any error into a `ProductFailedError`, and finally ends all processes."""
        try:
            yield
        except (Exception, SimulationError) as error:
            raise ProductFailedError(seed, self, error) from error
        finally:
            self.scheduler.close()

    def result(self):
        """Describes the run so far."""
        return Result(self.scheduler.trace.hexdigest(), self.now_s(), self.counts)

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
