"""Maps the ``admin:`` actions of MinIO policies to Rucket's ``iam:`` and ``admin:`` actions.

MinIO's action names cannot be used unchanged, because some have a different meaning in Rucket. For
example, Rucket's ``admin:CreateUser`` creates a whole account.

Source: MinIO documentation, "Access Management".
"""

from __future__ import annotations

from typing import Final, NamedTuple

from rucket.policy.wildcards import Pattern

CHOOSE_ACCESS_KEY: Final = "admin:ChooseAccessKey"
"""The action that permits choosing the ID and the secret of an IAM user's access key."""

SET_USER_STATUS: Final = "admin:SetUserStatus"
"""The action that permits disabling and enabling an IAM user, which the IAM API cannot do."""

_EVERYTHING: Final = ("admin:*", "iam:*")


class _Equivalent(NamedTuple):
    """The Rucket actions for a MinIO action.

    Attributes:
        allowed: The actions that an Allow statement grants and a Deny statement denies.
        denied: Further actions with a similar effect, which only a Deny statement covers.
    """

    allowed: str
    denied: str = ""


_ATTACHING: Final = (
    "iam:AttachUserPolicy iam:DetachUserPolicy iam:AttachGroupPolicy iam:DetachGroupPolicy"
)
_OTHER_GRANTS: Final = "iam:*RolePolicy iam:Put*Policy iam:Delete?*Policy iam:*PermissionsBoundary"
_IDENTITY_PROVIDERS: Final = "iam:*OpenIDConnectProvider*"

_EQUIVALENTS: Final = {
    "AddUserToGroup": _Equivalent("iam:AddUserToGroup iam:CreateGroup"),
    "AttachUserOrGroupPolicy": _Equivalent(_ATTACHING, _OTHER_GRANTS),
    "BandwidthMonitor": _Equivalent(""),
    "ConfigUpdate": _Equivalent("", _IDENTITY_PROVIDERS),
    "ConsoleLog": _Equivalent(""),
    "CreatePolicy": _Equivalent(
        "iam:CreatePolicy iam:CreatePolicyVersion iam:DeletePolicyVersion",
        "iam:Put*Policy iam:SetDefaultPolicyVersion",
    ),
    "CreateServiceAccount": _Equivalent(
        "admin:CreateServiceKey", "admin:CreateAccessKey iam:CreateAccessKey"
    ),
    "CreateUser": _Equivalent(
        f"iam:CreateUser iam:CreateAccessKey iam:DeleteAccessKey {CHOOSE_ACCESS_KEY}",
        "admin:CreateUser admin:CreateAccessKey iam:CreateRole iam:UpdateUser",
    ),
    "DataUsageInfo": _Equivalent("admin:ListBuckets"),
    "Decommission": _Equivalent("", "admin:RemoveNode admin:ForgetDevice"),
    "DeletePolicy": _Equivalent("iam:DeletePolicy iam:DeletePolicyVersion"),
    "DeleteUser": _Equivalent(
        "iam:DeleteUser iam:DeleteAccessKey",
        "admin:DeleteUser admin:DeleteAccessKey iam:DeleteRole",
    ),
    "DisableGroup": _Equivalent("", "iam:UpdateGroup"),
    "DisableUser": _Equivalent("", f"iam:UpdateAccessKey admin:UpdateUser {SET_USER_STATUS}"),
    "EnableGroup": _Equivalent("", "iam:UpdateGroup"),
    "EnableUser": _Equivalent(f"iam:UpdateAccessKey {SET_USER_STATUS}", "admin:UpdateUser"),
    "GetBucketQuota": _Equivalent("admin:GetBucketQuota", "admin:ListBucketQuotas"),
    "GetGroup": _Equivalent(
        "iam:GetGroup iam:ListAttachedGroupPolicies", "iam:GetAccountAuthorizationDetails"
    ),
    "GetPolicy": _Equivalent(
        "iam:GetPolicy iam:GetPolicyVersion", "iam:Get*Policy iam:GetAccountAuthorizationDetails"
    ),
    "GetUser": _Equivalent(
        "iam:GetUser iam:ListAttachedUserPolicies iam:ListGroupsForUser",
        "admin:GetUser iam:GetAccountAuthorizationDetails",
    ),
    "Heal": _Equivalent("", "admin:StartJob admin:PauseJob"),
    "ListGroups": _Equivalent("iam:ListGroups", "iam:GetAccountAuthorizationDetails"),
    "ListServiceAccounts": _Equivalent("admin:ListServiceKeys admin:GetServiceKey"),
    "ListUserPolicies": _Equivalent(
        "iam:ListPolicies iam:ListEntitiesForPolicy", "iam:GetAccountAuthorizationDetails"
    ),
    "ListUsers": _Equivalent("iam:ListUsers", "admin:ListUsers iam:GetAccountAuthorizationDetails"),
    "OBDInfo": _Equivalent(""),
    "Profiling": _Equivalent(""),
    "Prometheus": _Equivalent(""),
    "Rebalance": _Equivalent("", "admin:PauseRebalance admin:AddNode"),
    "RemoveServiceAccount": _Equivalent("admin:DeleteServiceKey"),
    "RemoveUserFromGroup": _Equivalent("iam:RemoveUserFromGroup iam:DeleteGroup"),
    "ServerInfo": _Equivalent("admin:GetServerInfo admin:ListNodes admin:ListDevices"),
    "ServerTrace": _Equivalent(""),
    "ServerUpdate": _Equivalent("", "admin:FinishUpgrade"),
    "ServiceFreeze": _Equivalent("", "admin:SetNodeMaintenance"),
    "ServiceRestart": _Equivalent("", "admin:SetNodeMaintenance"),
    "ServiceStop": _Equivalent("", "admin:SetNodeMaintenance admin:RemoveNode"),
    "SetBucketQuota": _Equivalent("admin:SetBucketQuota"),
    "SiteReplicationAdd": _Equivalent("", "admin:JoinRegions"),
    "StorageInfo": _Equivalent("admin:ListDevices"),
    "TopLocksInfo": _Equivalent(""),
    "UpdatePolicyAssociation": _Equivalent(_ATTACHING, _OTHER_GRANTS),
    "UpdateServiceAccount": _Equivalent("admin:UpdateServiceKey"),
}


def allowed_by(text: str) -> list[str]:
    """Returns the actions that Rucket grants for an ``admin:`` pattern in an Allow statement.

    A name that is not in the table is left unchanged. It is either one of Rucket's own actions or
    has no effect.
    """
    if text.lower() == "admin:*":
        return [*_EVERYTHING]
    found = _matching(text)
    if not found and "*" not in text and "?" not in text:
        return [text]
    return [action for equivalent in found for action in equivalent.allowed.split()]


def denied_by(text: str) -> list[str]:
    """Returns the actions that Rucket denies for an ``admin:`` pattern in a Deny statement."""
    if text.lower() == "admin:*":
        return [*_EVERYTHING]
    return [text, *(action for each in _matching(text) for action in " ".join(each).split())]


def _matching(text: str) -> list[_Equivalent]:
    pattern = Pattern(text, has_variables=False, ignores_case=True)
    return [each for name, each in _EQUIVALENTS.items() if pattern.matches(f"admin:{name}")]
