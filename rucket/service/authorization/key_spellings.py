"""Finds the other spellings under which a policy restricts a key.

In a bucket that strips leading slashes, ``/private/a`` and ``private/a`` are the same name. Rules
and stored keys that predate the setting may use either spelling. A restriction therefore applies to
both spellings, while a grant applies only to the stored key.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Generic, NamedTuple, Protocol, Self, TypeVar

from rucket.model.buckets.compatibility import compatibility_of, strip_slashes
from rucket.model.buckets.configurations import POLICY
from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.policy.bucket_policy import Effect, read_policy
from rucket.policy.identity_policy import read_identity_policy
from rucket.policy.policy_conditions import lookup

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from rucket.model.records import BucketInfo
    from rucket.policy.bucket_policy import Statement
    from rucket.policy.policy_conditions import ConditionContext
    from rucket.policy.requester import Requester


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


_AccessT = TypeVar("_AccessT", bound=_Request)


class Spelling(NamedTuple, Generic[_AccessT]):
    """A request with another spelling of its key or prefix.

    Attributes:
        needs_allow: Whether a NotResource element excludes this spelling from a grant. Otherwise,
            only an explicit Deny counts.
    """

    access: _AccessT
    needs_allow: bool


def restricted_spellings(access: _AccessT, bucket: BucketInfo) -> list[Spelling[_AccessT]]:
    """Returns the other spellings of a request that some statement restricts."""
    requester, identity = access.requester, access.requester.identity
    named = [policy for layer in requester.limits for policy in layer]
    if identity is not None:
        named += filter(None, (*identity.policies, identity.boundary))
    policies = [(BUCKET_ARN_PREFIX, read_identity_policy(each.document)) for each in named]
    if POLICY in bucket.configurations:
        policies.append(("", read_policy(bucket.configurations[POLICY])))
    found: list[Spelling[_AccessT]] = []
    for arn_prefix, policy in policies:
        for statement in policy.statements_for(access.action):
            is_deny = statement.effect is Effect.DENY
            if access.key is None and is_deny:
                found += _denied_prefixes(access, statement)
            elif access.key and is_deny != statement.excludes_resources:
                keys = _matching_keys(access, statement, f"{arn_prefix}{bucket.name}/")
                found += (Spelling(access.with_key(key), not is_deny) for key in keys)
    return found if found and compatibility_of(bucket).strip_leading_slashes else []


def _matching_keys(access: _Request, statement: Statement, base: str) -> Iterator[str]:
    key = access.key or ""
    for pattern in statement.resources:
        if key.startswith("/"):
            others = [strip_slashes(key)]
        elif pattern.contains("//"):  # Otherwise, `bucket/*/*` would match every key.
            written = pattern.prefix.removeprefix(base)
            others = [f"/{key}"]
            if written.startswith("/") and key.startswith(stripped := strip_slashes(written)):
                others.append(written + key.removeprefix(stripped))
        else:
            continue
        find = lookup(access.known)
        yield from (each for each in others if each and pattern.matches(base + each, find))


def _denied_prefixes(access: _AccessT, statement: Statement) -> Iterator[Spelling[_AccessT]]:
    for condition in statement.conditions:
        if condition.key.lower() != "s3:prefix" or condition.is_negated:
            continue
        for prefix in filter(None, access.known.values("s3:prefix") or ()):
            has_slash = prefix.startswith("/")
            if has_slash or any(value.startswith("/") for value in condition.policy_values):
                spelling = strip_slashes(prefix) if has_slash else f"/{prefix}"
                other = access.with_values({"s3:prefix": spelling})
                if condition.holds(other.known):
                    yield Spelling(other, needs_allow=False)
