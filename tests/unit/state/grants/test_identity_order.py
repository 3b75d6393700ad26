"""Revocations of identities overtake object data, and grants do not."""

import re
from pathlib import Path

import pytest

import rucket
from rucket.model.bucket_settings import ADMIN_SETTINGS
from rucket.model.buckets import configurations
from rucket.model.errors import AccessDenied, InvalidToken
from rucket.service.authorization.decision import EMPTY_CONTEXT, Access, decide_action
from rucket.service.sessions.assume_role import Caller, assume_role, get_session_token
from rucket.service.sessions.credentials import resolve_credentials
from rucket.service.sessions.revocation import revoke_session
from rucket.service.sessions.session_requests import SessionRequest
from rucket.state.access.access_effects import ATTRIBUTE_EFFECTS, DOCUMENT_EFFECTS, ENTITY_EFFECTS
from rucket.state.entity_kinds import KINDS
from rucket.state.regions.causality import REPLICATED_MUTABLE_ATTRIBUTES
from tests.unit.jobs.regions.restrictions.lanes import deliver_all
from tests.unit.state.grants.accounts import ADA, TEAM, Account, listing
from tests.unit.wire.iam_client import Iam, document, trusting

REVOCATIONS = {
    "DeleteAccessKey": (lambda account: account.key, set()),
    "UpdateAccessKey": (lambda account: {**account.key, "Status": "Inactive"}, set()),
    "DeleteUserPolicy": (lambda _: {**ADA, "PolicyName": "p0"}, {"Groups"}),
    "RemoveUserFromGroup": (lambda _: ADA | TEAM, {"Users"}),
    "DetachGroupPolicy": (lambda account: {**TEAM, "PolicyArn": account.policy}, {"Users"}),
    "PutUserPermissionsBoundary": (
        lambda account: {**ADA, "PermissionsBoundary": account.policy},
        {"Groups"},
    ),
    "PutGroupPolicy": (
        lambda _: {**TEAM, "PolicyName": "p", "PolicyDocument": listing("Users", effect="Deny")},
        {"Groups"},
    ),
}


@pytest.mark.thorough
@pytest.mark.parametrize("action", REVOCATIONS)
async def test_a_revocation_overtakes_objects(sites, action):
    account = await Account().create(sites)
    parameters, remaining = REVOCATIONS[action]
    await account.admin.call(action, **parameters(account))
    await account.assert_listings(remaining, remaining)


async def test_a_revocation_overtakes_objects_after_the_log_is_truncated(sites):
    account = await Account().create(sites)
    await account.admin.DeleteAccessKey(**account.key)
    account.link.truncate_log()
    account.link.restart()
    await account.assert_listings(set(), set())


async def test_a_new_policy_waits_for_earlier_object_changes(sites):
    account = await Account().create(sites)
    await account.admin.PutUserPolicy(**ADA, PolicyName="p1", PolicyDocument=listing("Roles"))
    await account.assert_listings({"Users", "Groups"}, {"Users", "Groups", "Roles"})


@pytest.mark.parametrize("is_new", [True, False])
async def test_a_new_user_or_reactivated_key_waits_for_earlier_object_changes(sites, is_new):
    account = await Account().create(sites)
    if is_new:
        user = await account.admin.new_user("bob", listing("Users", "Groups"))
        account.remote = user.at(account.us.site.gateway)
    else:
        await account.admin.UpdateAccessKey(**account.key, Status="Inactive")
        await account.link.run_lane()
        await account.admin.UpdateAccessKey(**account.key, Status="Active")
    await account.assert_listings(set(), {"Users", "Groups"})


async def test_a_request_must_pass_the_old_and_the_new_policies(sites):
    account = await Account().create(sites)
    mixed = {"PolicyDocument": listing("Roles"), "SetAsDefault": True}
    await account.admin.CreatePolicyVersion(PolicyArn=account.policy, **mixed)
    await account.assert_listings({"Users"}, {"Users", "Roles"})


async def test_an_intermediate_revocation_applies_until_the_later_grant_is_released(sites):
    account = await Account().create(sites)
    await account.admin.RemoveUserFromGroup(**ADA, **TEAM)
    await account.link.run_lane()
    await account.eu.put("secret")
    await account.admin.AddUserToGroup(**ADA, **TEAM)
    await account.assert_listings({"Users"}, {"Users", "Groups"})


async def test_a_tag_that_a_policy_tests_waits_for_earlier_object_changes(sites):
    account = await Account().create(sites)
    tagged = document("Allow", "iam:ListRoles", StringEquals={"aws:PrincipalTag/team": "red"})
    await account.admin.PutUserPolicy(**ADA, PolicyName="p1", PolicyDocument=tagged)
    await account.start_backlog()
    await account.admin.TagUser(**ADA, Tags=[{"Key": "team", "Value": "red"}])
    await account.assert_listings({"Users", "Groups"}, {"Users", "Groups", "Roles"})


async def test_a_local_grant_works_while_a_remote_change_to_the_user_is_pending(sites):
    account = await Account().create(sites)
    await account.admin.DeleteUserPolicy(**ADA, PolicyName="p0")
    await account.link.run_lane()
    local = Iam(account.us.site.gateway)
    await local.PutUserPolicy(**ADA, PolicyName="p1", PolicyDocument=listing("Roles"))
    await account.assert_listings({"Groups", "Roles"}, {"Groups", "Roles"})


async def test_a_grant_that_overtakes_nothing_is_never_pending(sites):
    account = await Account().create(sites)
    await deliver_all(account.eu, account.us)
    await account.admin.PutUserPolicy(**ADA, PolicyName="p1", PolicyDocument=listing("Roles"))
    await account.link.run_lane(1)
    assert "Roles" in await account.remote.may_list()


async def test_trust_policies_and_sessions_follow_the_order(sites):
    account = await Account().create(sites)
    admin, there = account.admin, account.us.site.gateway
    bob = await admin.new_user("bob")
    arns = [(await admin.GetUser(UserName=name))["User"]["Arn"] for name in ("ada", "bob")]
    role = await admin.new_role("role", AssumeRolePolicyDocument=trusting(arns[0]))
    await account.start_backlog()

    def access_of(key_id, token, action):
        found = resolve_credentials(there, key_id, token, there.clock.wall_ms())
        return Access(found.requester, action, None, EMPTY_CONTEXT)

    async def assume(user):
        caller = Caller(access_of(user.key_id, None, "sts:AssumeRole"), user.key_id, None)
        try:
            return await assume_role(there, caller, SessionRequest(role["Arn"], "session"))
        except AccessDenied:
            return None

    def may_list_users(session):
        access = access_of(
            session.claims.links[-1].access_key_id, session.sealed.token, "iam:ListUsers"
        )
        return decide_action(access, "*").is_allowed

    session = await assume(account.ada)
    await admin.UpdateAssumeRolePolicy(RoleName="role", PolicyDocument=trusting(arns[1]))
    await admin.PutRolePolicy(RoleName="role", PolicyName="p", PolicyDocument=listing("Users"))
    await account.link.run_lane()
    assert (await assume(account.ada), await assume(bob)) == (None, None)
    assert not may_list_users(session)
    await account.link.deliver()
    assert await assume(bob)
    assert may_list_users(session)
    await account.eu.put("backlog")
    await admin.DeleteRolePolicy(RoleName="role", PolicyName="p")
    await admin.DeleteRole(RoleName="role")
    await account.link.run_lane()
    with pytest.raises(InvalidToken):
        may_list_users(session)


async def test_a_session_revocation_overtakes_objects(sites):
    account = await Account().create(sites)
    there, key_id = account.us.site.gateway, account.ada.key_id
    requester = resolve_credentials(there, key_id, None, 0).requester
    caller = Caller(Access(requester, "sts:GetSessionToken", None, EMPTY_CONTEXT), key_id, None)
    session = await get_session_token(there, caller, SessionRequest())
    session_id = session.claims.links[-1].access_key_id
    await revoke_session(account.eu.site.gateway, session_id)
    await account.link.run_lane()
    with pytest.raises(InvalidToken, match="revoked"):
        resolve_credentials(there, session_id, session.sealed.token, there.clock.wall_ms())


def test_every_replicated_kind_is_classified():
    assert set(ENTITY_EFFECTS) == set(KINDS)
    assert set(ATTRIBUTE_EFFECTS) == set(REPLICATED_MUTABLE_ATTRIBUTES)
    source = "\n".join(path.read_text() for path in Path(rucket.__file__).parent.rglob("*.py"))
    used = re.findall(
        r"(?:configurations(?:\.get\(|\[)|_configuration\([\w., ]*?)([A-Z_]{3,})\b", source
    )
    values = dict(re.findall(r'(?m)^(\w+)(?:: Final)? = "([a-z-]+)"$', source))
    declared = {value for name, value in vars(configurations).items() if name.isupper()}
    names = {each for each in declared if isinstance(each, str)}
    names |= {values[name] for name in used if name in values and not hasattr(configurations, name)}
    names |= {each.name for each in ADMIN_SETTINGS}
    derived = {"earlier-access", "suspension", "former-names"}
    assert names - derived == set(DOCUMENT_EFFECTS)
