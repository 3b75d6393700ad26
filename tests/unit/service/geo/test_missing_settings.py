"""A client deletes a bucket setting that has not arrived from another region yet."""

from dataclasses import replace

import pytest

from rucket.model.buckets import configurations as documents
from rucket.model.buckets.declared_items import DeclaredItems
from rucket.model.buckets.notifications import NOTIFICATION, NotificationConfiguration
from rucket.model.buckets.replication import REPLICATION
from rucket.model.errors import InvalidBucketState
from rucket.service.geo.membership.rejoining import DetachedCommits
from rucket.service.notifications.configuring import put_notifications
from rucket.service.s3.buckets import delete_configuration
from rucket.state.rows import applied_position
from tests.unit.fakes import ROOT
from tests.unit.jobs.regions.restrictions.lanes import Region, acl, connected, deliver_all, public


async def delete(region, name):
    if name == NOTIFICATION:
        await put_notifications(region.site.gateway, region.bucket(), NotificationConfiguration())
    else:
        await delete_configuration(region.site.gateway, region.bucket(), name)


async def regions_that_keep(sites, name):
    regions = eu, us, _ = await connected(sites, "eu", "us", "ap")
    await eu.configure(name, public("") if name == documents.POLICY else b"{}")
    us.site.gateway.clock.now_ms += 1000
    await delete(us, name)
    await deliver_all(*regions)
    return [each.name for each in regions if name in each.bucket().configurations]


@pytest.mark.parametrize(
    "name",
    [
        *(documents.LIFECYCLE, documents.CORS, documents.WEBSITE),
        *(NOTIFICATION, REPLICATION),
    ],
)
async def test_the_deletion_wins_over_an_earlier_rule(sites, name):
    assert await regions_that_keep(sites, name) == []


async def test_the_deletion_takes_away_what_an_earlier_policy_grants(sites):
    regions = eu, us, _ = await connected(sites, "eu", "us", "ap")
    await eu.configure(documents.POLICY, public(""))
    assert eu.allows("secret")
    us.site.gateway.clock.now_ms += 1000
    await delete(us, documents.POLICY)
    await deliver_all(*regions)
    assert [each.name for each in regions if each.allows("secret")] == []


@pytest.mark.parametrize(
    "name", [documents.PUBLIC_ACCESS_BLOCK, documents.OWNERSHIP, documents.TAGGING]
)
async def test_the_deletion_does_not_lift_an_earlier_restriction(sites, name):
    assert await regions_that_keep(sites, name) == ["eu", "us", "ap"]


async def test_a_repeated_deletion_does_not_release_a_pending_grant(sites):
    eu, us = await connected(sites, "eu", "us")
    await eu.configure(documents.POLICY, public("").replace(b"Allow", b"Deny"))
    await eu.put("other")
    for key in ("secret", "other"):
        await eu.change(key, acl=acl("public-read"))
    await deliver_all(eu, us)
    await eu.delete("secret")
    await delete(eu, documents.POLICY)
    await eu.links["us"].run_lane()
    assert documents.POLICY not in us.bucket().configurations

    await delete(us, documents.POLICY)

    assert not us.allows("secret")
    await deliver_all(eu, us)
    assert us.allows("other")


async def test_a_repeated_deletion_in_a_third_region_does_not_overtake_objects(sites):
    regions = eu, us, ap = await connected(sites, "eu", "us", "ap")
    await eu.configure(documents.POLICY, public("").replace(b"Allow", b"Deny"))
    await eu.change("secret", acl=acl("public-read"))
    await deliver_all(*regions)
    await eu.delete("secret")
    await delete(eu, documents.POLICY)
    await eu.links["ap"].run_lane()
    await eu.links["ap"].deliver()

    await delete(ap, documents.POLICY)
    await ap.links["us"].run_lane()

    assert us.version("secret")
    assert not us.allows("secret")


async def test_a_restored_region_records_the_deletion_before_it_rejoins(sites):
    eu, us = await connected(sites, "eu", "us")
    site = await sites.add()
    site.gateway = replace(site.gateway, commits=DetachedCommits(site._log, site.index, "us"))
    await site.restore(us.site)
    await eu.configure(documents.POLICY, public(""))
    site.gateway.clock.now_ms += 1000

    await delete(Region(site, "us", []), documents.POLICY)
    await site.sync_fully(eu.site)

    assert not eu.allows("secret")


async def test_a_declared_setting_cannot_be_deleted_before_it_arrives(sites):
    eu, us = await connected(sites, "eu", "us")
    settings = replace(
        us.site.gateway.settings,
        declared=DeclaredItems({"bucket": frozenset({documents.CORS})}),
        users=(replace(ROOT, canonical_id=us.bucket().owner_id),),
    )
    us.site.gateway = replace(us.site.gateway, settings=settings)
    await eu.configure(documents.CORS, b"{}")
    us.site.gateway.clock.now_ms += 1000

    with pytest.raises(InvalidBucketState, match="declared"):
        await delete(us, documents.CORS)

    await deliver_all(eu, us)
    assert documents.CORS in us.bucket().configurations


async def test_a_store_without_regions_commits_nothing(sites):
    alone = Region(await sites.add(), "eu", [])
    await alone.create()
    position = applied_position(alone.site.index)

    await delete(alone, documents.LIFECYCLE)

    assert applied_position(alone.site.index) == position
