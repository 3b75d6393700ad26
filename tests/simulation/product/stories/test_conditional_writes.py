"""Conditional writes have exactly one winner across regions."""

from __future__ import annotations

import pytest

from tests.simulation.product.stories.conditional_requests import CREATE, read, write
from tests.simulation.product.stories.coordinated import (
    ALL_LINKS,
    NAMES,
    CoordinatedRegions,
    run_coordinated,
    texts,
)


async def prepare(
    regions: CoordinatedRegions, consistency: str = "Global", *, is_locked: bool = False
) -> None:
    """Create the bucket ``state`` in all regions, and stall replication."""
    await regions.create_bucket("state", consistency, is_locked=is_locked)
    await regions.converge()
    regions.stall_replication()


@pytest.mark.parametrize(
    ("consistency", "is_locked"), [("Regional", False), ("Global", False), ("Global", True)]
)
def test_one_of_three_racing_regions_wins(consistency: str, *, is_locked: bool) -> None:
    """This holds for each kind of write and condition, and the winner's data is kept."""

    async def story(regions: CoordinatedRegions) -> None:
        await prepare(regions, consistency, is_locked=is_locked)
        for name in NAMES:
            await regions.do(name, f"PUT /state/source-{name}", name)
        winners = {}
        for kind in ("put", "copy", "multipart"):
            etag = (await regions.do("us", f"PUT /state/{kind}-old", "old")).headers["etag"]
            for key, condition in ((f"{kind}-new", CREATE), (f"{kind}-old", {"if-match": etag})):
                statuses = await regions.at_once(
                    *(write(regions, name, kind, key, condition) for name in NAMES)
                )
                assert sorted(statuses) == [200, 412, 412], key
                winners[key] = NAMES[statuses.index(200)]
                assert await read(regions, winners[key], key) == winners[key]
        etag = (await regions.do("ap", "PUT /state/deleted", "old")).headers["etag"]
        statuses = await regions.at_once(
            *(regions.send(name, "DELETE /state/deleted", "", {"if-match": etag}) for name in NAMES)
        )
        assert sorted(statuses) == [204, 404, 404]
        await regions.converge()
        for key, winner in winners.items():
            assert await read(regions, "eu", key) == winner

    run_coordinated(story)


def test_a_conditional_write_sees_a_write_that_bypassed_the_home_region() -> None:
    """The two other regions form a majority, and the home region reads from one of them."""

    async def story(regions: CoordinatedRegions) -> None:
        await prepare(regions)
        etag = (await regions.do("eu", "PUT /state/table", "1")).headers["etag"]
        await regions.do("eu", "PUT /state/lock", "1", CREATE)
        regions.isolate("eu")
        await regions.do("us", "PUT /state/table", "2")
        await regions.do("us", "DELETE /state/lock")
        regions.links.cut = {("eu", "us"), ("us", "eu")}
        assert (await regions.send("eu", "PUT /state/table", "3", {"if-match": etag})).status == 412
        await regions.do("eu", "PUT /state/lock", "2", CREATE)

    run_coordinated(story)


@pytest.mark.parametrize(
    ("isolated", "expected"), [("eu", [503, 503, 503]), ("ap", [200, 412, 503])]
)
def test_an_isolated_region_never_wins(isolated: str, expected: list[int]) -> None:
    """A refused write stores nothing, so it cannot replace the winner after the partition."""

    async def story(regions: CoordinatedRegions) -> None:
        await prepare(regions)
        regions.isolate(isolated)
        statuses = await regions.at_once(
            *(write(regions, name, "put", "lock", CREATE) for name in NAMES)
        )
        assert sorted(statuses) == expected
        await regions.converge()
        winner = NAMES[statuses.index(200)] if 200 in statuses else None
        assert await read(regions, isolated, "lock") == winner

    run_coordinated(story)


@pytest.mark.parametrize(("seed", "consistency"), [(0, "Regional"), (1, "Regional"), (2, "Global")])
def test_a_move_of_the_home_region_elects_no_second_winner(seed: int, consistency: str) -> None:
    """All regions keep racing while the home moves."""

    async def story(regions: CoordinatedRegions) -> None:
        await prepare(regions, consistency)
        move = regions.do("us", "PUT /_geo/buckets/state", '{"home_region": "us"}')
        moving = regions.tasks.spawn(move, "move")
        for key in map(str, range(4)):
            statuses = await regions.at_once(
                *(write(regions, name, "put", key, CREATE) for name in NAMES)
            )
            assert statuses.count(200) <= 1
        await moving
        assert (await write(regions, "eu", "put", "next", CREATE)).status == 200
        assert (await write(regions, "us", "put", "next", CREATE)).status == 412

    run_coordinated(story, seed)


@pytest.mark.parametrize("seed", range(3))
def test_lost_and_late_messages_elect_no_second_winner(seed: int) -> None:
    """An acknowledged winner's data is what all regions end up with."""

    async def story(regions: CoordinatedRegions) -> None:
        await prepare(regions)
        regions.links.loss_rate = 0.1
        winners = {}
        for key in map(str, range(10)):
            statuses = await regions.at_once(
                *(write(regions, name, "put", key, CREATE) for name in NAMES)
            )
            assert statuses.count(200) <= 1
            assert set(statuses) <= {200, 412, 503}
            if 200 in statuses:
                winners[key] = NAMES[statuses.index(200)]
        await regions.converge()
        assert winners
        assert {key: await read(regions, "us", key) for key in winners} == winners

    run_coordinated(story, seed)


@pytest.mark.parametrize("consistency", ["Regional", "Global"])
def test_a_conditional_completion_can_be_repeated(consistency: str) -> None:
    """A rejected completion keeps its upload, and a successful one responds the same way again."""

    async def story(regions: CoordinatedRegions) -> None:
        await prepare(regions, consistency)
        await regions.do("eu", "PUT /state/key", "taken")
        complete = await regions.begin_upload("us", "/state/key", "parts")
        assert (await regions.send("us", *complete, CREATE)).status == 412
        await regions.do("us", "DELETE /state/key")
        etags = [
            texts(await regions.do(name, *complete, CREATE), "ETag") for name in ("us", *NAMES)
        ]
        assert etags == [etags[0]] * 4
        for name in NAMES:
            assert await read(regions, name, "key") == "parts"
            assert texts(await regions.do(name, "GET /state?uploads="), "UploadId") == []

    run_coordinated(story)


@pytest.mark.parametrize("consistency", ["Regional", "Global"])
def test_a_rename_onto_a_free_key_has_one_winner(consistency: str) -> None:
    """The condition of a rename is evaluated in the home region as well."""

    async def story(regions: CoordinatedRegions) -> None:
        await prepare(regions, consistency)
        for name in NAMES:
            await regions.do(name, f"PUT /state/{name}", name)
        statuses = await regions.at_once(
            *(
                regions.send(
                    name,
                    "PUT /state/target?renameObject=",
                    headers=CREATE | {"x-amz-rename-source": f"state/{name}"},
                )
                for name in NAMES
            )
        )
        assert sorted(statuses) == [200, 412, 412]

    run_coordinated(story)


def test_a_bucket_that_opts_out_evaluates_conditions_in_each_region() -> None:
    """Regions that cannot reach each other all succeed, as the manual says."""

    async def story(regions: CoordinatedRegions) -> None:
        await regions.create_bucket("state", "Regional")
        await regions.do("eu", "PUT /_geo/buckets/state", '{"conditional_writes": "PerRegion"}')
        await regions.converge()
        regions.stall_replication()
        regions.links.cut = set(ALL_LINKS)
        statuses = await regions.at_once(
            *(write(regions, name, "put", "lock", CREATE) for name in NAMES)
        )
        assert statuses == [200, 200, 200]

    run_coordinated(story)
