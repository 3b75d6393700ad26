"""A stream's position does not pass a large version that is still in transit."""

from __future__ import annotations

import pytest

from tests.simulation.product.conflicts.witness import PositionAheadError
from tests.simulation.product.sabotage import forget_uploads
from tests.simulation.product.stories.scenario import QuietRegions, run_scenario
from tests.simulation.product.world.limits import small_limits


async def _send_slowly(regions: QuietRegions) -> None:
    await regions.do("eu", "PUT /bucket")
    await regions.agree()
    regions.delay_pieces(5.0)
    await regions.request("eu", "PUT /bucket/large", "x" * 20_000)
    await regions.do("eu", "PUT /bucket/small")
    await regions.agree()


def test_the_position_waits_for_a_slow_transfer() -> None:
    """The small object arrives first, and the witness checks every stored position."""
    with small_limits(0):
        run_scenario(_send_slowly)


def test_a_position_that_passes_a_transfer_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    """The scenario finds the planted bug."""
    forget_uploads(monkeypatch.setattr)
    with small_limits(0), pytest.raises(PositionAheadError):
        run_scenario(_send_slowly)
