"""A deletion follows the copies of its object, and keeps its data if it overtakes other writes."""

import json
import re

import pytest

from rucket.model.errors import StorageFullError
from rucket.ports.index import Table
from rucket.service.geo.conflicts import list_conflicts, restore_conflict
from rucket.service.geo.progress.kept_data import keep_until_expiry
from rucket.service.geo.receiving.incoming import IncomingChanges
from tests.simulation.product.stories.coordinated import run_coordinated, status_of
from tests.simulation.product.stories.removal_stories import (
    _POLICY,
    _VERSIONING,
    VIDEO,
    _begin,
    _grant,
    _read,
    _send,
    _shown,
    slow,  # noqa: F401 -- a fixture
)
from tests.simulation.product.stories.scenario import run_scenario

_DATA = "d" * 30_000
_SUSPENDED = _VERSIONING.replace("Enabled", "Suspended")


async def _copy_in_parts(regions, source, destination):
    started = await regions.request("eu", f"POST {destination}?uploads=")
    upload = f"uploadId={re.search('<UploadId>(.*)</UploadId>', started.body.decode())[1]}"
    headers = {"x-amz-copy-source": source}
    part = await regions.request("eu", f"PUT {destination}?partNumber=1&{upload}", headers=headers)
    etag = re.search("<ETag>.*</ETag>", part.body.decode())[0]
    parts = f"<Part><PartNumber>1</PartNumber>{etag}</Part>"
    body = f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>"
    await _send(regions, f"POST {destination}?{upload}", body)


async def _store_old(regions, *, is_versioned=False):
    """Stores an object in both regions, and queues a backlog. Returns the object's version ID."""
    await _begin(regions, is_versioned=is_versioned)
    await regions.do("eu", "PUT /other")
    response = await regions.request("eu", "PUT /bucket/old", _DATA)
    await regions.agree()
    for number in range(30):
        await _send(regions, f"PUT /bucket/video{number}", VIDEO[:5000])
    return dict(response.headers).get("x-amz-version-id")


async def _watch(regions, copies):
    """Waits for the deletion of the old name, which must not precede any of the copies."""
    for _ in range(400):
        if await _shown(regions, "old") == 404:
            break
        await regions.sleep(0.1)
    assert await _shown(regions, "old") == 404
    for each in copies:
        assert (await regions.request("us", f"GET {each}")).body.decode() == _DATA


def _kept(regions):
    return list_conflicts(regions._gateways["us"], "", "").versions


async def _kept_rows(regions):
    return await _read(regions, "us", lambda rows: rows.scan(Table.CONFLICTS, b"", None, 9))


@pytest.mark.parametrize("deletion", ["unversioned", "marker", "version"])
@pytest.mark.parametrize("destination", ["/bucket/new", "/other/new"])
def test_a_grant_sends_a_multipart_copy_ahead_of_the_deletion(slow, destination, deletion):  # noqa: F811
    async def story(regions):
        version_id = await _store_old(regions, is_versioned=deletion != "unversioned")
        slow[b"d" * 100] = 1.0
        await _copy_in_parts(regions, "/bucket/old", destination)
        query = f"?versionId={version_id}" if deletion == "version" else ""
        await regions.do("eu", f"DELETE /bucket/old{query}")
        await _send(regions, "PUT /bucket?policy=", json.dumps(_POLICY))
        await _watch(regions, [destination])
        assert await _shown(regions, "video0") == 404

    run_scenario(story)


def test_a_deletion_follows_every_copy_and_the_copies_of_deleted_copies(slow):  # noqa: F811
    async def story(regions):
        await _store_old(regions)
        slow[b"d" * 100] = 1.0
        await _copy_in_parts(regions, "/bucket/old", "/other/first")
        await _copy_in_parts(regions, "/bucket/old", "/other/temporary")
        await _copy_in_parts(regions, "/other/temporary", "/other/second")
        await regions.do("eu", "DELETE /bucket/old", "DELETE /other/temporary")
        await _send(regions, "PUT /bucket?policy=", json.dumps(_POLICY))
        await _watch(regions, ["/other/first", "/other/second"])

    run_scenario(story)


def test_a_request_for_the_deleted_key_fetches_the_copy_before_the_deletion():
    async def story(regions):
        await regions.create_bucket("bucket", "Regional")
        await regions.do("eu", "PUT /bucket/old", _DATA)
        await regions.converge()
        for number in range(30):
            await regions.do("eu", f"PUT /bucket/video{number}", VIDEO[:5000])
        await regions.do("eu", "PUT /bucket/new", headers={"x-amz-copy-source": "/bucket/old"})
        await regions.do("eu", "DELETE /bucket/old")

        assert status_of(await regions.send("us", "DELETE /bucket/old?tagging=")) == 404
        assert (await regions.do("us", "GET /bucket/new")).body.decode() == _DATA

    run_coordinated(story)


def test_deleting_the_bucket_of_the_source_delivers_the_copy_first():
    async def story(regions):
        for name in ("bucket", "other"):
            await regions.create_bucket(name, "Regional")
        await regions.do("eu", "PUT /bucket/old", _DATA)
        await regions.converge()
        for number in range(30):
            await regions.do("eu", f"PUT /other/video{number}", VIDEO[:5000])
        await regions.do("eu", "PUT /other/new", headers={"x-amz-copy-source": "/bucket/old"})
        await regions.do("eu", "DELETE /bucket/old")

        await regions.do("eu", "DELETE /bucket")

        assert (await regions.do("us", "GET /other/new")).body.decode() == _DATA

    run_coordinated(story)


def test_a_full_sync_sends_the_copy_before_the_tombstone(slow):  # noqa: F811
    async def story(regions):
        await _begin(regions)
        await _send(regions, "PUT /bucket/old", _DATA)
        await regions.agree()
        regions.part()
        await _copy_in_parts(regions, "/bucket/old", "/bucket/new")
        await regions.do("eu", "DELETE /bucket/old")
        for number in range(150):
            await _send(regions, f"PUT /bucket/filler{number}", "f" * 500)
        await regions.sleep(30)
        slow[b"d" * 100] = 1.0
        regions._ways.cut.clear()
        await _watch(regions, ["/bucket/new"])

    run_scenario(story, backlog_bytes_max=1)


async def _rename_by_upload(regions, slow, *, is_suspended=False):  # noqa: F811
    await _begin(regions, is_versioned=is_suspended)
    if is_suspended:
        await _send(regions, "PUT /bucket?versioning=", _SUSPENDED)
    await _send(regions, "PUT /bucket/old", _DATA)
    await regions.agree()
    slow[b"n" * 100] = 10.0
    await _send(regions, "PUT /bucket/new", "n" * 1000)
    await regions.do("eu", "DELETE /bucket/old")
    await _grant(regions)
    assert (await _shown(regions, "old"), await _shown(regions, "new")) == (404, 404)


@pytest.mark.parametrize("is_suspended", [False, True])
def test_the_data_of_an_overtaking_deletion_can_be_restored(slow, is_suspended):  # noqa: F811
    async def story(regions):
        await _rename_by_upload(regions, slow, is_suspended=is_suspended)
        regions.part()
        await regions.sleep(60)
        [kept] = _kept(regions)
        assert (kept.key, kept.deleted_in) == ("old", "eu")
        await restore_conflict(regions._gateways["us"], "bucket", "old", kept.id)
        assert await _shown(regions, "old") == _DATA

    run_scenario(story)


def test_the_data_is_released_once_the_earlier_writes_have_arrived(slow):  # noqa: F811
    async def story(regions):
        await _rename_by_upload(regions, slow)
        assert await _kept_rows(regions)
        await regions.agree()
        await regions.sleep(5)
        assert not await _kept_rows(regions)

    run_scenario(story)


def test_the_data_stays_if_the_deleting_region_may_have_lost_its_writes(slow):  # noqa: F811
    async def story(regions):
        await _rename_by_upload(regions, slow)
        await keep_until_expiry(regions._gateways["us"], "eu")
        await regions.agree()
        await regions.sleep(5)
        assert [each.key for each in _kept(regions)] == ["old"]

    run_scenario(story)


def test_a_full_region_releases_the_data_to_receive_the_earlier_writes(slow, monkeypatch):  # noqa: F811
    store = IncomingChanges.store

    async def store_if_free(incoming, sent):
        if incoming._context.index.read(lambda rows: rows.scan(Table.CONFLICTS, b"", None, 1)):
            raise StorageFullError("the disk is full")
        return await store(incoming, sent)

    async def story(regions):
        await _rename_by_upload(regions, slow)
        monkeypatch.setattr(IncomingChanges, "store", store_if_free)
        await regions.agree()
        assert await _shown(regions, "new") == "n" * 1000

    run_scenario(story)


def test_a_deletion_that_arrives_in_order_keeps_nothing():
    async def story(regions):
        await _begin(regions)
        await regions.do("eu", "PUT /bucket/new", "DELETE /bucket/secret")
        while await _shown(regions, "secret") != 404:
            await regions.sleep(0.02)
        assert not await _kept_rows(regions)

    run_scenario(story)
