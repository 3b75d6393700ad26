"""Identity-based policies of IAM users.

These policies have no principal, and their resources are full ARNs. Statements about other AWS
services have no effect.

Source: IAM User Guide, "Identity-based policies and resource-based policies" and "IAM JSON policy
elements reference".
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

from rucket.model.errors import MalformedPolicy
from rucket.service.authorization.actions import ACTIONS
from rucket.service.authorization.bucket_policy import (
    BucketPolicy,
    Effect,
    Principals,
    Statement,
    conditions_of,
    effect_of,
    one_of,
    read_statements,
    texts_of,
)
from rucket.service.authorization.condition_keys import IAM_KEYS, is_condition_key
from rucket.service.authorization.wildcards import Pattern

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.service.authorization.policy_conditions import ConditionContext

LIST_BUCKETS: Final = "s3:ListAllMyBuckets"

IAM_ACTIONS: Final = frozenset(
    f"iam:{name}"
    for name in """
    AttachUserPolicy CreateAccessKey CreateUser DeleteAccessKey DeleteUser DeleteUserPolicy
    DetachUserPolicy GetPolicy GetPolicyVersion GetUser GetUserPolicy ListAccessKeys
    ListAttachedUserPolicies ListGroups ListGroupsForUser ListOpenIDConnectProviders ListPolicies
    ListRoles ListUserPolicies ListUsers PassRole PutUserPolicy UpdateAccessKey UpdateUser
    """.split()
)
"""The actions of the IAM API (`rucket.wire.iam.api`), plus `PassRole`, which replication needs."""

_ACTIONS: Final = ACTIONS | {LIST_BUCKETS} | IAM_ACTIONS
_ELEMENTS: Final = frozenset("Sid Effect Action NotAction Resource NotResource Condition".split())
_ACTION: Final = re.compile(r"\*(:\*)?|[A-Za-z0-9-]+:[A-Za-z0-9*?]+")
_EVERYBODY: Final = Principals(is_everybody=True, names=frozenset())
_NOBODY: Final[frozenset[str]] = frozenset()
_CACHED_POLICIES_MAX: Final = 1024
_CACHED_ACTIONS_MAX: Final = 1024
_OWN_KEYS: Final = ("aws:", "iam:", "s3:")


def decide_by_policies(
    documents: Iterable[bytes], action: str, resource: str, known: ConditionContext
) -> Statement | None:
    """Returns the deciding statement of a user's policies, or None if no statement matches.

    Args:
        action: An action name such as ``s3:GetObject``.
        resource: The ARN of the resource.
    """
    allowing = None
    for document in documents:
        statement = read_identity_policy(document).evaluate(_NOBODY, action, resource, known)
        if statement is not None and statement.effect is Effect.DENY:
            return statement
        allowing = allowing or statement
    return allowing


@lru_cache(maxsize=_CACHED_POLICIES_MAX)
def read_identity_policy(document: bytes) -> BucketPolicy:
    """Parses an identity policy, keeping only the statements that apply to Rucket.

    Raises:
        MalformedPolicy: The document is invalid. The message gives the reason.
    """
    items, has_variables = read_statements(document)
    statements = [
        _statement(number, item, has_variables=has_variables)
        for number, item in enumerate(items, start=1)
    ]
    return BucketPolicy([statement for statement in statements if statement is not None])


def _statement(number: int, item: dict[str, Any], *, has_variables: bool) -> Statement | None:
    if unknown := item.keys() - _ELEMENTS:
        raise MalformedPolicy(f"A user policy cannot contain {min(unknown)}.")
    effect = effect_of(item)
    actions, excludes_actions = one_of(item, "Action")
    resources, excludes_resources = one_of(item, "Resource")
    named = _NOBODY.union(*map(_actions, texts_of(actions, "Action")))
    patterns = tuple(
        _resource(text, has_variables=has_variables) for text in texts_of(resources, "Resource")
    )
    conditions = conditions_of(item, has_variables=has_variables)
    if not named and not excludes_actions:
        return None
    for condition in conditions:
        key = condition.key.lower()
        if key.startswith(_OWN_KEYS) and not (key in IAM_KEYS or is_condition_key(key)):
            raise MalformedPolicy(f"Policy has an invalid condition key: {condition.key}")
    return Statement(
        number,
        item.get("Sid") or "",
        effect,
        _EVERYBODY,
        excludes_principals=False,
        actions=named,
        excludes_actions=excludes_actions,
        resources=patterns,
        excludes_resources=excludes_resources,
        conditions=conditions,
    )


@lru_cache(maxsize=_CACHED_ACTIONS_MAX)
def _actions(text: str) -> frozenset[str]:
    """Expands an action pattern into the matching actions that Rucket supports."""
    if _ACTION.fullmatch(text) is None:
        raise MalformedPolicy(
            f"Actions must begin with a service prefix, as in s3:GetObject: {text}"
        )
    pattern = Pattern(text, has_variables=False, ignores_case=True)
    return frozenset(action for action in _ACTIONS if pattern.fits(action))


def _resource(text: str, *, has_variables: bool) -> Pattern:
    if text != "*" and not text.startswith("arn:"):
        raise MalformedPolicy(f'Resource {text} must be in ARN format or "*".')
    return Pattern(text, has_variables=has_variables)
