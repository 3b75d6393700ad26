"""A superseded file cannot undo a newer declaration that has yet to replace the stored value."""

import pytest

from rucket.service.declarations.access import key_item
from rucket.service.declarations.access.watching import SUPERSEDED
from rucket.service.declarations.applying import restrict_access
from tests.unit.fakes import ROOT
from tests.unit.service.declarations.declared_store import (
    BUILT_IN,
    PLAIN_BUCKET,
    RELEASED_VERSION,
    Store,
    bucket_entry,
    policy_document,
    policy_entry,
    user_entry,
)

_OTHER_NODES = pytest.mark.parametrize("node", ["a", "new"])


def _public(*actions, resource="data/*"):
    return (
        PLAIN_BUCKET + f"policy = '{policy_document(*actions, resource=resource, Principal='*')}'\n"
    )


@pytest.fixture
async def store(sites):
    return Store(await sites.add())


@pytest.fixture
async def released(sites, monkeypatch):
    monkeypatch.setattr(key_item, "_ORIGINAL_KEY_MS_MAX", 3000)  # A fake commit takes 2 s.
    return Store(await sites.add(version=RELEASED_VERSION))


@_OTHER_NODES
async def test_an_old_file_does_not_reopen_a_bucket_that_was_changed_by_hand(store, node):
    await store.start(bucket_entry("read"))
    await store.put_policy(policy_document("s3:GetObject", "s3:PutObject", Principal="*"))
    await store.start(bucket_entry("none"))

    await store.start(bucket_entry("read"), node)
    assert not await store.may(None)
    assert await store.problems(node) == [SUPERSEDED]

    await store.start("declare.revision = 1\n" + bucket_entry("read"), node)
    assert (await store.may(None), await store.may(None, "PUT")) == (True, False)
    assert await store.problems(node) == []


@_OTHER_NODES
async def test_an_old_file_does_not_widen_a_user_who_has_a_policy_by_hand(store, node):
    await store.start(PLAIN_BUCKET + user_entry())
    await store.iam.AttachUserPolicy(UserName="app", PolicyArn=f"{BUILT_IN}AmazonS3FullAccess")
    await store.start(PLAIN_BUCKET + user_entry(policies=["readonly"]))

    await store.start(PLAIN_BUCKET + user_entry(), node)

    assert (await store.app_may(), await store.app_may("PUT")) == (True, False)


async def test_an_old_file_does_not_widen_a_managed_policy_that_was_changed_by_hand(store):
    user = PLAIN_BUCKET + user_entry(policies=["own"])
    await store.start(user + policy_entry("s3:*"))
    (policy,) = await store.iam.all_of("ListPolicies", "Policies", Scope="Local")
    by_hand = policy_document("s3:GetObject", "s3:PutObject")
    await store.iam.CreatePolicyVersion(
        PolicyArn=policy["Arn"], PolicyDocument=by_hand, SetAsDefault=True
    )
    await store.start(user + policy_entry("s3:GetObject"))

    await store.start(user + policy_entry("s3:*"), "new")

    assert (await store.app_may(), await store.app_may("PUT")) == (True, False)


async def test_an_old_file_does_not_undo_an_edit_that_waits_for_another_region(store):
    old, new = _public("s3:GetObject"), _public("s3:GetObject", resource="data/open/*")
    await store.start(old)
    await store.start(new, apply=restrict_access)

    for node in ("new", "a"):
        await store.start(old, node, apply=restrict_access)
        assert not await store.may(None)
        assert await store.may(None, target="/data/open/k")


async def test_an_old_file_does_not_undo_an_edit_that_came_with_the_upgrade(released):
    old, new = _public("s3:GetObject"), _public("s3:GetObject", resource="data/open/*")
    await released.start(old)
    await released.site.finish_upgrade()
    await released.start(new)

    await released.start(old, "b")
    assert not await released.may(None)
    assert await released.problems("b") == [SUPERSEDED]

    await released.start(new, "b")
    assert not await released.may(None)
    assert await released.may(None, target="/data/open/k")


async def test_an_old_file_does_not_undo_a_return_to_less_access(store):
    reader, writer = (PLAIN_BUCKET + user_entry(policies=[it]) for it in ("readonly", "readwrite"))
    for text in (reader, writer, reader, writer):
        await store.start(text)
    assert (await store.app_may(), await store.app_may("PUT")) == (True, False)
    assert await store.problems() == [SUPERSEDED]

    await store.start("declare.revision = 1\n" + writer)
    assert await store.app_may("PUT")
    assert await store.problems() == []


async def test_an_old_file_does_not_delete_the_key_that_came_with_the_upgrade(released):
    old = PLAIN_BUCKET + user_entry()
    await released.start(old)
    await released.site.finish_upgrade()
    await released.start(PLAIN_BUCKET + user_entry("second-secret", key="new"))

    await released.start(old, "b")

    assert not await released.app_may()
    assert await released.app_may(secret="second-secret", key="new")


@pytest.mark.parametrize("order", ["ab", "ba"])
@pytest.mark.parametrize("bucket", [bucket_entry("none"), PLAIN_BUCKET], ids=["none", "removed"])
async def test_finalizing_does_not_apply_the_old_file_of_one_node(released, order, bucket):
    files = {"a": bucket + user_entry("second-secret"), "b": bucket_entry("read") + user_entry()}
    await released.start(files["b"])
    for node in "ab":
        await released.start(files[node], node)
    await released.site.finish_upgrade()

    for node in order:
        await released.start(files[node], node)
        assert not await released.may(None)
        assert not await released.app_may()
        assert await released.may(ROOT)

    for node in "ab":
        await released.start("declare.revision = 1\n" + files["a"], node)
    await released.iam.UpdateAccessKey(UserName="app", AccessKeyId="app", Status="Active")
    assert await released.app_may(secret="second-secret")
    assert not await released.may(None)
    assert await released.problems("a") == await released.problems("b") == []


@pytest.mark.parametrize("bucket", [bucket_entry("none"), PLAIN_BUCKET], ids=["none", "removed"])
async def test_a_policy_that_was_removed_during_an_upgrade_leaves_nothing_behind(released, bucket):
    await released.start(bucket_entry("read"))
    for node in "ab":
        await released.start(bucket, node)
    await released.site.finish_upgrade()

    for node in "ab":
        await released.start(bucket, node)
        assert (await released.request(ROOT, "GET", "/data?policy")).status == 404
        assert await released.problems(node) == []


async def test_a_single_server_applies_an_edit_after_its_region_was_renamed(store):
    await store.start(bucket_entry("read") + user_entry(), "")
    await store.start(bucket_entry("read") + user_entry("second-secret"), "")

    renamed = Store(store.site, "renamed")
    await renamed.start(PLAIN_BUCKET + user_entry("third-secret"), "")

    assert not await renamed.may(None)
    assert not await renamed.app_may(secret="second-secret")
    assert await renamed.problems("") == []


@pytest.mark.parametrize("actions", [["s3:GetObject"], ["s3:GetObject", "s3:PutObject"]])
async def test_access_that_both_files_allow_lasts_through_an_upgrade(released, actions):
    new = _public(*actions, resource="data/open/*")
    await released.start(_public("s3:GetObject"))

    for _ in ("before the finalization", "after it"):
        await released.start(new)
        assert [await released.may(None, target=f"/data/{it}k") for it in ("", "open/")] == [0, 1]
        await released.site.finish_upgrade()


async def test_a_policy_that_shares_nothing_with_the_old_one_applies_at_the_finalization(released):
    await released.start(_public("s3:PutObject"))
    await released.start(_public("s3:GetObject"))
    assert not await released.may(None, "PUT")
    await released.site.finish_upgrade()

    await released.start(_public("s3:GetObject"))

    assert (await released.may(None), await released.may(None, "PUT")) == (True, False)
    assert await released.problems() == []
