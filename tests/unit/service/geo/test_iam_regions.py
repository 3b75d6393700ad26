"""Concurrent IAM changes in several regions converge and never widen a permission."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING, Any

import pytest

from rucket.ports.index import Table
from rucket.service.identity import user_administration
from rucket.service.identity.principals import resolve_role
from rucket.service.identity.users import find_credentials
from rucket.state.changes import AccessKeyChange, EntityChange, UserChange
from rucket.state.iam.kinds import RECORD
from rucket.state.rows import ACCESS_KEY, USER
from tests.unit.service.replicating_sites import Site, Sites, settle
from tests.unit.wire.iam_client import Iam, document, service_model, trusting

if TYPE_CHECKING:
    from collections.abc import Sequence

EVERYTHING = {"Users", "Groups", "Roles"}
LISTING = document("Allow", "iam:List*")
MIXED = LISTING.replace("}]", '}, {"Effect": "Deny", "Action": "iam:ListRoles", "Resource": "*"}]')


async def _two(sites: Sites) -> tuple[Site, Site, Iam, Iam]:
    eu, us = await sites.add("eu"), await sites.add("us")
    return eu, us, Iam(eu.gateway), Iam(us.gateway)


def _state(site: Site) -> list[Any]:
    def rows(table: Table) -> Sequence[tuple[bytes, bytes]]:
        return site.index.scan(table, b"", None, 100_000)

    keys = [ACCESS_KEY.decode(value) for _, value in rows(Table.ACCESS_KEYS)]
    users = [USER.decode(value) for _, value in rows(Table.USERS)]
    return [
        [(user.name, user.canonical_id, user.iam and user.iam.name) for user in users],
        [(key.user_name, find_credentials(site.gateway, key.access_key_id)) for key in keys],
        rows(Table.IAM_LINKS),
        rows(Table.ENTITIES),
    ]


async def test_records_that_get_the_same_name_stay_apart(sites: Sites) -> None:
    eu, us, here, there = await _two(sites)
    ada = await here.new_user("ada")
    await settle(eu, us)
    await here.CreateGroup(GroupName="team")
    await here.PutGroupPolicy(GroupName="team", PolicyName="p", PolicyDocument=LISTING)
    second = (await there.CreateGroup(GroupName="team"))["Group"]["GroupId"]
    await there.AddUserToGroup(GroupName="team", UserName="ada")

    await settle(eu, us)

    for iam in (here, there):
        names = [group["GroupName"] for group in (await iam.ListGroups())["Groups"]]
        assert names == ["team", f"team-{second}"]
        assert await ada.at(iam.gateway).may_list() == set()
    await here.UpdateGroup(GroupName=f"team-{second}", NewGroupName="crew")
    assert len((await here.GetGroup(GroupName="crew"))["Users"]) == 1


async def test_a_role_that_loses_its_name_can_never_be_assumed(sites: Sites) -> None:
    eu, us, here, there = await _two(sites)
    first, second = [(await iam.new_role("role"))["RoleId"] for iam in (here, there)]
    await settle(eu, us)
    assert resolve_role(us.gateway, first) is not None
    assert resolve_role(us.gateway, second) is None

    await here.DeleteRole(RoleName="role")
    await settle(eu, us)

    assert await there.error_of("GetRole", RoleName="role") == "NoSuchEntity"
    assert resolve_role(us.gateway, second) is None
    await there.DeleteRole(RoleName=f"role-{second}")


async def test_a_policy_deleted_during_its_attachment_keeps_only_its_denials(sites: Sites) -> None:
    eu, us, here, there = await _two(sites)
    arn = await here.new_policy("mixed", MIXED)
    ada = await here.new_user("ada", document("Allow", ["iam:ListRoles", "iam:ListUsers"]))
    await settle(eu, us)
    await here.DeletePolicy(PolicyArn=arn)
    await there.AttachUserPolicy(UserName="ada", PolicyArn=arn)

    await settle(eu, us)

    assert await ada.may_list() == await ada.at(us.gateway).may_list() == {"Users"}
    await here.new_policy("mixed", LISTING)
    assert await ada.may_list() == {"Users"}
    await here.DetachUserPolicy(UserName="ada", PolicyArn=arn)
    assert await ada.may_list() == {"Users", "Roles"}


async def test_a_group_deleted_while_it_is_renamed_and_joined_stays_deleted(sites: Sites) -> None:
    eu, us, here, there = await _two(sites)
    ada = await here.new_user("ada", document("Allow", "iam:ListRoles"))
    await here.CreateGroup(GroupName="team")
    await settle(eu, us)
    await here.DeleteGroup(GroupName="team")
    await there.UpdateGroup(GroupName="team", NewGroupName="crew")
    await there.PutGroupPolicy(GroupName="crew", PolicyName="p", PolicyDocument=MIXED)
    await there.AddUserToGroup(GroupName="crew", UserName="ada")

    await settle(eu, us)

    assert (await there.ListGroups())["Groups"] == []
    assert await ada.may_list() == set()
    await here.RemoveUserFromGroup(GroupName="crew", UserName="ada")
    assert await ada.may_list() == {"Roles"}


async def test_a_user_deleted_during_a_rename_stays_deleted(sites: Sites) -> None:
    eu, us, here, there = await _two(sites)
    await here.CreateUser(UserName="ada")
    await settle(eu, us)
    await here.DeleteUser(UserName="ada")
    await there.UpdateUser(UserName="ada", NewUserName="bea")
    await there.CreateAccessKey(UserName="bea")

    await settle(eu, us)

    assert _state(eu) == _state(us)
    assert _state(us)[:3] == [[], [], []]


async def test_a_key_brings_along_its_user_even_after_a_rename(sites: Sites) -> None:
    eu, us, here, there = await _two(sites)
    ap = await sites.add("ap")
    await here.CreateUser(UserName="ada")
    await eu.send(us)
    key_id = (await there.CreateAccessKey(UserName="ada"))["AccessKey"]["AccessKeyId"]
    await here.UpdateUser(UserName="ada", NewUserName="bea")
    await eu.send(us)

    await us.send(ap)

    assert find_credentials(ap.gateway, key_id) is not None


async def test_a_deleted_boundary_denies_everything(sites: Sites) -> None:
    eu, us, here, there = await _two(sites)
    arn, ada = await here.new_policy("limit", LISTING), await here.new_user("ada", LISTING)
    await settle(eu, us)
    await here.DeletePolicy(PolicyArn=arn)
    await there.PutUserPermissionsBoundary(UserName="ada", PermissionsBoundary=arn)

    await settle(eu, us)

    assert await ada.may_list() == await ada.at(us.gateway).may_list() == set()


async def test_versions_with_the_same_number_do_not_replace_each_other(sites: Sites) -> None:
    eu, us, here, there = await _two(sites)
    arn, ada = await here.new_policy("p", LISTING), await here.new_user("ada")
    await here.AttachUserPolicy(UserName="ada", PolicyArn=arn)
    await settle(eu, us)
    narrow = document("Allow", "iam:ListUsers")
    await here.CreatePolicyVersion(PolicyArn=arn, PolicyDocument=narrow, SetAsDefault=True)
    await there.CreatePolicyVersion(PolicyArn=arn, PolicyDocument=LISTING)

    await settle(eu, us)

    assert await ada.at(us.gateway).may_list() == {"Users"}
    versions = await here.ListPolicyVersions(PolicyArn=arn)
    assert versions == await there.ListPolicyVersions(PolicyArn=arn)
    assert len({each["VersionId"] for each in versions["Versions"]}) == 3


async def test_nothing_is_usable_before_its_restrictions_have_arrived(sites: Sites) -> None:
    eu, us, here, _ = await _two(sites)
    ada = await here.new_user("ada", LISTING)
    user_id = (await here.GetUser(UserName="ada"))["User"]["UserId"]
    policy = (await here.CreatePolicy(PolicyName="p", PolicyDocument=MIXED))["Policy"]
    group_id = (await here.CreateGroup(GroupName="team"))["Group"]["GroupId"]
    await here.AttachGroupPolicy(GroupName="team", PolicyArn=policy["Arn"])
    await here.AddUserToGroup(GroupName="team", UserName="ada")

    allowed = []
    for changes in (
        [UserChange("", user_id), AccessKeyChange(ada.key_id)],
        [EntityChange(RECORD.key(group_id))],
        [EntityChange(RECORD.key(policy["PolicyId"]))],
    ):
        await eu.send_changes(us, changes)
        allowed.append(await ada.at(us.gateway).may_list())

    assert allowed == [set(), set(), {"Users", "Groups"}]


async def test_a_record_created_while_its_account_is_deleted_is_disabled(sites: Sites) -> None:
    eu, us = await sites.add("eu"), await sites.add("us")
    request, key = (
        user_administration.UserRequest("team"),
        user_administration.new_access_key(eu.gateway),
    )
    await user_administration.create_user(eu.gateway, request, key)
    await settle(eu, us)
    await user_administration.delete_user(eu.gateway, "team")
    await user_administration.create_user(eu.gateway, request, None)
    role = await Iam(us.gateway, key.access_key_id, key.secret_access_key).new_role("role")

    await settle(us, eu)

    assert [resolve_role(site.gateway, role["RoleId"]) for site in (eu, us)] == [None, None]
    assert _state(eu)[2] == _state(us)[2] == []


_ACTIONS = """
    CreateUser CreateUser CreateUser UpdateUser UpdateUser UpdateUser DeleteUser DeleteUser
    CreateAccessKey CreateGroup CreateGroup UpdateGroup DeleteGroup AddUserToGroup
    RemoveUserFromGroup CreateRole DeleteRole CreatePolicy CreatePolicy DeletePolicy
    CreatePolicyVersion DeletePolicyVersion SetDefaultPolicyVersion AttachUserPolicy
    DetachUserPolicy AttachGroupPolicy DetachGroupPolicy AttachRolePolicy PutGroupPolicy
    DeleteGroupPolicy PutUserPermissionsBoundary DeleteUserPermissionsBoundary
    PutRolePermissionsBoundary TagUser
""".split()


async def _change_something(iam: Iam, choices: random.Random, account_id: str) -> None:
    action, arn = (
        choices.choice(_ACTIONS),
        f"arn:aws:iam::{account_id}:policy/{choices.choice('ab')}",
    )
    names = "UserName", "NewUserName", "GroupName", "NewGroupName", "RoleName", "PolicyName"
    values = {
        **{name: choices.choice("abcA" if "User" in name else "ab") for name in names},
        **dict.fromkeys(("PolicyArn", "PermissionsBoundary"), arn),
        "PolicyDocument": choices.choice([LISTING, MIXED]),
        "AssumeRolePolicyDocument": trusting(account_id),
        "VersionId": choices.choice(["v1", "v2"]),
        "Tags": [{"Key": "k", "Value": choices.choice("ab")}],
    }
    shape = service_model().operation_model(action).input_shape
    wanted = {*shape.required_members, *(each for each in names if each in shape.members)}
    code = await iam.error_of(action, **{name: values[name] for name in wanted})
    assert code in ("", "NoSuchEntity", "EntityAlreadyExists", "DeleteConflict", "LimitExceeded")


@pytest.mark.thorough
@pytest.mark.parametrize("seed", [*range(10), 36, 102])
async def test_random_changes_converge_and_survive_a_restore(sites: Sites, seed: int) -> None:
    choices = random.Random(seed)
    regions = [await sites.add(name) for name in ("eu", "us", "ap")]
    clients = [Iam(region.gateway) for region in regions]
    account_id = (await clients[0].GetUser())["User"]["UserId"]
    for _ in range(150):
        await _change_something(choices.choice(clients), choices, account_id)
        if choices.random() < 0.15:
            source, target = choices.sample(regions, 2)
            await (source.send if choices.random() < 0.8 else source.sync_fully)(target)

    await settle(*regions)
    restored = await sites.add()
    await restored.restore(regions[0])

    assert restored.problems() == []
    for other in (*regions[1:], restored):
        for found, expected in zip(_state(other), _state(regions[0]), strict=True):
            assert found == expected
