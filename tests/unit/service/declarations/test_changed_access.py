"""Edited declarations take effect, and neither old files nor changes by hand widen access."""

import hashlib
from dataclasses import replace

import pytest

from rucket.ports.index import Table
from rucket.service.declarations.access import key_item
from rucket.service.declarations.access.watching import DIFFERENT, SUPERSEDED
from rucket.service.declarations.applying import restrict_access
from rucket.state.commands import PutEntities
from rucket.state.declarations import DECLARED_SECRET, values_by_owner
from tests.unit.fakes import ALICE, ROOT
from tests.unit.service.declarations.declared_store import (
    BUILT_IN,
    PLAIN_BUCKET,
    RELEASED_VERSION,
    Store,
    bucket_entry,
    group_entry,
    policy_document,
    policy_entry,
    user_entry,
)
from tests.unit.service.replicating_sites import settle


@pytest.fixture
async def store(sites):
    return Store(await sites.add())


@pytest.fixture(params=["finalized", "not finalized"])
async def upgrade(request, sites, monkeypatch):
    """Returns a store of the previous release, which restarts with an edit in the new release."""
    monkeypatch.setattr(key_item, "_ORIGINAL_KEY_MS_MAX", 3000)  # A fake commit takes 2 s.
    store = Store(await sites.add(version=RELEASED_VERSION))

    async def run(text):
        if request.param == "finalized":
            await store.site.finish_upgrade()
        await store.start(text)

    store.upgrade = run
    return store


async def test_an_edit_closes_the_bucket_and_replaces_the_secret(store):
    await store.start(bucket_entry("read") + user_entry())
    await store.start(bucket_entry("none") + user_entry("second-secret"))

    assert not await store.may(None)
    assert not await store.app_may()
    assert await store.app_may(secret="second-secret")
    assert await store.problems() == []
    assert b">false<" not in (await store.request(ROOT, "GET", "/data?publicAccessBlock")).body


@pytest.mark.parametrize("grant", ['anonymous = "download"', 'acl = "public-read"'])
async def test_a_new_public_grant_lifts_the_default_block_until_it_is_removed(store, grant):
    await store.start(PLAIN_BUCKET)
    await store.start(PLAIN_BUCKET + grant)
    assert await store.may(None, target="/data")

    await store.start(PLAIN_BUCKET)
    assert not await store.may(None, target="/data")
    assert await store.problems() == []


async def test_a_new_public_grant_does_not_lift_a_block_that_was_set_by_hand(store):
    await store.start(bucket_entry("read"))
    options = "<BlockPublicPolicy>true</BlockPublicPolicy><RestrictPublicBuckets>true"
    block = f"<PublicAccessBlockConfiguration>{options}</RestrictPublicBuckets>"
    block += "</PublicAccessBlockConfiguration>"
    await store.request(ROOT, "PUT", "/data?publicAccessBlock", block.encode())

    await store.start(bucket_entry("download"))

    assert not await store.may(None)
    assert await store.problems() == [DIFFERENT]


_NARROWED = pytest.mark.parametrize(
    ("old", "new"),
    [
        pytest.param(user_entry(), user_entry(policies=["readonly"]), id="attachment"),
        pytest.param(
            user_entry(policies=["readonly", "readwrite"]),
            user_entry(policies=["readonly"]),
            id="removal",
        ),
        pytest.param(
            policy_entry("s3:*") + user_entry(policies=["own"]),
            policy_entry("s3:GetObject") + user_entry(policies=["own"]),
            id="document",
        ),
        pytest.param(
            group_entry("readwrite") + user_entry(policies=[], groups=["team"]),
            group_entry("readonly") + user_entry(policies=[], groups=["team"]),
            id="group",
        ),
        pytest.param(
            group_entry("readwrite") + user_entry(policies=["readonly"], groups=["team"]),
            group_entry("readwrite") + user_entry(policies=["readonly"]),
            id="membership",
        ),
    ],
)


@_NARROWED
async def test_narrowed_permissions_survive_old_files_until_the_revision_rises(store, old, new):
    old, new = PLAIN_BUCKET + old, PLAIN_BUCKET + new
    for node in "ab":
        await store.start(old, node)
    assert await store.app_may("PUT")

    for text, node in ((new, "a"), (old, "b"), (old, "new"), (old, "a")):
        await store.start(text, node)
        assert (await store.app_may(), await store.app_may("PUT")) == (True, False)
        assert await store.problems(node) == [SUPERSEDED] * (text == old)

    await store.start("declare.revision = 1\n" + old)
    assert await store.app_may("PUT")
    assert await store.problems() == []


async def test_an_old_file_brings_back_neither_a_public_bucket_nor_a_secret(store):
    old, new = (
        bucket_entry("read") + user_entry(),
        bucket_entry("none") + user_entry("second-secret"),
    )
    for node in "ab":
        await store.start(old, node)
    await store.start(new)

    for node in ("b", "new", "a", "a"):
        await store.start(old, node)
        assert not await store.may(None)
        assert not await store.app_may()
        assert await store.app_may(secret="second-secret")
        assert await store.problems(node) == [SUPERSEDED] * 2

    await store.start(new)
    assert await store.problems() == []


async def test_a_node_whose_file_is_not_edited_yet_leaves_a_new_grant_alone(store):
    for node in "ab":
        await store.start(bucket_entry("none"), node)
    await store.start(bucket_entry("read"))
    await store.start(bucket_entry("none"), "b")
    assert await store.may(None)

    await store.start(bucket_entry("none"))  # Going back to less access needs no revision.
    await store.start(bucket_entry("read"), "b")
    assert not await store.may(None)


async def test_a_file_with_a_lower_revision_cannot_widen_access(store):
    await store.start("declare.revision = 2\n" + bucket_entry("read"))
    await store.start("declare.revision = 1\n" + bucket_entry("public"))

    assert (await store.may(None), await store.may(None, "PUT")) == (True, False)


async def test_removed_declarations_take_their_access_along(store):
    text = bucket_entry("read") + user_entry()
    await store.start(text)
    await store.start("", "other")
    assert await store.may(None)

    for restart in ("", text):
        await store.start(restart)
        assert not await store.may(None)
        assert not await store.app_may()
    attached = await store.iam.all_of(
        "ListAttachedUserPolicies", "AttachedPolicies", UserName="app"
    )
    assert attached == []

    await store.start("declare.revision = 1\n" + text)
    assert await store.may(None)
    assert await store.app_may()


async def test_a_file_without_a_policy_does_not_lift_its_deny(store):
    denial = policy_document("s3:GetObject", effect="Deny", Principal="*")
    await store.start(PLAIN_BUCKET + f"policy = '{denial}'")
    await store.start(PLAIN_BUCKET)

    assert not await store.may(ROOT)
    assert await store.problems() == []


async def test_a_key_with_a_new_id_ends_the_old_key(store):
    for key in ("first", "second", "third"):
        await store.start(PLAIN_BUCKET + user_entry(key=key))

    assert [await store.app_may(key=it) for it in ("first", "second", "third")] == [0, 0, 1]


@pytest.mark.parametrize("ending", ["by hand", "in the file", "by revision"])
async def test_requests_pass_both_the_edited_policy_and_the_one_stored_by_hand(store, ending):
    by_hand = policy_document("s3:GetObject", "s3:PutObject", resource="data/open/*", Principal="*")
    declared = policy_document("s3:GetObject", Principal="*")
    text = PLAIN_BUCKET + f"policy = '{declared}'"
    await store.start(bucket_entry("public"))
    await store.put_policy(by_hand)
    requests = ("GET", "/data/open/k"), ("PUT", "/data/open/k"), ("GET", "/data/k")

    for _ in range(2):
        await store.start(text)
        assert [await store.may(None, *each) for each in requests] == [True, False, False]
        assert await store.problems() == [DIFFERENT]

    if ending == "by hand":
        await store.put_policy(declared)
    elif ending == "in the file":
        await store.start(PLAIN_BUCKET + f"policy = '{by_hand}'")
    else:
        await store.start("declare.revision = 1\n" + text)
    assert await store.problems() == []
    await store.put_policy(by_hand)
    assert await store.may(None, "PUT", "/data/open/k")


async def test_a_change_by_hand_stays_while_the_declaration_is_unchanged(store):
    await store.start(bucket_entry("read"))
    await store.put_policy(policy_document("s3:PutObject", Principal="*"))
    await store.start(bucket_entry("read"))

    assert await store.may(None, "PUT")
    assert await store.problems() == []


async def test_a_policy_attached_by_hand_cannot_outweigh_the_edited_list(store):
    await store.start(PLAIN_BUCKET + user_entry())
    await store.iam.AttachUserPolicy(UserName="app", PolicyArn=f"{BUILT_IN}AmazonS3FullAccess")

    await store.start(PLAIN_BUCKET + user_entry(policies=["readonly"]))
    assert (await store.app_may(), await store.app_may("PUT")) == (True, False)
    assert await store.problems() == [DIFFERENT]

    await store.iam.DetachUserPolicy(UserName="app", PolicyArn=f"{BUILT_IN}AmazonS3FullAccess")
    assert await store.problems() == []


async def test_requests_pass_both_documents_of_a_managed_policy(store):
    user = PLAIN_BUCKET + user_entry(policies=["own"])
    await store.start(user + policy_entry("s3:*"))
    (policy,) = await store.iam.all_of("ListPolicies", "Policies", Scope="Local")
    by_hand = policy_document("s3:GetObject", "s3:PutObject")
    await store.iam.CreatePolicyVersion(
        PolicyArn=policy["Arn"], PolicyDocument=by_hand, SetAsDefault=True
    )

    await store.start(user + policy_entry("s3:GetObject", "s3:DeleteObject"))

    app = replace(ALICE, access_key_id="app", secret_access_key="first-secret")
    responses = [await store.request(app, it, "/data/k") for it in ("GET", "PUT", "DELETE")]
    assert [each.status for each in responses] == [200, 403, 403]
    assert await store.problems() == [DIFFERENT]


async def test_a_policy_can_be_edited_more_often_than_it_can_have_versions(store):
    for action in ("DeleteObject", "GetObjectAcl", "ListBucket", "PutObjectAcl", "*", "PutObject"):
        await store.start(
            PLAIN_BUCKET + user_entry(policies=["own"]) + policy_entry(f"s3:{action}")
        )

    assert await store.app_may("PUT")
    assert await store.problems() == []


async def test_no_secret_works_if_it_was_changed_both_by_hand_and_in_the_file(store):
    await store.start(PLAIN_BUCKET + user_entry())
    await store.set_secret("secret-by-hand")
    text = PLAIN_BUCKET + user_entry("second-secret")
    secrets = "first-secret", "secret-by-hand", "second-secret"

    await store.start(text)
    assert [await store.app_may(secret=each) for each in secrets] == [False] * 3
    assert await store.problems() == [DIFFERENT]

    await store.start("declare.revision = 1\n" + text)
    assert [await store.app_may(secret=each) for each in secrets] == [False, False, True]
    assert await store.problems() == []


async def test_a_deactivated_key_gets_its_new_secret_but_stays_inactive(store):
    await store.start(PLAIN_BUCKET + user_entry())
    await store.iam.UpdateAccessKey(UserName="app", AccessKeyId="app", Status="Inactive")

    await store.start(PLAIN_BUCKET + user_entry("second-secret"))
    assert not await store.app_may(secret="second-secret")
    assert await store.problems() == [DIFFERENT]

    await store.iam.UpdateAccessKey(UserName="app", AccessKeyId="app", Status="Active")
    assert (await store.app_may(), await store.app_may(secret="second-secret")) == (False, True)
    assert await store.problems() == []


async def test_the_record_contains_no_secret_and_no_plain_digest(store):
    await store.start(user_entry())

    rows = b"".join(row for _, row in store.site.index.scan(Table.ENTITIES, b"", None, 1000))
    assert b"first-secret" not in rows
    assert hashlib.sha256(b"app\0first-secret").digest() not in rows


@pytest.mark.parametrize("node", ["a", "new"])
async def test_a_declared_key_returns_after_a_restore_without_the_secrets(store, node):
    await store.start(PLAIN_BUCKET + user_entry())
    await store.iam.DeleteAccessKey(UserName="app", AccessKeyId="app")
    tokens = values_by_owner(store.site.index, DECLARED_SECRET)
    await store.site.commit(PutEntities, tuple(DECLARED_SECRET.write(it, None) for it in tokens))

    await store.start(PLAIN_BUCKET + user_entry(), node)

    assert await store.app_may()
    assert await store.problems(node) == []


@pytest.mark.parametrize("bucket", [bucket_entry("none"), PLAIN_BUCKET], ids=["none", "removed"])
async def test_an_edit_together_with_the_upgrade_ends_the_old_access(upgrade, bucket):
    await upgrade.start(bucket_entry("read") + user_entry())
    await upgrade.upgrade(bucket + user_entry("second-secret"))

    assert not await upgrade.may(None)
    assert not await upgrade.app_may()
    assert await upgrade.app_may(secret="second-secret")
    assert await upgrade.problems() == []

    await upgrade.start(bucket_entry("read") + user_entry(), "b")
    assert not await upgrade.may(None)
    assert not await upgrade.app_may()


@_NARROWED
async def test_permissions_can_be_narrowed_together_with_the_upgrade(upgrade, old, new):
    await upgrade.start(PLAIN_BUCKET + old)
    await upgrade.upgrade(PLAIN_BUCKET + new)
    assert (await upgrade.app_may(), await upgrade.app_may("PUT")) == (True, False)

    await upgrade.start(PLAIN_BUCKET + old, "b")
    assert not await upgrade.app_may("PUT")


async def test_an_upgrade_does_not_bring_back_what_was_replaced_by_hand(upgrade):
    text = bucket_entry("public") + user_entry()
    await upgrade.start(text)
    await upgrade.put_policy(policy_document("s3:GetObject", Principal={"AWS": ["*"]}))
    await upgrade.set_secret("secret-by-hand")

    await upgrade.upgrade(text)

    assert (await upgrade.may(None), await upgrade.may(None, "PUT")) == (True, False)
    assert not await upgrade.app_may()
    assert await upgrade.problems() == [DIFFERENT] * 2


async def test_an_upgrade_keeps_access_that_the_file_says_nothing_about(upgrade):
    text = PLAIN_BUCKET + user_entry(policies=["readonly"])
    await upgrade.start(text)
    await upgrade.request(ROOT, "DELETE", "/data?publicAccessBlock")
    await upgrade.put_policy(policy_document("s3:GetObject", Principal="*"))
    await upgrade.iam.AttachUserPolicy(UserName="app", PolicyArn=f"{BUILT_IN}readwrite")

    await upgrade.upgrade(text)

    assert await upgrade.may(None)
    assert await upgrade.app_may("PUT")
    assert await upgrade.problems() == []


async def test_a_key_whose_id_changes_together_with_the_upgrade_stops_working(upgrade):
    await upgrade.start(PLAIN_BUCKET + user_entry())
    await upgrade.upgrade(PLAIN_BUCKET + user_entry("second-secret", key="new"))

    assert not await upgrade.app_may()
    assert await upgrade.app_may(secret="second-secret", key="new")


async def test_a_region_that_is_cut_off_restricts_at_once_and_widens_later(sites):
    eu, us = [Store(await sites.add(name), name) for name in ("eu", "us")]
    old = bucket_entry("read") + user_entry()
    new = bucket_entry("upload") + user_entry("second-secret", ["readonly"])
    for region in (eu, us):
        await region.start(old)
        await settle(eu.site, us.site)

    await eu.start(new, apply=restrict_access)
    await us.start(old)
    assert not await eu.app_may()

    for region in (eu, us):
        assert not await region.may(None)
        assert not await region.may(None, "PUT")
        assert await region.app_may(secret="second-secret")
        assert not await region.app_may("PUT", "second-secret")
        await settle(eu.site, us.site)

    await eu.start(new)
    await settle(eu.site, us.site)
    await us.start(old)
    assert (await us.may(None), await us.may(None, "PUT")) == (False, True)
    assert not await us.app_may()
    await us.start(new)
    assert await eu.problems() == await us.problems() == []
