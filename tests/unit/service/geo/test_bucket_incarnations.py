"""When two buckets with one name meet, no object comes under the other bucket's looser rules."""

import itertools
import json
import os
import random
from contextlib import suppress
from dataclasses import replace
from types import SimpleNamespace

import pytest
from msgspec import structs

from rucket.model.buckets import configurations as documents
from rucket.model.buckets.configurations import (
    ACL,
    LIFECYCLE,
    OWNERSHIP,
    POLICY,
    PUBLIC_ACCESS_BLOCK,
    encode_configuration,
)
from rucket.model.buckets.replication import REPLICATION, StoredReplication
from rucket.model.buckets.suspensions import active_lifecycle, is_suspended
from rucket.model.errors import S3Error
from rucket.model.messages.region_messages import Result
from rucket.policy.requester import Identity, NamedPolicy, Requester
from rucket.service.bucket_replication.permissions import authorize_version
from rucket.service.bucket_replication.targets import ReplicaRefusedError
from rucket.service.declarations.buckets import review_bucket
from rucket.service.declarations.plan import DeclaredBucket
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.service.geo.setting_conflicts import list_setting_conflicts
from rucket.service.s3.buckets import delete_configuration, put_configuration
from rucket.service.s3.lifecycle_rules import expiration_of
from rucket.state import commands
from rucket.state.access.access_effects import DOCUMENT_EFFECTS
from rucket.state.buckets.incarnations import (
    ENDED_INCARNATIONS_MAX,
    UNTRACKED_DOCUMENTS,
    live_incarnations,
)
from rucket.state.changes import BucketChange, RemovalChange, VersionChange
from rucket.state.rows import applied_position
from rucket.state.rules.bucket_merging import bucket_state
from rucket.state.versions.expirations import rules_digest
from rucket.state.versions.object_versions import find_version, name_of
from tests.unit.jobs.regions.restrictions.lanes import OWNER, acl, connected, deliver_all, public
from tests.unit.service.geo.merge_laws import capture, merge, replicated_state, single_changes
from tests.unit.service.replicating_sites import settle
from tests.unit.service.site_buckets import SiteBucket

PUBLIC = public("", bucket="met")
BLOCK = encode_configuration(documents.PublicAccessBlock(*[True] * 4))
ENFORCED = encode_configuration(
    documents.OwnershipControls(
        rule=(documents.OwnershipRule(object_ownership="BucketOwnerEnforced"),)
    )
)
ROOT = Requester(OWNER, "owner", "owner")


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements}).encode()


def statement(effect, resource, **more):
    return {"Effect": effect, "Action": "s3:*", "Resource": f"arn:aws:s3:::{resource}", **more}


def user(*statements):
    return replace(
        ROOT, identity=Identity("AIDA", "/", (NamedPolicy("main", policy(*statements)),))
    )


def suspended(region):
    conflicts = list_setting_conflicts(region.site.index)
    return [(each.name, each.setting) for each in conflicts if each.reason == "suspended"]


async def remove_bucket(region, name="met"):
    await region.commit(commands.DeleteBucket, name, bucket=name)


async def private_and_public(sites, history):
    """Region eu has a private object in ``met``, and region us has a public bucket of that name."""
    regions = eu, us, _ = await connected(sites, "eu", "us", "ap")
    await eu.create("met")
    if history != "created":
        await deliver_all(*regions)
    await eu.put("private", "met")
    if history != "created":
        await remove_bucket(us)
    await us.create("met")
    await us.configure(POLICY, PUBLIC, "met")
    if history == "recreated and used":
        await us.put("page", "met")
    return regions


def exposing(regions):
    return [
        each.name
        for each in regions
        if each.bucket("met") and each.allows("private", bucket="met") and has_private(each)
    ]


def has_private(region):
    return any(
        getattr(change, "key", "") == "private"
        for batch in capture(region.site)
        for change in batch.changes
    )


async def by_lane(sender, receiver):
    await sender.links[receiver.name].run_lane(4)


async def by_stream(sender, receiver):
    await sender.links[receiver.name].deliver()


async def by_full_sync(sender, receiver):
    await sender.site.sync_fully(receiver.site)


async def by_single_rows(sender, receiver):
    """As in a repair or a pull, a version may arrive before the other rows."""
    await merge(receiver.site, list(single_changes(capture(sender.site)))[::-1])


@pytest.mark.parametrize("history", ["created", "recreated", "recreated and used"])
@pytest.mark.parametrize("path", [by_lane, by_stream, by_full_sync, by_single_rows])
@pytest.mark.parametrize("order", [(0, 1, 2), (1, 0, 2), (1, 2, 0), (2, 0, 1)])
async def test_a_private_object_never_becomes_public(sites, history, path, order):
    regions = await private_and_public(sites, history)

    for sender, receiver in itertools.permutations([regions[each] for each in order], 2):
        await path(sender, receiver)
        assert exposing(regions) == []
    await deliver_all(*regions)

    assert exposing(regions) == []
    for region in regions:
        assert has_private(region)
        assert region.allows("private", ROOT, "met")
        assert region.allows("private", user(statement("Allow", "met/*")), "met")
        assert suspended(region) == [("met", POLICY)]


@pytest.mark.parametrize("history", ["created", "recreated"])
async def test_storing_the_same_value_ends_the_suspension(sites, history):
    regions = await private_and_public(sites, history)
    await deliver_all(*regions)

    await put_configuration(regions[2].site.gateway, regions[2].bucket("met"), POLICY, PUBLIC)
    await deliver_all(*regions)

    assert exposing(regions) == ["eu", "us", "ap"]
    assert [suspended(each) for each in regions] == [[]] * 3


async def test_the_end_of_a_suspension_follows_earlier_deletions(sites):
    regions = eu, us, _ = await private_and_public(sites, "created")
    await deliver_all(*regions)

    await eu.commit(commands.DeleteObject, "private", bucket="met", bucket_name="met")
    await eu.configure(POLICY, PUBLIC, "met")
    await by_lane(eu, us)

    assert has_private(us)
    assert not us.allows("private", bucket="met")


async def test_a_later_change_that_had_not_seen_the_other_bucket_is_suspended_too(sites):
    eu, us, ap = regions = await private_and_public(sites, "created")
    await by_stream(us, ap)
    await settle(eu.site, us.site)

    await ap.configure(POLICY, public("p", bucket="met"), "met")
    await deliver_all(*regions)

    assert exposing(regions) == []


async def test_an_object_revives_a_bucket_that_was_merged_before_its_deletion_arrived(sites):
    eu, us, ap = await connected(sites, "eu", "us", "ap")
    await eu.create("met")
    await ap.create("met")
    await remove_bucket(ap)
    await us.create("met")
    await us.configure(POLICY, PUBLIC, "met")
    await eu.put("private", "met")
    await us.site.send_changes(eu.site, [BucketChange("met")])
    await ap.site.send_changes(us.site, [BucketChange("met")])

    await eu.site.send_changes(us.site, [version_change(eu, "private")])

    assert has_private(us)
    assert exposing([eu, us]) == []


def version_change(region, key):
    (sent,) = [
        change
        for batch in capture(region.site)
        for change in batch.changes
        if getattr(change, "key", "") == key
    ]
    return VersionChange(region.bucket("met").bucket_id, "met", key, name_of(sent.metadata))


@pytest.mark.parametrize("is_recreated", [False, True])
@pytest.mark.parametrize(
    ("name", "strict", "loose"),
    [
        (PUBLIC_ACCESS_BLOCK, BLOCK, None),
        (OWNERSHIP, ENFORCED, None),
        (POLICY, policy(statement("Deny", "met/*", Principal="*")), PUBLIC),
    ],
)
async def test_a_public_object_acl_stays_without_effect(sites, is_recreated, name, strict, loose):
    regions = eu, us = await connected(sites, "eu", "us")
    await eu.create("met")
    await eu.configure(name, strict, "met")
    if is_recreated:
        await deliver_all(*regions)
        await remove_bucket(us)
    await eu.put("private", "met")
    changes = commands.ObjectChanges(acl=acl("public-read"))
    await eu.commit(
        commands.ChangeObject, "private", None, changes, bucket="met", bucket_name="met"
    )
    await us.create("met")
    await us.configure(name, loose, "met")

    await deliver_all(*regions)

    assert exposing(regions) == []
    assert [suspended(each) for each in regions] == [[("met", name)]] * 2
    await delete_configuration(us.site.gateway, us.bucket("met"), name)
    await deliver_all(*regions)
    assert exposing(regions) == ["eu", "us"]


async def test_a_public_bucket_acl_does_not_list_the_other_buckets_keys(sites):
    regions = _, us, _ = await private_and_public(sites, "created")
    await us.configure(ACL, acl("public-read"), "met")

    await deliver_all(*regions)

    assert not any(each.allows("", bucket="met", action="s3:ListBucket") for each in regions)


@pytest.mark.parametrize("history", ["created", "recreated"])
async def test_lifecycle_rules_do_not_reach_the_other_buckets_objects(sites, history):
    regions = eu, us, _ = await private_and_public(sites, history)
    await us.configure(LIFECYCLE, b"rules", "met")

    await deliver_all(*regions)

    assert [active_lifecycle(each.bucket("met")) for each in regions] == [None] * 3
    assert is_suspended(eu.bucket("met"), LIFECYCLE)
    await put_configuration(eu.site.gateway, eu.bucket("met"), LIFECYCLE, b"rules")
    await deliver_all(*regions)
    assert [active_lifecycle(each.bucket("met")) for each in regions] == [b"rules"] * 3


async def test_replication_rules_do_not_copy_the_other_buckets_objects(sites):
    regions = eu, us, _ = await private_and_public(sites, "created")
    await us.configure(REPLICATION, encode_configuration(StoredReplication("role", ())), "met")
    await deliver_all(*regions)
    source = SimpleNamespace(bucket=eu.bucket("met"), metadata=None)

    assert ("met", REPLICATION) in suspended(eu)
    with pytest.raises(ReplicaRefusedError, match="suspended"):
        authorize_version(eu.site.gateway, source, None)


async def test_a_suspension_cancels_an_expiration_that_was_already_decided(sites):
    eu, us, _ = await private_and_public(sites, "created")
    await us.configure(LIFECYCLE, b"rules", "met")
    await by_stream(us, eu)
    await by_stream(eu, us)
    bucket = us.bucket("met")
    unsuspended = structs.replace(bucket, configurations={LIFECYCLE: b"rules"})

    assert rules_digest(bucket) != rules_digest(unsuspended)
    assert expiration_of(bucket, "private", us.version("secret")) is None


async def test_a_declaration_does_not_end_a_suspension(sites):
    regions = eu, us = await connected(sites, "eu", "us")
    await eu.create("met")
    await eu.configure(POLICY, PUBLIC, "met")
    await deliver_all(*regions)
    await eu.put("page", "met")
    await remove_bucket(us)
    await us.create("met")
    await deliver_all(*regions)

    review = review_bucket(eu.site.gateway, ROOT, DeclaredBucket("met", documents={POLICY: PUBLIC}))

    assert review.steps == []
    assert "suspended" in review.differences[0]


async def test_identical_buckets_suspend_nothing(sites):
    regions = await connected(sites, "eu", "us", "ap")
    declared = {POLICY: PUBLIC, LIFECYCLE: b"rules"}
    for region in regions:
        fields = "met", OWNER, "", region.name, "", declared
        await region.site.commit(commands.CreateBucket, *fields)
    await regions[0].put("private", "met")

    await deliver_all(*regions)

    assert [each.bucket("met").configurations for each in regions] == [declared] * 3


async def test_deleting_and_recreating_a_bucket_suspends_nothing(sites):
    regions = eu, us, _ = await connected(sites, "eu", "us", "ap")
    await eu.delete("secret")
    await remove_bucket(eu, "bucket")
    await eu.create()
    await eu.configure(POLICY, public(""))
    await eu.put("page")
    await by_lane(eu, us)
    assert not us.allows("secret")

    await deliver_all(*regions)

    assert [each.bucket().configurations for each in regions] == [{POLICY: public("")}] * 3


@pytest.mark.parametrize(
    "name", sorted({*DOCUMENT_EFFECTS} - {*UNTRACKED_DOCUMENTS, POLICY, ACL, "quota"})
)
@pytest.mark.parametrize("deleter", [0, 2])
@pytest.mark.parametrize("order", [1, -1])
async def test_a_deleted_setting_stays_deleted_when_its_bucket_returns(sites, name, deleter, order):
    regions = eu, us, _ = await connected(sites, "eu", "us", "ap")
    await eu.create("met")
    await eu.configure(name, b"{}", "met")
    await settle(*(each.site for each in regions))
    await regions[deleter].configure(name, None, "met")
    await remove_bucket(eu)
    await us.put("report", "met")

    await settle(*[eu.site, us.site][::order])
    await settle(*(each.site for each in regions))

    assert [each.bucket("met").configurations.get(name) for each in regions] == [None] * 3
    assert [suspended(each) for each in regions] == [[]] * 3


async def test_few_deleted_buckets_are_remembered(sites):
    eu, _ = await connected(sites, "eu", "us")
    for _ in range(2 * ENDED_INCARNATIONS_MAX):
        await eu.create("met")
        await remove_bucket(eu)

    assert len(bucket_state(eu.site.index, "met").incarnations) == ENDED_INCARNATIONS_MAX


async def returned_after(sites, deletion_count, order=1):
    """Region us writes to a bucket that eu has restricted, and then deleted several times."""
    regions = eu, us, _ = await connected(sites, "eu", "us", "ap")
    await eu.create("met")
    await eu.configure(POLICY, PUBLIC, "met")
    await eu.configure(LIFECYCLE, b"rules", "met")
    await deliver_all(*regions)
    await eu.configure(POLICY, policy(statement("Deny", "met/*", Principal="*")), "met")
    await eu.configure(LIFECYCLE, None, "met")
    await remove_bucket(eu)
    for _ in range(deletion_count - 1):
        await eu.create("met")
        await eu.configure(POLICY, PUBLIC, "met")
        await remove_bucket(eu)
    await us.put("private", "met")
    await settle(*[eu.site, us.site][::order])
    await deliver_all(*regions)
    return regions


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("deletion_count", [ENDED_INCARNATIONS_MAX, ENDED_INCARNATIONS_MAX + 1])
async def test_a_forgotten_bucket_returns_without_grants_and_rules(sites, deletion_count, order):
    regions = await returned_after(sites, deletion_count, order)

    assert exposing(regions) == []
    for region in regions:
        assert not region.allows("private", user(statement("Allow", "*")), "met")
        assert active_lifecycle(region.bucket("met")) is None


async def test_the_owner_can_open_a_forgotten_bucket_again(sites):
    regions = eu, _, _ = await returned_after(sites, ENDED_INCARNATIONS_MAX + 1)
    assert suspended(eu) == [("met", LIFECYCLE), ("met", POLICY)]
    assert eu.allows("", ROOT, "met", "s3:DeleteBucketPolicy")

    await delete_configuration(eu.site.gateway, eu.bucket("met"), POLICY)
    await put_configuration(eu.site.gateway, eu.bucket("met"), LIFECYCLE, b"rules")
    await deliver_all(*regions)

    for region in regions:
        assert suspended(region) == []
        assert region.allows("private", ROOT, "met")


async def renamed(sites):
    """Region us has the newer bucket ``met``, which becomes ``met-us``."""
    regions = eu, us, _ = await connected(sites, "eu", "us", "ap")
    await eu.site.commit(commands.CreateBucket, "met", "another owner", "", "eu")
    await us.create("met")
    await us.configure(POLICY, policy(statement("Deny", "met/private", Principal="*")), "met")
    await eu.site.send_changes(us.site, [BucketChange("met")])
    await us.put("private", "met-us")
    await us.put("other", "met-us")
    for region in regions:
        if region is not us:
            await by_full_sync(us, region)
    return regions


async def test_the_deny_statements_of_a_renamed_bucket_still_apply(sites):
    for region in await renamed(sites):
        assert not region.allows("private", ROOT, "met-us")
        assert region.allows("other", ROOT, "met-us")
        assert region.allows("", ROOT, "met-us", "s3:DeleteBucketPolicy")
        assert region.bucket("met").configurations == {}


async def test_an_identity_policy_restricts_a_renamed_bucket_under_both_names(sites):
    everything = statement("Allow", "*")
    excluding = {"Effect": "Allow", "Action": "s3:*", "NotResource": "arn:aws:s3:::met/*"}
    for region in await renamed(sites):
        await region.configure(POLICY, None, "met-us")
        assert region.allows("other", user(everything), "met-us")
        assert not region.allows("other", user(excluding), "met-us")
        for name in ("met", "met-us"):
            denied = user(everything, statement("Deny", f"{name}/*"))
            assert not region.allows("other", denied, "met-us")


async def emptied_and_taken(sites):
    """Region eu has emptied and deleted ``bucket``, and another account has taken the name."""
    eu, us = await connected(sites, "eu", "us")
    await eu.configure("cors", b"rules")
    configured = BucketChange("bucket", applied_position(eu.site.index)[1])
    await eu.delete("secret")
    await remove_bucket(eu, "bucket")
    await eu.site.commit(commands.CreateBucket, "bucket", "another owner", "", "eu")
    return eu, us, configured


async def test_an_earlier_change_does_not_carry_the_deletion_of_a_bucket(sites):
    eu, us, configured = await emptied_and_taken(sites)

    await eu.site.send_changes(us.site, [configured])
    await settle(eu.site, us.site)

    assert [each.bucket().owner_id for each in (eu, us)] == ["another owner"] * 2


@pytest.mark.parametrize("path", [by_stream, by_full_sync])
@pytest.mark.parametrize("is_deleter_first", [False, True])
@pytest.mark.parametrize("repeat_count", [1, 2])
async def test_another_accounts_deletion_does_not_bring_back_a_deleted_object(
    sites, repeat_count, is_deleter_first, path
):
    eu, us, _ = await emptied_and_taken(sites)
    for _ in range(repeat_count):
        await eu.put("secret")
        await eu.delete("secret")

    await path(*[us, eu][:: -1 if is_deleter_first else 1])
    await settle(eu.site, us.site)

    for region in (eu, us):
        assert region.bucket().owner_id == "another owner"
        assert find_version(region.site.index, region.bucket().bucket_id, "secret", None) is None
    assert replicated_state(eu.site) == replicated_state(us.site)


@pytest.mark.parametrize("path", [by_stream, by_full_sync])
@pytest.mark.parametrize("is_name_taken", [False, True])
async def test_another_accounts_deletion_in_a_third_region_does_not_bring_back_an_object(
    sites, is_name_taken, path
):
    eu, us, ap = await connected(sites, "eu", "us", "ap")
    await eu.create("met")
    await eu.put("secret", "met")
    await eu.site.send(us.site)
    await eu.commit(commands.DeleteObject, "secret", bucket="met", bucket_name="met")
    await remove_bucket(eu)
    ap.site.gateway.clock.now_ms += 1000
    await ap.site.commit(commands.CreateBucket, "met", "another owner", "", "ap")
    await ap.put("secret", "met")
    await ap.commit(commands.DeleteObject, "secret", bucket="met", bucket_name="met")
    for region in (eu, us):
        region.site.gateway.clock.now_ms += 2000
    if is_name_taken:
        await ap.site.send_changes(eu.site, [BucketChange("met")])
    await ap.site.send_changes(eu.site, [RemovalChange(0, "met", "secret")])

    await path(eu, us)
    await deliver_all(eu, us, ap)

    assert [each.bucket("met").owner_id for each in (eu, us, ap)] == ["another owner"] * 3


@pytest.mark.parametrize("change", ["overwrite", "lock"])
async def test_another_accounts_deletion_destroys_no_unseen_change(sites, change):
    eu, us = await connected(sites, "eu", "us")
    if change == "lock":
        await SiteBucket(us.site).enable_lock()
        await us.change("secret", legal_hold=True)
    await eu.delete("secret")
    await remove_bucket(eu, "bucket")
    if change == "overwrite":
        await us.put("secret")
    kept = name_of(us.version("secret"))
    await eu.site.commit(commands.CreateBucket, "bucket", "another owner", "", "eu")
    await eu.put("secret")
    await eu.delete("secret")

    await settle(eu.site, us.site)

    assert [name_of(each.version("secret")) for each in (eu, us)] == [kept] * 2


async def test_a_request_does_not_carry_the_deletion_of_a_bucket(sites):
    eu, us, _ = await emptied_and_taken(sites)
    batch = structs.replace(eu.site.batch_of([BucketChange("bucket")]), is_unordered=True)

    response = await IncomingChanges(us.site.gateway).apply(batch)
    await settle(eu.site, us.site)

    assert response.results == (Result.AHEAD,)
    assert [each.bucket().owner_id for each in (eu, us)] == ["another owner"] * 2


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(int(os.environ.get("MERGE_LAW_SEEDS", "10"))))
async def test_an_object_is_public_only_if_its_own_bucket_was_published(sites, seed):
    chance, regions = random.Random(seed), await connected(sites, "eu", "us", "ap")
    written, published = {}, set()

    def seen_by(region):
        state = bucket_state(region.site.index, "met")
        return {each.created_hlc for each in live_incarnations(state)}

    def keys_in(region):
        bucket, index = region.bucket("met"), region.site.index
        return [
            key for key in written if bucket and find_version(index, bucket.bucket_id, key, None)
        ]

    async def change(region):
        kind = chance.choice(["put", "put", "publish", "withdraw", "remove", "remove", "empty"])
        if region.bucket("met") is None:
            await region.create("met")
        elif kind == "put":
            written[key := f"key-{len(written)}"] = seen_by(region)
            await region.put(key, "met")
        elif kind in ("publish", "withdraw"):
            published.update(seen_by(region) if kind == "publish" else ())
            await region.configure(POLICY, PUBLIC if kind == "publish" else None, "met")
        else:
            for key in keys_in(region) if kind == "empty" else ():
                await region.commit(commands.DeleteObject, key, bucket="met", bucket_name="met")
            await remove_bucket(region)

    for _ in range(40):
        sender, receiver = chance.sample(regions, 2)
        with suppress(S3Error):
            await change(sender)
        if chance.random() < 0.3:
            await chance.choice([by_lane, by_stream, by_full_sync])(sender, receiver)
        for region in regions:
            exposed = [key for key in keys_in(region) if region.allows(key, bucket="met")]
            assert [key for key in exposed if not written[key] & published] == []

    await deliver_all(*regions)
    await settle(*(each.site for each in regions))
    assert [suspended(each) for each in regions] == [suspended(regions[0])] * 3
