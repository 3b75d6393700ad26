"""Changes that are repeated, or that arrive together, do not expose an object early."""

from dataclasses import replace

import pytest

from rucket.model.buckets.configurations import ACL, POLICY
from rucket.service.identity.iam_commits import commit_writes
from rucket.state.iam.kinds import GROUP_DISABLED
from tests.unit.jobs.regions.restrictions.lanes import acl, connected, deliver_all, public
from tests.unit.state.grants.accounts import (
    ADA,
    NEW,
    TEAM,
    USUAL,
    Account,
    Reader,
    add_key,
    change_service_key,
    client,
    listing,
)

each_path = pytest.mark.parametrize("path", ["lane", "rescan", "full sync"])


@pytest.mark.parametrize("path", ["each step", "lane", "rescan"])
async def test_disabling_a_group_again_does_not_enable_it_in_an_earlier_state(sites, path):
    account = await Account().create(sites)
    admin = account.admin
    disable = GROUP_DISABLED.write((await admin.GetGroup(**TEAM))["Group"]["GroupId"], value=True)
    await commit_writes(account.eu.site.gateway, disable)
    if path == "each step":
        await account.start_backlog()
    await account.eu.put("secret")
    await admin.PutUserPolicy(**ADA, PolicyName="p1", PolicyDocument=listing("Groups"))
    if path == "each step":
        await account.link.run_lane()
    await commit_writes(account.eu.site.gateway, disable)
    await account.send(path)
    await account.assert_listings({"Users"}, USUAL)


@pytest.mark.thorough
@each_path
@pytest.mark.parametrize("secret", [None, NEW.secret_access_key])
@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({"is_disabled": True}, {"is_disabled": False}),
        ({"policy": listing("Roles").encode()}, {"policy": b""}),
    ],
)
async def test_a_service_key_waits_if_it_was_widened_before_it_arrived(
    sites, path, secret, before, after
):
    account = await Account().create(sites)
    first = replace(NEW, secret_access_key="the-first-secret") if secret else NEW
    await add_key(account, first, is_service_key=True, **before)
    await account.eu.put("secret")
    await change_service_key(account, NEW, secret, **after)
    await account.send(path)
    account.remote = client(account.us, NEW)
    await account.assert_listings(set(), USUAL)


@each_path
async def test_a_new_service_key_works_if_only_its_secret_and_name_have_changed(sites, path):
    account = await Account().create(sites)
    await add_key(account, NEW, is_service_key=True, policy=listing("Users").encode())
    await change_service_key(account, NEW, NEW.secret_access_key, name="renamed")
    await account.admin.PutUserPolicy(**ADA, PolicyName="p1", PolicyDocument=listing("Roles"))
    await account.send(path)
    account.remote = client(account.us, NEW)
    await account.assert_listings({"Users"}, {"Users"})


@pytest.mark.thorough
@each_path
@pytest.mark.parametrize("is_removal_pending", [False, True])
async def test_a_removed_policy_does_not_cover_a_grant_that_arrives_with_it(
    sites, path, is_removal_pending
):
    account = await Account().create(sites)
    if not is_removal_pending:
        await deliver_all(account.eu, account.us)
    await account.admin.DeleteUserPolicy(**ADA, PolicyName="p0")
    await account.eu.put("secret")
    await account.admin.PutUserPolicy(**ADA, PolicyName="p1", PolicyDocument=listing("Users"))
    await account.send(path)
    await account.assert_listings({"Groups"}, USUAL)


@pytest.mark.parametrize("is_last_change_a_grant", [False, True])
async def test_a_later_change_to_a_user_does_not_release_a_bucket_policy(
    sites, is_last_change_a_grant
):
    reader = await Reader().create(sites)
    account = reader.account
    await account.admin.DeleteUserPolicy(**ADA, PolicyName="read")
    await account.eu.put("secret", "own")
    await reader.put_bucket_policy()
    if is_last_change_a_grant:
        await account.admin.TagUser(**ADA, Tags=[{"Key": "a", "Value": "b"}])
    else:
        await add_key(account, NEW)
        await account.admin.UpdateAccessKey(**ADA, AccessKeyId=NEW.access_key_id, Status="Inactive")
    await account.link.run_lane()
    assert not reader.may_read()
    await account.link.deliver()
    assert reader.may_read()


@pytest.mark.parametrize("is_removal_pending", [False, True])
@pytest.mark.parametrize("is_changed_again", [False, True])
async def test_a_deleted_bucket_policy_does_not_cover_an_acl_that_arrives_with_it(
    sites, is_removal_pending, is_changed_again
):
    eu, us = await connected(sites, "eu", "us")
    listing_policy = public("").replace(b"GetObject", b"ListBucket").replace(b"/*", b"")
    await eu.configure(POLICY, listing_policy)
    await deliver_all(eu, us)
    assert us.allows("", action="s3:ListBucket")
    if is_removal_pending:
        await eu.put("backlog")
    await eu.configure(POLICY, None)
    await eu.delete("secret")
    await eu.configure(ACL, acl("public-read"))
    await eu.links["us"].run_lane()
    if is_changed_again:
        await eu.configure(POLICY, public("a"))
        await eu.links["us"].run_lane()
    assert not us.allows("", action="s3:ListBucket")
    await eu.links["us"].deliver()
    assert us.allows("", action="s3:ListBucket")
