"""A change outside the home region either cancels an expiration, or shows that it was late."""

import pytest

from tests.simulation.product.stories.coordinated import run_coordinated, texts
from tests.simulation.product.stories.openings import await_opening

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


NONCURRENT_RULE = (
    "<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Filter/>"
    "<NoncurrentVersionExpiration><NoncurrentDays>1000</NoncurrentDays>"
    "</NoncurrentVersionExpiration></Rule></LifecycleConfiguration>"
)


async def prepare_versions(regions, method="DELETE"):
    """Returns the paths of two noncurrent versions, and of the version or marker above them."""
    await regions.do("eu", "PUT /bucket")
    await regions.do("eu", "PUT /bucket?versioning=", VERSIONING)
    await regions.do("eu", "PUT /bucket?lifecycle=", NONCURRENT_RULE)
    responses = [await regions.do("eu", f"{it} /bucket/key") for it in ("PUT", "PUT", method)]
    await regions.converge()
    regions.stall_replication()
    return [f"/bucket/key?versionId={each.headers['x-amz-version-id']}" for each in responses]


@pytest.mark.parametrize("method", ["DELETE", "PUT"], ids=["marker", "version"])
def test_an_uncovered_version_is_current_in_the_home_region_at_once(method):
    async def story(regions):
        _, uncovered, newest = await prepare_versions(regions, method)

        await regions.do("us", f"DELETE {newest}")

        response = await regions.do("eu", "GET /bucket/key")
        assert uncovered.endswith(response.headers["x-amz-version-id"])

    run_coordinated(story)


def test_removing_a_marker_uncovers_no_version_that_has_expired():
    async def story(regions):
        *expired, marker = await prepare_versions(regions)
        for path in expired:
            await regions.do("eu", f"DELETE {path}")

        await regions.do("us", f"DELETE {marker}")

        assert (await regions.send("us", "GET /bucket/key")).status == 404

    run_coordinated(story)


@pytest.mark.parametrize("method", ["DELETE", "PUT"], ids=["marker", "version"])
def test_uncovering_a_version_needs_the_home_region_until_it_is_away(method):
    async def story(regions):
        await await_opening(regions)
        oldest, _, newest = await prepare_versions(regions, method)
        regions.isolate("us")

        await regions.do("us", f"DELETE {oldest}")
        for _ in range(2):
            response = await regions.send("us", f"DELETE {newest}")
            assert response.status == 503
            assert "rucket geo away eu" in response.body.decode()

        await regions.do("us", "POST /_geo/away", '{"region": ["ap", "eu"]}')
        await regions.do("us", f"DELETE {newest}")
        await regions.do("us", "GET /bucket/key")

    run_coordinated(story)


def test_tags_that_would_stop_a_due_expiration_need_the_home_region():
    async def story(regions):
        await regions.do("eu", "PUT /bucket")
        rule = RULE.replace("<Days>1000</Days>", "<Date>2001-01-01T00:00:00Z</Date>")
        await regions.do("eu", "PUT /bucket?lifecycle=", rule)
        await regions.converge()
        regions.isolate("us")
        await regions.do("us", "PUT /bucket/key", "data", {"x-amz-tagging": "keep=no"})

        assert (await regions.send("us", "PUT /bucket/key?tagging=", KEEP)).status == 503
        await regions.do("us", "PUT /bucket/key?tagging=", KEEP.replace("yes", "no"))

    run_coordinated(story)
