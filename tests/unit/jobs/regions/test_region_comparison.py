"""Regions find and repair their differences, and never report more than they have confirmed."""

from __future__ import annotations

import copy
import random

import pytest

from rucket.jobs.regions.expiry import expire_history
from rucket.model.buckets.configurations import (
    LIFECYCLE,
    LifecycleRule,
    NoncurrentVersionExpiration,
    StoredLifecycle,
    encode_configuration,
)
from rucket.model.errors import InvalidRequest
from rucket.model.messages.comparison_messages import KeyRange, Section
from rucket.model.records import AccessKey, Content, Extent, User
from rucket.ports.index import Table
from rucket.service.geo.comparison import notes, ranges
from rucket.service.geo.comparison.notes import TOMBSTONE_MS_MIN
from rucket.service.geo.comparison.reports import (
    ResolveRequest,
    request_comparison,
    request_resolution,
    view_comparison,
)
from rucket.service.geo.recovery.old_state import OldStateGuard
from rucket.service.identity.sealed_secrets import sealer_of
from rucket.state import commands
from rucket.state.iam.user_facts import DISABLED
from rucket.state.job_controls import pause_job
from rucket.state.rows import find_access_key, find_user
from rucket.state.rules.stream_rules import delete_stream
from rucket.state.versions.object_versions import name_of
from rucket.state.versions.tombstones import find_tombstone
from tests.simulation.product.conflicts.agreement import shown
from tests.unit.jobs.regions.compared_regions import INTERVAL_S, empty_regions
from tests.unit.state.applied_log import OWNER_ID

THREE = ("ap", "eu", "us")
KEYS = ("a", "a\0", "a\0b", "a/b", "b", "é")


async def _share_bucket(region, *keys, versioning="", **fields):
    await region.commit(commands.CreateBucket, "bucket", OWNER_ID, versioning=versioning)
    for key in keys:
        await region.put(key, **fields)
    assert (await region.verify()).result == "equal"


async def _add_user(region, name):
    await region.commit(commands.PutUser, User(name, name.ljust(64, "0"), name), must_be_new=True)
    context, key_id = region.context, name.upper()
    sealed = sealer_of(context.settings.sealing_key).seal("secret", key_id, name, context.random)
    await region.commit(commands.PutAccessKey, AccessKey(key_id, name, sealed))


async def _disable(region, name):
    await region.commit(commands.PutEntities, (DISABLED.write(name.ljust(64, "0"), value=True),))


def _upgrade_days_later(deployment):
    """Leaves the regions as an earlier release would: without tombstones or comparisons."""
    deployment.clock.now_ms += 3 * TOMBSTONE_MS_MIN
    for region in deployment.regions.values():
        region.index.delete_range(Table.TOMBSTONES, b"", b"\xff")
        delete_stream(notes.STREAM, region.index)
        region.restart()


async def _resolve(deployment, region, action, key=""):
    await request_resolution(region.context, ResolveRequest(action, "bucket", key))
    await deployment.run()
    return await region.verify()


@pytest.mark.thorough
@pytest.mark.parametrize("event", ["removed", "emptied", "restored", "interval"])
async def test_changes_that_reached_one_survivor_reach_the_other(event):
    async with empty_regions(THREE) as (deployment, ap, eu, us):
        for name in ("revoked", "disabled", "deleted"):
            await _add_user(ap, name)
        await _share_bucket(ap, "old")
        backup = copy.deepcopy(vars(ap.index))
        us.is_down = True
        await ap.put("new")
        await ap.delete("old")
        await ap.commit(commands.DeleteAccessKey, "revoked", "REVOKED")
        await ap.commit(commands.DeleteUser, "deleted")
        await _disable(ap, "disabled")
        await ap.verify()
        ap.is_down, us.is_down = True, False
        await deployment.run()
        assert us.newest("old")
        assert find_access_key(us.index, "REVOKED")

        if event == "removed":
            deployment.remove(ap)
            assert notes.awaited_regions(us.index, ["eu"]) == ["eu"]
            assert view_comparison(us.context).result == "running"
        elif event == "interval":
            deployment.clock.now_ms += INTERVAL_S * 1000
        else:
            ap.is_down = False
            await ap.start_empty()
            if event == "restored":
                for table in set(Table) - {Table.META, Table.OUTCOMES}:
                    for key, row in backup["_rows"][table].items():
                        ap.index.put(table, key, *row)
        await deployment.run()

        assert us.newest("new")
        assert not us.newest("old")
        assert not find_access_key(us.index, "REVOKED")
        assert not find_user(us.index, "deleted")
        assert find_user(us.index, "disabled").is_disabled
        assert not notes.awaited_regions(us.index, us.context.settings.other_regions)
        settled = view_comparison(eu.context)
        await deployment.run()
        assert view_comparison(eu.context) == settled


async def _change_at_random(region, generator):
    key, bucket_id = generator.choice(KEYS), region.bucket.bucket_id
    user, value = f"{region.name}{generator.randrange(3)}", str(generator.random())
    match generator.randrange(12):
        case 0:
            await region.delete(key)
        case 1 if (newest := region.newest(key)) and not newest.is_null_version:
            await region.delete(key, name_of(newest))
        case 2 | 3:
            fields = generator.choice([{"tags": {"t": value}}, {"legal_hold": False}])
            changes = commands.ObjectChanges(**fields)
            await region.commit(commands.ChangeObject, bucket_id, key, None, changes)
        case 4:
            document = "cors", generator.choice([None, value.encode()])
            await region.commit(commands.PutBucketConfiguration, bucket_id, "bucket", *document)
        case 5 if generator.random() < 0.3:
            state = generator.choice(["Enabled", "Suspended"])
            await region.commit(commands.PutBucketVersioning, bucket_id, "bucket", state)
        case 6:
            await _add_user(region, user)
        case 7:
            await region.commit(commands.DeleteUser, f"{generator.choice(THREE)}0")
        case 8:
            await _disable(region, f"{generator.choice(THREE)}{generator.randrange(3)}")
        case _:
            await region.put(key, etag=value)


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(12))
async def test_comparisons_alone_make_diverged_regions_equal(seed, monkeypatch):
    generator = random.Random(seed)
    monkeypatch.setattr(ranges, "ROWS_PER_RANGE", generator.choice([1, 3, 1000]))

    async with empty_regions(THREE) as (deployment, *regions):
        await _share_bucket(regions[0])
        for _ in range(3):
            for _ in range(40):
                await _change_at_random(generator.choice(regions), generator)
            for region in regions:
                await request_comparison(region.context)
            await deployment.run(3)
            assert {view_comparison(region.context).result for region in regions} == {"equal"}
            assert all(shown(each.context) == shown(regions[0].context) for each in regions)
        assert not any(peer.repaired for peer in (await regions[0].verify()).regions)


@pytest.mark.parametrize("limit", [1, 2, 4, 7])
async def test_a_scan_finds_every_version_that_moves_between_tables(limit):
    async with empty_regions() as (_deployment, eu, _us):
        await _share_bucket(eu, *KEYS * 3, versioning="Enabled")
        wanted, found = KeyRange(Section.VERSIONS, "bucket"), []
        everything = list(ranges.read_page(eu.index, wanted, 100, b"").changes)
        while wanted is not None:
            page = ranges.read_page(eu.index, wanted, limit, b"")
            assert len(page.changes) <= limit
            assert ranges.read_page(eu.index, page.range, 100, b"") == page
            found += page.changes
            for key in KEYS:
                newest = eu.newest(key)
                await eu.delete(key, name_of(newest) if newest.is_delete_marker else None)
            wanted = ranges.range_after(eu.index, page.range)
        assert len(everything) == 3 * len(KEYS)
        assert [each for each in found if each in everything] == everything


@pytest.mark.thorough
@pytest.mark.parametrize("versioning", ["", "Enabled"])
async def test_the_operator_decides_gaps_that_may_be_old_deletions(versioning):
    async with empty_regions(THREE) as (deployment, ap, eu, us):
        await _share_bucket(eu, "deleted", "shared", versioning=versioning)
        await us.delete("deleted", name_of(us.newest("deleted")) if versioning else None)
        await eu.put("skipped")
        _upgrade_days_later(deployment)
        await eu.put("recent")
        await deployment.run()

        view = view_comparison(us.context)
        gaps = {(gap.key, gap.present_in) for peer in view.regions for gap in peer.gaps}
        assert view.result == "undecided"
        assert gaps == {("deleted", "ap"), ("deleted", "eu"), ("skipped", "eu")}
        assert us.newest("recent")
        assert not us.newest("deleted")

        assert (await _resolve(deployment, eu, "keep", "skipped")).result == "undecided"
        assert (await _resolve(deployment, eu, "delete")).result == "equal"
        for region in (ap, eu, us):
            assert not region.newest("deleted")
            assert all(map(region.newest, ("skipped", "shared", "recent")))


async def test_keeping_a_version_is_refused_while_a_rule_would_expire_the_older_versions():
    async with empty_regions() as (deployment, eu, us):
        await _share_bucket(eu, "key", versioning="Enabled")
        expiration = NoncurrentVersionExpiration(noncurrent_days=1)
        rule = LifecycleRule(status="Enabled", prefix="k", noncurrent_version_expiration=expiration)
        document = encode_configuration(StoredLifecycle([rule]))
        named = eu.bucket.bucket_id, "bucket", LIFECYCLE
        await eu.commit(commands.PutBucketConfiguration, *named, document)
        await eu.put("key", etag="newer")
        _upgrade_days_later(deployment)
        view = await eu.verify()
        assert (view.result, view.is_data_read) == ("undecided", False)
        for key in ("", "key"):
            with pytest.raises(InvalidRequest, match="--allow-expiry"):
                await _resolve(deployment, eu, "keep", key)
        assert (await _resolve(deployment, eu, "keep", "other")).result == "undecided"
        await request_resolution(eu.context, ResolveRequest("keep", "bucket", allows_expiry=True))
        await deployment.run()
        assert us.newest("key").etag == "newer"


async def test_an_old_overwrite_that_was_skipped_needs_no_decision():
    async with empty_regions() as (deployment, eu, us):
        await _share_bucket(eu, "key")
        await eu.put("key", etag="newer")
        _upgrade_days_later(deployment)
        assert (await us.verify()).result == "equal"
        assert us.newest("key").etag == "newer"


@pytest.mark.parametrize("action", ["keep", "delete"])
async def test_a_bucket_that_was_deleted_long_ago_returns_only_on_request(action):
    async with empty_regions() as (deployment, eu, us):
        await _share_bucket(eu, "key")
        await us.delete("key")
        await us.commit(commands.DeleteBucket, us.bucket.bucket_id, "bucket")
        _upgrade_days_later(deployment)
        assert (await us.verify()).result == "undecided"
        assert us.bucket is None
        assert (await _resolve(deployment, us, action)).result == "equal"
        assert bool(eu.bucket) == bool(us.bucket) == bool(us.newest("key")) == (action == "keep")


async def test_a_decision_cannot_delete_a_locked_version():
    async with empty_regions() as (deployment, eu, _us):
        await _share_bucket(eu, versioning="Enabled")
        await eu.put("key", legal_hold=True)
        _upgrade_days_later(deployment)
        await deployment.run()
        assert (await _resolve(deployment, eu, "delete")).result == "undecided"
        assert eu.newest("key")


async def test_a_tombstone_outlives_the_next_clean_comparison_and_does_not_return():
    async with empty_regions() as (deployment, eu, us):
        await _share_bucket(eu, "key")
        await eu.delete("key")
        await us.put("unreadable", Content(extents=(Extent(bytes(16), 1),)))
        deployment.clock.now_ms += 3 * TOMBSTONE_MS_MIN
        assert await expire_history(eu.context, OldStateGuard(eu.context), 0) == 0

        view = await eu.verify()
        assert view.result == "different"
        assert "'unreadable' in bucket bucket" in view.regions[0].reason
        assert await expire_history(eu.context, OldStateGuard(eu.context), 0) == 0

        us.context.blobs.blobs[bytes(16)] = b"x"
        await deployment.run(30)
        assert eu.newest("unreadable")
        assert await expire_history(eu.context, OldStateGuard(eu.context), 0) == 1
        assert (await eu.verify()).result == "equal"
        assert find_tombstone(us.index, "bucket", "key")
        assert not find_tombstone(eu.index, "bucket", "key")


async def test_a_version_from_an_old_backup_does_not_undo_a_purged_deletion():
    async with empty_regions() as (deployment, eu, us):
        await _share_bucket(eu, "key")
        backup = us.index.scan_with_attachments(Table.OBJECTS, b"", 1)
        await eu.delete("key")
        await eu.verify()
        deployment.clock.now_ms += 3 * TOMBSTONE_MS_MIN
        await deployment.run()
        assert [
            await expire_history(each.context, OldStateGuard(each.context), 0) for each in (eu, us)
        ] == [1, 1]
        us.index.put_all(Table.OBJECTS, backup)
        assert (await eu.verify()).result == "undecided"
        assert not eu.newest("key")


@pytest.mark.parametrize("cause", ["not responding", "paused"])
async def test_an_earlier_success_does_not_hide_a_peer_that_cannot_compare(cause):
    async with empty_regions() as (_deployment, eu, us):
        await _share_bucket(eu, "key")
        us.is_down = cause == "not responding"
        await us.commit(pause_job, "region-comparison", is_paused=cause == "paused")
        view = await eu.verify()
        assert view.result == view_comparison(eu.context).result == "unknown"
        assert cause in view.regions[0].reason

        us.is_down = False
        await us.commit(pause_job, "region-comparison", is_paused=False)
        assert (await eu.verify()).result == "equal"


async def test_a_pass_that_began_before_the_request_does_not_count():
    async with empty_regions() as (deployment, eu, us):
        await _share_bucket(eu, "key")
        await request_comparison(eu.context)
        for _ in Section:
            await eu.jobs["us"].step()
        await us.jobs["eu"].step()
        await us.delete("key")
        token = await request_comparison(eu.context)
        for _ in range(5 * len(Section)):
            deployment.clock.now_ms += 1000
            await eu.jobs["us"].step()
            await us.jobs["eu"].step()
            assert view_comparison(eu.context, token).result == "running" or not eu.newest("key")
        assert view_comparison(eu.context, token).result == "equal"


async def test_a_backlog_is_left_to_the_stream():
    async with empty_regions() as (_deployment, eu, us):
        await _share_bucket(eu)
        await eu.put("key")
        await eu.set_stream_positions(eu.newest("key").hlc - 1)
        view = await eu.verify()
        assert view.result == "running"
        assert "catch up" in view.regions[0].reason
        assert not us.newest("key")


async def test_invalid_requests_are_rejected():
    async with empty_regions() as (deployment, eu, us):
        for token in ("", "-1", "x", "9" * 5000):
            with pytest.raises(InvalidRequest, match="malformed"):
                view_comparison(eu.context, token)
        with pytest.raises(InvalidRequest, match="no undecided"):
            await request_resolution(eu.context, ResolveRequest("delete", "bucket"))
        deployment.remove(us)
        with pytest.raises(InvalidRequest, match="No other regions"):
            await request_comparison(eu.context)


async def test_a_repair_delivers_a_renamed_object_before_the_deletion_of_its_source():
    async with empty_regions() as (_, eu, us):
        await _share_bucket(eu, "old")
        names = "old", name_of(eu.newest("old")), "new", None
        await eu.commit(
            commands.RenameObject, eu.bucket.bucket_id, *names, 0, "bucket", 0, "", OWNER_ID
        )
        send_changes, has_copy = us.send_changes, []

        async def observe(batch):
            response = await send_changes(batch)
            has_copy.append(bool(us.newest("old") or us.newest("new")))
            return response

        us.send_changes = observe
        assert (await eu.verify()).result == "equal"
        assert set(has_copy) == {True}
        assert us.newest("old") is None
