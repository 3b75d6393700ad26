"""Tests of the plans of seeds and of the report about overlapping features."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from itertools import combinations
from types import SimpleNamespace

from tests.simulation.product.features.overlaps import ALL_PAIRS, Activity, format_report
from tests.simulation.product.features.plan import DATABASE_FAULTS, Feature, Metadata, Plan


def test_seeds_switch_on_every_pair_of_features():
    plans = map(Plan.of, range(2000))
    pairs = {pair for plan in plans for pair in combinations(sorted(plan.features), 2)}
    assert pairs == set(ALL_PAIRS)


def test_the_metadata_mode_changes_nothing_else_in_a_plan():
    added = {Feature.DATABASE, *DATABASE_FAULTS}
    for seed in range(100):
        plan = Plan.of(seed)
        assert replace(plan, features=plan.features - added) == Plan.of(seed, Metadata.EMBEDDED)


def test_every_seed_has_a_cluster_if_a_database_is_requested():
    for plan in (Plan.of(seed, Metadata.DATABASE) for seed in range(100)):
        assert max(plan.node_counts) > 1
        assert Feature.DATABASE in plan.features


def test_only_features_that_are_active_together_overlap():
    clock = SimpleNamespace(now_s=0.5)
    activity = Activity(lambda: clock.now_s)
    with activity.during(Feature.DRAINING):
        clock.now_s = 2.5
        activity.note(Feature.RENAME)
        clock.now_s = 4.5
    clock.now_s = 5.5
    activity.note(Feature.QUOTAS)
    assert activity.pairs() == {(Feature.DRAINING, Feature.RENAME)}


def test_the_report_names_the_pairs_that_never_overlapped():
    counts = Counter(set(ALL_PAIRS) - {(Feature.BACKUP, Feature.QUOTAS)})
    assert format_report(counts).endswith("Never overlapped: backup + quotas")
