"""The laws of merging hold for every replicated table, on states that real commands produce.

1. The order in which states are merged does not matter.
2. Merging a state again changes nothing.
3. Merging an earlier state into a later state changes nothing.

The laws have these exclusions:

- Local bookkeeping and purged history: Bucket IDs, placement groups, arrival times, pending grants
  and the markers of a deleted user's keys and IAM records differ between regions.
- Hidden versions: A losing version that some writer had seen may be hidden or dropped. Every other
  losing version is kept.
- The delete marker for an unversioned deletion: A region derives the marker only while the key has
  an older version, and then sends the marker to all regions.
- Attributes of a version that a lock brought back: A region discards changes to a version that it
  has deleted, and lacks them until another region sends them again.
- Two creations of a bucket that merge before a deletion between them arrives: The bucket keeps the
  creation time, home region, versioning and Object Lock of the older creation. It also keeps a
  setting of the older creation if both creations wrote that setting, or if the region received the
  setting from a bucket that had already merged.
- A bucket that is deleted while another region writes to it: Restoring the bucket is a new change,
  so the result can depend on the order. A restored bucket takes the last access settings of any
  bucket with its name and owner, even if it then merges with a recreated bucket.

The regions still converge in the last four cases, at the latest with the next comparison.

Set `MERGE_LAW_SEEDS` to try more seeds.
"""

import os
import random
from contextlib import suppress

import pytest

from rucket.model.buckets.configurations import OBJECT_LOCK, POLICY
from rucket.model.errors import S3Error
from rucket.model.messages.region_messages import SentEntity, SentRemoval, SentVersion
from rucket.model.records import NULL_VERSION, Retention
from rucket.service.identity import iam, user_administration
from rucket.service.identity.users import find_requester
from rucket.state.entity_kinds import KINDS
from rucket.state.regions.causality import had_seen
from rucket.state.users.user_view import deleted_hlc_of
from rucket.state.versions.object_lock import NO_RETENTION
from rucket.state.versions.object_versions import name_of
from tests.unit.service.geo.identity_changes import change_identity
from tests.unit.service.geo.merge_laws import (
    capture,
    differences,
    hidden_versions,
    merge,
    replicated_state,
    single_changes,
    without_first_creation,
    without_lost_attributes,
)
from tests.unit.service.replicating_sites import settle
from tests.unit.service.site_buckets import SiteBucket

SEED_COUNT = int(os.environ.get("MERGE_LAW_SEEDS", "0"))


def seeds(count, *regressions):
    return pytest.mark.parametrize("seed", sorted({*range(SEED_COUNT or count), *regressions}))


async def change_version(site, chance):
    bucket = SiteBucket(site)
    versions = await bucket.versions()
    version = name_of(chance.choice(versions)) if versions else NULL_VERSION
    bypass = {"bypasses_governance": chance.random() < 0.4}
    until_ms = site.gateway.clock.wall_ms() + chance.choice([5, 30, 100, 10**5, 10**6]) * 1000
    retention = Retention(chance.choice(["GOVERNANCE", "GOVERNANCE", "COMPLIANCE"]), until_ms)
    has_lock = OBJECT_LOCK in bucket.info.configurations
    match chance.choice(["put", "delete", "remove", "tag", "lock", "lock", "lock", "versioning"]):
        case "put":
            locks = [{}, {"retention": retention}, {"legal_hold": True}] if has_lock else [{}]
            await bucket.put(**chance.choice(locks))
        case "delete":
            await bucket.delete()
        case "remove":
            await bucket.delete(version if bucket.info.versioning else None, **bypass)
        case "tag":
            acl = {"acl": chance.randbytes(1)}
            await bucket.change(version, **chance.choice([acl, {"tags": {"n": str(until_ms)}}]))
        case "lock" if has_lock:
            changes = [{"retention": each} for each in (retention, retention, NO_RETENTION)]
            changes += [{"legal_hold": True}, {"legal_hold": False}]
            await bucket.change(version, **chance.choice(changes), **bypass)
        case "lock" if chance.random() < 0.3:
            await bucket.enable_lock()
        case "versioning" if chance.random() < 0.4:
            await bucket.set_versioning(chance.choice(["Enabled", "Suspended"]))
        case _:
            await bucket.put()


async def change_setting(site, chance):
    bucket = SiteBucket(site)
    if bucket.info is None:
        await bucket.create(chance.choice(["", "Enabled"]))
    elif chance.random() < 0.2:
        await bucket.set_versioning(chance.choice(["Enabled", "Suspended"]))
    elif chance.random() < 0.1:
        await bucket.enable_lock()
    else:
        document = chance.choice([None, b"{}", b'{"Statement": [{"Effect": "Allow"}]}'])
        await bucket.configure(chance.choice(["cors", POLICY]), document)


async def change_bucket(site, chance):
    bucket = SiteBucket(site)
    if bucket.info is not None and chance.random() < 0.25:
        await bucket.remove()
    else:
        await change_setting(site, chance)


async def change_bucket_or_version(site, chance):
    bucket = SiteBucket(site)
    if bucket.info is None or chance.random() < 0.2:
        await change_bucket(site, chance)
    elif chance.random() < 0.2:
        for version in await bucket.versions():
            await bucket.delete(name_of(version), bypasses_governance=True)
        await bucket.remove()
    else:
        await change_version(site, chance)


async def run_history(sites, chance, change, step_count, *, has_bucket=False):
    """Lets three regions diverge. Returns the regions, and their states along the way."""
    regions = [await sites.add(name) for name in ("ap", "eu", "us")]
    if has_bucket:
        await SiteBucket(regions[0]).create()
        await SiteBucket(regions[0]).put()
        await settle(*regions)
    states = []
    for _ in range(step_count):
        site = chance.choice(regions)
        with suppress(S3Error):
            await change(site, chance)
        if chance.random() < 10 / step_count:
            states.append((site, capture(site)))
        if chance.random() < 0.25:
            other = chance.choice([each for each in regions if each is not site])
            await (site.send if chance.random() < 0.7 else site.sync_fully)(other)
    return regions, [*states, *((site, capture(site)) for site in regions)]


def stable_state(site):
    return without_lost_attributes(site, replicated_state(site))


async def assert_nothing_changes(site, states):
    expected = stable_state(site)
    for _, state in states:
        await merge(site, state)
        assert differences(stable_state(site), expected) == []


async def assert_regions_converge(regions, states):
    """Law 3, for each region's own past and for the past of all regions."""
    for site in regions:
        await assert_nothing_changes(site, [each for each in states if each[0] is site])
    await settle(*regions)
    for site in regions[1:]:
        assert differences(replicated_state(site), replicated_state(regions[0])) == []
    await assert_nothing_changes(regions[0], states)


async def merge_in_two_orders(sites, chance, units):
    """Laws 1 and 2. Returns the two regions that have merged everything."""
    observers = [await sites.add(name) for name in ("ca", "sa")]
    for site in observers:
        for unit in chance.sample(units, len(units)):
            await merge(site, unit)
        expected = without_first_creation(stable_state(site))
        for unit in chance.sample(units, len(units) // 3):
            await merge(site, unit)
        assert differences(without_first_creation(stable_state(site)), expected) == []
    assert differences(*(without_first_creation(stable_state(each)) for each in observers)) == []
    # Whatever was left out above is equal once the regions have compared their states.
    for first, second in (observers, observers[::-1]):
        await first.sync_fully(second)
    assert differences(*map(replicated_state, observers)) == []
    return observers


def distinct_changes(states):
    changes = {repr(each): each for _, state in states for each in single_changes(state)}
    return [[each] for each in changes.values()]


@pytest.mark.thorough
@seeds(15, 132, 240, 292)
async def test_versions_tombstones_and_conflicts(sites, seed):
    chance = random.Random(seed)
    regions, states = await run_history(sites, chance, change_version, 30, has_bucket=True)
    units = distinct_changes(states)

    observers = await merge_in_two_orders(sites, chance, units)
    await assert_regions_converge(regions, states)

    # A loser that some writer had seen may be hidden or dropped. No other loser may be dropped.
    changes = [batch.changes[0] for (batch,) in units]
    versions = [each.metadata for each in changes if isinstance(each, SentVersion)]
    writers = [each for each in versions if each.is_null_version]
    writers += [each.tombstone for each in changes if isinstance(each, SentRemoval)]
    unseen = {
        each.version_id
        for each in versions
        if each.is_null_version and not each.is_delete_marker
        if not any(had_seen(w, each) for w in writers if w.hlc > each.hlc)
    }
    for site in observers:
        live = {each.version_id for each in await SiteBucket(site).versions()}
        assert unseen <= live | hidden_versions(site).keys()
        assert not live & hidden_versions(site).keys()


@pytest.mark.thorough
@seeds(10)
async def test_bucket_settings(sites, seed):
    chance = random.Random(seed)
    regions, states = await run_history(sites, chance, change_setting, 20)

    await merge_in_two_orders(sites, chance, distinct_changes(states))
    await assert_regions_converge(regions, states)


@pytest.mark.thorough
@seeds(7, 116, 197, 201, 351)
async def test_deleted_and_recreated_buckets(sites, seed):
    chance = random.Random(seed)
    regions, states = await run_history(sites, chance, change_bucket, 20)

    await merge_in_two_orders(sites, chance, [state for _, state in states])
    await assert_regions_converge(regions, states)


@pytest.mark.thorough
@seeds(10)
async def test_buckets_that_are_deleted_while_in_use(sites, seed):
    """Restoring a bucket is a new change with a new timestamp, so only law 3 applies."""
    chance = random.Random(seed)
    regions, states = await run_history(sites, chance, change_bucket_or_version, 30)

    await assert_regions_converge(regions, states)


@pytest.mark.thorough
@seeds(1, 11, 15)
async def test_users_access_keys_and_entities(sites, seed):
    chance = random.Random(seed)
    regions, states = await run_history(sites, chance, change_identity, 120)

    await merge_in_two_orders(sites, chance, [state for _, state in states])
    await assert_regions_converge(regions, states)


async def test_an_earlier_state_does_not_advance_the_deletion_of_an_iam_user(sites):
    site = await sites.add("eu")
    context, request = site.gateway, user_administration.UserRequest("team")
    await user_administration.create_user(context, request, None)
    user = await iam.create_iam_user(context, find_requester(context, "team"), "app", "/")
    earlier = capture(site)
    await user_administration.delete_user(context, "team")
    deleted_hlc = deleted_hlc_of(site.index, user.canonical_id)
    await user_administration.create_user(context, request, None)
    await user_administration.delete_user(context, "team")

    await merge(site, earlier)

    assert deleted_hlc_of(site.index, user.canonical_id) == deleted_hlc


@pytest.mark.thorough
async def test_the_histories_write_every_kind_of_entity(sites):
    chance, site = random.Random(0), await sites.add("eu")
    await (await SiteBucket(site).create()).configure(POLICY, b"{}")
    await SiteBucket(site).remove()
    missing = {kind.name for kind in KINDS.values()}
    for _ in range(40):
        for _ in range(25):
            with suppress(S3Error):
                await change_identity(site, chance)
        changes = (each for batch in capture(site) for each in batch.changes)
        missing -= {KINDS[c.entity.key.kind].name for c in changes if isinstance(c, SentEntity)}
        if not missing:
            break

    assert missing == set()
