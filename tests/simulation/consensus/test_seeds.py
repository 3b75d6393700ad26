"""Runs of a cluster of several nodes with crashes, partitions and lost disks, each from one seed.

More seeds: ``python -m tests.simulation.consensus 0..1000``.
"""

from __future__ import annotations

import pytest

from tests.simulation.consensus.cluster import (
    ConsensusFailedError,
    Sabotage,
    fill_disks,
    run_seed,
    short_journals,
)
from tests.simulation.consensus.sabotage import PLANTED_BUGS
from tests.simulation.tiers import slow_except

SEEDS = range(8)
SEEDS_WITH_SHORT_JOURNALS = (*range(4), 115)
SEEDS_FOR_BUGS = range(40)


@pytest.mark.parametrize("seed", slow_except(SEEDS, 0, 1, 2))
def test_a_cluster_loses_nothing_and_agrees(seed: int) -> None:
    """Whatever happens to its nodes, and everything answers again afterwards."""
    run_seed(seed)


@pytest.mark.parametrize("seed", SEEDS_WITH_SHORT_JOURNALS)
def test_members_that_were_away_for_long_come_back(seed: int) -> None:
    """The others have forgotten what those need: they fetch commands, or a checkpoint."""
    run_seed(seed, Sabotage(patch=short_journals))


@pytest.mark.parametrize("seed", range(3))
def test_disks_get_full(seed: int) -> None:
    """The others go on, and who has room again is one of them."""
    run_seed(seed, Sabotage(prepare=fill_disks, patch=short_journals))


def test_the_same_seed_takes_the_same_steps() -> None:
    """So a failure can be looked at again."""
    assert run_seed(1) == run_seed(1)


@pytest.mark.parametrize("bug", slow_except(PLANTED_BUGS, "reads don't ask who leads"))
def test_a_planted_bug_is_found(bug: str) -> None:
    """By some seed: the simulation would notice if this was so."""

    def is_found(seed: int) -> bool:
        try:
            run_seed(seed, PLANTED_BUGS[bug])
        except ConsensusFailedError:
            return True
        return False

    assert any(is_found(seed) for seed in SEEDS_FOR_BUGS)
