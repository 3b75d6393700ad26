"""Trust policies, which decide who may assume a role.

A trust policy is the resource-based policy of a role. A request is refused unless the trust policy
allows it. In contrast to bucket policies, this applies even within one account.

Source: IAM User Guide, "AWS JSON policy elements: Principal" and "Policy evaluation logic".
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Final

from rucket.policy.bucket_policy import (
    Effect,
    PrincipalMatch,
    Statement,
)
from rucket.policy.policy_conditions import ContextWithValues, lookup
from rucket.policy.requester import principal_name
from rucket.policy.shared_issuers import find_unrestricted_issuer
from rucket.policy.trust_document import parse_trust_policy
from rucket.service.authorization.decision import (
    EMPTY_CONTEXT,
    Decision,
    Reason,
    ResourceVerdict,
    apply_requester_policies,
    enforce,
    states_of_access,
    strictest,
)
from rucket.service.authorization.principal_keys import claim_values

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.policy.requester import WebIdentity
    from rucket.service.authorization.decision import Access

TRUST_POLICY: Final = "trust-policy"
"""The label for the trust policy in authorization decisions."""

_CACHED_POLICIES_MAX: Final = 1024
_ACCOUNT_FIELD: Final = 4


def trusts_any_repository(document: bytes) -> bool:
    """Returns whether a stored trust policy admits other customers of a public CI service."""
    return find_unrestricted_issuer(_read(document)) is not None


def decide_assume_role(access: Access, role_arn: str, trust_document: bytes) -> Decision:
    """Decides whether an authenticated requester may perform an STS action on a role."""
    requester = access.requester
    if requester.is_anonymous:
        return _decision_by(None)
    if requester.earlier:
        states = states_of_access(access)
        return strictest(decide_assume_role(each, role_arn, trust_document) for each in states)
    account_id = role_arn.split(":")[_ACCOUNT_FIELD]
    known = access.with_values({"aws:ResourceAccount": account_id}).known
    statement, reach = _read(trust_document).evaluate_for(requester, access.action, "", known)
    trusted = _decision_by(statement)
    grant = trusted if trusted.is_allowed else None
    verdict = ResourceVerdict(trusted, account_id == requester.account_id, grant, reach)
    return apply_requester_policies(access, role_arn, known, verdict, Reason.NO_IDENTITY_POLICY)


def authorize_assume_role(access: Access, role_arn: str, trust_document: bytes) -> None:
    """Checks that the requester may perform an STS action on a role. See `decide_assume_role`.

    Raises:
        AccessDenied: The action is not allowed.
    """
    enforce(access, role_arn, decide_assume_role(access, role_arn, trust_document))


def trusts_by_name(access: Access, role_arn: str, trust_document: bytes) -> bool:
    """Returns whether a matching Allow statement names the requester's user, role or session."""
    known = access.with_values({"aws:ResourceAccount": role_arn.split(":")[_ACCOUNT_FIELD]}).known
    return any(
        statement.effect is Effect.ALLOW
        and statement.principals._replace(is_wildcard=False).reach(access.requester)
        >= PrincipalMatch.ROLE
        and statement.covers("", known, lookup(known))
        for statement in _read(trust_document).statements_for(access.action)
    )


def decide_web_identity(
    access: Access, web_identity: WebIdentity, role_arn: str, trust_document: bytes
) -> Decision:
    """Decides whether the holder of a verified token may perform an STS action on a role.

    An Allow must name the provider as a Federated principal. ``"AWS": "*"`` does not admit tokens.
    """
    names = {
        principal_name("Federated", name.rstrip("/") + slash)
        for name in (web_identity.provider_arn, web_identity.provider)
        for slash in ("", "/")
    }
    known = access.with_values(
        {
            **claim_values(web_identity),
            "aws:FederatedProvider": web_identity.provider_arns,
            "aws:ResourceAccount": role_arn.split(":")[_ACCOUNT_FIELD],
        }
    ).known
    for statement in _read(trust_document).statements_for(access.action):
        is_named = not statement.principals.names.isdisjoint(names) or (
            statement.principals.is_wildcard and statement.effect is Effect.DENY
        )
        if is_named and statement.covers("", known, lookup(known)):
            return _decision_by(statement)
    return _decision_by(None)


def authorize_web_identity(
    access: Access, web_identity: WebIdentity, role_arn: str, trust_document: bytes
) -> None:
    """Checks that a token's holder may perform an STS action on a role. See `decide_web_identity`.

    Raises:
        AccessDenied: The action is not allowed.
    """
    enforce(access, role_arn, decide_web_identity(access, web_identity, role_arn, trust_document))


def trusts_service(trust_document: bytes, service: str, values: Mapping[str, str]) -> bool:
    """Returns whether a service may assume a role. An Allow statement must name the service.

    Args:
        values: The values of the condition keys.
    """
    known = ContextWithValues(EMPTY_CONTEXT, values)
    for statement in _read(trust_document).statements_for("sts:AssumeRole"):
        is_named = principal_name("Service", service) in statement.principals.names or (
            statement.principals.is_wildcard and statement.effect is Effect.DENY
        )
        if is_named and statement.covers("", known, lookup(known)):
            return statement.effect is Effect.ALLOW
    return False


def _decision_by(statement: Statement | None) -> Decision:
    if statement is None:
        return Decision(is_allowed=False, reason=Reason.NOT_TRUSTED, policy=TRUST_POLICY)
    is_allowed = statement.effect is Effect.ALLOW
    reason = Reason.TRUST_POLICY_ALLOWS if is_allowed else Reason.TRUST_POLICY_DENIES
    return Decision(is_allowed, reason, statement, policy=TRUST_POLICY)


_read: Final = lru_cache(maxsize=_CACHED_POLICIES_MAX)(parse_trust_policy)
