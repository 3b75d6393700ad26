"""Replication never removes a version or weakens its lock beyond what the local rules allow."""

import pytest
from msgspec.structs import replace

from rucket.model.errors import AccessDenied
from rucket.model.records import NULL_VERSION, Retention
from rucket.service.geo.conflicts import list_conflicts, restore_conflict
from rucket.state import commands
from rucket.state.versions.lock_history import without_lifting
from rucket.state.versions.object_lock import NO_RETENTION
from rucket.state.versions.object_versions import name_of
from rucket.state.versions.tombstones import conflicts_of, find_tombstone
from tests.unit.jobs.regions.compared_regions import empty_regions
from tests.unit.service.geo.merge_laws import capture, merge, replicated_state
from tests.unit.service.replicating_sites import settle
from tests.unit.service.site_buckets import SiteBucket
from tests.unit.state.applied_log import OWNER_ID

RELEASED = 6
"""The last cluster version whose changes and deletions do not record the locks that they saw."""

HOUR_MS = 3_600_000
BYPASS = {"bypasses_governance": True}
LOCKS = pytest.mark.parametrize("kind", ["hold", "GOVERNANCE", "COMPLIANCE"])


def lock(sites, kind, hours=1):
    if kind == "hold":
        return {"legal_hold": True}
    return {"retention": Retention(kind, sites.clock.now_ms + hours * HOUR_MS)}


async def locked_bucket(sites, *versions, **fields):
    """Returns a version, and its bucket in each region. All regions have the version."""
    names = zip(("eu", "us", "ap"), versions or (7, 7), strict=False)
    buckets = [SiteBucket(await sites.add(*each)) for each in names]
    await (await buckets[0].create()).enable_lock()
    version = await buckets[0].put(**fields)
    await settle(*sites.all)
    return version, *buckets


def kept_by_lock(bucket):
    conflicts = list_conflicts(bucket.site.gateway, "", "").versions
    return [each.key for each in conflicts if each.is_kept_by_lock]


@LOCKS
@pytest.mark.parametrize("deletes_bucket", [False, True])
async def test_an_unseen_lock_returns_a_deleted_version_everywhere(sites, kind, deletes_bucket):
    version, eu, us, ap = await locked_bucket(sites, 7, 7, 7)
    await us.change(version, **lock(sites, kind))
    us.site.skip_log()  # As if the other regions had received the lock, and had then lost it.
    await eu.delete(version, **BYPASS)
    if deletes_bucket:
        await eu.remove()
    await eu.site.send(ap.site)
    assert ap.find(version) is None

    await settle(*sites.all)

    for bucket in (eu, us, ap):
        assert replicated_state(bucket.site) == replicated_state(us.site)
        assert kept_by_lock(bucket) == ["key"]
        with pytest.raises(AccessDenied):
            await bucket.delete(version)


async def test_a_returned_version_stays_after_its_lock_until_it_is_deleted_again(sites):
    version, eu, us = await locked_bucket(sites)
    await us.change(version, legal_hold=True)
    await eu.delete(version)
    await us.change(version, legal_hold=False)
    await settle(*sites.all)
    assert eu.find(version)
    assert us.find(version)

    await eu.delete(version)
    await settle(*sites.all)

    assert eu.find(version) is us.find(version) is None


@pytest.mark.parametrize("deleter", [RELEASED, 7])
@pytest.mark.parametrize("way", ["bypass", "expiry", "removed retention", "released hold"])
async def test_a_permitted_deletion_reaches_the_other_region(sites, deleter, way):
    kind = {"expiry": "COMPLIANCE", "released hold": "hold"}.get(way, "GOVERNANCE")
    version, eu, us = await locked_bucket(sites, deleter, 7)
    await eu.change(version, **lock(sites, kind))
    await settle(*sites.all)
    locked = capture(us.site)
    if way == "expiry":
        sites.clock.now_ms += HOUR_MS
    elif way == "removed retention":
        await eu.change(version, retention=NO_RETENTION, **BYPASS)
    elif way == "released hold":
        await eu.change(version, legal_hold=False)
        if deleter == RELEASED:
            await settle(*sites.all)
            locked = []

    await eu.delete(version, bypasses_governance=way == "bypass")
    await settle(*sites.all)
    await merge(us.site, locked)

    assert us.find(version) is None
    assert kept_by_lock(us) == []


async def test_an_unseen_retention_that_had_expired_does_not_defeat_a_deletion(sites):
    version, eu, us = await locked_bucket(sites)
    await us.change(version, **lock(sites, "COMPLIANCE"))
    sites.clock.now_ms += HOUR_MS
    await eu.delete(version)

    await settle(*sites.all)

    assert eu.find(version) is us.find(version) is None


@pytest.mark.parametrize("kind", ["hold", "COMPLIANCE"])
async def test_an_older_region_cannot_delete_what_no_bypass_could(sites, kind):
    version, eu, us = await locked_bucket(sites, RELEASED, 7)
    await us.change(version, **lock(sites, kind))
    await eu.delete(version)
    await settle(*sites.all)
    assert kept_by_lock(us) == ["key"]

    await eu.site.finish_upgrade()
    await us.site.sync_fully(eu.site)

    assert eu.find(version)


async def test_a_release_that_arrives_after_an_older_region_s_deletion_completes_it(sites):
    version, eu, us = await locked_bucket(sites, RELEASED, 7, legal_hold=True)
    await eu.change(version, legal_hold=False)
    released = eu.message(version)
    await eu.delete(version)
    await eu.site.send(us.site)
    assert us.find(version)

    await us.receive(released)

    assert us.find(version) is None


async def test_an_older_log_replays_without_the_check(sites):
    version, eu, us = await locked_bucket(sites, RELEASED, RELEASED)
    await us.change(version, legal_hold=True)
    assert list(us.find(version).history.changed) == ["legal_hold"]
    await eu.delete(version)

    await settle(*sites.all)

    assert us.find(version) is None
    assert find_tombstone(us.site.index, "bucket", "key", version).seen == {}


@LOCKS
@pytest.mark.parametrize("way", ["put", "delete", "marker", "rename"])
async def test_a_locked_null_version_survives_a_region_without_versioning(sites, kind, way):
    eu, us, ap = [SiteBucket(await sites.add(name)) for name in ("eu", "us", "ap")]
    await eu.create("Suspended" if way == "marker" else "")
    version = await eu.put()
    await settle(*sites.all)
    if way == "marker":
        await eu.set_versioning("Suspended")
    await us.enable_lock()
    await us.change(NULL_VERSION, **lock(sites, kind))
    us.site.skip_log()
    if way == "put":
        await eu.put(etag="newer")
    elif way == "rename":
        fields = "key", version, "new", None, 0, "bucket", 1, "", ""
        await eu.site.commit(commands.RenameObject, eu.info.bucket_id, *fields)
    else:
        await eu.delete()
    await eu.site.send(ap.site)

    await settle(*sites.all)

    for bucket in (eu, us, ap):
        assert name_of(bucket.find(NULL_VERSION)) == version
        assert kept_by_lock(bucket) == ["key"]
        conflicts = [each.metadata for _, each in conflicts_of(bucket.site.index, b"", 9)]
        hidden = [each.etag for each in conflicts if name_of(each) in bucket.hidden()]
        assert hidden == (["newer"] if way == "put" else [])


async def test_a_locked_version_that_is_hidden_expires_only_after_it_is_restored(sites):
    eu, us = [SiteBucket(await sites.add(name)) for name in ("eu", "us")]
    await eu.create()
    await settle(*sites.all)
    for bucket, etag in ((eu, "older"), (us, "newer")):
        await bucket.put(etag=etag)
        await bucket.enable_lock()
        await bucket.change(NULL_VERSION, legal_hold=True)
    await settle(*sites.all)
    ((row_key, conflict),) = conflicts_of(eu.site.index, b"", 9)

    expired = commands.ForgottenRow(row_key, conflict.noted_hlc)
    await eu.site.commit(commands.ForgetHistory, conflicts=(expired,))
    (listed,) = list_conflicts(eu.site.gateway, "", "").versions
    await restore_conflict(eu.site.gateway, "bucket", "key", listed.id)

    assert (eu.find(None).etag, eu.find(None).legal_hold) == ("older", True)
    assert conflicts_of(eu.site.index, b"", 9) == []


@pytest.mark.parametrize("way", ["put", "marker", "rename from", "rename to"])
async def test_a_local_write_cannot_replace_a_locked_null_version(sites, way):
    bucket = await SiteBucket(await sites.add()).create("Suspended" if way == "marker" else "")
    version = await bucket.put(legal_hold=True)
    bucket_id, site = bucket.info.bucket_id, bucket.site
    other = replace(bucket.find(None), legal_hold=False), commands.Content(b"x")
    await site.commit(
        commands.PutObject, bucket_id, "other", *other, versioning=bucket.info.versioning
    )
    names = {
        (each.version_id == version.version_id): name_of(each) for each in await bucket.versions()
    }
    if way in ("put", "marker"):
        with pytest.raises(AccessDenied):
            await (bucket.put() if way == "put" else bucket.delete())
    else:
        ends = [("key", names[True]), ("other", names[False])]
        source, target = ends if way == "rename from" else ends[::-1]
        outcome = await site.commit(
            commands.RenameObject, bucket_id, *source, *target, 0, "bucket", 1, "", ""
        )
        assert outcome.code == AccessDenied.code

    assert {name_of(each) for each in await bucket.versions()} == set(names.values())


@pytest.mark.parametrize("changer", [RELEASED, 7])
async def test_governance_follows_an_expired_compliance_retention(sites, changer):
    version, eu, us = await locked_bucket(sites, changer, 7, **lock(sites, "COMPLIANCE"))
    earlier = capture(us.site)
    sites.clock.now_ms += HOUR_MS
    governance = lock(sites, "GOVERNANCE")
    await eu.change(version, **governance)

    await eu.site.send(us.site)
    await merge(us.site, earlier)

    assert us.find(version).retention == governance["retention"]


@pytest.mark.parametrize(("changer", "receiver"), [(RELEASED, 7), (7, RELEASED), (7, 7)])
async def test_a_bypass_shortens_a_retention_everywhere(sites, changer, receiver):
    version, eu, us = await locked_bucket(sites, changer, receiver, **lock(sites, "GOVERNANCE", 9))
    shorter = lock(sites, "GOVERNANCE")
    await eu.change(version, **shorter, **BYPASS)

    await us.site.sync_fully(eu.site)
    await settle(*sites.all)

    assert eu.find(version).retention == us.find(version).retention == shorter["retention"]


@pytest.mark.parametrize("bypasses", [False, True])
async def test_a_later_change_does_not_shorten_a_retention_that_it_did_not_see(sites, bypasses):
    version, eu, us = await locked_bucket(sites, **lock(sites, "GOVERNANCE", 2))
    longest = lock(sites, "GOVERNANCE", 9)
    await eu.change(version, **longest)
    shorter = lock(sites, "GOVERNANCE", 1 if bypasses else 3)
    await us.change(version, **shorter, bypasses_governance=bypasses)

    await settle(*sites.all)

    assert eu.find(version).retention == us.find(version).retention == longest["retention"]


async def test_a_release_does_not_end_a_hold_that_it_did_not_see(sites):
    version, eu, us = await locked_bucket(sites)
    await eu.change(version, legal_hold=True)
    await us.change(version, legal_hold=False)

    await settle(*sites.all)

    assert eu.find(version).legal_hold
    assert us.find(version).legal_hold


async def test_concurrent_retentions_of_both_modes_are_both_enforced(sites):
    version, eu, us = await locked_bucket(sites)
    await eu.change(version, **lock(sites, "COMPLIANCE"))
    await us.change(version, **lock(sites, "GOVERNANCE", 9))
    await settle(*sites.all)

    with pytest.raises(AccessDenied):
        await us.delete(version, **BYPASS)
    sites.clock.now_ms += HOUR_MS
    with pytest.raises(AccessDenied):
        await eu.delete(version)
    with pytest.raises(AccessDenied):
        await eu.change(version, **lock(sites, "GOVERNANCE"))
    await eu.delete(version, **BYPASS)
    await settle(*sites.all)

    assert us.find(version) is None


@pytest.mark.parametrize("kind", ["hold", "GOVERNANCE"])
async def test_a_change_that_overtakes_others_lifts_nothing_until_it_is_complete(sites, kind):
    version, eu, us = await locked_bucket(sites, **lock(sites, kind, 9))
    before = us.find(version)
    await eu.change(version, **lock(sites, "GOVERNANCE"), legal_hold=False, **BYPASS)
    batch = eu.message(version)
    early = without_lifting(batch.changes[0].metadata, ["retention", "legal_hold"])

    await us.receive(replace(batch, changes=(replace(batch.changes[0], metadata=early),)))
    found = us.find(version)
    await settle(*sites.all)

    assert found.legal_hold == before.legal_hold
    assert found.retention == (before.retention or eu.find(version).retention)
    assert replicated_state(us.site) == replicated_state(eu.site)


async def test_the_history_of_a_lock_does_not_grow_with_its_changes(sites):
    version, eu, _ = await locked_bucket(sites)
    for hours in (*range(1, 20), *range(20, 0, -1)):
        await eu.change(
            version, **lock(sites, "GOVERNANCE", hours), legal_hold=bool(hours % 2), **BYPASS
        )

    assert len(eu.find(version).history.changed) <= 8


@pytest.mark.thorough
@pytest.mark.parametrize("way", ["version", "bucket", "overwrite"])
async def test_the_comparison_returns_a_locked_version_and_then_finds_nothing(way):
    async with empty_regions(("eu", "us", "ap")) as (deployment, eu, us, ap):
        await deployment.run(2)
        versioning = "" if way == "overwrite" else "Enabled"
        await eu.commit(commands.CreateBucket, "bucket", OWNER_ID, versioning=versioning)
        await eu.put("key")
        assert (await eu.verify()).result == "equal"
        version = name_of(eu.newest("key"))
        await us.commit(commands.PutBucketVersioning, us.bucket.bucket_id, "bucket", "Enabled")
        hold = commands.ObjectChanges(legal_hold=True)
        await us.commit(commands.ChangeObject, us.bucket.bucket_id, "key", version, hold)
        await (eu.put("key") if way == "overwrite" else eu.delete("key", version))
        if way == "bucket":
            await eu.commit(commands.DeleteBucket, eu.bucket.bucket_id, "bucket")

        assert (await us.verify()).result == "equal"
        view = await eu.verify()

        assert [(each.result, each.repaired) for each in view.regions] == [("equal", 0)] * 2
        for region in (eu, us, ap):
            assert (name_of(region.newest("key")), region.newest("key").legal_hold) == (
                version,
                True,
            )
