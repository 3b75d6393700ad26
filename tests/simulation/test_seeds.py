"""Runs of the whole server with crashes, each from one seed.

More seeds: ``RUCKET_SIMULATION_SEEDS=0..1000``. One again, with its trace: the failure says how.
"""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from tests.simulation.run import SimulationFailedError, run_seed
from tests.simulation.sabotage import PLANTED_BUGS, PLANTED_BUGS_BY_FINDING
from tests.simulation.seeds import SEEDS_FOR_BUGS, seeds_to_run
from tests.simulation.tiers import slow_except

FOUND_SOON = {
    "one log sync in ten does nothing": 26,
    "what was answered is forgotten": 6,
    "the position is noted before the sink has taken the events": 57,
    "events are told of what a power cut takes back": 11,
}
"""A seed that finds a planted bug which most don't. It is tried first; the others count as well."""


def _seeds_for(bug: str) -> list[int]:
    first = FOUND_SOON.get(bug, SEEDS_FOR_BUGS.start)
    return [first, *(seed for seed in SEEDS_FOR_BUGS if seed != first)]


@pytest.mark.parametrize("seed", seeds_to_run())
def test_nothing_acknowledged_is_lost(seed: int) -> None:
    """Through all crashes every client sees what a store that never crashes could have shown."""
    run_seed(seed)


def test_runs_become_idle_and_wake_up() -> None:
    assert any(run_seed(seed).counts.get("woke from idleness") for seed in range(8))


def test_same_seed_takes_the_same_steps() -> None:
    """A seed that is run again has the same trace."""
    assert run_seed(3) == run_seed(3)


def test_hash_seed_changes_nothing() -> None:
    """The trace of a seed is the same in processes with different hash seeds."""
    reports = []
    for hash_seed in ("1", "4242"):
        process = subprocess.run(
            [sys.executable, "-m", "tests.simulation", "5..8"],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            check=True,
        )
        reports.append(process.stdout)

    assert reports[0] == reports[1]
    assert reports[0].count("virtual seconds") == 3


@pytest.mark.parametrize("bug", slow_except(PLANTED_BUGS, "log syncs do nothing"))
def test_planted_bug_is_found(bug: str) -> None:
    """A server with this bug fails for some seed among the default ones."""

    def is_found(seed: int) -> bool:
        try:
            run_seed(seed, sabotage=PLANTED_BUGS[bug])
        except SimulationFailedError as failure:
            cause = failure.error.__cause__ or failure.error
            if isinstance(cause, (AttributeError, TypeError)):
                raise  # The planted bug no longer matches the code that it replaces.
            return True
        return False

    assert any(is_found(seed) for seed in _seeds_for(bug))


@pytest.mark.parametrize("bug", PLANTED_BUGS_BY_FINDING)
def test_planted_bug_is_found_for_what_it_is(bug: str) -> None:
    """A server with this bug fails for some seed among the default ones, for the right reason."""
    planted, finding = PLANTED_BUGS_BY_FINDING[bug]
    found: list[type[BaseException]] = []
    for seed in _seeds_for(bug):
        try:
            run_seed(seed, sabotage=planted)
        except SimulationFailedError as error:
            found.append(type(error.error))
            if found[-1] is finding:
                break

    assert finding in found
