"""A change that pairs a grant with a revocation keeps what was allowed before and after it."""

import pytest

from rucket.model.buckets.configurations import POLICY
from rucket.state.grants.pending_grants import pending_grants
from tests.unit.jobs.regions.restrictions.lanes import connected, deliver_all, public, remove
from tests.unit.state.grants.accounts import ADA, TEAM, USUAL, Account, Reader, listing
from tests.unit.wire.iam_client import Iam

NEXT = {"GroupName": "next"}
WIDER = listing("Groups", "Roles")


async def move_to_another_group(account):
    admin = account.admin
    yield await admin.CreateGroup(**NEXT)
    yield await admin.PutGroupPolicy(**NEXT, PolicyName="p", PolicyDocument=WIDER)
    yield await admin.AddUserToGroup(**NEXT, **ADA)
    yield await admin.RemoveUserFromGroup(**TEAM, **ADA)
    yield await admin.DetachGroupPolicy(**TEAM, PolicyArn=account.policy)
    yield await admin.DeleteGroup(**TEAM)


async def replace_a_managed_policy(account):
    admin = account.admin
    yield (policy := await admin.new_policy("wider", WIDER))
    yield await admin.AttachGroupPolicy(**TEAM, PolicyArn=policy)
    yield await admin.DetachGroupPolicy(**TEAM, PolicyArn=account.policy)
    yield await admin.DeletePolicy(PolicyArn=account.policy)


async def replace_the_default_version(account):
    admin, policy = account.admin, {"PolicyArn": account.policy}
    yield await admin.CreatePolicyVersion(**policy, PolicyDocument=WIDER)
    yield await admin.SetDefaultPolicyVersion(**policy, VersionId="v2")
    yield await admin.DeletePolicyVersion(**policy, VersionId="v1")


async def replace_an_inline_policy_with_a_managed_policy(account):
    admin = account.admin
    yield (policy := await admin.new_policy("wider", listing("Users", "Roles")))
    yield await admin.AttachUserPolicy(**ADA, PolicyArn=policy)
    yield await admin.DeleteUserPolicy(**ADA, PolicyName="p0")


async def rename_the_user_and_the_group(account):
    admin = account.admin
    yield await admin.UpdateGroup(**TEAM, NewGroupName="next")
    yield await admin.UpdateUser(**ADA, NewUserName="eve")
    yield await admin.PutGroupPolicy(**NEXT, PolicyName="p", PolicyDocument=WIDER)


each_change = pytest.mark.parametrize(
    "change",
    [
        move_to_another_group,
        replace_a_managed_policy,
        replace_the_default_version,
        replace_an_inline_policy_with_a_managed_policy,
        rename_the_user_and_the_group,
    ],
)


@pytest.mark.thorough
@each_change
@pytest.mark.parametrize("path", ["each step", "lane", "rescan", "full sync"])
async def test_a_permission_survives_its_replacement(sites, change, path):
    account = await Account().create(sites)
    async for _ in change(account):
        await account.eu.put("busy")
        if path == "each step":
            await account.link.run_lane(2)
            assert await account.remote.may_list() == USUAL
    await account.send(path)
    await account.assert_listings(USUAL, {*USUAL, "Roles"})


@each_change
async def test_a_replaced_permission_survives_the_removal_of_its_region(sites, change):
    account = await Account().create(sites)
    async for _ in change(account):
        await account.link.run_lane(2)
    await remove(account.us, "eu")
    assert await account.remote.may_list() == USUAL


async def test_a_permission_may_be_removed_first_if_no_object_changes_meanwhile(sites):
    account = await Account().create(sites)
    await account.admin.DeleteUserPolicy(**ADA, PolicyName="p0")
    await account.link.run_lane()
    await account.admin.PutUserPolicy(**ADA, PolicyName="p1", PolicyDocument=listing("Users"))
    await account.assert_listings(USUAL, USUAL)


async def test_a_deleted_policy_is_not_revived_by_a_later_pending_grant(sites):
    account = await Account().create(sites)
    admin = account.admin
    await admin.DetachGroupPolicy(**TEAM, PolicyArn=account.policy)
    await admin.DeletePolicy(PolicyArn=account.policy)
    await account.link.run_lane()
    await account.eu.put("secret")
    await admin.PutUserPolicy(**ADA, PolicyName="p1", PolicyDocument=listing("Groups"))
    await account.assert_listings({"Users"}, USUAL)


async def test_a_lost_grant_to_a_deleted_group_lasts_only_as_long_as_the_other_grants(sites):
    account = await Account().create(sites)
    admin, local = account.admin, Iam(account.us.site.gateway)
    inline, own = {**TEAM, "PolicyName": "p"}, {**ADA, "PolicyName": "p1"}
    await admin.PutUserPolicy(**own, PolicyDocument=listing("Roles"))
    await account.link.run_lane()
    await admin.PutGroupPolicy(**inline, PolicyDocument=listing("Roles"))
    await account.link.run_lane()
    await remove(account.us, "eu")
    await local.RemoveUserFromGroup(**TEAM, **ADA)
    await local.DeleteGroupPolicy(**inline)
    await local.DetachGroupPolicy(**TEAM, PolicyArn=account.policy)
    await local.DeleteGroup(**TEAM)
    assert await account.remote.may_list() == {"Users"}
    await local.DeleteUserPolicy(**own)
    assert not pending_grants(account.us.site.index)


@pytest.mark.parametrize("has_object_change", [False, True])
async def test_a_bucket_policy_may_be_deleted_first_unless_an_object_changes_meanwhile(
    sites, has_object_change
):
    eu, us = await connected(sites, "eu", "us")
    await eu.configure(POLICY, public("a"))
    await deliver_all(eu, us)
    await eu.put("backlog")
    await eu.configure(POLICY, None)
    await eu.links["us"].run_lane()
    if has_object_change:
        await eu.put("a-secret")
    await eu.configure(POLICY, public("a", "b"))
    await eu.links["us"].run_lane()
    assert (us.allows("a"), us.allows("b")) == (not has_object_change, False)


async def test_a_permission_survives_its_move_to_a_bucket_policy(sites):
    reader = await Reader().create(sites)
    await reader.add_bucket_policy()
    await reader.account.eu.put("busy", "own")
    await reader.delete_user_policy()
    assert len(pending_grants(reader.account.us.site.index)) == 2
    assert reader.may_read()


async def test_a_bucket_policy_does_not_undo_an_earlier_revocation_early(sites):
    reader = await Reader().create(sites)
    await reader.delete_user_policy()
    await reader.account.eu.put("secret", "own")
    await reader.add_bucket_policy()
    assert not reader.may_read()
    await reader.account.link.deliver()
    assert reader.may_read()
