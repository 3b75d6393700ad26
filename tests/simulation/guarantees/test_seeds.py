"""For more seeds, run ``python -m tests.simulation.guarantees 0..1000``."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rucket_platform.histories.regions.workload.plan import STORIES, Fault, Plan, Round
from tests.simulation.guarantees.run import run_seed
from tests.simulation.guarantees.servers import CLUSTER, DATABASE, SERVER
from tests.simulation.guarantees.sites import Layout
from tests.simulation.tiers import slow_except

_ROUNDS = (Round(), Round(Fault.ISOLATION))


def check(result):
    assert not result.problems(), "\n".join(text for _, text in result.problems())


@pytest.mark.parametrize("seed", slow_except(range(20), 0, 1))
def test_the_guarantees_hold(seed):
    check(run_seed(seed))


@pytest.mark.parametrize("story", STORIES)
def test_each_story_passes_on_healthy_links_and_in_a_partition(story):
    check(run_seed(0, Plan(0, (story,), _ROUNDS), Layout((SERVER, SERVER), (0, 0), 2.0)))


@pytest.mark.parametrize("mode", [CLUSTER, DATABASE])
def test_the_guarantees_hold_with_a_cluster(mode):
    plan = replace(Plan.of(0), stories=("objects", "settings"), rounds=_ROUNDS[:1])
    check(run_seed(0, plan, Layout((mode, SERVER), (0, 20), 2.0)))


def test_the_same_seed_sends_the_same_requests():
    first, second = ([str(call) for call in run_seed(4).history.calls] for _ in range(2))
    assert first == second


def test_a_user_is_removed_although_its_permissions_are_still_arriving():
    check(run_seed(5109))


def test_a_grant_follows_the_overwrite_of_an_object_in_transit():
    check(run_seed(40298))


def test_activating_a_key_again_ends_all_of_its_conflicts():
    check(run_seed(10056))


@pytest.mark.parametrize("seed", [218530397, 218530660])
def test_a_region_is_still_asked_after_its_data_was_late(seed):
    check(run_seed(seed))
