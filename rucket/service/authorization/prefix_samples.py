"""Chooses the objects that show whether a requester has a permission on a whole prefix.

One sample has a key that only a wildcard can match, so an Allow statement for that sample covers
the prefix. Each pattern that could exclude a part of the prefix adds a sample from that part.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.buckets.compatibility import compatibility_of, strip_slashes
from rucket.model.buckets.configurations import POLICY
from rucket.model.buckets.declared_limits import states_with_declared
from rucket.model.buckets.suspensions import former_names
from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.policy.bucket_policy import Effect, read_policy
from rucket.policy.condition_keys import EXISTING_TAG
from rucket.policy.identity_policy import read_identity_policy
from rucket.policy.policy_conditions import lookup
from rucket.service.authorization.earlier_states import states_of_bucket, states_of_incarnations

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.records import BucketInfo
    from rucket.policy.bucket_policy import Statement
    from rucket.policy.requester import NamedPolicy
    from rucket.service.authorization.decision import Access

_FILLER: Final = "\udfff"
"""A character that no key contains. A valid policy can match it only with a wildcard."""


def prefix_samples(
    access: Access, bucket_arn: str, bucket: BucketInfo | None, prefix: str
) -> Iterator[Access]:
    """Yields `access` for sample objects whose keys start with `prefix`.

    The keys are not valid text, so they must not be logged or sent to the client.

    Args:
        bucket: None for a bucket on another server.
    """
    # Two lengths rule out patterns that consist of question marks.
    general = [prefix or _FILLER, prefix + _FILLER * 1025]
    for key in general:
        yield msgspec.structs.replace(access, key=key, trail=None)
    find, spellings = lookup(access.known), [prefix]
    if prefix and bucket is not None and compatibility_of(bucket).strip_leading_slashes:
        # A restriction also applies to the other spelling of a key (`key_spellings`).
        spellings.append(strip_slashes(prefix) if prefix.startswith("/") else f"/{prefix}")
    for base, statement in relevant_statements(access, bucket_arn, bucket):
        tags = {
            condition.key: condition.policy_values[0]
            for condition in statement.conditions
            if condition.key.lower().startswith(EXISTING_TAG)
        }
        keys = [*general] if tags else []
        if (statement.effect is Effect.DENY) != statement.excludes_resources:
            for start in spellings:
                found = (each.example(base + start, _FILLER, find) for each in statement.resources)
                keys += [prefix + each.removeprefix(base + start) for each in filter(None, found)]
        for key in keys:
            sample = msgspec.structs.replace(access, key=key, trail=None)
            yield sample
            if tags:
                yield sample.with_values(tags)


def relevant_statements(
    access: Access, bucket_arn: str, bucket: BucketInfo | None
) -> Iterator[tuple[str, Statement]]:
    """Yields each relevant statement, with the text that precedes the key in its resources."""
    policies: list[NamedPolicy] = []
    for requester in (access.requester, *access.requester.earlier):
        policies += (policy for layer in requester.limits for policy in layer)
        if (identity := requester.identity) is not None:
            policies += filter(None, (*identity.policies, identity.boundary))
    former = [] if bucket is None else former_names(bucket)
    arns = [bucket_arn, *(BUCKET_ARN_PREFIX + name for name in former)]
    for policy in policies:
        for statement in read_identity_policy(policy.document).statements:
            yield from ((f"{arn}/", statement) for arn in arns)
    earlier = () if bucket is None else states_of_bucket(bucket)
    merged = (each for it in earlier for each in states_of_incarnations(it))
    for state in (each for it in merged for each in states_with_declared(it)):
        if POLICY in state.configurations:
            for statement in read_policy(state.configurations[POLICY]).statements:
                yield from ((f"{name}/", statement) for name in (state.name, *former))
