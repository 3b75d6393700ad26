"""The earlier states of a bucket and a requester, which apply while a grant is pending.

See `rucket.state.grants.ordering`.
"""

from __future__ import annotations

from itertools import zip_longest
from typing import TYPE_CHECKING

import msgspec

from rucket.model.buckets.configurations import POLICY
from rucket.model.buckets.declared_limits import DECLARED_LIMITS
from rucket.model.buckets.suspensions import FORMER_NAMES, SUSPENSION, suspension_of
from rucket.model.grant_order import EARLIER_ACCESS
from rucket.service.authorization.principal_keys import principal_values
from rucket.state.grants.ordering import EARLIER_ACCESS_CODEC

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo
    from rucket.policy.policy_conditions import ConditionContext
    from rucket.policy.requester import Requester


class EarlierPrincipal(msgspec.Struct):
    """A request context whose tags, ARN and other principal keys come from an earlier state."""

    known: ConditionContext
    current: Requester
    earlier: Requester

    def values(self, key: str) -> Sequence[str] | None:
        """See `ConditionContext`."""
        earlier = principal_values(self.earlier, key.lower())
        is_same = earlier == principal_values(self.current, key.lower())
        return self.known.values(key) if is_same else earlier


def may_have_policy(bucket: BucketInfo) -> bool:
    """Returns whether a bucket policy, or a Deny for a former name, could apply to the owner."""
    documents = bucket.configurations
    return bool(documents) and (POLICY in documents or has_other_states(bucket))


def has_other_states(bucket: BucketInfo) -> bool:
    """Returns whether a request must pass more than a bucket's current settings and name."""
    documents = bucket.configurations
    return (
        EARLIER_ACCESS in documents
        or SUSPENSION in documents
        or FORMER_NAMES in documents
        or DECLARED_LIMITS in documents
    )


def states_of_incarnations(bucket: BucketInfo) -> list[BucketInfo]:
    """Returns a bucket with its own settings, and then with those of each bucket merged into it."""
    states = []
    for other in ({}, *suspension_of(bucket).states):
        merged = {**bucket.configurations, **other, SUSPENSION: None}
        documents = {name: value for name, value in merged.items() if value is not None}
        states.append(msgspec.structs.replace(bucket, configurations=documents))
    return states


def states_of_bucket(bucket: BucketInfo, since_hlc: int = 0) -> list[BucketInfo]:
    """Returns a bucket with its current settings, followed by each earlier state.

    Args:
        since_hlc: Leaves out the states that ended before this timestamp. They never applied
            together with a state of the requester that began then.
    """
    stored = bucket.configurations.get(EARLIER_ACCESS)
    if stored is None:
        return [bucket]
    access, states = EARLIER_ACCESS_CODEC.decode(stored), []
    ends = zip_longest(access.states, access.end_hlcs)
    for earlier in ({}, *(each for each, end in ends if end is None or end >= since_hlc)):
        merged = {**bucket.configurations, **earlier, EARLIER_ACCESS: None}
        documents = {name: value for name, value in merged.items() if value is not None}
        states.append(msgspec.structs.replace(bucket, configurations=documents))
    return states
