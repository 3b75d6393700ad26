"""Computes how much a cluster can store, and what a change of its nodes re-encodes. No I/O."""

from __future__ import annotations

import math
from collections import Counter
from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.cluster.erasure import Profile
from rucket.cluster.placement import GROUP_COUNT, shape

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.cluster.placement import ClusterMap

_SAMPLED_GROUPS: Final = range(0, GROUP_COUNT, 4)


class UsableSpace(NamedTuple):
    """The size of the large objects that fit before the first node is full, and that node."""

    size_bytes: int
    node: str


def usable_space(
    cluster_map: ClusterMap,
    preferred: Profile | None,
    space_bytes: Mapping[str, int | Sequence[int]],
) -> UsableSpace | None:
    """Returns what fits into the given space of each node, or None if some space is unknown.

    The first call for a placement can take a second.

    Args:
        space_bytes: The space of each node, either in total or for each of its disks.
    """
    if not cluster_map.nodes or any(node.name not in space_bytes for node in cluster_map.nodes):
        return None
    shares = stored_shares(cluster_map, preferred)
    profile = preferred and cluster_map.profile_for(preferred)
    data_count = profile.data_count if profile else 1
    return min(
        UsableSpace(int(_fillable_bytes(space_bytes[name], share * data_count) / share), name)
        for name, share in shares.items()
    )


def _fillable_bytes(space_bytes: int | Sequence[int], file_count: float) -> float:
    """Returns how much a node can store if it puts `file_count` files of a blob on separate disks.

    A large disk is then of use only as long as enough other disks have space.
    """
    if isinstance(space_bytes, int):
        return space_bytes
    ordered = sorted(space_bytes, reverse=True)
    file_count = min(round(file_count, 6), len(ordered))
    limits = (
        sum(ordered[large_count:]) * (file_count / (file_count - large_count))
        for large_count in range(math.ceil(file_count))
    )
    return min(limits, default=0)


@lru_cache(maxsize=4)
def stored_shares(cluster_map: ClusterMap, preferred: Profile | None) -> dict[str, float]:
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
    if current is None and wanted.parity_count == 1:
        return True  # Only a machine that promises a single failure has this profile.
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
    if needs_reencoding(current, slot_count, after, preferred):
        return str(current or "replicas"), str(wanted or "replicas")
    return None


def needs_reencoding(
    current: Profile | None, slot_count: int, cluster_map: ClusterMap, preferred: Profile | None
) -> bool:
    """Returns whether a placement rewrites a large blob with the given profile and slot count."""
    is_allowed = slot_count == 1 or cluster_map.policy.is_per_disk
    if current is not None and not (is_allowed and cluster_map.can_place(current, slot_count)):
        return True
    wanted = preferred and cluster_map.profile_for(preferred)
    return wanted is not None and is_wider(wanted, current, cluster_map.policy.replica_count)
