"""Parses bucket policies and evaluates them against requests.

A statement matches when its principal, action, resource and all conditions match. A matching Deny
statement always wins. Otherwise, a matching Allow statement allows the request. If no statement
matches, ownership and ACLs decide.

Parsed policies are cached by document, and each policy caches the relevant statements per action.

Source: IAM User Guide, "IAM JSON policy elements reference", and S3 User Guide, "Bucket policies
for Amazon S3" and "The meaning of 'public'".
"""

from __future__ import annotations

import enum
import ipaddress
import json
import re
from functools import lru_cache
from typing import TYPE_CHECKING, Any, NamedTuple

from rucket.model.errors import MalformedPolicy
from rucket.model.invalid_field import InvalidField, within
from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.policy.actions import ACTIONS, is_admin_action
from rucket.policy.condition_keys import (
    is_bucket_policy_key,
    may_be_provided,
)
from rucket.policy.policy_conditions import (
    FOR_ALL_VALUES,
    TEXT_OPERATORS,
    Condition,
    ConditionContext,
    ContextWithValues,
    UnknownOperatorError,
    UnknownValueError,
    lookup,
    parse_condition,
)
from rucket.policy.principal_tags import matched_name
from rucket.policy.requester import principal_name
from rucket.policy.wildcards import Pattern

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Sequence

    from rucket.policy.requester import Requester
    from rucket.policy.wildcards import Lookup

POLICY_SIZE_BYTES_MAX = 20 * 1024
ACTIONS_PER_CACHE_MAX = 256
"""The size limit of the per-action caches.

Without a limit, the caches could grow indefinitely, because policy simulations accept arbitrary
action names.
"""

_CACHED_POLICIES_MAX = 256
_VERSIONS = ("2012-10-17", "2008-10-17")
_ELEMENTS = frozenset(
    "Sid Effect Principal NotPrincipal Action NotAction Resource NotResource Condition".split()
)
_FIXED_KEYS = frozenset(
    """
    aws:principalaccount aws:principalarn aws:principalorgid aws:principalorgpaths aws:sourceaccount
    aws:sourcearn aws:sourceip aws:sourceowner aws:sourcevpc aws:sourcevpce aws:userid
    s3:dataaccesspointaccount s3:dataaccesspointarn s3:x-amz-server-side-encryption-aws-kms-key-id
    """.split()
)
"""A statement that requires a fixed value for any of these condition keys is not public."""

_FIXED_NETWORK_BITS = {4: 8, 6: 32}
"""Minimum prefix length per IP version. Broader networks count as public."""

_INVALID_KEY = (
    "this is an invalid condition key. Check its spelling. A condition key must begin with aws: or "
    "s3:, or name a token claim such as login.example.com:sub"
)
_CACHED_ACTIONS_MAX = 1024
_ACCOUNT = re.compile(r"[0-9]{12}")
_PRINCIPAL_ARN = re.compile(r"arn:aws:(iam|sts):[^:*?]*:[^:*?]*:[^*?]+")
_PRINCIPAL_KINDS = frozenset({"AWS", "CanonicalUser", "Federated", "Service"})


class Effect(enum.Enum):
    """The effect of a policy on a request."""

    ALLOW = "Allow"
    DENY = "Deny"


class PrincipalMatch(enum.IntEnum):
    """How specifically an Allow statement in a resource-based policy matches a requester."""

    NONE = 0
    ACCOUNT = 1
    """The statement names the account, which must delegate access with an identity-based policy."""
    ROLE = 2
    """The statement names the session's role. The boundary and the session policies still apply."""
    DIRECT = 3
    """The statement names the user, the role session or everyone."""


class Principals(NamedTuple):
    """The principals that a policy statement applies to: a wildcard or a set of names."""

    is_wildcard: bool
    names: frozenset[str]

    def include(self, names: frozenset[str]) -> bool:
        """Returns whether a requester with these names is among the principals."""
        return self.is_wildcard or not self.names.isdisjoint(names)

    def reach(self, requester: Requester) -> PrincipalMatch:
        """Returns how specifically these principals match a requester by name."""
        if self.is_wildcard:
            return PrincipalMatch.DIRECT
        if self.names.isdisjoint(requester.principal_names):
            # A client may have copied a bound ARN into a Deny.
            return self.reach_by_id(requester) if requester.identity else PrincipalMatch.NONE
        if requester.identity is None or requester.caller_arn in self.names:
            return PrincipalMatch.DIRECT
        return PrincipalMatch.ROLE if requester.arn in self.names else PrincipalMatch.ACCOUNT

    def reach_by_id(self, requester: Requester) -> PrincipalMatch:
        """Like `reach`, for the principals of a stored Allow statement."""
        if self.is_wildcard:
            return PrincipalMatch.DIRECT
        callers, arns = requester.bound_arns
        if requester.identity is None:
            is_named = self.include(requester.principal_names) or (
                bool(requester.account_id) and self.include(arns)
            )
            return PrincipalMatch.DIRECT if is_named else PrincipalMatch.NONE
        if self.include(callers):
            return PrincipalMatch.DIRECT
        if self.include(arns):
            return PrincipalMatch.ROLE
        is_named = self.include(requester.account_names)
        return PrincipalMatch.ACCOUNT if is_named else PrincipalMatch.NONE

    def exempt(self, requester: Requester) -> bool:
        """Returns whether listing these principals in NotPrincipal exempts a requester from a Deny.

        Listing the account does not exempt its users. A role session must be listed together with
        its role. As in AWS, a user or role with a permissions boundary is never exempt.
        """
        if requester.identity is None:
            return self.include(requester.principal_names)
        if requester.identity.boundary is not None:
            return False
        return self.is_wildcard or self.names >= {requester.arn, requester.caller_arn}


class Statement(NamedTuple):
    """A policy statement. An `excludes_…` flag represents NotPrincipal, NotAction or NotResource.

    Attributes:
        number: The 1-based position of the statement in the document.
        actions: The actions that the listed patterns match.
    """

    number: int
    sid: str
    effect: Effect
    principals: Principals
    excludes_principals: bool
    actions: Container[str]
    excludes_actions: bool
    resources: tuple[Pattern, ...]
    excludes_resources: bool
    conditions: tuple[Condition, ...]

    @property
    def path(self) -> str:
        """The location of the statement in its document."""
        return f"Statement[{self.number - 1}]"

    @property
    def effective_actions(self) -> frozenset[str]:
        """The bucket and object actions that this statement applies to."""
        return frozenset(filter(self.applies_to, ACTIONS))

    def applies_to(self, action: str) -> bool:
        """Returns whether this statement applies to an action.

        An Allow statement with NotAction never applies to the actions of the admin API.
        """
        if self.excludes_actions and self.effect is Effect.ALLOW and is_admin_action(action):
            return False
        return (action in self.actions) != self.excludes_actions

    def covers(self, resource: str, context: ConditionContext, find: Lookup) -> bool:
        """Returns whether the resource and the conditions of this statement match a request.

        An element that depends on an unknown value matches in a Deny, but not in an Allow.

        Args:
            resource: ``bucket`` or ``bucket/key`` for a bucket policy, and otherwise an ARN.
            find: Looks up the values of policy variables.
        """
        try:
            for pattern in self.resources:
                if pattern.matches(resource, find):
                    if self.excludes_resources:
                        return False
                    break
            else:
                if not self.excludes_resources:
                    return False
        except UnknownValueError:
            if self.effect is Effect.ALLOW:
                return False
        for condition in self.conditions:
            try:
                if not condition.holds(context):
                    return False
            except UnknownValueError:
                if self.effect is Effect.ALLOW:
                    return False
        return True

    @property
    def is_public(self) -> bool:
        """Whether this statement grants public access."""
        if self.effect is Effect.DENY or not self.principals.is_wildcard:
            return False
        return not any(_restricts_to_fixed_value(condition) for condition in self.conditions)


class BucketPolicy:
    """A parsed policy.

    Attributes:
        needs_owner_account: Whether a condition or a variable may refer to the resource's account.
    """

    def __init__(
        self, statements: Sequence[Statement], *, needs_owner_account: bool = True
    ) -> None:
        self.needs_owner_account = needs_owner_account
        self.statements = tuple(statements)
        self.is_public = any(statement.is_public for statement in statements)
        self._by_action: dict[str, tuple[Statement, ...]] = {}

    def evaluate_for(
        self,
        requester: Requester,
        action: str,
        resource: str,
        context: ConditionContext,
        *,
        is_bound: bool = False,
    ) -> tuple[Statement | None, PrincipalMatch]:
        """Returns the deciding statement, and how specifically it matches the requester.

        A matching Deny statement takes precedence. Otherwise, the result is the Allow statement
        that matches the requester most specifically.

        The second value is `PrincipalMatch.NONE` unless the result is an Allow statement.

        Args:
            resource: ``bucket`` or ``bucket/key``.
            is_bound: Whether the policy is in its stored form (`rucket.policy.principal_tags`).
        """
        if (former := requester.under_lost_name) is not None and (
            denial := self._denial_of_lost_name(former, action, resource, context)
        ):
            return denial, PrincipalMatch.NONE
        find = lookup(context)
        allowing, best = None, PrincipalMatch.NONE
        for statement in self.statements_for(action):
            if statement.excludes_principals:
                reach = (
                    PrincipalMatch.NONE
                    if statement.principals.exempt(requester)
                    else PrincipalMatch.DIRECT
                )
            elif is_bound and statement.effect is Effect.ALLOW:
                reach = statement.principals.reach_by_id(requester)
            else:
                reach = statement.principals.reach(requester)
            if reach > best and statement.covers(resource, context, find):
                if statement.effect is Effect.DENY:
                    return statement, PrincipalMatch.NONE
                allowing, best = statement, reach
        return allowing, best

    def _denial_of_lost_name(
        self, former: Requester, action: str, resource: str, context: ConditionContext
    ) -> Statement | None:
        """A user keeps the grants to a name that it has lost, so it must keep the denials too."""
        values = {"aws:PrincipalArn": former.arn, "aws:username": former.name}
        context = ContextWithValues(context, values)
        for statement in self.statements_for(action):
            if (
                statement.effect is Effect.DENY
                and not statement.excludes_principals
                and statement.principals.reach(former)
                and statement.covers(resource, context, lookup(context))
            ):
                return statement
        return None

    def statements_for(self, action: str) -> tuple[Statement, ...]:
        """Returns the statements that apply to an action, with Deny statements first."""
        statements = self._by_action.get(action)
        if statements is None:
            applicable = [
                statement for statement in self.statements if statement.applies_to(action)
            ]
            applicable.sort(key=lambda statement: statement.effect is Effect.ALLOW)
            if len(self._by_action) >= ACTIONS_PER_CACHE_MAX:
                self._by_action.clear()
            statements = self._by_action[action] = tuple(applicable)
        return statements


@lru_cache(maxsize=_CACHED_POLICIES_MAX)
def read_policy(document: bytes) -> BucketPolicy:
    """Parses a bucket policy document.

    Raises:
        MalformedPolicy: The document is invalid. The message gives the reason.
    """
    items, has_variables = read_statements(document)
    return BucketPolicy(
        parse_statements(items, _statement, has_variables=has_variables),
        needs_owner_account=":resourceaccount" in str(items).lower(),
    )


def read_statements(document: bytes) -> tuple[list[dict[str, Any]], bool]:
    """Reads a policy of any type. Returns its raw statements and whether it supports variables.

    Raises:
        MalformedPolicy: The document is invalid.
    """
    try:
        policy = json.loads(document.decode("utf-8-sig"), object_pairs_hook=reject_duplicate_keys)
    except (ValueError, RecursionError) as error:
        message = f"Policies must be valid JSON and the first byte must be '{{' ({error})"
        raise MalformedPolicy(message) from error
    if not isinstance(policy, dict):
        raise MalformedPolicy("Policies must be valid JSON and the first byte must be '{'")
    version = policy.get("Version", _VERSIONS[1])
    if version not in _VERSIONS:
        raise MalformedPolicy("The policy must contain a valid version string") from InvalidField(
            "Version", f"the value must be {_VERSIONS[0]}, not {version!r}"
        )
    if unknown := policy.keys() - {"Version", "Id", "Statement"}:
        raise MalformedPolicy(f"Unknown field {min(unknown)}") from InvalidField(
            min(unknown), "this is not a valid key. The valid keys are Version, Id, Statement"
        )
    found = policy.get("Statement")
    found = [found] if isinstance(found, dict) else found
    if not isinstance(found, list) or not found:
        raise MalformedPolicy("Could not parse the policy: Statement is empty!") from InvalidField(
            "Statement", "the value must be a non-empty list of statements"
        )
    if not all(isinstance(item, dict) for item in found):
        raise MalformedPolicy(
            "Could not parse the policy: a Statement is not an object"
        ) from InvalidField("Statement", "each statement must be a mapping")
    sids = [item["Sid"] for item in found if item.get("Sid")]
    if not all(isinstance(sid, str) for sid in sids):
        raise MalformedPolicy("Invalid Sid")
    if len(set(sids)) < len(sids):
        raise MalformedPolicy("Statement IDs (SID) in a single policy must be unique.")
    return found, version == _VERSIONS[0]


def parse_statements(
    items: Sequence[dict[str, Any]], parse: Callable[..., Statement], *, has_variables: bool
) -> list[Statement]:
    """Parses each statement, and attributes an error to the statement that caused it."""
    statements = []
    for position, item in enumerate(items):
        with within(f"Statement[{position}]"):
            statements.append(parse(position + 1, item, has_variables=has_variables))
    return statements


def invalid_condition_key(statement: Statement, condition: Condition) -> InvalidField:
    """Describes a condition whose key is unknown."""
    return InvalidField(f"{statement.path}.Condition", _INVALID_KEY, condition.key)


def check_unicode(document: bytes) -> None:
    """Checks the statements of a new policy. Stored policies are exempt, so they stay in force.

    Raises:
        MalformedPolicy: A string contains an unpaired surrogate.
    """
    try:
        json.dumps(read_statements(document)[0], ensure_ascii=False).encode()
    except UnicodeEncodeError as error:
        code = ord(error.object[error.start])
        raise MalformedPolicy(
            f"The policy contains the unpaired surrogate \\u{code:04x}, which is not a valid "
            "character. Remove it."
        ) from error


def check_policy(document: bytes, bucket: str) -> BucketPolicy:
    """Parses a policy document and validates it for a specific bucket.

    Raises:
        MalformedPolicy: The document is invalid or refers to other buckets.
    """
    if len(document) > POLICY_SIZE_BYTES_MAX:  # The stored form may be larger.
        raise MalformedPolicy("Policies must be smaller than 20 KB.")
    policy = read_policy(document)
    check_unicode(document)
    advice = f"Use {BUCKET_ARN_PREFIX}{bucket} or {BUCKET_ARN_PREFIX}{bucket}/*"
    for position, item in enumerate(read_statements(document)[0]):
        if "*" in parse_string_list(element_or_negation(item, "Resource")[0], "Resource"):
            raise MalformedPolicy(
                "Policy has invalid resource: specify the ARN of the bucket or its objects "
                "instead of *"
            ) from InvalidField(
                f"Statement[{position}].Resource", f"a bucket policy cannot use '*'. {advice}", "*"
            )
    for statement in policy.statements:
        for position, pattern in enumerate(statement.resources):
            if not pattern.can_match_bucket(bucket):
                raise MalformedPolicy("Policy has invalid resource") from InvalidField(
                    f"{statement.path}.Resource[{position}]",
                    f"the resource does not refer to this bucket. {advice}",
                )
        for condition in statement.conditions:
            if not is_bucket_policy_key(condition.key):
                raise MalformedPolicy(
                    f"Policy has an invalid condition key: {condition.key}"
                ) from invalid_condition_key(statement, condition)
            if not may_be_provided(condition.key, statement.effective_actions):
                raise MalformedPolicy(
                    "Conditions do not apply to combination of actions and resources in "
                    f"statement: the key {condition.key} is not available for these actions"
                ) from InvalidField(
                    f"{statement.path}.Condition",
                    "this key is not available for the statement's actions",
                    condition.key,
                )
    return policy


def reject_duplicate_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Builds a JSON object, and raises ValueError if a key is repeated."""
    found = dict(pairs)
    if len(found) < len(pairs):
        raise ValueError("a JSON key appears twice")
    return found


def _statement(number: int, item: dict[str, Any], *, has_variables: bool) -> Statement:
    if unknown := item.keys() - _ELEMENTS:
        raise MalformedPolicy(f"Unknown field {min(unknown)}") from InvalidField(
            min(unknown),
            f"this is not a valid key. The valid keys are {', '.join(sorted(_ELEMENTS))}",
        )
    effect = effect_of(item)
    principals, excludes_principals = element_or_negation(item, "Principal")
    if excludes_principals and effect is Effect.ALLOW:
        raise MalformedPolicy(
            "NotPrincipal can be used only in a Deny statement."
        ) from InvalidField("NotPrincipal", "this field is allowed only with Effect: Deny")
    actions, excludes_actions = element_or_negation(item, "Action")
    resources, excludes_resources = element_or_negation(item, "Resource")
    return Statement(
        number,
        item.get("Sid") or "",
        effect,
        principals_of(principals),
        excludes_principals,
        frozenset[str]().union(*map(_actions, parse_string_list(actions, "Action"))),
        excludes_actions,
        tuple(
            _resource(text, has_variables=has_variables)
            for text in parse_string_list(resources, "Resource")
        ),
        excludes_resources,
        conditions_of(item, has_variables=has_variables),
    )


def effect_of(item: dict[str, Any]) -> Effect:
    """Parses the effect of a statement."""
    try:
        return Effect(item.get("Effect"))
    except ValueError:
        raise MalformedPolicy(f"Invalid effect: {item.get('Effect')}") from InvalidField(
            "Effect", f"the value must be Allow or Deny, not {item.get('Effect')!r}"
        )


def element_or_negation(item: dict[str, Any], name: str) -> tuple[Any, bool]:
    """Returns the value of a policy element, such as Action, or of its negation, such as NotAction.

    The second result is True if the statement uses the negation.
    """
    opposite = f"Not{name}"
    if (name in item) == (opposite in item):
        raise MalformedPolicy(
            f"Missing required field: each statement must contain exactly one of {name} and "
            f"{opposite}"
        ) from (
            InvalidField(opposite, f"this field cannot be combined with {name}")
            if name in item
            else InvalidField(name, "this field is missing")
        )
    return (item[opposite], True) if opposite in item else (item[name], False)


def parse_string_list(value: Any, name: str) -> list[str]:
    """Parses a value that may be a string or a list of strings."""
    texts = [value] if isinstance(value, str) else value
    if not isinstance(texts, list) or not texts or not all(isinstance(t, str) for t in texts):
        raise MalformedPolicy(
            f"{name} must be a string or a list of strings, and must not be empty"
        ) from InvalidField(name, "the value must be a string or a non-empty list of strings")
    return texts


def principals_of(value: Any) -> Principals:
    """Parses the Principal or NotPrincipal of a statement."""
    if value == "*":
        return Principals(is_wildcard=True, names=frozenset())
    if not isinstance(value, dict) or not value:
        raise MalformedPolicy("Invalid policy syntax: Principal") from InvalidField(
            "Principal", "the value must be '*' or a mapping"
        )
    names: set[str] = set()
    for kind, found in value.items():
        if kind not in _PRINCIPAL_KINDS:
            raise MalformedPolicy(f"Invalid principal in policy: {kind}") from InvalidField(
                f"Principal.{kind}",
                f"this is not a valid key. Use one of {', '.join(sorted(_PRINCIPAL_KINDS))}",
            )
        for name in parse_string_list(found, "Principal"):
            if not _is_principal(kind, name):
                raise MalformedPolicy(f"Invalid principal in policy: {name}") from InvalidField(
                    f"Principal.{kind}",
                    f"{name!r} is not a valid principal. An AWS principal is '*', a 12-digit "
                    "account ID or an ARN without wildcards.",
                    name,
                )
            names.add(matched_name(name) if kind == "AWS" else principal_name(kind, name))
    return Principals("*" in names, frozenset(names - {"*"}))


def _is_principal(kind: str, name: str) -> bool:
    """Returns whether a principal is valid.

    Wildcards are rejected, because a Deny statement with such a principal would match no user. The
    exception is a lone ``*`` as an AWS principal.
    """
    if kind != "AWS":
        return bool(name) and name != "*"
    return (
        name == "*"
        or _ACCOUNT.fullmatch(name) is not None
        or _PRINCIPAL_ARN.fullmatch(name) is not None
    )


@lru_cache(maxsize=_CACHED_ACTIONS_MAX)
def _actions(text: str) -> frozenset[str]:
    """Expands an action pattern into the matching actions."""
    pattern = Pattern(text, has_variables=False, ignores_case=True)
    found = frozenset(action for action in ACTIONS if pattern.matches(action))
    if not found:
        raise MalformedPolicy(f"Policy has invalid action: {text}") from InvalidField(
            "Action", f"{text!r} is not an S3 action. Use a value such as s3:GetObject", text
        )
    return found


def _resource(text: str, *, has_variables: bool) -> Pattern:
    if text == "*":
        return Pattern(text)
    if not text.startswith(BUCKET_ARN_PREFIX) or len(text) == len(BUCKET_ARN_PREFIX):
        raise MalformedPolicy(f"Policy has invalid resource: {text}") from InvalidField(
            "Resource",
            f"{text!r} does not refer to this bucket. Begin with {BUCKET_ARN_PREFIX}",
            text,
        )
    return Pattern(text[len(BUCKET_ARN_PREFIX) :], has_variables=has_variables)


def conditions_of(item: dict[str, Any], *, has_variables: bool) -> tuple[Condition, ...]:
    """Parses the conditions of a statement."""
    value = item.get("Condition", {})
    if not isinstance(value, dict):
        raise MalformedPolicy("Condition must be an object") from InvalidField(
            "Condition", "the value must be a mapping"
        )
    conditions = []
    for operator, keys in value.items():
        if not isinstance(keys, dict) or not keys:
            raise MalformedPolicy(
                f"Condition {operator} must be a non-empty object"
            ) from InvalidField(f"Condition.{operator}", "the value must be a non-empty mapping")
        for key, found in keys.items():
            values = found if isinstance(found, list) else [found]
            if not values or not all(isinstance(v, str | bool | int | float) for v in values):
                raise MalformedPolicy(
                    f"Invalid value for the condition key {key}"
                ) from InvalidField(
                    f"Condition.{operator}.{key}", "the value must be a scalar or a list of scalars"
                )
            wanted = [str(v).lower() if isinstance(v, bool) else str(v) for v in values]
            if ":" not in key:
                raise MalformedPolicy(
                    f"Policy has an invalid condition key: {key}"
                ) from InvalidField(f"Condition.{operator}.{key}", _INVALID_KEY)
            try:
                condition = parse_condition(operator, key, wanted, has_variables=has_variables)
            except ValueError as error:
                cause = InvalidField(key, str(error))
                if isinstance(error, UnknownOperatorError):
                    cause = InvalidField(
                        "", "this is not a valid condition operator, such as StringEquals"
                    )
                raise MalformedPolicy(str(error)) from cause.below(f"Condition.{operator}")
            conditions.append(condition)
    return tuple(conditions)


def _restricts_to_fixed_value(condition: Condition) -> bool:
    """Returns whether a condition requires a fixed, wildcard-free value for a key in
    `_FIXED_KEYS`.
    """
    if condition.is_negated or condition.holds_if_missing or condition.quantifier == FOR_ALL_VALUES:
        return False
    if condition.key.lower() not in _FIXED_KEYS:
        return False
    if condition.operator == "ipaddress":
        networks = [
            ipaddress.ip_network(wanted, strict=False) for wanted in condition.policy_values
        ]
        return all(
            network.prefixlen >= _FIXED_NETWORK_BITS[network.version] for network in networks
        )
    return condition.operator in TEXT_OPERATORS and not any(
        character in wanted for wanted in condition.policy_values for character in "*?$"
    )
