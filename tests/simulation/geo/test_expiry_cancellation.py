"""A tag change outside the home region either cancels an expiration or fails."""

import pytest

from tests.simulation.geo.coordinated import run_coordinated, texts

RULE = (
    "<LifecycleConfiguration><Rule><ID>temporary</ID><Status>Enabled</Status>"
    "<Filter><Tag><Key>keep</Key><Value>no</Value></Tag></Filter>"
    "<Expiration><Days>1000</Days></Expiration></Rule></LifecycleConfiguration>"
)
KEEP = "<Tagging><TagSet><Tag><Key>keep</Key><Value>yes</Value></Tag></TagSet></Tagging>"
VERSIONING = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


@pytest.fixture(autouse=True)
def stalled_streams_leave_regions_reachable(monkeypatch):
    monkeypatch.setattr("rucket.service.geo.sending.reachability.UNREACHABLE", "never")


async def prepare(regions, *, is_versioned=False):
    await regions.do("eu", "PUT /bucket")
    if is_versioned:
        await regions.do("eu", "PUT /bucket?versioning=", VERSIONING)
    await regions.do("eu", "PUT /bucket?lifecycle=", RULE)
    await regions.do("eu", "PUT /bucket/key", "data", {"x-amz-tagging": "keep=no"})
    await regions.converge()
    regions.stall_replication()


def test_the_home_region_has_the_tags_when_the_change_returns():
    async def story(regions):
        await prepare(regions)

        await regions.do("us", "PUT /bucket/key?tagging=", KEEP)

        assert texts(await regions.do("eu", "GET /bucket/key?tagging="), "Value") == ["yes"]

    run_coordinated(story)


@pytest.mark.parametrize("is_versioned", [False, True])
def test_a_change_that_comes_too_late_fails(is_versioned):
    async def story(regions):
        await prepare(regions, is_versioned=is_versioned)
        await regions.do("eu", "DELETE /bucket/key")

        response = await regions.send("us", "PUT /bucket/key?tagging=", KEEP)

        assert response.status in (404, 405, 503)

    run_coordinated(story)


def test_a_region_that_is_cut_off_still_accepts_tags():
    async def story(regions):
        await prepare(regions)
        regions.isolate("us")

        await regions.do("us", "PUT /bucket/key?tagging=", KEEP)

    run_coordinated(story)
