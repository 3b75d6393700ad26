"""A region whose clock was set back still works with the objects that it has."""

from __future__ import annotations

import pytest

from tests.simulation.product.stories.conditional_requests import CREATE
from tests.simulation.product.stories.coordinated import run_coordinated

VERSIONING = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
OPTIONS = "BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"
BLOCK = "<PublicAccessBlockConfiguration>{}</PublicAccessBlockConfiguration>".format(
    "".join(f"<{name}>true</{name}>" for name in OPTIONS)
)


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


@pytest.mark.parametrize("region", ["eu", "us"])
@pytest.mark.parametrize("path", ["/state?publicAccessBlock=", "/state/kept"])
def test_a_change_that_the_slow_region_postpones_holds_up_no_other_request(path, region):
    async def story(regions):
        await regions.do("eu", "PUT /state")
        await regions.do("eu", "PUT /state/kept")
        await regions.do("eu", "PUT /state/source")
        await regions.converge()
        regions.regions["us"].clock.leap(-300_000)
        if path.endswith("="):
            assert (await regions.send("eu", f"PUT {path}", BLOCK)).status == 503
            key = "source"
        else:
            await regions.do("eu", f"DELETE {path}")
            await regions.do("eu", f"PUT {path}", "again")
            key = "kept" if region == "eu" else "source"

        await regions.do(region, "PUT /state/copy", "", {"x-amz-copy-source": f"state/{key}"})
        if region == "eu":
            assert (await regions.send("eu", f"PUT /state/{key}", "", CREATE)).status == 412

    run_coordinated(story)


def test_a_copy_waits_if_a_postponed_deletion_hides_a_version_in_the_slow_region(monkeypatch):
    monkeypatch.setattr("rucket.service.geo.sending.reachability.UNREACHABLE", "never")

    async def story(regions):
        await regions.do("eu", "PUT /state")
        await regions.do("eu", "PUT /state?versioning=", VERSIONING)
        await regions.do("eu", "PUT /state/key", "oldest")
        await regions.converge()
        regions.stall_replication()
        await regions.do("us", "PUT /state/key", "hidden")
        newest = (await regions.do("us", "PUT /state/key", "deleted")).headers["x-amz-version-id"]
        source = {"x-amz-copy-source": "state/key"}
        await regions.do("eu", "PUT /state/copy", "", source)
        regions.regions["us"].clock.leap(-300_000)
        await regions.do("eu", f"DELETE /state/key?versionId={newest}")

        assert (await regions.send("eu", "PUT /state/copy", "", source)).status == 503

    run_coordinated(story)
