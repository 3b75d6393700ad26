"""Groups, roles, managed policies, boundaries, providers and tags, through the IAM API."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote

import pytest

from rucket.model.errors import NoSuchEntity
from rucket.model.records import IamUser, User
from rucket.ports.index import Table
from rucket.service.authorization.managed_policies import MANAGED_POLICIES
from rucket.service.identity import iam as iam_users
from rucket.service.identity import iam_records, user_administration
from rucket.service.identity.principals import resolve_role
from rucket.service.identity.service_keys import KeyProperties, create_service_key
from rucket.service.identity.users import find_credentials, find_requester
from rucket.state.commands import ConvertUsers, DeleteIamUser, PutEntities, PutUser
from rucket.state.iam import kinds, quotas
from rucket.state.iam.user_facts import MEMBERSHIP
from rucket.state.outcomes import Rejected
from rucket.state.rows import qualified_user_name
from rucket.state.rules import user_conversion
from rucket.wire.iam import api
from tests.unit.fakes import ALICE, BOB, ROOT
from tests.unit.wire.iam_client import S3_FULL, Iam, IamError, document, service_model, trusting

if TYPE_CHECKING:
    from tests.unit.service.replicating_sites import Site, Sites

EVERYTHING = {"Users", "Groups", "Roles"}
LISTING = document("Allow", "iam:List*")
THUMBPRINT = "0" * 40


async def _start(sites: Sites) -> tuple[Site, Iam]:
    site = await sites.add()
    return site, Iam(site.gateway)


async def test_a_user_has_the_policies_of_their_groups_at_once(sites: Sites) -> None:
    site, iam = await _start(sites)
    ada = await iam.new_user("ada")
    arn = await iam.new_policy("listing", LISTING)
    await iam.CreateGroup(GroupName="team")
    await iam.AttachGroupPolicy(GroupName="team", PolicyArn=arn)
    assert await ada.may_list() == set()

    await iam.AddUserToGroup(GroupName="team", UserName="ada")
    assert await ada.may_list() == EVERYTHING
    denial = document("Deny", "iam:ListRoles")
    await iam.PutGroupPolicy(GroupName="team", PolicyName="deny", PolicyDocument=denial)
    assert await ada.may_list() == {"Users", "Groups"}
    narrow = document("Allow", "iam:ListUsers")
    await iam.CreatePolicyVersion(PolicyArn=arn, PolicyDocument=narrow, SetAsDefault=True)
    assert await ada.may_list() == {"Users"}
    await iam.SetDefaultPolicyVersion(PolicyArn=arn, VersionId="v1")
    assert await ada.may_list() == {"Users", "Groups"}
    await iam.RemoveUserFromGroup(GroupName="team", UserName="ada")
    assert await ada.may_list() == set()
    assert site.problems() == []


async def test_credentials_are_resolved_once_until_something_changes(sites: Sites) -> None:
    site, iam = await _start(sites)
    ada = await iam.new_user("ada", LISTING)
    first = find_credentials(site.gateway, ada.key_id)

    assert find_credentials(site.gateway, ada.key_id) is first
    await iam.UpdateAccessKey(UserName="ada", AccessKeyId=ada.key_id, Status="Inactive")
    assert find_credentials(site.gateway, ada.key_id) is None


async def test_a_boundary_limits_a_user_from_the_moment_of_creation(sites: Sites) -> None:
    _, iam = await _start(sites)
    arn = await iam.new_policy("limit", document("Allow", "iam:ListUsers"))
    ada = await iam.new_user("ada", LISTING, PermissionsBoundary=arn)

    user = (await iam.GetUser(UserName="ada"))["User"]
    assert user["PermissionsBoundary"]["PermissionsBoundaryArn"] == arn
    assert await ada.may_list() == {"Users"}
    assert await iam.error_of("DeletePolicy", PolicyArn=arn) == "DeleteConflict"
    await iam.DeleteUserPermissionsBoundary(UserName="ada")
    assert await ada.may_list() == EVERYTHING
    missing = {"UserName": "bea", "PermissionsBoundary": arn + "x"}
    assert await iam.error_of("CreateUser", **missing) == "NoSuchEntity"
    assert await iam.error_of("GetUser", UserName="bea") == "NoSuchEntity"


async def test_a_delegate_manages_only_users_with_the_required_boundary(sites: Sites) -> None:
    _, iam = await _start(sites)
    arn = await iam.new_policy("limit", LISTING)
    actions = ["iam:CreateUser", "iam:AttachUserPolicy", "iam:PutUserPermissionsBoundary"]
    policy = document("Allow", actions, StringEquals={"iam:PermissionsBoundary": arn})
    delegate = await iam.new_user("delegate", policy)

    await delegate.CreateUser(UserName="ada", PermissionsBoundary=arn)
    await delegate.AttachUserPolicy(UserName="ada", PolicyArn=S3_FULL)

    for action, parameters in [
        ("CreateUser", {"UserName": "bea"}),
        ("AttachUserPolicy", {"UserName": "delegate", "PolicyArn": S3_FULL}),
        ("PutUserPermissionsBoundary", {"UserName": "ada", "PermissionsBoundary": S3_FULL}),
    ]:
        assert await delegate.error_of(action, **parameters) == "AccessDenied"


async def test_another_spelling_of_a_name_does_not_escape_a_denial(sites: Sites) -> None:
    _, iam = await _start(sites)
    arn = await iam.new_policy("Secret", LISTING)
    role = await iam.new_role("Boss", Path="/heads/")
    ada = await iam.new_user(
        "ada",
        document("Allow", "iam:*"),
        document("Deny", "iam:*", ArnEquals={"iam:PolicyARN": arn}),
        document("Deny", "iam:*", role["Arn"]),
    )

    attachment = {"UserName": "ada", "PolicyArn": arn.lower()}
    assert await ada.error_of("AttachUserPolicy", **attachment) == "AccessDenied"
    assert await ada.error_of("DeleteRole", RoleName="boss") == "AccessDenied"


async def test_tags_are_condition_keys(sites: Sites) -> None:
    _, iam = await _start(sites)
    red, blue = ([{"Key": "Team", "Value": team}] for team in ("red", "blue"))
    await iam.new_role("red", Tags=red)
    await iam.new_role("blue", Tags=blue)
    own_team = "${aws:PrincipalTag/team}"
    ada = await iam.new_user(
        "ada",
        document("Allow", "iam:GetRole", StringEquals={"aws:ResourceTag/team": own_team}),
        document("Allow", "iam:TagUser", StringEquals={"aws:RequestTag/team": own_team}),
        document("Allow", "iam:Create*"),
        Tags=red,
    )

    assert await ada.error_of("GetRole", RoleName="red") == ""
    assert await ada.error_of("GetRole", RoleName="blue") == "AccessDenied"
    assert await ada.error_of("CreateUser", UserName="bea", Tags=red) == ""
    assert await ada.error_of("CreateUser", UserName="cy", Tags=blue) == "AccessDenied"


async def test_admin_actions_cannot_be_obtained_with_iam_permissions(sites: Sites) -> None:
    site = await sites.add()
    root = Iam(site.gateway, ROOT.access_key_id, ROOT.secret_access_key)
    ada, admin = (
        await root.new_user("ada", document("Allow", "iam:*")),
        document("Allow", "admin:*"),
    )
    arn = await root.new_policy("admin", admin)
    await root.CreateGroup(GroupName="admins")
    await root.AttachGroupPolicy(GroupName="admins", PolicyArn=arn)
    await root.new_role("admin")
    await root.AttachRolePolicy(RoleName="admin", PolicyArn=arn)
    await root.new_user("boss", admin)

    for action, parameters in [
        ("PutUserPolicy", {"UserName": "ada", "PolicyName": "p", "PolicyDocument": admin}),
        ("AttachUserPolicy", {"UserName": "ada", "PolicyArn": arn}),
        ("AddUserToGroup", {"UserName": "ada", "GroupName": "admins"}),
        ("CreatePolicyVersion", {"PolicyArn": arn, "PolicyDocument": admin}),
        ("UpdateAssumeRolePolicy", {"RoleName": "admin", "PolicyDocument": trusting("*")}),
        ("CreateAccessKey", {"UserName": "boss"}),
    ]:
        assert await ada.error_of(action, **parameters) == "AccessDenied", action


async def _one_of_each(iam: Iam) -> dict[str, Any]:
    """Creates a record of each type, and returns valid values for the parameters of all actions."""
    arn = await iam.new_policy("it", LISTING)
    member = await iam.new_user("it")
    await iam.CreateGroup(GroupName="it")
    await iam.AddUserToGroup(GroupName="it", UserName="it")
    await iam.new_role("it")
    provider = await iam.CreateOpenIDConnectProvider(Url="https://it.example.com")
    return {
        **dict.fromkeys(("UserName", "GroupName", "RoleName", "PolicyName", "ClientID"), "it"),
        **dict.fromkeys(("PolicyArn", "PermissionsBoundary"), arn),
        "OpenIDConnectProviderArn": provider["OpenIDConnectProviderArn"],
        "PolicyDocument": LISTING,
        "AssumeRolePolicyDocument": trusting("*"),
        "VersionId": "v1",
        "Description": "",
        "Url": "https://other.example.com",
        "Tags": [{"Key": "k", "Value": "v"}],
        "TagKeys": ["k"],
        "ThumbprintList": [THUMBPRINT],
        "AccessKeyId": member.key_id,
        "Status": "Active",
    }


@pytest.mark.thorough
async def test_every_action_needs_exactly_its_own_permission(sites: Sites) -> None:
    _, iam = await _start(sites)
    values, ada = await _one_of_each(iam), await iam.new_user("ada")
    actions = api.OPERATIONS & set(service_model().operation_names)
    actions = {action for action in actions if not action.startswith(("Simulate", "GetContext"))}
    assert len(actions) >= 90

    for action in sorted(actions):
        shape = service_model().operation_model(action).input_shape
        names = [] if shape is None else [*shape.required_members, *{"UserName"} & {*shape.members}]
        parameters = {name: values[name] for name in names}
        for key, is_denied in (("NotAction", True), ("Action", False)):
            policy = document("Allow", f"iam:{action}").replace('"Action"', f'"{key}"')
            await iam.PutUserPolicy(UserName="ada", PolicyName="p", PolicyDocument=policy)
            code = await ada.error_of(action, **parameters)
            assert (code == "AccessDenied") == is_denied, (action, code)
            assert code not in ("InternalError", "ValidationError"), (action, code)


async def test_accounts_do_not_see_each_other(sites: Sites) -> None:
    site, iam = await _start(sites)
    values, bob = (
        await _one_of_each(iam),
        Iam(site.gateway, BOB.access_key_id, BOB.secret_access_key),
    )
    await bob.CreateUser(UserName="it")
    arn, provider = values["PolicyArn"], values["OpenIDConnectProviderArn"]

    for action, parameters in [
        ("GetPolicy", {"PolicyArn": arn}),
        ("AttachUserPolicy", {"UserName": "it", "PolicyArn": arn}),
        ("GetRole", {"RoleName": "it"}),
        ("AddUserToGroup", {"UserName": "it", "GroupName": "it"}),
        ("DeleteOpenIDConnectProvider", {"OpenIDConnectProviderArn": provider}),
    ]:
        assert await bob.error_of(action, **parameters) == "NoSuchEntity"
    await iam.AttachUserPolicy(UserName="it", PolicyArn=S3_FULL)
    assert (await bob.ListEntitiesForPolicy(PolicyArn=S3_FULL))["PolicyUsers"] == []


async def test_a_renamed_user_keeps_id_keys_groups_and_trust(sites: Sites) -> None:
    site, iam = await _start(sites)
    ada = await iam.new_user("ada")
    await iam.CreateUser(UserName="taken")
    await iam.CreateGroup(GroupName="team")
    await iam.PutGroupPolicy(GroupName="team", PolicyName="p", PolicyDocument=LISTING)
    await iam.AddUserToGroup(GroupName="team", UserName="ada")
    before = (await iam.GetUser(UserName="ada"))["User"]
    await iam.new_role("role", AssumeRolePolicyDocument=trusting(before["Arn"]))

    for name in ("TAKEN", ALICE.name):
        code = await iam.error_of("UpdateUser", UserName="ada", NewUserName=name)
        assert code == "EntityAlreadyExists"
    await iam.UpdateUser(UserName="ada", NewUserName="bea", NewPath="/new/")
    await iam.UpdateUser(UserName="bea", NewUserName="Bea")
    await iam.UpdateGroup(GroupName="team", NewGroupName="crew", NewPath="/new/")

    (after,) = (await iam.GetGroup(GroupName="crew"))["Users"]
    assert (after["UserId"], after["UserName"], after["Path"]) == (before["UserId"], "Bea", "/new/")
    assert await ada.may_list() == EVERYTHING
    assert await (await iam.new_user("ada")).may_list() == set()
    trust = (await iam.GetRole(RoleName="role"))["Role"]["AssumeRolePolicyDocument"]
    assert unquote(trust) == trusting(after["Arn"])
    assert site.problems() == []


async def test_a_recreated_user_has_no_groups_tags_or_boundary(sites: Sites) -> None:
    site, iam = await _start(sites)
    await iam.CreateUser(UserName="ada", PermissionsBoundary=S3_FULL, Tags=_tags("k"))
    await iam.CreateGroup(GroupName="team")
    await iam.AddUserToGroup(GroupName="team", UserName="ada")

    await iam.DeleteUser(UserName="ada")
    user = (await iam.CreateUser(UserName="ada"))["User"]

    assert not {"Tags", "PermissionsBoundary"} & user.keys()
    assert (await iam.ListGroupsForUser(UserName="ada"))["Groups"] == []
    await iam.DeleteGroup(GroupName="team")
    assert site.problems() == []


async def test_a_recreated_role_inherits_nothing(sites: Sites) -> None:
    site, iam = await _start(sites)
    old = await iam.new_role("role", Tags=[{"Key": "k", "Value": "v"}], PermissionsBoundary=S3_FULL)
    await iam.new_role("next", AssumeRolePolicyDocument=trusting(old["Arn"]))

    await iam.DeleteRole(RoleName="role")
    new = await iam.new_role("role")

    assert not {"Tags", "PermissionsBoundary"} & new.keys()
    assert resolve_role(site.gateway, old["RoleId"]) is None
    assert resolve_role(site.gateway, new["RoleId"]) is not None
    trust = (await iam.GetRole(RoleName="next"))["Role"]["AssumeRolePolicyDocument"]
    assert new["Arn"] not in unquote(trust)
    assert kinds.facts_of_record(site.index, old["RoleId"]) == []


async def test_policy_versions_follow_the_rules_of_aws(sites: Sites) -> None:
    _, iam = await _start(sites)
    policy = {"PolicyArn": await iam.new_policy("p", LISTING, Description="Lists.")}
    await asyncio.gather(
        *(iam.CreatePolicyVersion(**policy, PolicyDocument=LISTING) for _ in "2345")
    )

    assert (
        await iam.error_of("CreatePolicyVersion", **policy, PolicyDocument=LISTING)
        == "LimitExceeded"
    )
    assert await iam.error_of("DeletePolicyVersion", **policy, VersionId="v1") == "DeleteConflict"
    assert await iam.error_of("DeletePolicy", **policy) == "DeleteConflict"
    await iam.DeletePolicyVersion(**policy, VersionId="v5")
    await iam.CreatePolicyVersion(**policy, PolicyDocument=LISTING, SetAsDefault=True)
    versions = await iam.all_of("ListPolicyVersions", "Versions", **policy, MaxItems=2)
    assert [each["VersionId"] for each in versions] == ["v6", "v4", "v3", "v2", "v1"]
    described = (await iam.GetPolicy(**policy))["Policy"]
    assert (described["DefaultVersionId"], described["Description"]) == ("v6", "Lists.")
    for version in versions[1:]:
        await iam.DeletePolicyVersion(**policy, VersionId=version["VersionId"])
    await iam.DeletePolicy(**policy)
    assert await iam.error_of("GetPolicy", **policy) == "NoSuchEntity"


@pytest.mark.thorough
@pytest.mark.parametrize("size", [1, 2, len(MANAGED_POLICIES), 100])
async def test_every_list_is_complete_at_any_page_size(
    sites: Sites, monkeypatch: pytest.MonkeyPatch, size: int
) -> None:
    monkeypatch.setattr(iam_records, "_EXAMINED_MAX", 2)
    monkeypatch.setattr(iam_users, "_USERS_PER_SLICE", 2)
    monkeypatch.setattr(iam_users, "_EXAMINED_BYTES_MAX", 1)
    _, iam = await _start(sites)
    names = ["a", "B", "c", "D", "e"]
    for name in reversed(names):
        path = "/x/" if name in "ae" else "/"
        await iam.CreateUser(UserName=name, Path=path)
        await iam.CreateGroup(GroupName=name, Path=path)
        await iam.new_role(name, Path=path)
        arn = await iam.new_policy(name, LISTING, Path=path)
        await iam.AddUserToGroup(GroupName="e", UserName=name)
        await iam.AttachRolePolicy(RoleName="e", PolicyArn=arn)
        await iam.AttachUserPolicy(UserName=name, PolicyArn=S3_FULL)

    async def listed(action: str, name: str, field: str, **parameters: Any) -> list[str]:
        return [each[field] for each in await iam.all_of(action, name, MaxItems=size, **parameters)]

    for title in ("User", "Group", "Role"):
        what = f"List{title}s", f"{title}s", f"{title}Name"
        assert await listed(*what) == names
        assert await listed(*what, PathPrefix="/x/") == ["a", "e"]
    what = "ListPolicies", "Policies", "PolicyName"
    built_in = await listed(*what, Scope="AWS")
    assert len(built_in) == len(MANAGED_POLICIES)
    assert await listed(*what) == [*built_in, *names]
    assert await listed(*what, OnlyAttached=True) == ["AmazonS3FullAccess", *names]
    assert await listed(*what, Scope="Local", PathPrefix="/x/") == ["a", "e"]
    assert await listed(*what, PolicyUsageFilter="PermissionsBoundary") == []
    for found in (
        await listed("GetGroup", "Users", "UserName", GroupName="e"),
        await listed("ListEntitiesForPolicy", "PolicyUsers", "UserName", PolicyArn=S3_FULL),
        await listed("ListAttachedRolePolicies", "AttachedPolicies", "PolicyName", RoleName="e"),
        await listed("GetAccountAuthorizationDetails", "RoleDetailList", "RoleName"),
    ):
        assert sorted(found, key=str.lower) == names
    assert (await iam.GetPolicy(PolicyArn=S3_FULL))["Policy"]["AttachmentCount"] == len(names)
    summary = (await iam.GetAccountSummary())["SummaryMap"]
    assert [summary[each] for each in ("Users", "Groups", "Roles", "Policies")] == [5] * 4


async def test_a_provider_keeps_its_client_ids_thumbprints_and_tags(sites: Sites) -> None:
    _, iam = await _start(sites)
    url, tags = (
        "https://id.example.com/realms/a",
        [{"Key": "K", "Value": ""}, {"Key": "k", "Value": "v"}],
    )
    created = await iam.CreateOpenIDConnectProvider(Url=url, ClientIDList=["z", "y"], Tags=tags)
    provider = {"OpenIDConnectProviderArn": created["OpenIDConnectProviderArn"]}

    await iam.AddClientIDToOpenIDConnectProvider(**provider, ClientID="x")
    await iam.RemoveClientIDFromOpenIDConnectProvider(**provider, ClientID="y")
    await iam.UpdateOpenIDConnectProviderThumbprint(**provider, ThumbprintList=[THUMBPRINT])
    await iam.UntagOpenIDConnectProvider(**provider, TagKeys=["k", "absent"])

    found = await iam.GetOpenIDConnectProvider(**provider)
    assert (found["Url"], found["ClientIDList"]) == ("id.example.com/realms/a", ["z", "x"])
    assert (found["ThumbprintList"], found["Tags"]) == ([THUMBPRINT], tags[:1])
    assert await iam.error_of("CreateOpenIDConnectProvider", Url=url) == "EntityAlreadyExists"


def _large(size: int) -> str:
    return document("Allow", "s3:GetObject", "arn:aws:s3:::" + "x" * size)


def _tags(*keys: str) -> list[dict[str, str]]:
    return [{"Key": key, "Value": ""} for key in keys]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("action", "changes", "code"),
    [
        ("CreateGroup", {"GroupName": "IT"}, "EntityAlreadyExists"),
        ("CreateGroup", {"GroupName": "a b"}, "ValidationError"),
        ("CreateGroup", {"GroupName": "new", "Path": "/open"}, "ValidationError"),
        ("CreateRole", {"RoleName": "x" * 65}, "ValidationError"),
        ("CreateRole", {"RoleName": "new", "MaxSessionDuration": 3599}, "ValidationError"),
        ("CreateRole", {"AssumeRolePolicyDocument": LISTING}, "MalformedPolicyDocument"),
        ("UpdateAssumeRolePolicy", {"PolicyDocument": _large(5000)}, "LimitExceeded"),
        ("CreatePolicy", {"PolicyDocument": "{"}, "MalformedPolicyDocument"),
        ("CreatePolicy", {"PolicyDocument": _large(6144)}, "LimitExceeded"),
        ("CreatePolicy", {"PolicyDocument": _large(100_000)}, "LimitExceeded"),
        ("CreatePolicy", {"PolicyDocument": _large(140_000)}, "ValidationError"),
        ("PutGroupPolicy", {"PolicyDocument": _large(5120)}, "LimitExceeded"),
        ("GetPolicy", {"PolicyArn": "it"}, "InvalidInput"),
        ("DeletePolicy", {"PolicyArn": S3_FULL}, "InvalidInput"),
        ("TagPolicy", {"PolicyArn": S3_FULL}, "InvalidInput"),
        ("TagRole", {"Tags": _tags("a", "A")}, "InvalidInput"),
        ("TagRole", {"Tags": _tags("aws:a")}, "InvalidInput"),
        ("TagUser", {"Tags": _tags("a*")}, "ValidationError"),
        ("TagUser", {"Tags": _tags(*map(str, range(51)))}, "LimitExceeded"),
        ("CreateOpenIDConnectProvider", {"Url": "https://a.example?b"}, "ValidationError"),
        ("DeleteGroup", {}, "DeleteConflict"),
        ("DeleteUser", {}, "DeleteConflict"),
        ("DetachRolePolicy", {}, "NoSuchEntity"),
        ("DeleteRolePermissionsBoundary", {}, "NoSuchEntity"),
        ("ListRoles", {"PathPrefix": "x"}, "ValidationError"),
        ("ListPolicies", {"Scope": "Some"}, "ValidationError"),
    ],
)
async def test_an_invalid_request_gets_the_code_of_aws_and_changes_nothing(
    sites: Sites, action: str, changes: dict[str, Any], code: str
) -> None:
    site, iam = await _start(sites)
    values = await _one_of_each(iam)
    required = service_model().operation_model(action).input_shape.required_members
    before = site.index.scan(Table.ENTITIES, b"", None, 1000)

    assert await iam.error_of(action, **{name: values[name] for name in required} | changes) == code
    assert site.index.scan(Table.ENTITIES, b"", None, 1000) == before


async def test_quotas_count_what_is_already_stored(
    sites: Sites, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(quotas.PER_ACCOUNT_MAX, kinds.RecordType.GROUP, 11)
    _, iam = await _start(sites)
    await iam.CreateUser(UserName="ada", Tags=_tags(*map(str, range(40))))
    await iam.new_role("role")
    spaced = json.dumps(json.loads(_large(900)), indent=8)
    codes = []
    for name in "abcdefghijk":
        arn = await iam.new_policy(name, LISTING)
        await iam.CreateGroup(GroupName=name)
        inline = {"RoleName": "role", "PolicyName": name, "PolicyDocument": spaced}
        codes.append(
            {
                await iam.error_of("AddUserToGroup", UserName="ada", GroupName=name),
                await iam.error_of("AttachUserPolicy", UserName="ada", PolicyArn=arn),
                await iam.error_of("AttachRolePolicy", RoleName="role", PolicyArn=arn),
                await iam.error_of("TagUser", UserName="ada", Tags=_tags(name)),
                await iam.error_of("PutRolePolicy", **inline),
            }
        )

    assert codes == [{""}] * 10 + [{"LimitExceeded"}]
    assert await iam.error_of("CreateGroup", GroupName="last") == "LimitExceeded"


async def test_apply_rejects_commands_whose_preconditions_no_longer_hold(sites: Sites) -> None:
    site, iam = await _start(sites)
    user = (await iam.CreateUser(UserName="ada"))["User"]
    gone, kept = [(await iam.CreateGroup(GroupName=name))["Group"]["GroupId"] for name in "ab"]
    await iam.DeleteGroup(GroupName="a")
    await iam.AddUserToGroup(UserName="ada", GroupName="b")
    await iam.CreateAccessKey(UserName="ada")
    name = f"{user['Arn'].split(':')[4]}/ada"

    outcomes = [
        await site.commit(PutEntities, (MEMBERSHIP.write(user["UserId"], value=True, name=gone),)),
        await site.commit(PutEntities, (kinds.PATH.write(gone, "/a/"),)),
        await site.commit(DeleteIamUser, name, "AIDAEARLIER"),
        await site.commit(DeleteIamUser, name, user["UserId"]),
        await site.commit(PutEntities, (kinds.DELETED.write(kept, value=True),)),
    ]

    codes = [each.code for each in outcomes if isinstance(each, Rejected)]
    assert codes == ["NoSuchEntity"] * 3 + ["DeleteConflict"] * 2


@pytest.mark.parametrize("region", ["", "eu"])
async def test_an_account_with_the_id_of_a_deleted_one_has_no_records(
    sites: Sites, region: str
) -> None:
    site = await sites.add(region)
    request = user_administration.UserRequest("team", "same-id")
    key = user_administration.new_access_key(site.gateway)
    await user_administration.create_user(site.gateway, request, key)
    iam = Iam(site.gateway, key.access_key_id, key.secret_access_key)
    await _one_of_each(iam)
    role_id = (await iam.GetRole(RoleName="it"))["Role"]["RoleId"]

    await user_administration.delete_user(site.gateway, "team")
    await user_administration.create_user(site.gateway, request, key)

    assert resolve_role(site.gateway, role_id) is None
    assert site.index.scan(Table.IAM_LINKS, b"", None, 1) == []
    await _one_of_each(iam)
    assert site.problems() == []


async def test_the_upgrade_indexes_existing_users(
    sites: Sites, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(user_conversion, "USERS_PER_BATCH", 2)
    site = await sites.add(version=4)
    iam = Iam(site.gateway)
    root = find_requester(site.gateway, ALICE.name)
    for name in "abcde":
        full_name = qualified_user_name(root.account_id, name)
        details = IamUser(root.canonical_id, name, managed_policies=(S3_FULL,))
        await site.commit(
            PutUser, User(full_name, f"AIDA{name.upper()}", name, iam=details), must_be_new=True
        )
    assert site.index.scan(Table.IAM_LINKS, b"", None, 1) == []

    await site.finish_upgrade()
    while user_conversion.has_users_to_convert(site.index):
        await site.commit(ConvertUsers)
    await iam.UpdateUser(UserName="e", NewUserName="aa")

    users = (await iam.ListEntitiesForPolicy(PolicyArn=S3_FULL))["PolicyUsers"]
    assert sorted(user["UserName"] for user in users) == ["a", "aa", "b", "c", "d"]
    assert site.problems() == []


async def test_verify_reports_the_loss_of_any_lookup_row(sites: Sites) -> None:
    site, iam = await _start(sites)
    await _one_of_each(iam)
    rows = site.index.scan(Table.IAM_LINKS, b"", None, 1000)
    assert rows

    for key, value in rows:
        site.index.delete(Table.IAM_LINKS, key)
        assert site.problems() != [], key
        site.index.put(Table.IAM_LINKS, key, value)


async def test_a_key_is_not_created_for_a_user_who_took_over_the_name(sites: Sites) -> None:
    site, iam = await _start(sites)
    account_id = (await iam.CreateUser(UserName="ada"))["User"]["Arn"].split(":")[4]
    authorized = iam_users.find_iam_user(site.gateway, account_id, "ada")
    assert authorized is not None
    await iam.UpdateUser(UserName="ada", NewUserName="bea")
    await iam.CreateUser(UserName="ada")

    with pytest.raises(NoSuchEntity):
        await iam_users.add_access_key(site.gateway, authorized)


async def test_access_keys_are_listed_in_pages_with_their_creation_dates(sites: Sites) -> None:
    _, iam = await _start(sites)
    await iam.CreateUser(UserName="ada")
    created = [(await iam.CreateAccessKey(UserName="ada"))["AccessKey"] for _ in range(2)]

    listed = await iam.all_of("ListAccessKeys", "AccessKeyMetadata", UserName="ada", MaxItems=1)

    assert {key["AccessKeyId"]: key["CreateDate"] for key in listed} == {
        key["AccessKeyId"]: key["CreateDate"] for key in created
    }


@pytest.mark.parametrize(
    "form",
    [
        {"Tags": "x"},
        {"Tags.member.x.Key": "k", "Tags.member.x.Value": "v"},
        {"Tags.member.1.Key": "k"},
        {"Unknown": "x"},
        {f"Tags.member.{number}.Key": "k" for number in range(5000)},
    ],
    ids=["scalar", "position", "no-value", "unknown", "too-many"],
)
async def test_a_malformed_form_is_rejected(sites: Sites, form: dict[str, str]) -> None:
    _, iam = await _start(sites)

    with pytest.raises(IamError, match="ValidationError"):
        await iam.send(Action="CreateUser", UserName="ada", **form)


async def test_a_root_user_manages_their_own_keys_without_a_user_name(sites: Sites) -> None:
    site, iam = await _start(sites)
    keys = [(await iam.CreateAccessKey())["AccessKey"] for _ in range(2)]
    first, second = (Iam(site.gateway, key["AccessKeyId"], key["SecretAccessKey"]) for key in keys)
    assert await first.may_list() == EVERYTHING
    assert await iam.error_of("CreateAccessKey") == "LimitExceeded"
    bob = Iam(site.gateway, BOB.access_key_id, BOB.secret_access_key)
    assert await bob.error_of("DeleteAccessKey", AccessKeyId=first.key_id) == "NoSuchEntity"

    await second.UpdateAccessKey(AccessKeyId=first.key_id, Status="Inactive")
    await iam.DeleteAccessKey(AccessKeyId=second.key_id)

    assert await first.may_list() == await second.may_list() == set()
    (listed,) = (await iam.ListAccessKeys())["AccessKeyMetadata"]
    assert (listed["AccessKeyId"], listed["Status"]) == (first.key_id, "Inactive")


async def test_an_expiring_key_of_a_root_user_cannot_create_a_permanent_key(sites: Sites) -> None:
    site = await sites.add()
    key = user_administration.new_access_key(site.gateway)
    expiring = KeyProperties(name="iam-access-key", expires_ms=sites.clock.now_ms + 3_600_000)
    await create_service_key(site.gateway, ALICE.canonical_id, key, expiring)

    iam = Iam(site.gateway, key.access_key_id, key.secret_access_key)

    assert await iam.error_of("CreateAccessKey") == "AccessDenied"
