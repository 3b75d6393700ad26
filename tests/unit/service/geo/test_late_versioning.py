"""Changes by a region that does not know that versioning or a lock protects an object."""

from dataclasses import replace
from itertools import permutations

import pytest

from rucket.model.records import NULL_VERSION
from rucket.service.geo.comparison.notes import record_purge
from rucket.service.geo.conflicts import list_conflicts, restore_conflict
from tests.unit.service.replicating_sites import settle
from tests.unit.service.site_buckets import SiteBucket

ORDERS = list(permutations(range(3)))


async def three_regions(sites, versioning=""):
    buckets = [SiteBucket(await sites.add(name)) for name in ("eu", "us", "ap")]
    await buckets[0].create(versioning)
    original = await buckets[0].put()
    await settle(*sites.all)
    return buckets, original


async def settle_in(order, buckets):
    await settle(*(buckets[index].site for index in order))


@pytest.mark.parametrize("order", ORDERS)
@pytest.mark.parametrize("versioning", ["", "Suspended"])
@pytest.mark.parametrize("is_earlier", [False, True])
@pytest.mark.parametrize("changes", [["put"], ["delete"], ["put", "put"], ["put", "delete"]])
async def test_all_regions_keep_the_original(sites, changes, is_earlier, versioning, order):
    (eu, us, ap), original = await three_regions(sites, versioning)
    if not is_earlier:
        await eu.set_versioning("Enabled")
    for change in changes:
        await getattr(us, change)()
    if is_earlier:
        await eu.set_versioning("Enabled")
    expected = us.current()

    await settle_in(order, (eu, us, ap))

    assert [(each.current(), each.hidden()) for each in (eu, us, ap)] == [
        (expected, [original])
    ] * 3


async def test_an_original_from_before_the_horizon_can_be_restored_in_another_region(sites):
    (eu, us, ap), _ = await three_regions(sites)
    settings = replace(us.site.gateway.settings, other_regions=("eu", "ap"))
    us.site.gateway = replace(us.site.gateway, settings=settings)
    await record_purge(us.site.gateway, sites.clock.now_ms << 16)
    await eu.set_versioning("Enabled")
    await us.delete()
    await settle(*sites.all)

    (conflict,) = list_conflicts(us.site.gateway, "bucket", "").versions
    await restore_conflict(us.site.gateway, "bucket", "key", conflict.id)
    await settle(*sites.all)

    assert eu.current() == us.current() == ap.current() is not None


async def test_an_object_that_was_deleted_before_its_region_enabled_versioning_is_gone(sites):
    (eu, us, ap), _ = await three_regions(sites)
    await eu.delete()
    await eu.set_versioning("Enabled")
    await eu.site.sync_fully(us.site)

    await settle(*sites.all)

    assert [each.hidden() for each in (eu, us, ap)] == [[]] * 3


@pytest.mark.parametrize("change", ["suspend and overwrite", "delete by ID"])
async def test_a_region_that_knows_of_versioning_can_destroy_the_null_version(sites, change):
    (eu, us, ap), _ = await three_regions(sites)
    await eu.set_versioning("Enabled")
    await settle(*sites.all)

    if change == "delete by ID":
        await us.delete(NULL_VERSION)
    else:
        await us.set_versioning("Suspended")
        await us.put()
    await settle(*sites.all)

    assert [each.hidden() for each in (eu, us, ap)] == [[]] * 3


@pytest.mark.parametrize("order", ORDERS)
async def test_an_unversioned_deletion_becomes_a_delete_marker(sites, order):
    (eu, us, ap), _ = await three_regions(sites)
    await eu.set_versioning("Enabled")
    written = await eu.put()
    await us.delete()

    await settle_in(order, (eu, us, ap))

    assert [each.current() for each in (eu, us, ap)] == [None] * 3
    assert await eu.versions() == await us.versions() == await ap.versions()
    await ap.delete(NULL_VERSION)
    await settle_in(order, (eu, us, ap))
    await us.site.sync_fully(eu.site)
    assert [each.current() for each in (eu, us, ap)] == [written] * 3


@pytest.mark.parametrize("order", ORDERS)
@pytest.mark.parametrize("is_repeated", [False, True])
async def test_a_version_that_a_lock_brings_back_has_its_last_changes(sites, is_repeated, order):
    (eu, us, ap), version = await three_regions(sites, "Enabled")
    await eu.change(version, legal_hold=True)
    await us.change(version, tags={"only": "here"}, acl=b"private")
    for _ in range(1 + is_repeated):
        await us.delete(version)

    await settle_in(order, (eu, us, ap))

    found = [each.find(version) for each in (eu, us, ap)]
    expected = True, {"only": "here"}, b"private"
    assert [(each.legal_hold, each.tags, each.acl) for each in found] == [expected] * 3
