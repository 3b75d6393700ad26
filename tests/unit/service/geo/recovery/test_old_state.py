"""A region with old state revives nothing, and old data that was never deleted still arrives."""

import copy

import msgspec
import pytest

from rucket.jobs.regions.expiry import expire_history
from rucket.model.buckets.configurations import POLICY
from rucket.model.identifiers.imported_ids import IMPORTED, imported_id
from rucket.model.messages.comparison_messages import Horizon
from rucket.model.messages.region_messages import Batch, Result, SentVersion
from rucket.model.records import AccessKey, User, VersionHistory
from rucket.service.geo.comparison.notes import TOMBSTONE_MS_MIN, extend_horizon
from rucket.service.geo.comparison.reports import (
    ResolveRequest,
    request_resolution,
    view_comparison,
)
from rucket.service.geo.progress.full_sync import FullSync
from rucket.service.geo.recovery.old_state import OldStateGuard
from rucket.service.geo.sending.outgoing import OutgoingChanges
from rucket.service.identity.sealed_secrets import sealer_of
from rucket.state import commands
from rucket.state.rows import find_access_key
from rucket.state.rules.bucket_merging import bucket_state
from rucket.state.versions.expirations import EXPIRED
from rucket.state.versions.object_versions import name_of
from tests.unit.fakes import FakeCommits
from tests.unit.jobs.regions.compared_regions import Region, empty_regions
from tests.unit.state.applied_log import OWNER_ID, metadata

VERSIONING = pytest.mark.parametrize("versioning", ["", "Enabled", "Suspended"])


async def full_sync(sender, receiver):
    context, position = sender.context, FullSync()
    outgoing = OutgoingChanges(
        sender.name, sender.index, context.blobs, context.encryption, context.settings.sealing_key
    )
    while position is not None:
        changes, position = position.next(sender.index)
        response = await receiver.send_changes(outgoing.build_batch(changes, with_data=True).batch)
        assert set(response.results) <= {Result.TAKEN, Result.GONE}


async def exchange(*regions):
    for _ in range(2):
        for sender in regions:
            for receiver in regions:
                if receiver is not sender:
                    await full_sync(sender, receiver)


async def purge(deployment):
    deployment.clock.now_ms += 3 * TOMBSTONE_MS_MIN
    await deployment.run()
    for region in deployment.regions.values():
        assert await expire_history(region.context, OldStateGuard(region.context), 0)


async def delete_long_ago(deployment, versioning="", *, with_bucket=False):
    """Deletes "key" in eu and purges the tombstones. Returns the index of us before that."""
    eu, us = deployment.regions["eu"], deployment.regions["us"]
    await deployment.run(2)
    await eu.commit(commands.CreateBucket, "bucket", OWNER_ID, versioning=versioning)
    await eu.commit(commands.PutBucketConfiguration, eu.bucket.bucket_id, "bucket", POLICY, b"{}")
    await eu.put("key")
    assert (await eu.verify()).result == "equal"
    snapshot = copy.deepcopy(us.index)
    await eu.delete("key", name_of(eu.newest("key")) if versioning else None)
    if with_bucket:
        await eu.commit(commands.DeleteBucket, eu.bucket.bucket_id, "bucket")
    assert (await eu.verify()).result == "equal"
    await purge(deployment)
    return snapshot


async def resolve(deployment, region, action):
    token = await request_resolution(region.context, ResolveRequest(action, "bucket"))
    await deployment.run()
    return view_comparison(region.context, token).result


async def add_region(deployment, name):
    region = deployment.regions[name] = Region(deployment, name)
    await region.start_empty()
    for each in deployment.regions.values():
        each.restart()
        await each.set_stream_positions()
    return region


def old_version(region, **fields):
    """A batch from us with a version that is as old as its bucket."""
    state = bucket_state(region.index, "bucket")
    old = msgspec.structs.replace(
        metadata(), version_id=bytes(16), hlc=state.hlc, is_null_version=False
    )
    sent = SentVersion(0, "old", msgspec.structs.replace(old, **fields), b"x")
    return Batch("us", (state,), (sent,))


@pytest.mark.thorough
@VERSIONING
@pytest.mark.parametrize("with_bucket", [False, True])
@pytest.mark.parametrize("action", ["keep", "delete"])
@pytest.mark.parametrize("decider", ["eu", "us"])
async def test_deleted_data_returns_only_on_request(versioning, with_bucket, action, decider):
    async with empty_regions() as (deployment, eu, us):
        await us.start_empty(await delete_long_ago(deployment, versioning, with_bucket=with_bucket))
        await exchange(eu, us)

        view = await eu.verify()
        assert view.result == "undecided"
        assert [(gap.key, gap.present_in) for gap in view.regions[0].gaps] == [("key", "us")]
        assert us.newest("key")
        assert not eu.newest("key")
        assert (eu.bucket is None) == with_bucket

        assert await resolve(deployment, deployment.regions[decider], action) == "equal"
        for region in (eu, us):
            assert bool(region.newest("key")) == (action == "keep")
            assert bool(region.bucket) == (action == "keep" or not with_bucket)


async def test_a_new_write_restores_the_bucket_without_its_old_versions():
    async with empty_regions() as (deployment, eu, us):
        await us.start_empty(await delete_long_ago(deployment, with_bucket=True))
        await exchange(eu, us)
        await us.put("new")
        await exchange(us, eu)

        assert eu.newest("new")
        assert not eu.newest("key")


async def test_old_state_does_not_take_the_name_from_the_bucket_of_another_owner():
    async with empty_regions() as (deployment, eu, us):
        snapshot = await delete_long_ago(deployment, with_bucket=True)
        await eu.commit(commands.CreateBucket, "bucket", "b" * 64)
        await us.start_empty(snapshot)
        await exchange(eu, us)
        assert (await eu.verify()).regions[0].undecided

        assert await resolve(deployment, eu, "delete") != "undecided"
        assert (await eu.verify()).result == "equal"
        assert eu.bucket.owner_id == us.bucket.owner_id == "b" * 64


async def test_a_region_that_was_added_after_the_purge_rejects_old_state_too():
    async with empty_regions() as (deployment, eu, us):
        snapshot = await delete_long_ago(deployment)
        ap = await add_region(deployment, "ap")
        assert (await ap.verify()).result == "equal"
        await us.start_empty(snapshot)
        await exchange(ap, eu, us)

        assert not ap.newest("key")


@pytest.mark.parametrize("name", ["ap", "us"], ids=["new", "emptied"])
async def test_a_backfill_delivers_versions_that_are_older_than_the_horizon(name):
    async with empty_regions() as (deployment, eu, _us):
        await eu.commit(commands.CreateBucket, "bucket", OWNER_ID)
        await eu.put("older")
        await delete_long_ago(deployment)
        empty = await add_region(deployment, name)
        await full_sync(eu, empty)

        assert empty.newest("older")


async def test_a_region_that_joins_delivers_its_own_old_versions():
    async with empty_regions() as (deployment, eu, us):
        await delete_long_ago(deployment, "Enabled")
        await add_region(deployment, "ap")
        await deployment.run()
        # The server ran under a name that is now in use, and its bucket was merged.
        batch = msgspec.structs.replace(old_version(eu, home_region="us"), region="ap")
        for region in (eu, us):
            assert (await region.send_changes(batch)).results == (Result.TAKEN,)


async def test_a_backup_that_was_restored_under_a_new_name_is_old_state():
    async with empty_regions() as (deployment, eu, _us):
        await delete_long_ago(deployment, "Enabled")
        batch = old_version(eu)
        sent = msgspec.structs.replace(batch.changes[0], origin="us")

        assert (await eu.send_changes(Batch("ap", batch.buckets, (sent,)))).results == (
            Result.GONE,
        )
        assert not eu.newest("old")


async def test_a_long_partition_delivers_everything():
    async with empty_regions() as (deployment, eu, us):
        await delete_long_ago(deployment)
        await us.put("written")
        await eu.put("deleted")
        await eu.delete("deleted")
        us.is_down = True
        deployment.clock.now_ms += 100 * TOMBSTONE_MS_MIN
        await deployment.run()
        await expire_history(eu.context, OldStateGuard(eu.context), 0)
        await full_sync(us, eu)

        assert eu.newest("written")


@pytest.mark.parametrize("kind", [IMPORTED, EXPIRED])
async def test_a_backdated_version_counts_from_the_time_that_it_was_logged(kind):
    async with empty_regions() as (deployment, eu, _us):
        await delete_long_ago(deployment, "Enabled")
        fields = {"is_delete_marker": True}
        if kind == IMPORTED:
            fields = {"version_id": imported_id(bytes(16), bytes(8), 1, "id")}
        history = VersionHistory(changed={kind: (deployment.clock.now_ms - 1000) << 16})

        assert (await eu.send_changes(old_version(eu, **fields))).results == (Result.GONE,)
        await eu.send_changes(old_version(eu, history=history, **fields))
        assert eu.newest("old")


@VERSIONING
async def test_a_change_to_an_old_live_version_arrives(versioning):
    async with empty_regions() as (deployment, eu, us):
        await eu.commit(commands.CreateBucket, "bucket", OWNER_ID, versioning=versioning)
        await eu.put("older")
        await delete_long_ago(deployment, versioning)
        changes = commands.ObjectChanges(tags={"a": "b"})
        await us.commit(commands.ChangeObject, us.bucket.bucket_id, "older", None, changes)
        await full_sync(us, eu)

        assert eu.newest("older").tags == {"a": "b"}


async def test_a_bucket_that_was_created_again_gets_neither_old_versions_nor_the_old_policy():
    async with empty_regions() as (deployment, eu, us):
        snapshot = await delete_long_ago(deployment, with_bucket=True)
        await eu.commit(commands.CreateBucket, "bucket", OWNER_ID)
        await us.start_empty(snapshot)
        await exchange(us, eu)

        assert (await eu.verify()).result == "undecided"
        assert not eu.newest("key")
        assert POLICY not in {*eu.bucket.configurations, *us.bucket.configurations}


async def test_a_snapshot_receives_the_versions_that_it_missed_before_the_horizon():
    async with empty_regions() as (deployment, eu, us):
        await deployment.run(2)
        await eu.commit(commands.CreateBucket, "bucket", OWNER_ID)
        assert (await eu.verify()).result == "equal"
        snapshot = copy.deepcopy(us.index)
        await eu.put("missed")
        await delete_long_ago(deployment)
        await us.start_empty(snapshot)
        await us.jobs["eu"].step()  # The last pass of eu describes data that us has lost.
        await full_sync(eu, us)

        assert us.newest("missed")


async def test_a_comparison_repairs_what_an_earlier_release_changed_before_a_rejoin():
    async with empty_regions() as (deployment, eu, us):
        context = eu.context
        await eu.commit(commands.CreateBucket, "bucket", OWNER_ID)
        await eu.put("key")
        await eu.commit(commands.PutUser, User("app", "c" * 64, "app"), must_be_new=True)
        sealed = sealer_of(context.settings.sealing_key).seal("s", "KEY", "app", context.random)
        await eu.commit(commands.PutAccessKey, AccessKey("KEY", "app", sealed))
        assert (await eu.verify()).result == "equal"
        unrecorded = FakeCommits(us.index, deployment.clock)
        changes = commands.ObjectChanges(tags={"a": "b"})
        for command in (
            commands.NoteStream(
                b"1" * 16, "rejoin", None, (commands.StreamNote(b"deadline", b"1"),)
            ),
            commands.DeleteAccessKey(b"2" * 16, "app", "KEY"),
            commands.ChangeObject(b"3" * 16, us.bucket.bucket_id, "key", None, changes),
        ):
            await unrecorded.commit(command)
        await eu.verify()

        assert (await eu.verify()).result == "equal"
        assert eu.newest("key").tags == {"a": "b"}
        assert not find_access_key(eu.index, "KEY")


@pytest.mark.thorough
@VERSIONING
async def test_a_new_region_does_not_pass_on_old_state_from_its_backfill(versioning):
    async with empty_regions() as (deployment, eu, us):
        await us.start_empty(await delete_long_ago(deployment, versioning))
        ap = await add_region(deployment, "ap")
        await ap.jobs["eu"].step()
        await full_sync(us, ap)
        assert ap.newest("key")

        await exchange(eu, us, ap)
        assert (await eu.verify()).result == "undecided"
        assert not eu.newest("key")

        assert await resolve(deployment, eu, "delete") == "equal"
        assert not ap.newest("key")


async def test_a_region_with_purges_from_another_deployment_accepts_old_versions():
    async with empty_regions() as (deployment, eu, _):
        await deployment.run(2)
        await eu.commit(commands.CreateBucket, "bucket", OWNER_ID)
        await eu.put("key")
        ap = await add_region(deployment, "ap")
        await extend_horizon(ap.context, Horizon(eu.newest("key").hlc + 1, ("ap",)))

        await full_sync(eu, ap)

        assert ap.newest("key")
