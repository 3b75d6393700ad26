"""Changes by a region that does not know that versioning or a lock protects an object."""

import json
from dataclasses import replace
from itertools import permutations

import pytest
from msgspec import structs

from rucket.jobs.regions.expiry import expire_history
from rucket.model.buckets.configurations import (
    LIFECYCLE,
    POLICY,
    LifecycleExpiration,
    LifecycleFilter,
    LifecycleRule,
    StoredLifecycle,
    Tag,
    encode_configuration,
)
from rucket.model.messages.conflict_messages import ErasureRequest
from rucket.model.records import NULL_VERSION
from rucket.policy.requester import ANONYMOUS
from rucket.service.authorization.decision import EMPTY_CONTEXT, Access, decide
from rucket.service.geo.comparison.notes import record_purge
from rucket.service.geo.conflicts import list_conflicts, restore_conflict
from rucket.service.geo.recovery.old_state import OldStateGuard
from rucket.service.geo.requests.conflict_erasure import erase_page
from rucket.service.s3.lifecycle_rules import expiration_of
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


async def locked_and_replaced(sites, versioning, changes):
    """Region eu locks a public original, while us makes it private and then replaces it."""
    buckets = eu, us, _ = [SiteBucket(await sites.add(name)) for name in ("eu", "us", "ap")]
    await eu.create(versioning)
    original = await eu.put(acl=b"public")
    await settle(*sites.all)
    await eu.enable_lock()
    await eu.change(original, legal_hold=True)
    await us.change(original, acl=b"private")
    for change in changes:
        if change == "share":
            await us.change(us.current(), acl=b"shared")
        else:
            await getattr(us, change)()
    return buckets, original


REPLACEMENTS = [
    ["put"],
    ["delete"],
    ["put", "put"],
    ["put", "delete"],
    ["delete", "put", "share", "delete"],
]


@pytest.mark.parametrize("order", ORDERS)
@pytest.mark.parametrize("versioning", ["", "Suspended"])
@pytest.mark.parametrize("changes", REPLACEMENTS, ids="-".join)
async def test_a_lock_does_not_bring_back_a_withdrawn_acl(sites, changes, versioning, order):
    buckets, original = await locked_and_replaced(sites, versioning, changes)

    await settle_in(order, buckets)

    assert {each.find(original).acl for each in buckets} in ({None}, {b"private"})


@pytest.mark.parametrize("changes", REPLACEMENTS, ids="-".join)
async def test_a_withdrawn_acl_never_returns_to_the_region_that_withdrew_it(sites, changes):
    (eu, us, _), original = await locked_and_replaced(sites, "", changes)

    await eu.site.sync_fully(us.site)

    assert us.find(original).acl in (None, b"private")


async def test_a_lock_brings_back_an_acl_that_both_regions_had(sites):
    (eu, us, ap), original = await three_regions(sites)
    await us.change(original, acl=b"shared")
    await settle(*sites.all)
    await eu.enable_lock()
    await eu.change(original, legal_hold=True)
    await us.put()

    await settle(*sites.all)

    assert [each.find(original).acl for each in (eu, us, ap)] == [b"shared"] * 3


async def test_a_restored_original_lacks_a_withdrawn_acl(sites):
    (eu, us, _), original = await three_regions(sites)
    await us.change(original, acl=b"public")
    await settle(*sites.all)
    await eu.set_versioning("Enabled")
    await us.change(original, acl=b"private")
    await us.put()
    await settle(*sites.all)

    (conflict,) = list_conflicts(eu.site.gateway, "bucket", "").versions
    await restore_conflict(eu.site.gateway, "bucket", "key", conflict.id)

    assert eu.find(eu.current()).acl is None


async def expire_conflicts(sites):
    sites.clock.now_ms += 1000
    for site in sites.all:
        await expire_history(site.gateway, OldStateGuard(site.gateway), conflict_ms=0)


@pytest.mark.parametrize("change", ["put", "delete"])
async def test_a_preserved_original_stays_until_it_is_erased(sites, change):
    (eu, us, ap), original = await three_regions(sites)
    await eu.set_versioning("Enabled")
    await getattr(us, change)()
    await settle(*sites.all)

    await expire_conflicts(sites)

    assert [each.hidden() for each in (eu, us, ap)] == [[original]] * 3
    assert list_conflicts(us.site.gateway, "bucket", "").versions[0].is_preserved
    await erase_page(us.site.gateway, ErasureRequest("bucket", "", b"", is_preview=False))
    assert us.hidden() == []


async def test_an_original_that_loses_to_a_lock_is_preserved(sites):
    (eu, us, ap), locked = await three_regions(sites)
    original = await eu.put()
    await eu.set_versioning("Enabled")
    await us.enable_lock()
    await us.change(locked, legal_hold=True)
    await us.site.send(eu.site)
    await settle(*sites.all)

    await expire_conflicts(sites)

    assert [each.hidden() for each in (eu, us, ap)] == [[original]] * 3


async def test_other_conflicts_expire(sites):
    (eu, us, ap), _ = await three_regions(sites)
    await eu.put()
    await us.put()
    await settle(*sites.all)
    assert eu.hidden()

    await expire_conflicts(sites)

    assert [each.hidden() for each in (eu, us, ap)] == [[]] * 3


def access_by_tags(bucket, version):
    """Returns whether reading passes an Allow for the tag `public`, and a Deny for `secret`."""
    everyone = {"Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/*"}
    allow, deny = ({**everyone, "Effect": effect} for effect in ("Allow", "Deny"))
    policies = [
        [{**allow, "Condition": {"StringEquals": {"s3:ExistingObjectTag/class": "public"}}}],
        [allow, {**deny, "Condition": {"StringEquals": {"s3:ExistingObjectTag/class": "secret"}}}],
    ]
    access = Access(ANONYMOUS, "s3:GetObject", "key", EMPTY_CONTEXT)
    documents = [{POLICY: json.dumps({"Statement": each}).encode()} for each in policies]
    infos = [structs.replace(bucket.info, configurations=each) for each in documents]
    return [decide(access, info, bucket.find(version)).is_allowed for info in infos]


@pytest.mark.parametrize("order", ORDERS)
@pytest.mark.parametrize("versioning", ["", "Suspended"])
@pytest.mark.parametrize("changes", [*REPLACEMENTS[:4], ["delete", "put", "tag", "delete"]])
async def test_a_lock_does_not_bring_back_access_through_old_tags(
    sites, changes, versioning, order
):
    buckets = eu, us, _ = [SiteBucket(await sites.add(name)) for name in ("eu", "us", "ap")]
    await eu.create(versioning)
    original = await eu.put(tags={"class": "public"})
    await settle(*sites.all)
    await eu.enable_lock()
    await eu.change(original, legal_hold=True)
    await us.change(original, tags={"class": "secret"})
    for change in changes:
        await getattr(us, change)()

    await settle_in(order, buckets)

    assert [access_by_tags(each, original) for each in buckets] == [[False, False]] * 3
    assert [each.find(original).history for each in buckets] == [eu.find(original).history] * 3
    await eu.change(original, tags={"class": "public"})
    await settle_in(order, buckets)
    assert [access_by_tags(each, original) for each in buckets] == [[True, True]] * 3
    assert [each.find(original).history for each in buckets] == [eu.find(original).history] * 3


async def test_a_lock_brings_back_tags_that_both_regions_had(sites):
    (eu, us, ap), original = await three_regions(sites)
    await us.change(original, tags={"class": "public"})
    await settle(*sites.all)
    await eu.enable_lock()
    await eu.change(original, legal_hold=True)
    await us.put()

    await settle(*sites.all)

    assert [access_by_tags(each, original) for each in (eu, us, ap)] == [[True, True]] * 3


async def test_a_restored_original_grants_no_access_through_old_tags(sites):
    (eu, us, _), original = await three_regions(sites)
    await us.change(original, tags={"class": "public"})
    await settle(*sites.all)
    await eu.set_versioning("Enabled")
    await us.change(original, tags={"class": "secret"})
    await us.put()
    await settle(*sites.all)

    (conflict,) = list_conflicts(eu.site.gateway, "bucket", "").versions
    await restore_conflict(eu.site.gateway, "bucket", "key", conflict.id)
    await settle(*sites.all)

    assert [access_by_tags(each, eu.current()) for each in (eu, us)] == [[False, False]] * 2


async def test_no_lifecycle_rule_matches_a_tag_that_may_have_been_withdrawn(sites):
    (eu, us, _), original = await three_regions(sites)
    await eu.change(original, tags={"class": "temp"})
    await settle(*sites.all)
    rule = LifecycleRule(
        status="Enabled",
        filter=LifecycleFilter(tag=Tag(key="class", value="temp")),
        expiration=LifecycleExpiration(days=1),
    )
    document = encode_configuration(StoredLifecycle(rule=(rule,)))
    bucket = structs.replace(eu.info, configurations={LIFECYCLE: document})
    assert expiration_of(bucket, "key", eu.find(original)) is not None
    await eu.enable_lock()
    await eu.change(original, legal_hold=True)
    await us.change(original, tags={"class": "keep"})
    await us.put()

    await settle(*sites.all)

    assert expiration_of(bucket, "key", eu.find(original)) is None
