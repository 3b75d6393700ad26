"""Conditional writes and copies in a bucket with default settings, with and without outages."""

import pytest

from rucket.service.commits import new_commit_id, store_notes
from rucket.service.region_support import PEER_VERSION
from rucket.state.commands import PutObject
from rucket.state.regions.causality import UNKNOWN_TAGS, with_change_timestamps
from rucket.state.rows import find_bucket
from rucket.state.versions.object_versions import find_version
from tests.simulation.product.stories.conditional_requests import CREATE, read, write
from tests.simulation.product.stories.coordinated import (
    completion,
    run_coordinated,
    status_of,
    texts,
)
from tests.simulation.product.stories.default_bucket import LARGE, prepare
from tests.simulation.product.stories.openings import await_opening

ROUND_TRIP_S = 2.0


@pytest.fixture(autouse=True)
def stalled_streams_leave_regions_reachable(monkeypatch):
    monkeypatch.setattr("rucket.service.geo.sending.reachability.UNREACHABLE", "never")


async def move_home(regions, home):
    await regions.do(home, "PUT /_geo/buckets/state", f'{{"home_region": "{home}"}}')


async def timed(regions, request):
    clock = regions.regions["eu"].clock
    started_s = clock.monotonic_s()
    return await request, clock.monotonic_s() - started_s


def test_the_home_sees_plain_writes_of_other_regions():
    async def story(regions):
        await prepare(regions)
        await regions.do("us", "PUT /state/lock", "us", CREATE)
        await regions.do("us", "DELETE /state/lock")
        await regions.do("ap", "PUT /state/lock", "ap", CREATE)

        await regions.do("us", "PUT /state/plain", "us")
        assert (await write(regions, "eu", "put", "plain", CREATE)).status == 412

    run_coordinated(story)


def test_without_the_home_only_conditional_writes_fail():
    async def story(regions):
        await prepare(regions)
        regions.isolate("eu")
        rename = {"x-amz-rename-source": "state/old"}
        conditional = "<Delete><Object><Key>old</Key><ETag>*</ETag></Object></Delete>"

        for response in (
            await write(regions, "us", "put", "lock", CREATE),
            await write(regions, "us", "multipart", "lock", CREATE),
            await regions.send("us", "DELETE /state/old", "", {"if-match": "*"}),
            await regions.send("us", "POST /state?delete=", conditional),
            await regions.send("us", "PUT /state/lock?renameObject=", "", rename | CREATE),
        ):
            assert texts(response, "Code") == ["ServiceUnavailable"]
            assert "rucket geo away eu" in response.body.decode()
        assert await read(regions, "us", "lock") is None

        await regions.do("us", "PUT /state/renamed?renameObject=", "", rename)
        for operation in ("clone", "move"):
            source = {"x-amz-copy-source": "state/renamed"}
            await regions.do("us", f"POST /state/{operation}?x-rucket-{operation}=", "", source)
        await regions.do("us", "POST /state?x-rucket-empty=")
        assert texts(await regions.do("us", "GET /state"), "Key") == []

    run_coordinated(story)


def test_a_short_outage_of_the_home_fails_nothing():
    async def story(regions):
        await prepare(regions)
        regions.isolate("eu")
        lock = regions.tasks.spawn(write(regions, "us", "put", "lock", CREATE), "lock")
        await regions.tasks.sleep(4)
        regions.links.cut.clear()

        assert (await lock).status == 200

    run_coordinated(story)


@pytest.mark.parametrize("is_silent", [False, True])
def test_the_home_needs_no_other_region(is_silent):
    async def story(regions):
        await prepare(regions)
        regions.links.is_silent = is_silent
        regions.isolate("eu")

        await regions.do("eu", "PUT /state/first", "eu", CREATE)
        response, taken_s = await timed(regions, write(regions, "eu", "put", "second", CREATE))

        assert (response.status, taken_s < 1) == (200, True)

    run_coordinated(story)


@pytest.mark.parametrize("consistency", ["Regional", "Global"])
def test_the_last_region_repeats_no_commit_after_the_others_are_away(consistency):
    async def story(regions):
        await regions.create_bucket("state", consistency)
        await regions.converge()
        await await_opening(regions)
        regions.stall_replication()
        await regions.do("eu", "PUT /state/1", "eu", CREATE)
        await regions.do("ap", "PUT /state/2", "ap", CREATE)
        regions.isolate("us")
        await regions.do("us", "POST /_geo/away", '{"region": ["ap", "eu"]}')

        statuses = [(await write(regions, "us", "put", key, CREATE)).status for key in "123"]
        assert statuses == [412, 412, 200]

        # The old home has not heard of the move when the link returns.
        regions.links.cut.clear()
        assert (await write(regions, "eu", "put", "3", CREATE)).status in (412, 503)
        await regions.converge()
        assert await read(regions, "eu", "3") == "us"

    run_coordinated(story)


def test_a_new_home_needs_the_old_home_until_its_writes_have_arrived():
    async def story(regions):
        await prepare(regions)
        regions.isolate("eu")
        await regions.do("eu", "PUT /state/lock", "eu", CREATE)
        regions.links.cut.clear()
        await move_home(regions, "us")
        regions.isolate("eu")

        response = await write(regions, "us", "put", "lock", CREATE)
        assert (response.status, "rucket geo away eu" in response.body.decode()) == (503, True)

        await regions.converge()
        await regions.tasks.sleep(3)
        regions.isolate("eu")
        assert (await write(regions, "us", "put", "lock", CREATE)).status == 412
        assert (await write(regions, "us", "put", "free", CREATE)).status == 200

    run_coordinated(story)


def test_a_bucket_that_two_regions_created_has_one_home_once_they_meet():
    async def story(regions):
        regions.stall_replication()
        regions.isolate("us")
        for name in ("eu", "us"):
            await regions.do(name, "PUT /state")
        await regions.converge()
        regions.stall_replication()

        statuses = await regions.at_once(
            *(write(regions, name, "put", "lock", CREATE) for name in ("eu", "us"))
        )

        assert sorted(statuses) == [200, 412]

    run_coordinated(story)


@pytest.mark.parametrize(("writer", "kind"), [("eu", "put"), ("us", "put"), ("us", "multipart")])
def test_a_large_winner_crosses_each_slow_link_once(writer, kind):
    async def story(regions):
        await prepare(regions)
        regions.links.piece_delay_s = 50
        targets, request = [], regions.links.request

        async def count_pieces(source, target, sent):
            targets.extend([target] * (sent.method == "PUT" and sent.raw_path.endswith(b"/1")))
            return await request(source, target, sent)

        regions.links.request = count_pieces
        if kind == "put":
            await regions.do(writer, "PUT /state/large", LARGE, CREATE)
        else:
            complete = await regions.begin_upload(writer, "/state/large", LARGE)
            await regions.do(writer, *complete, CREATE)

        assert sorted([*targets, writer]) == ["ap", "eu", "us"]
        for name in ("ap", "eu", "us"):
            assert await read(regions, name, "large") == LARGE
        await regions.converge()

    run_coordinated(story)


@pytest.mark.parametrize("region", ["eu", "us"])
def test_a_conditional_deletion_does_not_overtake_a_copy(region):
    async def story(regions):
        await prepare(regions)
        await regions.do(region, "PUT /state/copy", "", {"x-amz-copy-source": "state/old"})

        await regions.do(region, "DELETE /state/old", "", {"if-match": "*"})

        for name in ("ap", "eu", "us"):
            assert [await read(regions, name, key) for key in ("old", "copy")] == [None, "old"]

    run_coordinated(story)


def test_a_home_of_the_previous_release_is_not_asked():
    """That release would commit the write, and then report that its outcome is unknown."""

    async def story(regions):
        await prepare(regions)
        regions.isolate("eu")
        context = regions._gateways["us"]
        await store_notes(context, "geo/eu", PEER_VERSION.update(9))

        await regions.do("us", "PUT /state/lock", "us", CREATE)

    run_coordinated(story)


def test_a_copy_does_not_make_withdrawn_tags_valid_again():
    async def story(regions):
        await prepare(regions)
        await regions.do("us", "PUT /state/tagged", "data", {"x-amz-tagging": "class=temp"})
        context = regions._gateways["us"]
        bucket = context.index.read(lambda snapshot: find_bucket(snapshot, "state"))
        source, content = await context.index.look_up(
            find_version, bucket.bucket_id, "tagged", None
        )
        marked = with_change_timestamps(source, [UNKNOWN_TAGS], source.hlc)
        await context.commits.commit(
            PutObject(
                new_commit_id(context),
                bucket.bucket_id,
                "old",
                marked,
                content,
                bucket_name="state",
            )
        )

        for name in ("tagged", "old"):
            copied = {"x-amz-copy-source": f"state/{name}"}
            await regions.do("us", f"PUT /state/{name}-copy", "", copied)

        for key, expected in (("old", []), ("old-copy", []), ("tagged-copy", ["temp"])):
            assert texts(await regions.do("us", f"GET /state/{key}?tagging="), "Value") == expected

    run_coordinated(story)


@pytest.mark.parametrize("kind", ["copy", "part", "rename", "clone", "move"])
def test_a_copy_uses_the_newest_version_of_any_region(kind):
    async def story(regions):
        await prepare(regions)
        await regions.do("ap", "PUT /state/old", "new")
        source = {"x-amz-copy-source": "state/old"}

        if kind == "part":
            (upload,) = texts(await regions.do("eu", "POST /state/copy?uploads="), "UploadId")
            path = f"/state/copy?uploadId={upload}"
            (etag,) = texts(await regions.do("us", f"PUT {path}&partNumber=1", "", source), "ETag")
            await regions.do("us", f"POST {path}", completion(etag))
        elif kind == "rename":
            rename = {"x-amz-rename-source": "state/old"}
            await regions.do("us", "PUT /state/copy?renameObject=", "", rename)
        elif kind == "copy":
            await regions.do("us", "PUT /state/copy", "", source)
        else:
            await regions.do("us", f"POST /state/copy?x-rucket-{kind}=", "", source)

        assert await read(regions, "us", "copy") == "new"

    run_coordinated(story)


def test_a_copy_fails_while_the_newest_version_is_in_transit():
    async def story(regions):
        await prepare(regions)
        await regions.do("ap", "PUT /state/old", LARGE)

        response = await regions.send(
            "us", "PUT /state/copy", "", {"x-amz-copy-source": "state/old"}
        )

        assert status_of(response) == 503
        assert await read(regions, "us", "copy") is None

    run_coordinated(story)


def test_requests_take_the_documented_number_of_round_trips():
    async def story(regions):
        await prepare(regions)

        async def travel(*_):
            await regions.tasks.sleep(ROUND_TRIP_S / 2)

        regions.links._travel = travel
        source, existing = {"x-amz-copy-source": "state/old"}, {"if-match": "*"}
        for region, request, headers, expected in (
            ("us", "PUT /state/plain", {}, 0),
            ("us", "GET /state/plain", {}, 0),
            ("us", "DELETE /state/plain", {}, 0),
            ("us", "PUT /state/copy", source, 1),
            ("eu", "PUT /state/lock", CREATE, 2),
            ("eu", "PUT /state/lock", existing, 2),
            ("eu", "DELETE /state/lock", existing, 2),
            ("eu", "PUT /state/lock", source | CREATE, 3),
            ("us", "PUT /state/far", CREATE, 4),
            ("us", "DELETE /state/far", existing, 4),
        ):
            _, taken_s = await timed(regions, regions.do(region, request, "", headers))
            assert (request, headers, taken_s // ROUND_TRIP_S) == (request, headers, expected)

    run_coordinated(story)
