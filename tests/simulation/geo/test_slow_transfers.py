"""A stream's position does not pass a large version that is still in transit."""

from __future__ import annotations

import pytest

from tests.simulation.geo.run import small_limits
from tests.simulation.geo.sabotage import FORGETS_UPLOADS
from tests.simulation.geo.scenario import QuietRegions, run_scenario
from tests.simulation.geo.witness import PositionAheadError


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


def test_a_position_that_passes_a_transfer_is_found() -> None:
    """The scenario finds the planted bug."""
    with small_limits(0), FORGETS_UPLOADS.patch(), pytest.raises(PositionAheadError):
        run_scenario(_send_slowly)
