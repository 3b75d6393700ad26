"""Finds the other spellings under which a policy restricts a key.

In a bucket that strips leading slashes, ``/private/a`` and ``private/a`` are the same name. Rules
and stored keys that predate the setting may use either spelling. A restriction therefore applies to
both spellings, while a grant applies only to the stored key.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol, Self

from rucket.model.buckets.compatibility import compatibility_of, strip_slashes
from rucket.model.buckets.configurations import POLICY
from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.policy.bucket_policy import Effect, read_policy
from rucket.policy.identity_policy import read_identity_policy
from rucket.policy.policy_conditions import lookup
from rucket.policy.wildcards import Pattern

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from rucket.model.records import BucketInfo
    from rucket.policy.bucket_policy import Statement
    from rucket.policy.policy_conditions import ConditionContext
    from rucket.policy.requester import Requester
    from rucket.policy.wildcards import Lookup

_NOT_A_SLASH: Final = re.compile("[^/]")


class _Request(Protocol):
    """The parts of `rucket.service.authorization.decision.Access` that this module uses."""

    @property
    def requester(self) -> Requester: ...
    @property
    def action(self) -> str: ...
    @property
    def key(self) -> str | None: ...
    @property
    def known(self) -> ConditionContext: ...
    def with_key(self, key: str) -> Self: ...
    def with_values(self, values: Mapping[str, str]) -> Self: ...


class Spelling[AccessT: _Request](NamedTuple):
    """A request with another spelling of its key or prefix.

    Attributes:
        needs_allow: Whether a NotResource element excludes this spelling from a grant. Otherwise,
            only an explicit Deny counts.
    """

    access: AccessT
    needs_allow: bool


def restricted_spellings[AccessT: _Request](
    access: AccessT, bucket: BucketInfo
) -> list[Spelling[AccessT]]:
    """Returns the other spellings of a request that some statement restricts."""
    if not compatibility_of(bucket).strip_leading_slashes:
        return []
    requester, identity = access.requester, access.requester.identity
    named = [policy for layer in requester.limits for policy in layer]
    if identity is not None:
        named += filter(None, (*identity.policies, identity.boundary))
    policies = [(BUCKET_ARN_PREFIX, read_identity_policy(each.document)) for each in named]
    if POLICY in bucket.configurations:
        policies.append(("", read_policy(bucket.configurations[POLICY])))
    found: list[Spelling[AccessT]] = []
    for arn_prefix, policy in policies:
        for statement in policy.statements_for(access.action):
            is_deny = statement.effect is Effect.DENY
            if access.key is None and is_deny:
                found += _denied_prefixes(access, statement)
            elif access.key and is_deny != statement.excludes_resources:
                keys = _matching_keys(access, statement, f"{arn_prefix}{bucket.name}/")
                found += (Spelling(access.with_key(key), not is_deny) for key in keys)
    return found


def _matching_keys(access: _Request, statement: Statement, base: str) -> Iterator[str]:
    key = access.key or ""
    find = lookup(access.known)
    for pattern in statement.resources:
        if key.startswith("/"):
            others = [strip_slashes(key)]
        elif pattern.contains("//"):
            written = pattern.prefix.removeprefix(base)
            others = [f"/{key}"]
            if written.startswith("/") and key.startswith(stripped := strip_slashes(written)):
                others.append(written + key.removeprefix(stripped))
        elif pattern.is_prefix or pattern.matches(base + _depth_of(f"/{key}"), find):
            continue
        else:
            others = [f"/{key}"]  # A wildcard may stand for the slash, or precede it.
        yield from (each for each in others if each and pattern.matches(base + each, find))


def _depth_of(key: str) -> str:
    """Returns a key with nothing but its slashes and its length.

    A pattern that matches the result, such as ``bucket/*/*``, only limits the depth of keys. It is
    not applied to the spelling with a slash, which would make every key one level deeper.
    """
    return _NOT_A_SLASH.sub("\0", key)


def _matches_with_slash(value: str, prefix: str, find: Lookup) -> bool:
    if not value.startswith(("*", "?")):
        return value.startswith("/")
    pattern = Pattern(value)
    return pattern.matches(f"/{prefix}", find) and not pattern.matches(
        _depth_of(f"/{prefix}"), find
    )


def _denied_prefixes[AccessT: _Request](
    access: AccessT, statement: Statement
) -> Iterator[Spelling[AccessT]]:
    for condition in statement.conditions:
        if condition.key.lower() != "s3:prefix" or condition.is_negated:
            continue
        for prefix in filter(None, access.known.values("s3:prefix") or ()):
            has_slash = prefix.startswith("/")
            values, find = condition.policy_values, lookup(access.known)
            if has_slash or any(_matches_with_slash(value, prefix, find) for value in values):
                spelling = strip_slashes(prefix) if has_slash else f"/{prefix}"
                other = access.with_values({"s3:prefix": spelling})
                if condition.holds(other.known):
                    yield Spelling(other, needs_allow=False)
