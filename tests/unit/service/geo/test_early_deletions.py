"""The effect of a deletion in a region that has not received the object yet."""

import pytest

from rucket.model.records import NULL_VERSION, Retention, VersionName
from rucket.ports.index import Table
from rucket.state.commands import DeleteCondition, MergeRemoval
from rucket.state.regions.removals import last_removal_hlc
from tests.unit.service.replicating_sites import settle
from tests.unit.service.site_buckets import SiteBucket


async def two_regions(sites, versioning="", versions=(9, 9)):
    writer = await SiteBucket(await sites.add("eu", versions[0])).create(versioning)
    deleter = SiteBucket(await sites.add("us", versions[1]))
    await settle(writer.site, deleter.site)
    return writer, deleter


def tombstone_count(bucket):
    return len(bucket.site.index.scan(Table.TOMBSTONES, b"", None, 100))


@pytest.mark.parametrize("has_arrived", [False, True])
async def test_cluster_version_8_deletes_an_object_only_if_it_has_arrived(sites, has_arrived):
    writer, deleter = await two_regions(sites, versions=(8, 8))
    await writer.put()
    if has_arrived:
        await settle(writer.site, deleter.site)

    await deleter.delete()
    await settle(writer.site, deleter.site)

    assert writer.current() == deleter.current()
    assert (writer.current() is None) is has_arrived


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("writer_version", [8, 9])
@pytest.mark.parametrize(
    ("versioning", "version"),
    [("", None), ("", NULL_VERSION), ("Suspended", None), ("Suspended", NULL_VERSION)],
)
async def test_an_object_that_has_not_arrived_is_deleted_and_kept_as_a_conflict(
    sites, versioning, version, writer_version, order
):
    writer, deleter = await two_regions(sites, versioning, (writer_version, 9))
    written = await writer.put()

    await deleter.delete(version)
    await settle(*(writer.site, deleter.site)[::order])

    assert [writer.current(), deleter.current()] == [None, None]
    assert writer.hidden() == deleter.hidden() == [written]


@pytest.mark.parametrize("order", [1, -1])
async def test_a_version_that_was_deleted_by_its_id_leaves_no_conflict(sites, order):
    writer, deleter = await two_regions(sites, "Enabled")

    await deleter.delete(await writer.put())
    await settle(*(writer.site, deleter.site)[::order])

    assert await writer.versions() == await deleter.versions() == []
    assert writer.hidden() == deleter.hidden() == []


async def test_a_later_write_survives_the_deletion(sites):
    writer, deleter = await two_regions(sites)
    await deleter.delete()
    written = await writer.put()

    await settle(deleter.site, writer.site)

    assert writer.current() == deleter.current() == written


async def test_repeated_deletions_keep_one_row_and_create_no_conflict(sites):
    writer, deleter = await two_regions(sites)
    await writer.put()
    await settle(writer.site, deleter.site)

    for _ in range(3):
        await deleter.delete()
    await settle(deleter.site, writer.site)

    assert (writer.current(), writer.hidden()) == (None, [])
    assert tombstone_count(writer) == tombstone_count(deleter) == 1


async def test_a_deletion_of_nothing_has_no_effect_that_could_become_an_event(sites):
    writer, deleter = await two_regions(sites)
    effective = [len(each.site.effective_commands) for each in (writer, deleter)]

    await deleter.delete()
    await settle(deleter.site, writer.site)

    assert tombstone_count(writer) == 1
    assert [len(each.site.effective_commands) for each in (writer, deleter)] == effective


async def test_the_region_that_loses_its_object_reports_the_deletion(sites):
    writer, deleter = await two_regions(sites)
    await writer.put()
    await deleter.delete()

    await deleter.site.send(writer.site)

    assert isinstance(writer.site.effective_commands[-1], MergeRemoval)


async def test_a_deletion_cannot_bypass_a_lock_that_it_has_not_seen(sites):
    writer, deleter = await two_regions(sites, "Enabled")
    written = await writer.put(retention=Retention("GOVERNANCE", sites.clock.now_ms + 10**9))

    await deleter.delete(written, bypasses_governance=True)
    await settle(deleter.site, writer.site)

    assert writer.current() == deleter.current() == written


async def test_conditions_and_versions_from_the_future_leave_no_tombstone(sites):
    _, deleter = await two_regions(sites)

    await deleter.delete(condition=DeleteCondition(if_match_size_bytes=1))
    await deleter.delete(VersionName((sites.clock.now_ms + 10**6) << 16, bytes(16)))

    assert tombstone_count(deleter) == 0


async def test_later_grants_wait_for_a_deletion_that_has_found_nothing(sites):
    _, deleter = await two_regions(sites)
    deleted = await deleter.delete()
    assert last_removal_hlc(deleter.site.index, "bucket") == deleted.hlc


async def test_a_server_without_peers_leaves_no_tombstone(sites):
    bucket = await SiteBucket(await sites.add()).create()
    await bucket.delete()
    assert tombstone_count(bucket) == 0


async def test_a_restore_keeps_a_conflict_whose_key_was_deleted_later(sites):
    writer, other = await two_regions(sites)
    lost = await writer.put()
    await other.put()
    await settle(writer.site, other.site)
    await writer.delete()

    restored = SiteBucket(await sites.add())
    await restored.site.restore(writer.site)

    assert (restored.current(), restored.hidden()) == (None, [lost])
