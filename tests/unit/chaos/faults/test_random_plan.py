"""What is drawn to go wrong in a cluster."""

from __future__ import annotations

import pytest

from chaos.faults.random_faults import ActiveFaults, Component
from chaos.faults.random_plan import WINDOW_END_S, WINDOW_START_S
from chaos.presentation import plan_lines
from chaos.scenario import Requirement, Scenario
from chaos.scenarios import SCENARIOS

(RANDOM,) = (scenario for scenario in SCENARIOS if scenario.name == "region-random")


def draw(seed: int, member_count: int = 3, unmet: frozenset[Requirement] = frozenset()) -> Scenario:
    assert RANDOM.generate_faults is not None
    return RANDOM.generate_faults(RANDOM, seed, member_count, lambda need: need not in unmet)


@pytest.mark.parametrize("member_count", [3, 5])
def test_a_seed_has_one_plan(member_count: int) -> None:
    """So that a failure can be repeated; other seeds have others."""
    plans = [plan_lines(draw(seed, member_count)) for seed in range(30)]
    assert plans == [plan_lines(draw(seed, member_count)) for seed in range(30)]
    assert len(set(map(tuple, plans))) == 30


def test_plans_have_all_kinds_of_faults_several_at_a_time() -> None:
    """Within their time, so that there is calm before and after."""
    kinds = set()
    for seed in range(100):
        faults = draw(seed).faults
        assert all(
            WINDOW_START_S <= planned.start_s < planned.end_s <= WINDOW_END_S for planned in faults
        )
        assert any(one.start_s < other.start_s < one.end_s for one in faults for other in faults), (
            plan_lines(draw(seed))
        )
        kinds |= {planned.fault.name.partition(": ")[2] for planned in faults}
    assert {
        "kill -9 of all processes",
        "SIGSTOP group",
        "disk lost",
        "disk full",
        "disk read-only",
    } <= kinds
    assert {
        "cut off in both directions",
        "outgoing traffic dropped",
        "incoming traffic dropped",
        "100 ms of latency",
    } <= kinds
    assert {"clock +300 s", "clock -300 s"} <= kinds


def test_a_machine_that_cannot_do_a_fault_leaves_out_that_one_alone() -> None:
    """The rest of the plan is what it is elsewhere."""
    unmet = frozenset({Requirement.LOOP_DISK, Requirement.SMALL_DISK, Requirement.FAKE_CLOCK})
    for seed in range(30):
        whole, part = draw(seed), draw(seed, unmet=unmet)
        assert not part.needs & unmet
        lines = plan_lines(part)
        assert lines == [line for line in plan_lines(whole) if line in lines]
        missing = [line for line in plan_lines(whole) if line not in lines]
        assert all(
            "disk full" in line or "disk read-only" in line or "clock" in line for line in missing
        )


def test_no_more_disks_are_lost_than_a_cluster_bears() -> None:
    """One counts as lost until its member has everything again."""
    broken = ActiveFaults(lost_disks_max=1)
    filled: set[int] = set()
    assert broken.lose_disk(0, filled.__contains__)
    assert not broken.lose_disk(1, filled.__contains__)
    assert broken.lose_disk(0, filled.__contains__)
    filled.add(0)
    assert broken.lose_disk(1, filled.__contains__)


def test_a_part_of_a_member_is_broken_by_one_fault_at_a_time() -> None:
    """Its other parts can be meanwhile; of those that are free, the first ones are met."""
    broken = ActiveFaults(lost_disks_max=1)
    assert broken.reserve((2, 0, 1), Component.SERVER, 1) == (2,)
    assert broken.reserve((2, 0, 1), Component.SERVER, 3) == (0, 1)
    assert broken.reserve((2, 0, 1), Component.SERVER, 3) == ()
    assert broken.reserve((2,), Component.NETWORK, 1) == (2,)
    broken.release((2,), Component.SERVER)
    assert broken.reserve((0, 1, 2), Component.SERVER, 3) == (2,)
