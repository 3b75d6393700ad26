"""Tests of the plans of seeds and of the report about overlapping features."""

from __future__ import annotations

from collections import Counter
from itertools import combinations
from types import SimpleNamespace

from tests.simulation.product.overlaps import ALL_PAIRS, Activity, format_report
from tests.simulation.product.plan import Feature, Plan


def test_seeds_switch_on_every_pair_of_features():
    plans = map(Plan.of, range(500))
    pairs = {pair for plan in plans for pair in combinations(sorted(plan.features), 2)}
    assert pairs == set(ALL_PAIRS)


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
