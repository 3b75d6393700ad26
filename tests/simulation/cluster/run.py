"""Runs one seed or one directed scenario, and reports what it reached or why it failed."""

from __future__ import annotations

import gc
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from tests.simulation.cluster.limits import small_limits
from tests.simulation.cluster.plan import NAMES, Plan
from tests.simulation.cluster.scenarios import SCENARIOS, DirectedRun
from tests.simulation.cluster.seeded import SeededRun
from tests.simulation.consensus import cluster as consensus_cluster
from tests.simulation.consensus.cluster import replaced
from tests.simulation.seeds import compresses
from tests.simulator.errors import SimulationError
from tests.simulator.trace import Trace

if TYPE_CHECKING:
    from collections import Counter
    from collections.abc import Callable, Iterator

    from tests.simulation.cluster.situations import Situation
    from tests.simulator.trace import Listener

_ALLOCATIONS_PER_COLLECTION = 100_000


class ClusterFailedError(Exception):
    """A run has found a bug. The message says how to replay the run."""

    def __init__(self, seed: int, scenario: str | None, trace: Trace, error: BaseException) -> None:
        newest = "\n  ".join(trace.newest()[-15:])
        option = f" --scenario {scenario}" if scenario else ""
        super().__init__(
            f"{_title(seed, scenario)} fails: {type(error).__name__}: {error}\n"
            f"the last steps:\n  {newest}\n"
            f"replay it with: python -m tests.simulation.cluster{option} --replay {seed}"
        )
        self.error = error


@dataclass(frozen=True, slots=True)
class Report:
    """The result of a run that passed. Runs with the same digest took the same steps."""

    title: str
    digest: str
    duration_s: float
    reached: Counter[Situation]

    def __str__(self) -> str:
        reached = ", ".join(
            f"{situation} ({count}x)" if count > 1 else situation
            for situation, count in sorted(self.reached.items())
        )
        return f"{self.title}: {self.digest}, {self.duration_s:.0f} s, reached: {reached}"


def _title(seed: int, scenario: str | None) -> str:
    return f"scenario {scenario}, seed {seed}" if scenario else f"seed {seed}"


@contextmanager
def _rare_collections() -> Iterator[None]:
    """Runs Python's cycle collector less often, because a run keeps most of its objects."""
    thresholds = gc.get_threshold()
    gc.set_threshold(_ALLOCATIONS_PER_COLLECTION)
    try:
        yield
    finally:
        gc.set_threshold(*thresholds)


@contextmanager
def cluster_limits(plan: Plan) -> Iterator[None]:
    """Applies the patches that a simulated cluster needs."""
    with (
        _rare_collections(),
        replaced(consensus_cluster, "NODES", NAMES),
        small_limits(has_short_journals=plan.has_short_journals),
    ):
        yield


def run_seed(
    seed: int,
    scenario: str | None = None,
    *,
    bug: Callable[[], AbstractContextManager[object]] = nullcontext,
    listener: Listener | None = None,
    **plan_changes: Any,
) -> Report:
    """Runs a seed, either with a random plan or in one of `SCENARIOS`.

    Args:
        bug: patches the product for the duration of the run.
        listener: receives every step.
        plan_changes: override fields of the plan.

    Raises:
        ClusterFailedError: a check failed.
    """
    trace = Trace(listener)
    plan = SCENARIOS[scenario].plan if scenario else Plan.of(seed)
    plan = replace(plan, **{"compresses": not scenario and compresses(seed), **plan_changes})
    try:
        with cluster_limits(plan), bug():
            if scenario:
                cluster = DirectedRun(seed, trace, SCENARIOS[scenario]._replace(plan=plan))
            else:
                cluster = SeededRun(seed, trace, plan)
            cluster.execute()
    except (Exception, SimulationError) as error:
        raise ClusterFailedError(seed, scenario, trace, error) from error
    digest = trace.hexdigest()[:12]
    return Report(_title(seed, scenario), digest, cluster.scheduler.now_s, +cluster.reached)
