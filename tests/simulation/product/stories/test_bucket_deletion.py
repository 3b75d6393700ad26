"""A bucket is deleted only if it is empty in all regions, and is then gone in all."""

import pytest

from rucket.model.errors import RegionUnreachableError
from rucket.model.messages.region_messages import Batch, SentVersion, decode_message
from rucket.model.records import NULL_VERSION
from rucket.state.rows import find_bucket
from rucket.state.versions.tombstones import find_tombstone
from tests.simulation.product.stories.coordinated import NAMES, run_coordinated, texts

VERSIONING = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


@pytest.fixture(autouse=True)
def stalled_streams_leave_regions_reachable(monkeypatch):
    monkeypatch.setattr("rucket.service.geo.sending.reachability.UNREACHABLE", "never")


async def statuses(regions, request):
    return [(await regions.send(name, request)).status for name in NAMES]


def carries_a_version(request):
    is_batch = request.raw_path.endswith(b"/changes")
    changes = decode_message(request.body, Batch).changes if is_batch else ()
    return any(isinstance(each, SentVersion) for each in changes)


async def fill(regions, count):
    await regions.do("eu", "PUT /bucket")
    for number in range(count):
        await regions.do("eu", f"PUT /bucket/{number}", "data")
    await regions.converge()


def test_an_object_in_another_region_prevents_the_deletion():
    async def story(regions):
        await fill(regions, 0)
        regions.stall_replication()
        await regions.do("us", "PUT /bucket/report", "data")

        response = await regions.send("eu", "DELETE /bucket")

        assert texts(response, "Code") == ["BucketNotEmpty"]
        assert await statuses(regions, "HEAD /bucket") == [200] * 3

    run_coordinated(story)


@pytest.mark.parametrize("deleter", ["eu", "us"])
@pytest.mark.parametrize("count", [3, 120])
def test_an_emptied_bucket_is_gone_everywhere_without_the_streams(deleter, count):
    async def story(regions):
        await fill(regions, count)
        regions.stall_replication()
        keys = "".join(f"<Object><Key>{number}</Key></Object>" for number in range(count))
        await regions.do("eu", "POST /bucket?delete=", f"<Delete>{keys}</Delete>")

        await regions.do(deleter, "DELETE /bucket")

        assert await statuses(regions, "HEAD /bucket") == [404] * 3
        await regions.do("ap", "PUT /bucket")
        await regions.converge()
        assert [texts(await regions.do(it, "GET /bucket"), "Key") for it in NAMES] == [[]] * 3

    run_coordinated(story)


def test_a_delete_marker_in_another_region_prevents_the_deletion():
    async def story(regions):
        await fill(regions, 0)
        await regions.do("eu", "PUT /bucket?versioning=", VERSIONING)
        await regions.converge()
        regions.stall_replication()
        marker = (await regions.do("us", "DELETE /bucket/key")).headers["x-amz-version-id"]

        assert (await regions.send("eu", "DELETE /bucket")).status == 409
        await regions.do("us", f"DELETE /bucket/key?versionId={marker}")
        await regions.do("eu", "DELETE /bucket")
        await regions.converge()
        assert await statuses(regions, "HEAD /bucket") == [404] * 3

    run_coordinated(story)


def test_a_deleted_version_in_transit_does_not_restore_the_bucket():
    async def story(regions):
        await fill(regions, 0)
        regions.streams.cut = {("us", "ap"), ("eu", "ap")}
        deliver = regions.streams.request

        async def lose_the_confirmation(source, target, request):
            if target == "eu" and carries_a_version(request):
                regions.streams.cut.add(("eu", "us"))
            return await deliver(source, target, request)

        regions.streams.request = lose_the_confirmation
        await regions.do("us", "PUT /bucket/key", "data")
        while (await regions.send("eu", "HEAD /bucket/key")).status != 200:
            await regions.tasks.sleep(0.1)
        assert ("eu", "us") in regions.streams.cut
        await regions.do("eu", "DELETE /bucket/key")

        await regions.do("eu", "DELETE /bucket")

        regions.streams.request = deliver
        await regions.converge()
        assert await statuses(regions, "HEAD /bucket") == [404] * 3

    run_coordinated(story)


def test_a_late_version_that_its_writer_has_deleted_does_not_restore_the_bucket():
    async def story(regions):
        await fill(regions, 0)
        deliver, late = regions.streams.request, []

        async def delay_versions(source, target, request):
            if not (late or carries_a_version(request)):
                return await deliver(source, target, request)
            late.append((source, target, request))
            raise RegionUnreachableError("the request is late")

        regions.streams.request = delay_versions
        await regions.do("us", "PUT /bucket/key", "data")
        while not late:
            await regions.tasks.sleep(0.1)
        await regions.do("us", "DELETE /bucket/key")
        await regions.do("eu", "DELETE /bucket")

        await deliver(*late[0])
        regions.streams.request = deliver
        await regions.converge()
        assert await statuses(regions, "HEAD /bucket") == [404] * 3

    run_coordinated(story)


@pytest.mark.parametrize("seed", range(4))
def test_a_concurrent_write_is_never_lost(seed):
    async def story(regions):
        await fill(regions, 0)

        async def write():
            await regions.tasks.sleep(0.004 * seed)
            return await regions.send("us", "PUT /bucket/key", "data")

        _, written = await regions.at_once(regions.send("eu", "DELETE /bucket"), write())

        await regions.converge()
        assert await statuses(regions, "HEAD /bucket/key") == [written] * 3

    run_coordinated(story, seed)


def test_a_region_that_is_cut_off_deletes_only_a_bucket_that_no_other_region_can_have():
    async def story(regions):
        await fill(regions, 0)
        regions.isolate("eu")
        await regions.do("eu", "PUT /brief")

        assert (await regions.send("eu", "DELETE /bucket")).status == 503
        await regions.do("eu", "DELETE /brief")

        await regions.converge()
        assert await statuses(regions, "HEAD /bucket") == [200] * 3
        assert await statuses(regions, "HEAD /brief") == [404] * 3

    run_coordinated(story)


@pytest.mark.parametrize("is_stream_first", [False, True])
def test_the_retry_of_an_unconfirmed_deletion_never_reports_a_missing_bucket(is_stream_first):
    async def story(regions):
        await fill(regions, 0)
        deliver, eu = regions.links.request, regions.regions["eu"].gateway_of_clients()

        async def cut_after_the_commit(source, target, request):
            if eu.index.read(lambda snapshot: find_bucket(snapshot, "bucket")) is None:
                regions.isolate("ap")
            return await deliver(source, target, request)

        regions.stall_replication()
        regions.links.request = cut_after_the_commit
        assert [(await regions.send(it, "DELETE /bucket")).status for it in ("eu", "eu", "us")] == [
            503
        ] * 3
        regions.links.request = deliver
        regions.links.cut.clear()
        if is_stream_first:
            await regions.converge()
            await regions.tasks.sleep(5)

        await regions.do("eu", "DELETE /bucket")
        assert await statuses(regions, "HEAD /bucket") == [404] * 3
        assert (await regions.send("eu", "DELETE /bucket")).status == 404

    run_coordinated(story)


def test_tombstones_from_a_clock_that_is_ahead_arrive_before_the_deletion():
    async def story(regions):
        await fill(regions, 0)
        regions.stall_replication()
        eu = regions.regions["eu"]
        eu.clock.set_to(eu.client_clock.wall_ms() + 2500)
        await regions.do("eu", "PUT /bucket/unsent", "data")
        await regions.do("eu", "DELETE /bucket/unsent")

        await regions.do("eu", "DELETE /bucket")

        # Without this tombstone, a copy of the version would restore the bucket.
        assert await statuses(regions, "HEAD /bucket") == [404] * 3
        for gateway in regions._gateways.values():
            assert await gateway.index.look_up(find_tombstone, "bucket", "unsent", NULL_VERSION)

    run_coordinated(story)
