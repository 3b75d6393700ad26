"""Tests of the whole product. For more seeds, run ``python -m tests.simulation.product 0..300``."""

from __future__ import annotations

import pytest

from tests.simulation.product.features.plan import Feature, Metadata, Plan
from tests.simulation.product.features.run import run_seed
from tests.simulation.product.features.scenarios import QUICK_SCENARIOS, SCENARIOS, run_scenario
from tests.simulation.tiers import slow_except


@pytest.mark.parametrize("seed", slow_except(range(5), 0, 1))
def test_no_data_is_lost_and_all_claims_are_true(seed):
    assert run_seed(seed).pairs


@pytest.mark.parametrize("seed", slow_except(range(4)))
def test_no_data_is_lost_and_all_claims_are_true_with_a_database(seed):
    pairs = run_seed(seed, Plan.of(seed, Metadata.DATABASE)).pairs
    assert any(Feature.DATABASE in pair for pair in pairs)


def test_transitions_move_small_objects_while_clients_rename():
    plan = Plan((1,), frozenset({Feature.TRANSITION, Feature.RENAME}))
    assert any((Feature.RENAME, Feature.TRANSITION) in run_seed(it, plan).pairs for it in range(5))


def test_the_same_seed_takes_the_same_steps():
    features = {Feature.VERSIONING, Feature.EXPIRATION, Feature.BACKUP, Feature.CRASHES}
    plan = Plan((1, 1), frozenset(features), duration_s=3.0)
    assert run_seed(0, plan) == run_seed(0, plan)


@pytest.mark.parametrize("name", slow_except(SCENARIOS, *QUICK_SCENARIOS))
def test_a_scenario_passes(name):
    run_scenario(name, 0)


@pytest.mark.slow
def test_a_restored_region_accepts_the_versions_that_were_in_transit():
    assert run_seed(415035052, Plan.of(415035052, Metadata.DATABASE)).pairs


@pytest.mark.slow
def test_regions_converge_after_two_have_returned_with_old_state():
    assert run_seed(415035288).pairs


@pytest.mark.slow
def test_a_move_whose_source_is_replaced_meanwhile_has_no_effect():
    assert run_seed(963657578).pairs


@pytest.mark.slow
def test_a_grant_may_stay_pending_if_a_lost_region_has_not_confirmed_its_deletion():
    assert run_seed(562748899).pairs
