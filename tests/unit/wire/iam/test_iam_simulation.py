"""SimulatePrincipalPolicy and SimulateCustomPolicy decide like real requests."""

from __future__ import annotations

import json
from typing import Any

import pytest

from rucket.service.identity.users import derived_account_id
from tests.unit.fakes import ALICE
from tests.unit.wire.app_setting import Setting
from tests.unit.wire.iam_client import S3_FULL, Iam, document
from tests.unit.wire.user_below import user_below

_ACCOUNT = f"arn:aws:iam::{derived_account_id(ALICE.canonical_id)}"
_USER = f"{_ACCOUNT}:user/worker"
_OBJECT = "arn:aws:s3:::bucket/a"
_READING = document("Allow", "s3:GetObject")


async def _results(iam: Iam, **parameters: Any) -> list[Any]:
    action = "Principal" if "PolicySourceArn" in parameters else "Custom"
    parameters.setdefault("ActionNames", ["s3:GetObject"])
    return await iam.all_of(f"Simulate{action}Policy", "EvaluationResults", **parameters)


async def test_both_simulators_agree_with_real_requests() -> None:
    setting = Setting()
    iam, user = Iam(setting.node.gateway), await user_below(setting)
    for target in ("/bucket", "/bucket/a"):
        await setting.alice.request("PUT", target)
    await iam.CreateGroup(GroupName="team")
    await iam.AttachGroupPolicy(GroupName="team", PolicyArn=S3_FULL)
    await iam.AddUserToGroup(GroupName="team", UserName="worker")
    await user.may({"Effect": "Deny", "Action": "s3:DeleteObject", "Resource": _OBJECT})
    boundary = await iam.new_policy("limit", _READING)
    await iam.PutUserPermissionsBoundary(UserName="worker", PermissionsBoundary=boundary)

    for method, action, decision, policy, sources in (
        ("GET", "s3:GetObject", "allowed", S3_FULL, [("AmazonS3FullAccess", "aws-managed")]),
        ("PUT", "s3:PutObject", "implicitDeny", boundary, []),
        ("DELETE", "s3:DeleteObject", "explicitDeny", "user/worker/own", [("own", "user")]),
    ):
        (result,) = await _results(
            iam, PolicySourceArn=_USER, ActionNames=[action], ResourceArns=[_OBJECT]
        )
        asked = {
            "action": action,
            "bucket": "bucket",
            "key": "a",
            "user": f"{user.account_id}/worker",
        }
        admin = await setting.root.request(
            "POST", "/_admin/v1/policy/simulate", json.dumps(asked).encode()
        )
        is_allowed = (await user.client.request(method, "/bucket/a")).status != 403

        assert result["EvalDecision"] == decision
        assert [tuple(each.values()) for each in result["MatchedStatements"]] == sources
        assert [*result["PermissionsBoundaryDecisionDetail"].values()] == [is_allowed]
        assert json.loads(admin.body)["allowed"] == is_allowed == (decision == "allowed")
        assert json.loads(admin.body)["policy"] == policy


async def test_a_group_and_a_role_can_be_simulated() -> None:
    setting = Setting()
    iam = Iam(setting.node.gateway)
    await iam.CreateGroup(GroupName="team", Path="/org/")
    await iam.PutGroupPolicy(GroupName="team", PolicyName="p", PolicyDocument=_READING)
    await iam.new_role("job")
    await iam.PutRolePolicy(RoleName="job", PolicyName="p", PolicyDocument=_READING)

    for name in ("group/org/team", "role/job"):
        results = await _results(
            iam,
            PolicySourceArn=f"{_ACCOUNT}:{name}",
            ActionNames=["s3:getobject", "iam:GetUser"],
        )
        assert [each["EvalDecision"] for each in results] == ["allowed", "implicitDeny"]


async def test_pages_contain_each_action_and_resource_once() -> None:
    setting = Setting()
    actions, resources = (
        ["s3:GetObject", "ec2:RunInstances"],
        [f"{_OBJECT}{n}" for n in range(25)],
    )

    results = await _results(
        Iam(setting.node.gateway),
        PolicyInputList=[_READING],
        ActionNames=actions,
        ResourceArns=resources,
        MaxItems=21,
    )

    assert [(each["EvalActionName"], each["EvalResourceName"]) for each in results] == [
        (action, resource) for action in actions for resource in resources
    ]


async def test_conditions_use_the_context_entries_and_report_missing_keys() -> None:
    setting = Setting()
    iam = Iam(setting.node.gateway)
    policies = [document("Allow", "s3:*", IpAddress={"aws:SourceIp": "192.0.2.0/24"})]
    entry = {
        "ContextKeyName": "aws:SourceIp",
        "ContextKeyValues": ["192.0.2.7"],
        "ContextKeyType": "ip",
    }

    (without,) = await _results(iam, PolicyInputList=policies)
    (given,) = await _results(iam, PolicyInputList=policies, ContextEntries=[entry])

    assert (without["EvalDecision"], without["MissingContextValues"]) == (
        "implicitDeny",
        ["aws:SourceIp"],
    )
    assert (given["EvalDecision"], given["MissingContextValues"]) == ("allowed", [])


@pytest.mark.parametrize(
    ("owner", "policies", "decision"),
    [
        (f"{_ACCOUNT}:root", [], "allowed"),
        ("arn:aws:iam::111122223333:root", [], "implicitDeny"),
        ("arn:aws:iam::111122223333:root", [_READING], "allowed"),
    ],
)
async def test_a_resource_policy_suffices_only_within_one_account(
    owner: str, policies: list[str], decision: str
) -> None:
    setting = Setting()
    await user_below(setting)
    grant = {
        "Effect": "Allow",
        "Principal": {"AWS": _USER},
        "Action": "s3:*",
        "Resource": _OBJECT,
    }

    (result,) = await _results(
        Iam(setting.node.gateway),
        PolicySourceArn=_USER,
        PolicyInputList=policies,
        ResourceArns=[_OBJECT],
        ResourceOwner=owner,
        ResourcePolicy=json.dumps({"Statement": grant}),
    )

    assert result["EvalDecision"] == decision


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"PolicySourceArn": "worker"}, "InvalidInput"),
        ({"PolicySourceArn": f"{_ACCOUNT}:user/nobody"}, "NoSuchEntity"),
        ({"PolicySourceArn": "arn:aws:iam::111122223333:user/worker"}, "NoSuchEntity"),
        ({"ActionNames": []}, "ValidationError"),
        ({"ActionNames": ["GetObject"]}, "ValidationError"),
        ({"PolicyInputList": ["{"]}, "InvalidInput"),
        ({"PermissionsBoundaryPolicyInputList": [_READING, _READING]}, "InvalidInput"),
        ({"ResourcePolicy": _READING}, "InvalidInput"),
        ({"ResourceOwner": "alice"}, "InvalidInput"),
        ({"CallerArn": f"{_ACCOUNT}:role/job"}, "InvalidInput"),
        ({"Marker": "1"}, "InvalidInput"),
    ],
)
async def test_invalid_input_gets_the_error_code_of_iam(changes: dict[str, Any], code: str) -> None:
    setting = Setting()
    await user_below(setting)
    parameters = {"PolicySourceArn": _USER, "ActionNames": ["s3:GetObject"], **changes}

    assert await Iam(setting.node.gateway).error_of("SimulatePrincipalPolicy", **parameters) == code


async def test_a_simulation_needs_permission_for_its_source() -> None:
    setting = Setting()
    iam = Iam(setting.node.gateway)
    await user_below(setting)
    ann = await iam.new_user("ann", document("Allow", "iam:Simulate*", f"{_ACCOUNT}:user/ann"))

    codes = [
        await ann.error_of(
            "SimulatePrincipalPolicy",
            PolicySourceArn=f"{_ACCOUNT}:user/{name}",
            ActionNames=["s3:GetObject"],
        )
        for name in ("ann", "worker", "nobody")
    ]

    assert codes == ["", "AccessDenied", "AccessDenied"]
