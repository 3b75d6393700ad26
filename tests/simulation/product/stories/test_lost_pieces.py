"""A region that returns to an earlier state loses pieces that it has acknowledged."""

import pytest

from tests.simulation.product.stories.coordinated import run_coordinated
from tests.simulation.product.world.limits import small_limits
from tests.simulation.product.world.peers import Way

BODY = "".join(f"{number:08}" for number in range(2500))


@pytest.mark.parametrize("lost_number", [1, 2, 3])
def test_a_replica_waits_for_a_lost_piece(monkeypatch, lost_number):
    """Seed 474644203 stored a replica without that piece."""
    losers, send_piece = set(), Way.send_piece

    async def lose_once(way, name, upload_id, number, data):
        if number == lost_number and way.name not in losers:
            losers.add(way.name)
        else:
            await send_piece(way, name, upload_id, number, data)

    async def story(regions):
        await regions.create_bucket("one", "Regional")
        await regions.do("eu", "PUT /one/key", BODY)
        await regions.converge()
        assert "us" in losers
        assert (await regions.do("us", "GET /one/key")).body == BODY.encode()

    monkeypatch.setattr(Way, "send_piece", lose_once)
    with small_limits(0):
        run_coordinated(story)
