"""For more seeds, run ``python -m tests.simulation.product --workload guarantees 0..1000``."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rucket_platform.histories.regions.workload.plan import STORIES, Fault, Plan, Round
from tests.simulation.product.guarantees.run import run_seed
from tests.simulation.product.guarantees.sites import CLUSTER, DATABASE, SERVER, Layout
from tests.simulation.tiers import slow_except

_ROUNDS = (Round(), Round(Fault.ISOLATION), Round(Fault.SPLIT))
_TWO_SERVERS = Layout((SERVER, SERVER), (0, 0), 2.0)


@pytest.mark.parametrize("seed", slow_except(range(20), 0, 1))
def test_the_guarantees_hold(seed):
    run_seed(seed)


@pytest.mark.parametrize("story", STORIES)
def test_each_story_passes_on_healthy_links_and_in_a_partition(story):
    run_seed(0, Plan(0, (story,), _ROUNDS), _TWO_SERVERS)


@pytest.mark.parametrize("fault", [it for it in Fault if Round(it) not in _ROUNDS])
def test_the_guarantees_hold_through_each_fault(fault):
    plan = Plan(0, ("identities", "conditions", "newcomers"), (Round(fault),))
    run_seed(0, plan, _TWO_SERVERS)


@pytest.mark.parametrize("mode", [CLUSTER, DATABASE])
def test_the_guarantees_hold_with_a_cluster(mode):
    plan = replace(Plan.of(0), stories=("conditions", "settings"), rounds=(Round(Fault.RESTART),))
    run_seed(0, plan, Layout((mode, SERVER), (0, 20), 2.0))


def test_a_key_that_outlives_its_refused_deletion_makes_the_next_key_no_grant():
    run_seed(10432)


@pytest.mark.parametrize("seed", slow_except((10503, 10605, 10618, 10837, 10840), 10503))
def test_a_wrong_clock_fails_only_the_requests_whose_object_is_in_transit(seed):
    run_seed(seed)


def test_the_retry_of_a_removal_overrides_a_grant_that_it_has_not_seen():
    run_seed(20116)


@pytest.mark.slow
def test_a_refused_first_key_is_no_repetition():
    run_seed(20207)


@pytest.mark.slow
def test_moving_a_home_back_after_a_declaration_is_no_repetition():
    run_seed(20751)


def test_repeating_the_default_acl_succeeds_in_an_outage():
    run_seed(807872925)


def test_a_declaration_may_have_moved_a_home_to_where_a_client_puts_it():
    run_seed(807872928)


def test_a_restart_soon_after_an_outage_fails_no_request():
    run_seed(807873060)


def test_the_same_seed_sends_the_same_requests():
    assert run_seed(4) == run_seed(4)
