"""Trust policies, which decide who may assume a role.

A trust policy is the resource-based policy of a role. A request is refused unless the trust policy
allows it. In contrast to bucket policies, this applies even within one account.

Source: IAM User Guide, "AWS JSON policy elements: Principal" and "Policy evaluation logic".
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

from rucket.model.errors import MalformedPolicy
from rucket.service.authorization.bucket_policy import (
    BucketPolicy,
    Effect,
    Statement,
    check_unicode,
    conditions_of,
    effect_of,
    element_or_negation,
    parse_string_list,
    principals_of,
    read_statements,
)
from rucket.service.authorization.condition_keys import is_identity_policy_key
from rucket.service.authorization.decision import (
    EMPTY_CONTEXT,
    Decision,
    Reason,
    ResourceVerdict,
    apply_requester_policies,
    enforce,
)
from rucket.service.authorization.identity_policy import DOCUMENT_SIZE_BYTES_MAX, ActionPatterns
from rucket.service.authorization.policy_conditions import ContextWithValues, lookup
from rucket.service.authorization.principal_keys import claim_values
from rucket.service.authorization.requester import principal_name
from rucket.service.authorization.shared_issuers import find_unrestricted_issuer

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.service.authorization.decision import Access
    from rucket.service.authorization.requester import WebIdentity

TRUST_POLICY: Final = "trust-policy"
"""The label for the trust policy in authorization decisions."""

_ELEMENTS: Final = frozenset("Sid Effect Principal Action NotAction Condition".split())
_CACHED_POLICIES_MAX: Final = 1024
_ACCOUNT_FIELD: Final = 4


def check_trust_policy(document: bytes) -> BucketPolicy:
    """Parses and validates a trust policy before it is stored.

    Raises:
        MalformedPolicy: The document is invalid. The message gives the reason.
    """
    if len(document) > DOCUMENT_SIZE_BYTES_MAX:
        raise MalformedPolicy(f"A policy must not exceed {DOCUMENT_SIZE_BYTES_MAX} bytes.")
    policy = _parse(document)
    check_unicode(document)
    for statement in policy.statements:
        assert isinstance(statement.actions, ActionPatterns)
        for text in statement.actions.texts:
            if not text.lower().startswith(("sts:", "*")):
                raise MalformedPolicy(f"A trust policy may only contain STS actions, not {text}.")
        for condition in statement.conditions:
            if not is_identity_policy_key(condition.key):
                raise MalformedPolicy(f"Policy has an invalid condition key: {condition.key}")
    if issuer := find_unrestricted_issuer(policy):
        raise MalformedPolicy(
            f"The trust policy admits tokens that anyone can get from {issuer.host}. In each Allow "
            f"statement for this provider, test {issuer.host}:sub with StringEquals or StringLike. "
            f"Name the owner before any wildcard, as in {issuer.example_subject}"
        )
    return policy


def trusts_any_repository(document: bytes) -> bool:
    """Returns whether a stored trust policy admits other customers of a public CI service."""
    return find_unrestricted_issuer(_read(document)) is not None


def decide_assume_role(access: Access, role_arn: str, trust_document: bytes) -> Decision:
    """Decides whether an authenticated requester may perform an STS action on a role."""
    requester = access.requester
    if requester.is_anonymous:
        return _decision_by(None)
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


def _parse(document: bytes) -> BucketPolicy:
    items, has_variables = read_statements(document)
    return BucketPolicy(
        [
            _statement(number, item, has_variables=has_variables)
            for number, item in enumerate(items, start=1)
        ]
    )


_read: Final = lru_cache(maxsize=_CACHED_POLICIES_MAX)(_parse)


def _statement(number: int, item: dict[str, Any], *, has_variables: bool) -> Statement:
    if unknown := item.keys() - _ELEMENTS:
        raise MalformedPolicy(f"A trust policy cannot contain {min(unknown)}.")
    if "Principal" not in item:
        raise MalformedPolicy("Every statement of a trust policy must contain a Principal.")
    actions, excludes_actions = element_or_negation(item, "Action")
    return Statement(
        number,
        item.get("Sid") or "",
        effect_of(item),
        principals_of(item["Principal"]),
        excludes_principals=False,
        actions=ActionPatterns(parse_string_list(actions, "Action"), grants=False),
        excludes_actions=excludes_actions,
        # The statement always covers its role, which equals an empty NotResource.
        resources=(),
        excludes_resources=True,
        conditions=conditions_of(item, has_variables=has_variables),
    )
