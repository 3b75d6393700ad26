"""SimulatePrincipalPolicy and SimulateCustomPolicy. Source: IAM API Reference."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rucket.model.errors import InvalidInput, MalformedPolicy, ValidationError
from rucket.policy.bucket_policy import read_policy
from rucket.policy.identity_policy import check_identity_policy
from rucket.policy.requester import Identity, NamedPolicy, Requester
from rucket.service.authorization.decision import BUCKET_POLICY
from rucket.service.authorization.simulation import Scenario, evaluate
from rucket.service.identity.principals import (
    BUILT_IN_PREFIX,
    resolve_grants,
    resolve_role,
    resolve_user,
)
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.links import USER
from rucket.wire.http.headers import parse_number
from rucket.wire.iam.call import PAGING, Operation, pagination_elements
from rucket.wire.iam.subjects import authorize_for, find_subject, not_found

if TYPE_CHECKING:
    from rucket.policy.bucket_policy import BucketPolicy
    from rucket.service.authorization.simulation import Evaluation
    from rucket.wire.iam.call import Call, Value
    from rucket.wire.iam.subjects import Subject

_PRINCIPAL: Final = re.compile(
    r"arn:aws:iam::(?P<account>[0-9]{12}):(?P<type>user|group|role)"
    r"(?P<path>/(?:[!-~]*/)?)(?P<name>[\w+=,.@-]+)"
)
_OWNER: Final = re.compile(r"arn:aws:iam::([0-9]{12}):[!-~]+")
_ACTION: Final = re.compile(r"[A-Za-z0-9-]{1,63}:[A-Za-z0-9*?]{1,64}")
_RESOURCE: Final = re.compile(r"[^\x00-\x1f\ufffe\uffff]{1,2048}")
_ARN_LENGTH_MAX: Final = 2048
_CONTEXT_VALUE: Final = "ContextKeyValues.member."
_POLICIES: Final = "PolicyInputList"
_BOUNDARIES: Final = "PermissionsBoundaryPolicyInputList"
_RESULTS_PER_SLICE: Final = 20


async def _simulate_principal_policy(call: Call) -> Value:
    arn = _principal_arn(call, "PolicySourceArn")
    subject = find_subject(call, arn["type"], arn["name"])
    if subject is None or subject.arn.lower() != arn[0].lower():
        call.authorize(arn[0])
        raise not_found(arn["type"], arn["name"])
    return await _simulate(call, simulated_requester(call, subject))


def simulated_requester(call: Call, subject: Subject) -> Requester:
    """Authorizes the simulation of a user, group or role, and returns it as a requester."""
    authorize_for(call, subject)
    if subject.type == USER:
        requester = resolve_user(call.context, subject.id)
    elif subject.type == RecordType.ROLE:
        requester = resolve_role(call.context, subject.id)
    else:
        requester = _unnamed_user(call, resolve_grants(call.context, (), (subject.id,)))
    if requester is None:
        raise InvalidInput(
            f"The simulation cannot run, because the principal {subject.arn} is disabled."
        )
    return requester


async def _simulate_custom_policy(call: Call) -> Value:
    call.authorize("*")
    if not call.members(_POLICIES):
        raise ValidationError(f"The request must contain the parameter {_POLICIES}.")
    return await _simulate(call, _unnamed_user(call, ()))


async def _simulate(call: Call, requester: Requester) -> Value:
    """Returns a page of the results, which are ordered by action and then by resource."""
    actions, resources = call.members("ActionNames"), call.members("ResourceArns") or ["*"]
    if not actions or not all(map(_ACTION.fullmatch, actions)):
        raise ValidationError("ActionNames must be a list of actions such as s3:GetObject.")
    if not all(map(_RESOURCE.fullmatch, resources)):
        raise ValidationError(
            "Each member of ResourceArns must have 1 to 2048 printable characters."
        )
    scenario = Scenario(
        _with_inputs(call, requester),
        _owner_account_id(call),
        _bucket_policy(call),
        _context_values(call),
    )
    (marker, limit), count = call.page(), len(actions) * len(resources)
    start = parse_number(marker or "0")
    if start is None or start >= count:
        raise InvalidInput(
            "The Marker is not valid for this request. Use the Marker from the previous response."
        )
    stop = min(start + limit, count)
    results: list[Value] = []
    for position in range(start, stop):
        action, resource = actions[position // len(resources)], resources[position % len(resources)]
        evaluation = evaluate(call.context.settings, scenario, action, resource)
        results.append(_result(action, resource, evaluation))
        if len(results) % _RESULTS_PER_SLICE == 0:
            await call.context.tasks.sleep(0)  # Large policies must not block other requests.
    return {
        "EvaluationResults": results,
        **pagination_elements(str(stop) if stop < count else None),
    }


def _principal_arn(call: Call, parameter: str) -> re.Match[str]:
    text = call.text(parameter)
    arn = _PRINCIPAL.fullmatch(text) if len(text) <= _ARN_LENGTH_MAX else None
    if arn is None:
        raise InvalidInput(
            f"The parameter {parameter} must be the ARN of an IAM user, group or role."
        )
    return arn


def _unnamed_user(call: Call, policies: tuple[NamedPolicy, ...]) -> Requester:
    account = call.requester
    identity = Identity("", "/", policies)
    return Requester(account.canonical_id, "", "", account_id=account.account_id, identity=identity)


def _with_inputs(call: Call, requester: Requester) -> Requester:
    """Builds the simulated requester from the request's additional policies, permissions boundary
    and CallerArn.
    """
    identity = requester.identity
    assert identity is not None, "only users, groups and roles are simulated"
    boundaries = _input_policies(call, _BOUNDARIES)
    if len(boundaries) > 1:
        raise InvalidInput(f"The parameter {_BOUNDARIES} may contain only one policy.")
    identity = replace(
        identity,
        policies=(*identity.policies, *_input_policies(call, _POLICIES)),
        boundary=boundaries[0] if boundaries else identity.boundary,
    )
    if not call.optional("CallerArn"):
        return replace(requester, identity=identity)
    caller = _principal_arn(call, "CallerArn")
    if caller["type"] != USER or caller["account"] != requester.account_id:
        raise InvalidInput("CallerArn must be the ARN of an IAM user of this account.")
    identity = replace(identity, path=caller["path"], is_role=False)
    return replace(requester, name=caller["name"], identity=identity)


def _input_policies(call: Call, parameter: str) -> list[NamedPolicy]:
    policies = [
        NamedPolicy(f"{parameter}.{number}", text.encode())
        for number, text in enumerate(call.members(parameter), start=1)
    ]
    for policy in policies:
        try:
            check_identity_policy(policy.document)
        except MalformedPolicy as error:
            raise InvalidInput(f"The policy {policy.source} is invalid. {error.message}") from error
    return policies


def _bucket_policy(call: Call) -> BucketPolicy | None:
    text = call.optional("ResourcePolicy")
    try:
        return read_policy(text.encode()) if text else None
    except MalformedPolicy as error:
        raise InvalidInput(
            f"ResourcePolicy is not a valid bucket policy. {error.message}"
        ) from error


def _owner_account_id(call: Call) -> str:
    owner = _OWNER.fullmatch(call.text("ResourceOwner", call.arn("root")))
    if owner is None:
        raise InvalidInput("ResourceOwner must be an ARN such as arn:aws:iam::111122223333:root.")
    return owner[1]


def _context_values(call: Call) -> dict[str, list[str]]:
    values = {}
    for entry in call.structures("ContextEntries"):
        if not entry.get("ContextKeyName"):
            raise InvalidInput("Each member of ContextEntries must have a ContextKeyName.")
        values[entry["ContextKeyName"].lower()] = [
            value for name, value in entry.items() if name.startswith(_CONTEXT_VALUE)
        ]
    return values


def _result(action: str, resource: str, evaluation: Evaluation) -> Value:
    decision = evaluation.decision
    refusal = "explicitDeny" if decision.is_explicit_deny else "implicitDeny"
    result: dict[str, Value] = {
        "EvalActionName": action,
        "EvalResourceName": resource,
        "EvalDecision": "allowed" if decision.is_allowed else refusal,
        "MatchedStatements": [] if decision.statement is None else [_source(decision.policy)],
        "MissingContextValues": [*evaluation.missing_keys],
    }
    if evaluation.is_within_boundary is not None:
        detail: Value = {"AllowedByPermissionsBoundary": evaluation.is_within_boundary}
        result["PermissionsBoundaryDecisionDetail"] = detail
    return result


def _source(policy: str) -> Value:
    """Converts a `NamedPolicy.source` to the SourcePolicyId and SourcePolicyType elements of a
    simulation result.
    """
    if policy == BUCKET_POLICY:
        return {"SourcePolicyId": "ResourcePolicy", "SourcePolicyType": "resource"}
    kind = policy.partition("/")[0]
    if policy.startswith("arn:"):
        kind = "aws-managed" if policy.startswith(BUILT_IN_PREFIX) else "user-managed"
    elif kind not in (USER, RecordType.GROUP, RecordType.ROLE):
        kind = "none"
    return {"SourcePolicyId": policy.rpartition("/")[2], "SourcePolicyType": kind}


_PARAMETERS: Final = (
    f"{_POLICIES} {_BOUNDARIES} ActionNames ResourceArns ResourcePolicy ResourceOwner CallerArn "
    f"ContextEntries {PAGING}"
)

OPERATIONS: Final = {
    "SimulateCustomPolicy": Operation(_simulate_custom_policy, _PARAMETERS),
    "SimulatePrincipalPolicy": Operation(
        _simulate_principal_policy, f"PolicySourceArn {_PARAMETERS}"
    ),
}
