"""Requests for a version that the bucket's home region does not admit."""

from rucket.service.geo.comparison.notes import record_purge
from tests.simulation.product.stories.coordinated import run_coordinated


def test_the_deletion_of_an_undecided_version_is_not_acknowledged_by_the_home_region():
    async def story(regions):
        await regions.send(
            "eu", "PUT /locked", headers={"x-amz-bucket-object-lock-enabled": "true"}
        )
        await regions.converge()
        home = regions._gateways["eu"]
        await home.tasks.spawn(record_purge(home, 2**62), "purge")
        await regions.tasks.sleep(1)
        written = await regions.do("us", "PUT /locked/key", "old")
        target = f"/locked/key?versionId={written.headers['x-amz-version-id']}"

        response = await regions.send("us", f"DELETE {target}")

        assert response.status == 503
        assert b"rucket geo resolve" in response.body
        assert (await regions.send("us", f"GET {target}")).status == 200
        assert (await regions.send("eu", f"GET {target}")).status == 404

    run_coordinated(story)
