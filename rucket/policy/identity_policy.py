"""Identity-based policies, permissions boundaries and session policies.

These policies have no principal, and their resources are full ARNs. Statements about other AWS
services have no effect.

Source: IAM User Guide, "Identity-based policies and resource-based policies" and "IAM JSON policy
elements reference".
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec

from rucket.model.errors import MalformedPolicy
from rucket.model.invalid_field import InvalidField
from rucket.policy.actions import is_admin_action
from rucket.policy.bucket_policy import (
    ACTIONS_PER_CACHE_MAX,
    BucketPolicy,
    Effect,
    Principals,
    Statement,
    check_unicode,
    conditions_of,
    effect_of,
    element_or_negation,
    invalid_condition_key,
    parse_statements,
    parse_string_list,
    read_statements,
)
from rucket.policy.condition_keys import is_identity_policy_key
from rucket.policy.policy_conditions import lookup
from rucket.policy.wildcards import Pattern

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.policy.policy_conditions import ConditionContext
    from rucket.policy.requester import Identity, NamedPolicy

DOCUMENT_SIZE_BYTES_MAX: Final = 128 * 1024
"""The IAM API's size limit for a policy, including whitespace.

Each kind of policy also has its own, lower quota.
"""

_ELEMENTS: Final = frozenset("Sid Effect Action NotAction Resource NotResource Condition".split())
_ACTION: Final = re.compile(r"\*(:\*)?|[A-Za-z0-9-]+:[A-Za-z0-9*?]+")
_ALL_PRINCIPALS: Final = Principals(is_wildcard=True, names=frozenset())
_SUPPORTED_SERVICES: Final = ("*", "admin:", "iam:", "s3:", "sts:")
_CACHED_DOCUMENTS_BYTES_MAX: Final = 8 * 1024 * 1024
_CACHED_LAYERS_MAX: Final = 256
_CACHED_ACTIONS_MAX: Final = 1024


class Match(NamedTuple):
    """A statement and the name of the policy that contains it."""

    policy: str
    statement: Statement

    @property
    def effect(self) -> Effect:
        """The effect of the statement."""
        return self.statement.effect


type _Candidate = tuple[tuple[str, ...], bool, Match]
"""A statement that may match a resource.

The tuple holds the prefixes that a matching resource can start with, whether a prefix match alone
is sufficient, and the statement itself.
"""


class _ActionStatements(msgspec.Struct, frozen=True):
    """The statements that apply to one action, collected from several policies.

    Attributes:
        candidates: All of these statements, with Deny statements first.
        maybe_denied: The prefixes of all resources that a Deny statement could match.
        allowed: The prefixes of the resources that an Allow statement matches in every request.
    """

    candidates: tuple[_Candidate, ...]
    maybe_denied: tuple[str, ...]
    allowed: tuple[str, ...]


type StatementsByAction = dict[str, _ActionStatements]


class ActionPatterns:
    """The Action or NotAction element of a statement, which may name actions of any service.

    Args:
        grants: Whether the statement grants the listed actions. In that case, only a pattern that
            starts with ``admin:`` matches the actions of the admin API.

    Raises:
        MalformedPolicy: A pattern has no service prefix.
    """

    __slots__ = ("_granting_admin", "_patterns", "texts")

    def __init__(self, texts: Iterable[str], *, grants: bool) -> None:
        self.texts = tuple(texts)
        self._patterns = tuple(map(_action_pattern, self.texts))
        self._granting_admin = (
            tuple(map(_action_pattern, filter(is_admin_action, self.texts)))
            if grants
            else self._patterns
        )

    def __contains__(self, action: object) -> bool:
        assert isinstance(action, str)
        patterns = self._granting_admin if is_admin_action(action) else self._patterns
        return any(pattern.matches(action) for pattern in patterns)


class _ParsedPolicies:
    """Caches parsed policies up to a total document size. The cache is cleared when it is full."""

    def __init__(self) -> None:
        self._policies: dict[bytes, BucketPolicy] = {}
        self._size_bytes = 0

    def get(self, document: bytes) -> BucketPolicy:
        policy = self._policies.get(document)
        if policy is None:
            policy = _parse(document)
            if self._size_bytes + len(document) > _CACHED_DOCUMENTS_BYTES_MAX:
                self._policies, self._size_bytes = {}, 0
            self._policies[document] = policy
            self._size_bytes += len(document)
        return policy


_PARSED: Final = _ParsedPolicies()


def decide_by_policies(
    policies: Iterable[NamedPolicy],
    action: str,
    resource: str,
    context: ConditionContext,
    cache: StatementsByAction | None = None,
) -> Match | None:
    """Returns a matching Deny statement, or else a matching Allow statement, or else None.

    Args:
        action: An action name such as ``s3:GetObject``.
        resource: The ARN of the resource.
        cache: Keeps the relevant statements between calls with the same `policies`.
    """
    if cache is None:
        policies = tuple(policies)
        cache = _cache_of(policies)
    relevant = cache.get(action)
    if relevant is None:
        if len(cache) >= ACTIONS_PER_CACHE_MAX:
            cache.clear()
        relevant = cache[action] = _collect_statements(policies, action)
    for prefixes, is_sufficient, match in relevant.candidates:
        if resource.startswith(prefixes) and (
            is_sufficient or match.statement.covers(resource, context, lookup(context))
        ):
            return match
    return None


def is_unconditionally_allowed(identity: Identity, action: str, resource: str) -> bool:
    """Returns whether an identity's policies are known to allow an action unconditionally.

    This fast path needs only two prefix tests. False means that the statements must be evaluated.
    """
    relevant: _ActionStatements | None = identity.statements.get(action)
    return (
        relevant is not None
        and resource.startswith(relevant.allowed)
        and not resource.startswith(relevant.maybe_denied)
    )


@lru_cache(maxsize=_CACHED_LAYERS_MAX)
def _cache_of(_policies: tuple[NamedPolicy, ...]) -> StatementsByAction:
    """Returns the cache shared by all requesters with the same boundary or session policies."""
    return {}


def _collect_statements(policies: Iterable[NamedPolicy], action: str) -> _ActionStatements:
    denying: list[_Candidate] = []
    allowing: list[_Candidate] = []
    for source, document in policies:
        for statement in _PARSED.get(document).statements_for(action):
            patterns, match = statement.resources, Match(source, statement)
            found = denying if statement.effect is Effect.DENY else allowing
            if statement.excludes_resources:
                found.append((("",), False, match))
            else:
                is_sufficient = not statement.conditions and all(p.is_prefix for p in patterns)
                found.append((tuple(p.prefix for p in patterns), is_sufficient, match))
    return _ActionStatements(
        (*denying, *allowing),
        tuple(prefix for prefixes, _, _ in denying for prefix in prefixes),
        tuple(prefix for prefixes, always, _ in allowing if always for prefix in prefixes),
    )


def read_identity_policy(document: bytes) -> BucketPolicy:
    """Parses a stored identity policy.

    Condition keys are not validated here, because a stored policy may contain invalid keys. The
    release that stored the policy validated the keys only in statements whose actions it
    recognized.

    Raises:
        MalformedPolicy: The document is invalid. The message gives the reason.
    """
    return _PARSED.get(document)


def check_identity_policy(document: bytes) -> BucketPolicy:
    """Parses and validates a policy before it is stored.

    Raises:
        MalformedPolicy: The document is invalid. The message gives the reason.
    """
    if len(document) > DOCUMENT_SIZE_BYTES_MAX:
        raise MalformedPolicy(f"A policy must not exceed {DOCUMENT_SIZE_BYTES_MAX} bytes.")
    policy = _parse(document)
    check_unicode(document)
    for statement in filter(_applies_to_rucket, policy.statements):
        for condition in statement.conditions:
            if not is_identity_policy_key(condition.key):
                raise MalformedPolicy(
                    f"Policy has an invalid condition key: {condition.key}"
                ) from invalid_condition_key(statement, condition)
    return policy


def _applies_to_rucket(statement: Statement) -> bool:
    """Returns whether a statement can apply to Rucket, as opposed to other AWS services only."""
    assert isinstance(statement.actions, ActionPatterns)
    return statement.excludes_actions or any(
        text.lower().startswith(_SUPPORTED_SERVICES) for text in statement.actions.texts
    )


def _parse(document: bytes) -> BucketPolicy:
    items, has_variables = read_statements(document)
    return BucketPolicy(parse_statements(items, _statement, has_variables=has_variables))


def _statement(number: int, item: dict[str, Any], *, has_variables: bool) -> Statement:
    if unknown := item.keys() - _ELEMENTS:
        raise MalformedPolicy(f"A user policy cannot contain {min(unknown)}.") from InvalidField(
            min(unknown), "this field is not allowed in an identity policy. Remove it."
        )
    effect = effect_of(item)
    actions, excludes_actions = element_or_negation(item, "Action")
    resources, excludes_resources = element_or_negation(item, "Resource")
    grants = effect is Effect.ALLOW and not excludes_actions
    return Statement(
        number,
        item.get("Sid") or "",
        effect,
        _ALL_PRINCIPALS,
        excludes_principals=False,
        actions=ActionPatterns(parse_string_list(actions, "Action"), grants=grants),
        excludes_actions=excludes_actions,
        resources=tuple(
            _resource(text, has_variables=has_variables)
            for text in parse_string_list(resources, "Resource")
        ),
        excludes_resources=excludes_resources,
        conditions=conditions_of(item, has_variables=has_variables),
    )


@lru_cache(maxsize=_CACHED_ACTIONS_MAX)
def _action_pattern(text: str) -> Pattern:
    if _ACTION.fullmatch(text) is None:
        raise MalformedPolicy(
            f"The action {text} is invalid. Actions must begin with a service prefix, as in "
            "s3:GetObject."
        ) from InvalidField(
            "Action", f"{text!r} is not a known action. Use a value such as s3:GetObject", text
        )
    return Pattern(text, has_variables=False, ignores_case=True)


def _resource(text: str, *, has_variables: bool) -> Pattern:
    if text != "*" and not text.startswith("arn:"):
        raise MalformedPolicy(f'Resource {text} must be in ARN format or "*".') from InvalidField(
            "Resource", f"{text!r} is not an ARN. Use a value such as arn:aws:s3:::photos/*", text
        )
    return Pattern(text, has_variables=has_variables)
