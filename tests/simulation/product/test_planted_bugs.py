"""The checkers find every planted bug, and report it as the fault that it is."""

import pytest

from tests.simulation.product.features.scenarios import QUICK_SCENARIOS
from tests.simulation.product.sabotage import PLANTED_BUGS
from tests.simulation.tiers import slow_except

_QUICK = (
    *PLANTED_BUGS.keys() & QUICK_SCENARIOS,
    "merged versions have no references",
    "a node's position is its fragment number",
    "checksums are ignored",
    "buffers are not released",
)


@pytest.mark.parametrize("name", slow_except(PLANTED_BUGS, *_QUICK))
def test_a_planted_bug_is_found(name, monkeypatch):
    bug = PLANTED_BUGS[name]
    bug.plant(monkeypatch.setattr)

    assert any(map(bug.is_found, bug.seeds))
