"""A recreated bucket inherits no settings from a region that missed the deletion."""

import itertools

import pytest

from rucket.model.buckets.configurations import (
    ACL,
    LIFECYCLE,
    OBJECT_LOCK,
    POLICY,
    PUBLIC_ACCESS_BLOCK,
    PublicAccessBlock,
    encode_configuration,
)
from rucket.policy.access_control_list import canned_acl
from tests.unit.service.geo.merge_laws import capture, merge
from tests.unit.service.replicating_sites import settle
from tests.unit.service.site_buckets import SiteBucket

ALLOW = b'{"Statement": [{"Effect": "Allow"}]}'
DENY = b'{"Statement": [{"Effect": "Deny"}]}'
BLOCK = encode_configuration(PublicAccessBlock(*[True] * 4))
PRIVATE = encode_configuration(canned_acl("private", "owner", "owner"))
PUBLIC = encode_configuration(canned_acl("public-read", "owner", "owner"))


async def recreated_in_first(sites, names=("eu", "us"), version=7):
    buckets = [SiteBucket(await sites.add(name, version)) for name in names]
    await buckets[0].create()
    await settle(*(each.site for each in buckets))
    await buckets[0].remove()
    await buckets[0].create()
    return buckets


@pytest.mark.thorough
@pytest.mark.parametrize("order", list(itertools.permutations(range(3))))
@pytest.mark.parametrize("writer", [None, 1, 2])
async def test_the_settings_of_the_new_bucket_apply(sites, order, writer):
    buckets = eu, us, ap = await recreated_in_first(sites, ("eu", "us", "ap"))
    await eu.configure(PUBLIC_ACCESS_BLOCK, BLOCK)
    stale = {PUBLIC_ACCESS_BLOCK: None, POLICY: ALLOW, ACL: PUBLIC, LIFECYCLE: b"expire"}
    for name, document in stale.items():
        await us.configure(name, document)
    if writer is not None:
        await buckets[writer].put()
    await settle(us.site, ap.site)

    await settle(*(buckets[number].site for number in order))

    assert [each.info.configurations for each in buckets] == [{PUBLIC_ACCESS_BLOCK: BLOCK}] * 3
    assert [len(await each.versions()) for each in buckets] == [writer is not None] * 3


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    ("name", "wide", "narrow"),
    [
        (POLICY, ALLOW, DENY),
        (POLICY, ALLOW, None),
        (ACL, PUBLIC, PRIVATE),
        (PUBLIC_ACCESS_BLOCK, None, BLOCK),
        (OBJECT_LOCK, None, b"{}"),
    ],
)
async def test_surviving_objects_keep_their_later_restrictions(sites, order, name, wide, narrow):
    eu, us = await recreated_in_first(sites)
    await eu.configure(name, wide)
    await us.configure(name, narrow)
    await us.put()

    await settle(*[eu.site, us.site][::order])

    assert [each.info.configurations.get(name) for each in (eu, us)] == [narrow] * 2


@pytest.mark.parametrize("is_set_again", [False, True])
async def test_a_late_deletion_separates_two_merged_creations(sites, is_set_again):
    eu, us, ap = [SiteBucket(await sites.add(name)) for name in ("eu", "us", "ap")]
    await eu.create()
    await ap.create()
    await ap.remove()
    await us.create()
    await eu.configure(POLICY, ALLOW)
    await merge(us.site, capture(eu.site))
    if is_set_again:
        await us.configure(POLICY, ALLOW)

    await merge(us.site, capture(ap.site))

    assert us.info.configurations == ({POLICY: ALLOW} if is_set_again else {})


async def test_an_earlier_cluster_version_keeps_its_rule(sites):
    eu, us = await recreated_in_first(sites, version=6)
    await us.configure(POLICY, ALLOW)
    await us.put()

    await settle(eu.site, us.site)

    assert [each.info.configurations for each in (eu, us)] == [{POLICY: ALLOW}] * 2
