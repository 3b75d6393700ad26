"""A region whose clock was set back still works with the objects that it has."""

from __future__ import annotations

from tests.simulation.geo.coordinated import run_coordinated


def test_objects_that_have_arrived_are_not_in_transit_again():
    async def story(regions):
        await regions.do("eu", "PUT /state")
        for request in ("PUT /state/kept", "PUT /state/deleted", "DELETE /state/deleted"):
            await regions.do("eu", request)
        await regions.converge()
        regions.regions["us"].clock.leap(-30_000)

        for key, status in (("kept", 200), ("deleted", 404)):
            source = {"x-amz-copy-source": f"state/{key}"}
            assert (await regions.send("us", "PUT /state/copy", "", source)).status == status

    run_coordinated(story)
