"""Runs of several regions that write the same, each from one seed.

More seeds: ``python -m tests.simulation.geo 0..1000``.
"""

from __future__ import annotations

import pytest

from tests.simulation.geo.run import RegionsFailedError, run_seed
from tests.simulation.geo.sabotage import PLANTED_BUGS
from tests.simulation.tiers import slow_except

SEEDS = (8, 13, 14, 17)
SEEDS_FOR_BUGS = range(40)
FOUND_SOON = {
    "deletions are forgotten once others have heard of them": 3,
    "versions from elsewhere have no references": 1,
}
"""A seed that finds a planted bug which most don't. It is tried first; the others count as well."""


@pytest.mark.parametrize("seed", slow_except(SEEDS, 13, 14))
def test_regions_agree_and_lose_nothing(seed: int) -> None:
    """Whatever happens in them, between them and to their clocks."""
    run_seed(seed)


def test_settings_of_a_bucket_that_another_region_has_replaced_need_not_arrive():
    run_seed(415035083)


def test_the_same_seed_takes_the_same_steps() -> None:
    """So a failure can be looked at again."""
    assert run_seed(8) == run_seed(8)


@pytest.mark.parametrize(
    "bug", slow_except(PLANTED_BUGS, "versions from elsewhere have no references")
)
def test_a_planted_bug_is_found_for_what_it_is(bug: str) -> None:
    """By some seed: the simulation would notice if this was so."""
    planted, finding = PLANTED_BUGS[bug]

    def finds(seed: int) -> bool:
        try:
            run_seed(seed, planted)
        except RegionsFailedError as error:
            return isinstance(error.error, finding)
        return False

    assert any(finds(seed) for seed in (FOUND_SOON.get(bug, 0), *SEEDS_FOR_BUGS))
