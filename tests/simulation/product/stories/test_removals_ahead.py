"""While a region has pending grants, removals reach it ahead of a backlog of other data."""

import json

import pytest

from rucket.model.errors import CorruptionError
from rucket.service.geo.permissions.removal_changes import logged_removals
from rucket.service.geo.progress.stream_notes import FULL_SYNC, STREAM_PREFIX
from rucket.service.geo.sending.outgoing import OutgoingChanges
from rucket.state.changes import VersionChange
from rucket.state.rows import find_bucket, find_object
from rucket.state.versions.object_versions import name_of
from tests.simulation.product.stories.coordinated import run_coordinated, status_of
from tests.simulation.product.stories.removal_stories import (
    _POLICY,
    VIDEO,
    _begin,
    _grant,
    _is_reported,
    _last_removal,
    _read,
    _send,
    _shown,
    _wait_until_reported,
    slow,
)
from tests.simulation.product.stories.scenario import run_scenario

__all__ = ["slow"]  # a fixture

_OWNERSHIP = (
    "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule>"
    "</OwnershipControls>"
)
_TAGS = "<Tagging><TagSet><Tag><Key>class</Key><Value>secret</Value></Tag></TagSet></Tagging>"


def _secret_is_removal(rows):
    bucket_id = find_bucket(rows, "bucket").bucket_id
    version = name_of(find_object(rows, bucket_id, "secret"))
    return bool(logged_removals(rows, [VersionChange(bucket_id, "bucket", "secret", version)]))


def test_a_report_follows_a_deletion_promptly():
    async def story(regions):
        await _begin(regions)
        clock, delays_s = regions.regions["eu"].clock, []
        for _ in range(10):
            await regions.do("eu", "PUT /bucket/secret", "DELETE /bucket/secret")
            started_s = clock.monotonic_s()
            await _wait_until_reported(regions, await _last_removal(regions), 2.0)
            delays_s.append(clock.monotonic_s() - started_s)
        # Periodic reports would give a mean of 1.2 s. A single delay depends on the schedule.
        assert sum(delays_s) / len(delays_s) < 1.0

    run_scenario(story)


@pytest.mark.parametrize("is_versioned", [False, True])
@pytest.mark.parametrize("new", [None, "public", "p" * 30_000], ids=["deleted", "small", "large"])
def test_a_removal_overtakes_more_uploads_than_the_stream_has_queued(is_versioned, new):
    async def story(regions):
        await _begin(regions, is_versioned=is_versioned)
        for number in range(30):
            await _send(regions, f"PUT /bucket/video{number}", VIDEO[:5000])
        await _send(regions, f"{'PUT' if new else 'DELETE'} /bucket/secret", new or "")
        await _grant(regions, 5)
        assert await _shown(regions, "secret") == (new or 404)
        assert await _shown(regions, "video0") == 404

    run_scenario(story)


@pytest.mark.parametrize(
    ("request_line", "header"),
    [
        ("PUT /bucket/secret?renameObject=", "x-amz-rename-source"),
        ("PUT /bucket/secret", "x-amz-copy-source"),
    ],
    ids=["rename", "copy"],
)
def test_a_grant_follows_an_overwrite_with_an_object_in_transit(slow, request_line, header):
    async def story(regions):
        await _begin(regions)
        slow[b"p" * 100] = 1.0
        for number in range(30):
            await _send(regions, f"PUT /bucket/video{number}", VIDEO[:5000])
        await _send(regions, "PUT /bucket/draft", "p" * 30_000)
        response = await regions.request("eu", request_line, headers={header: "/bucket/draft"})
        assert response.status == 200, response.body
        assert await _read(regions, "eu", _secret_is_removal)
        await _grant(regions, 30)
        assert await _shown(regions, "secret") == "p" * 30_000

    run_scenario(story)


def test_a_write_goes_ahead_once_the_version_that_it_beats_has_arrived(slow):
    async def story(regions):
        await _begin(regions)
        for number in range(30):
            await _send(regions, f"PUT /bucket/video{number}", VIDEO[:5000])
        slow[b"older"] = 2.0
        await _send(regions, "PUT /bucket/key", "older", "us")
        await regions.sleep(1)
        await _send(regions, "PUT /bucket/key", "newer")
        await regions.sleep(3)
        assert await _shown(regions, "key") == "older"
        await _grant(regions)
        assert await _shown(regions, "key") == "newer"

    run_scenario(story)


def test_changed_tags_overtake_an_upload():
    async def story(regions):
        await _begin(regions)
        await _send(regions, "PUT /bucket/video", VIDEO)
        await _send(regions, "PUT /bucket/secret?tagging=", _TAGS)
        await _grant(regions)
        assert "class" in await _shown(regions, "secret?tagging=")

    run_scenario(story)


@pytest.mark.parametrize("is_move", [False, True])
def test_the_copy_of_a_deleted_object_goes_ahead_of_the_deletion(is_move):
    async def story(regions):
        await regions.create_bucket("bucket", "Regional")
        await regions.create_bucket("other", "Regional")
        await regions.do("eu", "DELETE /bucket?publicAccessBlock=")
        await regions.do("eu", "PUT /bucket/secret", "secret")
        await regions.converge()
        for number in range(30):
            await regions.do("eu", f"PUT /bucket/video{number}", VIDEO[:5000])
        source = {"x-amz-copy-source": "/bucket/secret"}
        if is_move:
            await regions.do("eu", "POST /other/copy?x-rucket-move=", headers=source)
        else:
            await regions.do("eu", "PUT /other/copy", headers=source)
            await regions.do("eu", "DELETE /bucket/secret")
        await regions.do("eu", "PUT /bucket?policy=", json.dumps(_POLICY))
        for _ in range(200):
            if status_of(await regions.send("us", "GET /bucket/secret")) == 404:
                break
            await regions.tasks.sleep(0.02)
        assert status_of(await regions.send("us", "GET /bucket/secret")) == 404
        assert (await regions.do("us", "GET /other/copy")).body == b"secret"

    run_coordinated(story)


def test_a_version_in_transit_does_not_appear_after_its_deletion(slow):
    async def story(regions):
        await _begin(regions)
        slow[b"l" * 100] = 8.0
        await _send(regions, "PUT /bucket/late", "l" * 1000)
        await regions.sleep(1)
        await regions.do("eu", "DELETE /bucket/late")
        await _grant(regions)
        for _ in range(60):
            assert await _shown(regions, "late") == 404
            await regions.sleep(0.2)

    run_scenario(story)


def test_an_overwrite_that_was_overwritten_is_reported_only_with_its_successor(slow):
    async def story(regions):
        await _begin(regions)
        slow[b"s" * 100] = 4.0
        slow[b"secret"] = 1.0
        await _send(regions, "PUT /bucket/secret", "f" * 5000)
        first_hlc = await _last_removal(regions)
        await regions.sleep(0.8)  # The stream's offer of the first overwrite is on its way.
        await _send(regions, "PUT /bucket/secret", "s" * 5000)
        await _wait_until_reported(regions, first_hlc, 30)
        assert await _shown(regions, "secret") != "secret"

    run_scenario(story)


def test_a_skipped_overwrite_still_waits_for_its_successor_after_a_restart(slow):
    async def story(regions):
        await _begin(regions)
        slow[b"s" * 100] = 30.0
        slow[b"secret"] = 1.0
        await _send(regions, "PUT /bucket/secret", "f" * 5000)
        first_hlc = await _last_removal(regions)
        await regions.sleep(0.8)  # The stream's offer of the first overwrite is on its way.
        await _send(regions, "PUT /bucket/secret", "s" * 5000)
        await regions.sleep(6)
        regions.regions["eu"].kill_all()
        await regions.sleep(3)
        await _wait_until_reported(regions, first_hlc, 120)
        assert await _shown(regions, "secret") != "secret"

    run_scenario(story)


@pytest.mark.parametrize("key", ["other", "secret"])
def test_an_unreadable_version_delays_the_report_only_if_it_is_an_overwrite(monkeypatch, key):
    read = OutgoingChanges.read

    def fail(outgoing, content, metadata):
        if (data := read(outgoing, content, metadata)) == b"broken":
            raise CorruptionError("a blob", "checksum mismatch")
        return data

    monkeypatch.setattr(OutgoingChanges, "read", fail)

    async def story(regions):
        await _begin(regions)
        await _send(regions, f"PUT /bucket/{key}", "broken")
        await regions.sleep(5)
        await regions.do("eu", "PUT /bucket/gone", "DELETE /bucket/gone")
        await _send(regions, "PUT /bucket?policy=", json.dumps(_POLICY))
        await regions.sleep(3)
        assert await _is_reported(regions, await _last_removal(regions)) == (key == "other")

    run_scenario(story)


@pytest.mark.parametrize("loss", ["bucket", "log"])
def test_the_deletion_goes_ahead_in_place_of_a_narrowed_acl_that_cannot_be_sent(loss):
    async def story(regions):
        await regions.do("eu", "PUT /archive")
        await _begin(regions)
        await _send(regions, "PUT /bucket?ownershipControls=", _OWNERSHIP)
        await regions.agree()
        regions.part()
        for number in range(30):
            await _send(regions, f"PUT /archive/{number}", VIDEO[:5000])
        acl = (await regions.request("eu", "GET /bucket/secret?acl=")).body.decode()
        await _send(regions, "PUT /bucket/secret?acl=", acl)
        if loss == "bucket":
            await regions.do("eu", "DELETE /bucket/secret", "DELETE /bucket")
            await regions.sleep(2)  # A request with the ACL may still be on its way.
        else:
            await _send(regions, "PUT /bucket/secret", "new")
            for number in range(150):
                await _send(regions, f"PUT /archive/zero{number}", "0" * 900)
            await regions.sleep(120)
        regions._ways.cut.clear()
        for _ in range(100):
            if await _shown(regions, "secret") != "secret":
                break
            await regions.sleep(0.3)
        assert await _shown(regions, "secret") != "secret"

    run_scenario(story, backlog_bytes_max=1 if loss == "log" else 2**30)


def test_the_deletion_goes_ahead_of_the_backlog_in_place_of_an_acl_after_a_restart(slow):
    async def story(regions):
        await regions.do("eu", "PUT /archive")
        await _begin(regions)
        await _send(regions, "PUT /bucket?ownershipControls=", _OWNERSHIP)
        await regions.agree()
        regions._ways.late_rate = 0.0
        regions.part()
        for number in range(30):
            await _send(regions, f"PUT /archive/{number}", VIDEO[:5000])
        acl = (await regions.request("eu", "GET /bucket/secret?acl=")).body.decode()
        await _send(regions, "PUT /bucket/secret?acl=", acl)
        await regions.do("eu", "DELETE /bucket/secret", "DELETE /bucket")
        await regions.sleep(2)
        slow[b"secret"] = 600.0
        regions._ways.cut.clear()
        await regions.sleep(10)  # The lane passes the ACL, and the deletion is on its way.
        regions.regions["eu"].kill_all()
        del slow[b"secret"]
        await regions.sleep(30)
        assert await _shown(regions, "secret") != "secret"

    run_scenario(story)


def test_removals_that_have_left_the_log_overtake_a_full_sync():
    async def story(regions):
        await _begin(regions)
        await _send(regions, "PUT /bucket/worse", "secret")
        await regions.agree()
        regions.part()
        await regions.do("eu", "DELETE /bucket/secret")
        await _send(regions, "PUT /bucket/worse", "public")
        for number in range(30):
            await _send(regions, f"PUT /bucket/video{number}", VIDEO[:5000])
        for number in range(150):
            await _send(regions, f"PUT /bucket/zero{number}", "0" * 900)
        await regions.sleep(120)
        regions._ways.cut.clear()
        await _grant(regions, 40)
        assert [await _shown(regions, key) for key in ("secret", "worse")] == [404, "public"]
        assert await _read(regions, "eu", lambda rows: FULL_SYNC.read(rows, STREAM_PREFIX + "us"))

    run_scenario(story, backlog_bytes_max=1)
