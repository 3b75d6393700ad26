"""Evaluates an action on a resource without a request, for the IAM policy simulator."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.policy.actions import ACTIONS, is_admin_action
from rucket.policy.bucket_policy import Effect, PrincipalMatch
from rucket.policy.identity_policy import decide_by_policies
from rucket.policy.policy_conditions import ROOT_NAME, ContextWithValues
from rucket.policy.requester import Session, SessionKind
from rucket.service.authorization.admin_actions import (
    admin_resource,
    decide_admin_action,
    decide_admin_policies,
)
from rucket.service.authorization.decision import (
    BUCKET_POLICY,
    Access,
    Decision,
    Reason,
    ResourceVerdict,
    apply_requester_policies,
)
from rucket.service.authorization.principal_keys import PrincipalContext

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.policy.bucket_policy import BucketPolicy
    from rucket.policy.policy_conditions import ConditionContext
    from rucket.policy.requester import Requester
    from rucket.service.context import ServiceSettings

_S3_ACTIONS: Final = {action.lower(): action for action in ACTIONS}
_SESSION: Final = Session(SessionKind.ASSUMED_ROLE, "simulation")


class Scenario(NamedTuple):
    """The inputs that are common to all actions and resources in a simulation.

    Attributes:
        owner_account_id: The account that owns the resources.
        values: The values of condition keys. They override the keys of the requester.
    """

    requester: Requester
    owner_account_id: str
    bucket_policy: BucketPolicy | None
    values: Mapping[str, Sequence[str]]


class Evaluation(NamedTuple):
    """The result for one action and one resource.

    Attributes:
        missing_keys: The condition keys that the evaluation asked for and that have no value.
        is_within_boundary: Whether the permissions boundary allows the action, or None if there is
            no boundary.
    """

    decision: Decision
    missing_keys: list[str]
    is_within_boundary: bool | None


class _RecordingContext:
    """A `ConditionContext` that records which of the requested keys have no value."""

    def __init__(self, context: ConditionContext) -> None:
        self._context = context
        self.missing: set[str] = set()

    def values(self, key: str) -> Sequence[str] | None:
        values = self._context.values(key)
        if values is None and key != ROOT_NAME:
            self.missing.add(key)
        return values


def with_role_session(requester: Requester) -> Requester:
    """Gives a role the session that each of its real requests has."""
    return replace(requester, session=_SESSION) if requester.role_arn else requester


def evaluate(
    settings: ServiceSettings, scenario: Scenario, action: str, resource: str
) -> Evaluation:
    """Simulates the authorization of an action on a resource, which is given by its ARN.

    ACLs and stored bucket policies are ignored.
    """
    requester = with_role_session(scenario.requester)
    owner = dict.fromkeys(("aws:resourceaccount", "s3:resourceaccount"), scenario.owner_account_id)
    context = _RecordingContext(
        ContextWithValues(PrincipalContext(requester), {**owner, **scenario.values})
    )
    access = Access(requester, _S3_ACTIONS.get(action.lower(), action), None, context)
    if is_admin_action(action):
        is_in_s3 = resource.startswith(BUCKET_ARN_PREFIX)
        bucket = resource.removeprefix(BUCKET_ARN_PREFIX).partition("/")[0] if is_in_s3 else ""
        has_address = "aws:sourceip" in map(str.lower, scenario.values)
        decide = decide_admin_action if has_address else decide_admin_policies
        resource, decision = admin_resource(action, bucket), decide(settings, access, bucket)
    else:
        verdict = _verdict(scenario, access, resource)
        decision = apply_requester_policies(
            access, resource, context, verdict, Reason.NO_IDENTITY_POLICY
        )
    is_within_boundary = None
    if requester.identity is not None and requester.identity.boundary is not None:
        found = decide_by_policies((requester.identity.boundary,), action, resource, context)
        is_within_boundary = found is not None and found.effect is Effect.ALLOW
    return Evaluation(decision, sorted(context.missing), is_within_boundary)


def _verdict(scenario: Scenario, access: Access, resource: str) -> ResourceVerdict:
    is_own = scenario.owner_account_id == access.requester.account_id
    grant, reach = None, PrincipalMatch.NONE
    if scenario.bucket_policy is not None and resource.startswith(BUCKET_ARN_PREFIX):
        statement, reach = scenario.bucket_policy.evaluate_for(
            access.requester, access.action, resource.removeprefix(BUCKET_ARN_PREFIX), access.known
        )
        if statement is not None:
            is_allowed = statement.effect is Effect.ALLOW
            reason = Reason.POLICY_ALLOWS if is_allowed else Reason.POLICY_DENIES
            grant = Decision(is_allowed, reason, statement, policy=BUCKET_POLICY)
            if not is_allowed:
                return ResourceVerdict(grant, is_own)
    if is_own:
        account = Decision(is_allowed=True, reason=Reason.ACCOUNT_ROOT)
    else:
        account = grant or Decision(is_allowed=False, reason=Reason.NOTHING)
    return ResourceVerdict(account, is_own, grant, reach)
