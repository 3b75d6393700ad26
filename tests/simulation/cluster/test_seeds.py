"""Simulated clusters of whole servers, in seeded runs and in directed scenarios.

For more seeds, run ``python -m tests.simulation.cluster 0..300``.
"""

from __future__ import annotations

import pytest

from tests.simulation.cluster.__main__ import main
from tests.simulation.cluster.plan import FAULTS, Plan
from tests.simulation.cluster.run import ClusterFailedError, run_seed
from tests.simulation.cluster.sabotage import PLANTED_BUGS
from tests.simulation.cluster.scenarios import SCENARIOS
from tests.simulation.cluster.situations import Situation, size_of
from tests.simulation.tiers import slow_except

SEEDS = (0, 2, 6, 13)
QUICK_BUGS = (
    "mirror writes are not synced",
    "digests confirm absent replicas",
    "a node that joined from a checkpoint has no checkpoint",
)
SEEDS_FOR_BUGS = range(12)
"""Tests stop at the first seed that finds a bug, which is usually the first seed."""


@pytest.mark.parametrize("seed", slow_except(SEEDS, 0, 2))
def test_a_cluster_loses_nothing_and_heals(seed: int) -> None:
    """Random faults and operations violate no invariant, and full redundancy returns."""
    run_seed(seed)


@pytest.mark.parametrize(
    "scenario", slow_except(SCENARIOS, *(SCENARIOS.keys() - {"disturb-conversion"}))
)
def test_a_cluster_passes_a_directed_scenario(scenario: str) -> None:
    """The scenario violates no invariant, and full redundancy returns."""
    run_seed(0, scenario)


@pytest.mark.slow
def test_a_write_to_an_open_file_of_a_lost_device_counts_as_destroyed():
    run_seed(415035071)


@pytest.mark.slow
def test_the_removal_of_a_duplicate_keeps_another_fragment_on_a_returned_disk():
    run_seed(600060044)


@pytest.mark.slow
def test_a_dead_node_keeps_its_slots_in_a_cluster_of_three_nodes():
    run_seed(600060112)


@pytest.mark.slow
def test_a_node_that_has_just_caught_up_does_not_take_a_blob_on_new_nodes_for_corrupt():
    run_seed(565587297)


@pytest.mark.slow
def test_a_new_node_starts_once_its_full_device_has_space():
    run_seed(565587284)


def test_an_incomplete_copy_does_not_replace_a_blob_that_has_two_fragments_on_a_disk() -> None:
    run_seed(509231876)


def test_the_same_seed_takes_the_same_steps() -> None:
    """A failure can therefore be replayed."""
    assert run_seed(1) == run_seed(1)


def test_the_plans_of_300_seeds_cover_all_sizes_and_faults() -> None:
    """Every cluster size occurs with zones, and every size class with every kind of fault."""
    plans = [Plan.of(seed) for seed in range(300)]

    assert {plan.node_count for plan in plans if plan.zone_count} == set(range(3, 14))
    assert {(size_of(plan.node_count), fault) for plan in plans for fault in plan.faults} == {
        (size_of(node_count), fault) for node_count in range(3, 14) for fault in FAULTS
    }


def test_several_runs_print_a_total_for_each_situation(capsys: pytest.CaptureFixture[str]) -> None:
    """Situations that no run reached are listed too, so that blind spots are visible."""
    assert main(["--scenario", "dead-first-device", "0..2"]) == 0

    printed = capsys.readouterr().out
    assert f"2  {Situation.DEVICE_LOST}\n" in printed
    assert f"0  {Situation.NODE_LEFT} (never)\n" in printed


@pytest.mark.parametrize("name", slow_except(PLANTED_BUGS, *QUICK_BUGS))
def test_a_planted_bug_is_found_by_the_expected_check(name: str) -> None:
    """One of several seeds finds the bug, so the test survives a change of the schedule."""
    bug = PLANTED_BUGS[name]
    other_failures = []

    for seed in SEEDS_FOR_BUGS:
        try:
            run_seed(seed, bug.scenario, bug=bug.planted)
        except ClusterFailedError as failure:
            if isinstance(failure.error, bug.finding):
                return
            other_failures.append(repr(failure.error))

    pytest.fail(f"no seed failed with {bug.finding}. Other failures: {other_failures}")
