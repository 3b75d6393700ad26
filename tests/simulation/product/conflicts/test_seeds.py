"""For more seeds, run ``python -m tests.simulation.product --workload conflicts 0..1000``."""

import pytest

from tests.simulation.product.conflicts.run import run_seed
from tests.simulation.tiers import slow_except


@pytest.mark.parametrize("seed", slow_except((8, 13, 14, 17), 13, 14))
def test_regions_agree_and_lose_nothing(seed):
    run_seed(seed)


def test_settings_of_a_bucket_that_another_region_has_replaced_need_not_arrive():
    run_seed(415035083)


def test_the_same_seed_takes_the_same_steps():
    assert run_seed(8) == run_seed(8)
