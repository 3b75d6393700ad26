"""A rewrite starts only if every disk has space for its peak and its result."""

import pytest

from rucket.cluster.rewrite_plan import describe_shortage, plan_rewrite, spread_by_use
from rucket.store.space_budget import SpaceBudget

_GIB = 1 << 30


def _plan(used_gib, released_gib, added_gib, step_gib=0):
    disks = {"/a": SpaceBudget.of_usage(used_gib * _GIB, 100 * _GIB)}
    sizes = {"/a": released_gib * _GIB}, {"/a": added_gib * _GIB}
    return plan_rewrite(disks, *sizes, step_gib * _GIB)


@pytest.mark.parametrize("sizes", [(40, 40, 80, 2), (95, 90, 45, 4), (99, 0, 0, 0)])
def test_a_rewrite_that_fits_lacks_nothing(sizes):
    assert describe_shortage(_plan(*sizes)) == ""


def test_the_plan_has_the_peak_and_the_final_use():
    (plan,) = _plan(40, 40, 80, 2).values()

    assert (plan.used_bytes, plan.peak_bytes, plan.final_bytes) == (40 * _GIB, 82 * _GIB, 80 * _GIB)


@pytest.mark.parametrize(
    ("sizes", "missing"), [((50, 50, 100), "5,248 MiB"), ((99, 90, 45, 2), "1,088 MiB")]
)
def test_a_rewrite_that_cannot_fit_says_how_much_is_missing(sizes, missing):
    assert describe_shortage(_plan(*sizes)) == f"/a needs {missing} more"


def test_data_is_assumed_to_be_where_the_space_is_used():
    disks = {"/a": SpaceBudget.of_usage(30, 100), "/b": SpaceBudget.of_usage(10, 100)}

    assert spread_by_use(20, disks) == {"/a": 15, "/b": 5}
