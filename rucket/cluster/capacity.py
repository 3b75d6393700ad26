"""Computes how much a cluster can store, and what a change of its nodes re-encodes. No I/O."""

from __future__ import annotations

from collections import Counter
from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.cluster.erasure import Profile
from rucket.cluster.placement import GROUP_COUNT, shape

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.cluster.placement import ClusterMap

_SAMPLED_GROUPS: Final = range(0, GROUP_COUNT, 4)


class UsableSpace(NamedTuple):
    """The size of the large objects that fit before the first node is full, and that node."""

    size_bytes: int
    node: str


def usable_space(
    cluster_map: ClusterMap, preferred: Profile | None, space_bytes: Mapping[str, int]
) -> UsableSpace | None:
    """Returns what fits into the given space of each node, or None if some space is unknown.

    The first call for a placement can take a second.
    """
    if not cluster_map.nodes or any(node.name not in space_bytes for node in cluster_map.nodes):
        return None
    shares = _stored_shares(cluster_map, preferred)
    return min(UsableSpace(int(space_bytes[name] / share), name) for name, share in shares.items())


@lru_cache(maxsize=4)
def _stored_shares(cluster_map: ClusterMap, preferred: Profile | None) -> dict[str, float]:
    """Returns the bytes that each node stores for each byte of large objects."""
    profile = preferred and cluster_map.profile_for(preferred)
    data_count = profile.data_count if profile else 1
    holder_count = profile.fragment_count if profile else cluster_map.policy.replica_count
    slot_count = cluster_map.slot_count_for(profile) if profile else 1
    if slot_count == 1 and holder_count >= len(cluster_map.nodes):  # The weights have no effect.
        return {node.name: 1 / data_count for node in cluster_map.nodes}
    counts: Counter[str] = Counter()
    for group in _SAMPLED_GROUPS:
        counts.update(
            cluster_map.fragment_holders_in(group, shape(holder_count, slot_count))
            if profile
            else cluster_map.holders_in(group)
        )
    del counts[""]
    return {name: count / len(_SAMPLED_GROUPS) / data_count for name, count in counts.items()}


def is_wider(wanted: Profile, current: Profile | None, replica_count: int) -> bool:
    """Returns whether a blob would use less space or tolerate more failures with `wanted`.

    Args:
        current: The blob's profile, or None if the blob is replicated.
    """
    current = current or Profile(1, replica_count - 1)
    return wanted > current and wanted.parity_count >= current.parity_count


def reencoding(
    before: ClusterMap, after: ClusterMap, preferred: Profile | None
) -> tuple[str, str] | None:
    """Returns the old and the new layout of large objects if a change would rewrite all of them."""
    if preferred is None:
        return None
    current, wanted = before.profile_for(preferred), after.profile_for(preferred)
    slot_count = before.slot_count_for(current) if current else 1
    is_allowed = slot_count == 1 or after.policy.is_per_disk
    is_too_wide = current is not None and not (is_allowed and after.can_place(current, slot_count))
    if is_too_wide or (wanted and is_wider(wanted, current, after.policy.replica_count)):
        return str(current or "replicas"), str(wanted or "replicas")
    return None
