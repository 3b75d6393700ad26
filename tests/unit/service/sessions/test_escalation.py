"""IAM permissions cannot lift the limits of a session, or the limits on admin actions."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from tests.unit.service.sessions.store import (
    Caller,
    has_admin_access,
    members,
    policy,
    service_key_caller,
)

if TYPE_CHECKING:
    from tests.unit.service.sessions.store import Store

_EVERYTHING = {"Action": "*", "Resource": "*"}
_IAM = {"Action": "iam:*", "Resource": "*"}
_ADMIN = {"Action": "admin:List*", "Resource": "*"}
_NO_LISTING = {"Effect": "Deny", "Action": "admin:ListUsers", "Resource": "*"}
_NO_ADMIN = "arn:aws:iam::aws:policy/AdministratorAccess"
_OPERATOR = "arn:aws:iam::aws:policy/RucketOperator"


def _managed(store: Store, *statements: dict[str, Any]) -> str:
    return store.root.do("CreatePolicy", PolicyName="m", PolicyDocument=policy(*statements))["Arn"]


def test_derived_credentials_cannot_create_an_access_key_for_their_own_user(store: Store) -> None:
    ada = store.user("ada", policy(_EVERYTHING))
    store.root.do("CreateUser", UserName="other")
    for derived in (
        ada.session("GetSessionToken"),
        ada.session(Policy=policy(_IAM)),
        service_key_caller(ada, expiration="2100-01-01T00:00:00Z"),
        service_key_caller(ada, policy=json.loads(policy(_IAM))),
    ):
        assert derived.call("CreateAccessKey").code == "AccessDenied"
        assert derived.call("CreateAccessKey", UserName="ADA").code == "AccessDenied"
    ada.session(Policy=policy(_IAM)).do("CreateAccessKey", UserName="other")
    ada.do("CreateAccessKey")


def test_a_boundary_that_withholds_admin_actions_cannot_be_removed(store: Store) -> None:
    ada = store.user("ada", policy(_IAM, _ADMIN))
    store.root.do("PutUserPermissionsBoundary", UserName="ada", PermissionsBoundary=_NO_ADMIN)
    assert ada.call("DeleteUserPermissionsBoundary", UserName="ada").code == "AccessDenied"
    replaced = ada.call("PutUserPermissionsBoundary", UserName="ada", PermissionsBoundary=_OPERATOR)
    assert replaced.code == "AccessDenied"
    assert not has_admin_access(ada)
    store.root.do("DeleteUserPermissionsBoundary", UserName="ada")
    assert has_admin_access(ada)


def test_a_group_with_admin_actions_cannot_be_renamed_to_match_a_claim(store: Store) -> None:
    store.group("admins", policy(_ADMIN))
    store.group("helpdesk", policy(_IAM))
    person = store.sign_in(store.id_token(groups=["helpdesk", "staff"]))
    renamed = person.call("UpdateGroup", GroupName="admins", NewGroupName="staff")
    assert renamed.code == "AccessDenied"
    person.do("UpdateGroup", GroupName="helpdesk", NewGroupName="staff")


@pytest.mark.parametrize(
    ("condition", "action", "parameters"),
    [
        (
            {"StringEquals": {"aws:PrincipalTag/team": "ops"}},
            "TagUser",
            members("Tags", {"Key": "team", "Value": "ops"}),
        ),
        ({"Null": {"aws:PrincipalTag/team": "true"}}, "UntagUser", members("TagKeys", "team")),
        ({"StringLike": {"aws:username": "ops-*"}}, "UpdateUser", {"NewUserName": "ops-ada"}),
    ],
)
def test_a_user_cannot_change_itself_to_meet_the_condition_of_an_admin_action(
    store: Store, condition: dict[str, Any], action: str, parameters: dict[str, str]
) -> None:
    ada = store.user("ada", policy(_IAM, {**_ADMIN, "Condition": condition}))
    store.root.do("TagUser", UserName="ada", **members("Tags", {"Key": "team", "Value": "web"}))
    assert ada.call(action, UserName="ada", **parameters).code == "AccessDenied"
    store.root.do(action, UserName="ada", **parameters)
    assert has_admin_access(ada)


@pytest.mark.parametrize(
    "denial", [_NO_LISTING, {"Effect": "Deny", "NotAction": "iam:*", "Resource": "*"}]
)
def test_a_denial_of_admin_actions_cannot_be_taken_from_a_user(
    store: Store, denial: dict[str, Any]
) -> None:
    ada, arn = store.user("ada", policy(_IAM, _ADMIN)), _managed(store, denial)
    store.group("limited", policy(denial))
    store.root.do("AddUserToGroup", UserName="ada", GroupName="limited")
    store.root.do("AttachUserPolicy", UserName="ada", PolicyArn=arn)
    store.root.do("PutUserPolicy", UserName="ada", PolicyName="no", PolicyDocument=policy(denial))
    for action, parameters in {
        "RemoveUserFromGroup": {"GroupName": "limited"},
        "DetachUserPolicy": {"PolicyArn": arn},
        "DeleteUserPolicy": {"PolicyName": "no"},
        "PutUserPolicy": {"PolicyName": "no", "PolicyDocument": policy(_IAM)},
    }.items():
        assert ada.call(action, UserName="ada", **parameters).code == "AccessDenied", action
    ada.do("DeleteUserPolicy", UserName="ada", PolicyName="own")


def test_a_denial_that_names_admin_actions_cannot_be_taken_from_a_shared_policy(
    store: Store,
) -> None:
    ada, arn = store.user("ada", policy(_IAM)), _managed(store, _NO_LISTING)
    store.group("limited", policy(_NO_LISTING))
    deleted = ada.call("DeleteGroupPolicy", GroupName="limited", PolicyName="own")
    assert deleted.code == "AccessDenied"
    version = {"PolicyArn": arn, "PolicyDocument": policy(_IAM)}
    assert ada.call("CreatePolicyVersion", SetAsDefault="true", **version).code == "AccessDenied"
    ada.do("CreatePolicyVersion", **version)
    assert ada.call("SetDefaultPolicyVersion", PolicyArn=arn, VersionId="v2").code == "AccessDenied"


def test_users_without_admin_actions_are_managed_with_iam_permissions_alone(store: Store) -> None:
    ada = store.user("ada", policy(_IAM))
    store.user("other", policy({**_EVERYTHING, "Effect": "Deny"}))
    ada.do("PutUserPermissionsBoundary", UserName="other", PermissionsBoundary=_OPERATOR)
    ada.do("DeleteUserPermissionsBoundary", UserName="other")
    ada.do("TagUser", UserName="other", **members("Tags", {"Key": "team", "Value": "ops"}))
    ada.do("DeleteUserPolicy", UserName="other", PolicyName="own")
    ada.do("UpdateUser", UserName="other", NewUserName="renamed")


def test_a_trust_policy_follows_a_rename_that_changes_only_the_case(store: Store) -> None:
    ada = store.user("ada")
    role = store.role("reader", Principal={"AWS": f"arn:aws:iam::{store.account}:user/ada"})
    store.root.do("UpdateUser", UserName="ada", NewUserName="Ada")
    assert ada.assume(role) == "ok"


@pytest.mark.parametrize("trusted", ["root", "user/ann"])
def test_iam_permissions_do_not_reach_a_role_with_admin_actions(store, trusted):
    store.root.do("CreateUser", UserName="ann")
    principal = {"AWS": f"arn:aws:iam::{store.account}:{trusted}"}
    role = store.role("admin", policy({"Action": "admin:*", "Resource": "*"}), Principal=principal)
    manager = store.user("manager", policy({"Action": "*", "Resource": "*"}, _ADMIN))
    assuming = policy({"Action": "sts:*", "Resource": "*"})
    manager.do("PutUserPolicy", UserName="ann", PolicyName="own", PolicyDocument=assuming)
    key = manager.do("CreateAccessKey", UserName="ann")
    ann = Caller(store, key["AccessKeyId"], key["SecretAccessKey"])

    assert [ann.assume(role), manager.assume(role)] == ["AccessDenied"] * 2

    # The manager can create no key for a user who has an admin action.
    action = "admin:AssumeAdminRole" if trusted == "root" else "admin:GetOverview"
    document = policy({"Action": action, "Resource": "*"})
    store.root.do("PutUserPolicy", UserName="ann", PolicyName="admin", PolicyDocument=document)
    assert ann.assume(role) == "ok"


def test_a_detour_through_another_account_does_not_reach_a_role_with_admin_actions(store):
    everything = policy({"Action": "*", "Resource": "*"})
    other = store.alice.do("GetCallerIdentity")["Account"]
    role = store.role("admin", policy(_ADMIN), Principal={"AWS": other})
    trust = policy({"Action": "sts:*", "Principal": {"AWS": store.account}})
    detour = store.alice.do("CreateRole", RoleName="via", AssumeRolePolicyDocument=trust)["Arn"]
    store.alice.do("PutRolePolicy", RoleName="via", PolicyName="own", PolicyDocument=everything)

    assert store.user("manager", everything).session(RoleArn=detour).assume(role) == "AccessDenied"
    assert store.alice.assume(role) == "ok"


def test_a_root_key_without_admin_actions_does_not_reach_a_role_that_has_them(store):
    role = store.role("admin", policy(_ADMIN))
    everything = {"Action": "*", "Resource": "*"}
    assuming = {"Action": "admin:AssumeAdminRole", "Resource": "*"}
    narrowed = service_key_caller(store.root, policy=json.loads(policy(everything)))
    assert not has_admin_access(narrowed)

    assert narrowed.assume(role) == "AccessDenied"

    allowed = service_key_caller(store.root, policy=json.loads(policy(everything, assuming)))
    assert [allowed.assume(role), service_key_caller(store.root).assume(role)] == ["ok", "ok"]
