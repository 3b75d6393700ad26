"""A change to an object that one region acknowledges holds in all regions."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from rucket.service.geo.requests.home_decisions import HomeRegionWrites
from tests.simulation.product.stories.coordinated import ALL_LINKS, NAMES, run_coordinated, texts
from tests.simulation.product.stories.openings import await_opening

if TYPE_CHECKING:
    from tests.simulation.product.stories.coordinated import CoordinatedRegions

TAGS = "<Tagging><TagSet><Tag><Key>k</Key><Value>tagged</Value></Tag></TagSet></Tagging>"
HOLD = "<LegalHold><Status>ON</Status></LegalHold>"
CREATE = {"if-none-match": "*"}


@pytest.fixture
def lagging(monkeypatch: pytest.MonkeyPatch) -> None:
    """Stalled streams stand for a backlog, so their peers still count as reachable."""
    monkeypatch.setattr("rucket.service.geo.sending.reachability.UNREACHABLE", "never")


async def prepare(regions: CoordinatedRegions, *, is_locked: bool = False) -> None:
    """Creates ``data/key`` in all regions, and stalls replication."""
    await regions.create_bucket("data", "Regional", is_locked=is_locked)
    await regions.do("eu", "PUT /data/key", "old")
    await regions.converge()
    regions.stall_replication()


@pytest.mark.parametrize("reads", ["Nearest", "Any"])
def test_deletions_need_no_other_region(reads: str) -> None:
    """Each kind of deletion takes effect after the partition."""

    async def story(regions: CoordinatedRegions) -> None:
        await regions.create_bucket("data", "Regional", reads)
        await regions.converge()
        regions.isolate("us")
        for key in ("single", "listed"):
            await regions.do("eu", f"PUT /data/{key}", key)
        await regions.do("us", "DELETE /data/single")
        document = "<Delete><Object><Key>listed</Key></Object></Delete>"
        await regions.do("us", "POST /data?delete=", document)
        await regions.converge()
        assert texts(await regions.do("ap", "GET /data?list-type=2"), "Key") == []

    run_coordinated(story)


@pytest.mark.usefixtures("lagging")
def test_changes_in_place_reach_the_newest_version() -> None:
    """The changing region still has the replaced version."""

    async def story(regions: CoordinatedRegions) -> None:
        await prepare(regions)
        await regions.do("ap", "PUT /data/key", "tagged")
        await regions.do("us", "PUT /data/key?tagging=", TAGS)
        assert (await regions.do("us", "GET /data/key")).body == b"tagged"
        await regions.do("eu", "PUT /data/key", "copied")
        copy = {"x-amz-copy-source": "data/key", "x-amz-metadata-directive": "REPLACE"}
        await regions.do("us", "PUT /data/key", "", copy)
        await regions.do("eu", "PUT /data/key?tagging=", TAGS)
        await regions.converge()
        response = await regions.do("ap", "GET /data/key")
        assert (response.body, response.headers["x-amz-tagging-count"]) == (b"copied", "1")

    run_coordinated(story)


@pytest.mark.usefixtures("lagging")
@pytest.mark.parametrize(("writer", "locker"), [("ap", "us"), ("ap", "eu"), ("eu", "us")])
def test_a_legal_hold_reaches_the_newest_version(writer: str, locker: str) -> None:
    """The home region is eu."""

    async def story(regions: CoordinatedRegions) -> None:
        await prepare(regions, is_locked=True)
        await regions.do(writer, "PUT /data/key", "new")
        await regions.do(locker, "PUT /data/key?legal-hold=", HOLD)
        await regions.converge()
        response = await regions.do("ap", "GET /data/key")
        assert (response.body, response.headers["x-amz-object-lock-legal-hold"]) == (b"new", "ON")

    run_coordinated(story)


@pytest.mark.usefixtures("lagging")
def test_a_legal_hold_reaches_a_version_that_a_deletion_in_the_home_has_uncovered():
    async def story(regions):
        await prepare(regions, is_locked=True)
        await regions.do("us", "PUT /data/key", "uncovered")
        newest = (await regions.do("us", "PUT /data/key", "deleted")).headers["x-amz-version-id"]
        await regions.do("eu", f"DELETE /data/key?versionId={newest}")
        await regions.do("us", "PUT /data/key?legal-hold=", HOLD)
        await regions.converge()
        response = await regions.do("ap", "GET /data/key")
        assert response.body == b"uncovered"
        assert response.headers.get("x-amz-object-lock-legal-hold") == "ON"

    run_coordinated(story)


@pytest.mark.usefixtures("lagging")
def test_a_change_is_refused_only_while_the_newest_version_is_in_transit() -> None:
    """A large version arrives only through the stream."""

    async def story(regions: CoordinatedRegions) -> None:
        await prepare(regions)
        await regions.do("eu", "PUT /data/key", "x" * (1024 * 1024 + 1))
        assert (await regions.send("us", "PUT /data/key?tagging=", TAGS)).status == 503
        await regions.do("us", "PUT /data/key", "newer")
        await regions.do("us", "PUT /data/key?tagging=", TAGS)

    run_coordinated(story)


def test_a_region_that_is_cut_off_still_changes_its_version() -> None:
    """Unreachable regions are ignored."""

    async def story(regions: CoordinatedRegions) -> None:
        await prepare(regions)
        regions.isolate("us")
        await regions.do("us", "PUT /data/key?tagging=", TAGS)

    run_coordinated(story)


def test_hidden_conflicts_are_erased_in_the_regions_that_respond(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A preview erases nothing, and an unreachable region is reported."""
    monkeypatch.setattr("rucket.service.geo.requests.conflict_erasure._ROWS_PER_PAGE", 1)
    monkeypatch.setattr("rucket.service.geo.requests.conflict_erasure._PAGES_PER_REQUEST", 1)

    async def erase(regions: CoordinatedRegions, **fields: Any) -> dict[str, tuple[str, int]]:
        results: dict[str, tuple[str, int]] = {}
        after = None
        while after != {}:
            body = json.dumps({"bucket": "data", "after": after or {}, **fields})
            page = json.loads((await regions.do("us", "POST /_geo/conflicts/erase", body)).body)
            for each in page["regions"]:
                earlier = results.get(each["region"], ("", 0))[1]
                results[each["region"]] = each["state"], earlier + each["size_bytes"]
            after = page["next_after"]
        return results

    async def story(regions: CoordinatedRegions) -> None:
        await prepare(regions)
        regions.streams.late_rate = 0  # A write that arrives before its deletion is no conflict.
        for key in ("a", "ab", "abc"):
            await regions.do("eu", f"PUT /data/{key}", key)
            await regions.tasks.sleep(1)
            await regions.do("us", f"DELETE /data/{key}")
        await regions.converge()
        assert await erase(regions, dry_run=True) == dict.fromkeys(NAMES, ("done", 6))
        assert await erase(regions, key="a") == dict.fromkeys(NAMES, ("done", 1))
        regions.links.late_rate = 0
        regions.isolate("ap")
        assert await erase(regions) == {"ap": ("failed", 0), "eu": ("done", 5), "us": ("done", 5)}
        await regions.converge()
        assert await erase(regions) == {"ap": ("done", 5), "eu": ("done", 0), "us": ("done", 0)}
        for body in ('{"bucket": ""}', '{"bucket": "data", "after": {"mars": "00"}}'):
            assert (await regions.send("us", "POST /_geo/conflicts/erase", body)).status == 400

    run_coordinated(story)


@pytest.mark.parametrize("is_cut_off", [False, True])
def test_a_delayed_write_of_the_old_home_cannot_replace_the_winner(
    monkeypatch: pytest.MonkeyPatch, *, is_cut_off: bool
) -> None:
    """The old home has read the key, and stalls until the new home has acknowledged a write."""
    commit = HomeRegionWrites._commit_and_deliver

    async def story(regions: CoordinatedRegions) -> None:
        has_read: Any = regions.tasks.promise()
        has_winner: Any = regions.tasks.promise()

        async def delayed(self: HomeRegionWrites, command: Any, **options: Any) -> Any:
            if self._context.settings.region == "eu":
                has_read.set_result(None)
                await has_winner
            return await commit(self, command, **options)

        await regions.create_bucket("state", "Global")
        await regions.converge()
        await await_opening(regions)
        monkeypatch.setattr(HomeRegionWrites, "_commit_and_deliver", delayed)
        old = regions.tasks.spawn(regions.send("eu", "PUT /state/lock", "eu", CREATE), "old home")
        await has_read
        if is_cut_off:
            regions.links.late_rate = regions.streams.late_rate = 0
            regions.isolate("eu")
            await regions.do("us", "POST /_geo/away", '{"region": "eu"}')
        await regions.do("us", "PUT /_geo/buckets/state", '{"home_region": "us"}')
        await regions.do("us", "PUT /state/lock", "us", CREATE)
        regions.streams.cut = set(ALL_LINKS)
        has_winner.set_result(None)
        assert (await old).status in (412, 503)
        await regions.converge()
        assert (await regions.do("eu", "GET /state/lock")).body == b"us"

    run_coordinated(story)
