"""Computes how many more nodes and disks a cluster can lose. No I/O.

A failure is tolerated if every object stays readable and the metadata keeps its quorum. The result
is a lower bound. It assumes that the worst nodes or disks fail next, that the gaps of all nodes
affect the same blob, and that a node holds nothing until it has counted its blobs.

Repair checks a blob ten seconds after it was written. Until then, the blob has only the redundancy
that `cluster.level` requires.
"""

from __future__ import annotations

from collections import Counter
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from rucket.cluster.placement import GROUP_COUNT, shape, tolerated_count
from rucket.model.identifiers.slot_ids import StripeLayout

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence

    from rucket.cluster.erasure import Profile
    from rucket.cluster.placement import ClusterMap


class NodeCondition(NamedTuple):
    """The state of a node that is up.

    Attributes:
        replica_gap, fragment_gap: The most files of a single replicated or erasure-coded blob that
            the node may lack.
        shares_metadata_disk: Whether a data disk also stores the data directory. The loss of that
            disk stops the whole node.
    """

    replica_gap: int = 0
    fragment_gap: int = 0
    shares_metadata_disk: bool = False


class Margin(msgspec.Struct, frozen=True):
    """How many more nodes, or alternatively how many more data disks, can be lost."""

    nodes: int
    disks: int


class Tolerance(msgspec.Struct, frozen=True):
    """The further failures that a cluster survives.

    Attributes:
        nodes, disks: The lowest of all figures. A disk with only a data directory counts as a node.
        replicated, erasure_coded: The figures for each kind of object. The latter is None if the
            cluster uses no erasure coding.
        metadata_nodes: How many more nodes the quorum can lose.
        unverified_nodes: The nodes that are still counting or repairing their blobs. The true
            figures may be higher if there are any.
        is_one_machine: Whether all nodes belong to one machine, so that only disks are of interest.
    """

    nodes: int
    disks: int
    replicated: Margin
    erasure_coded: Margin | None
    metadata_nodes: int
    unverified_nodes: tuple[str, ...] = ()
    is_one_machine: bool = False


def new_layouts(cluster_map: ClusterMap, preferred: Profile | None) -> list[StripeLayout]:
    """Returns the layout of new large objects. The list is empty if they are replicated."""
    profile = preferred and cluster_map.profile_for(preferred)
    return [StripeLayout(*profile, cluster_map.slot_count_for(profile))] if profile else []


def tolerance(
    cluster_map: ClusterMap,
    layouts: Collection[StripeLayout],
    conditions: Mapping[str, NodeCondition],
    voters: Mapping[str, bool],
) -> Tolerance:
    """Returns the further failures that the cluster survives.

    The first call for a placement can take a second.

    Args:
        layouts: The layouts of all erasure-coded blobs.
        conditions: The state of each node. A node without an entry is down.
        voters: Whether each member of the metadata quorum can vote now.
    """
    replica_count = cluster_map.policy.replica_count
    replicas = _worst_holders(cluster_map, conditions, replica_count, is_coded=False)
    replicated = _margin([replicas], conditions, 1)
    coded = [_coded_margin(cluster_map, each, conditions) for each in layouts]
    voting = [name for name, can_vote in voters.items() if can_vote and name in conditions]
    metadata_nodes = max(0, len(voting) - len(voters) // 2 - 1)
    lowest = _lowest([replicated, *coded])
    disk_count = lowest.disks
    if sum(conditions[name].shares_metadata_disk for name in voting) > metadata_nodes:
        disk_count = min(disk_count, metadata_nodes)
    return Tolerance(
        min(lowest.nodes, metadata_nodes),
        disk_count if len(voting) > len(voters) // 2 else 0,
        replicated,
        _lowest(coded) if coded else None,
        metadata_nodes,
    )


def _lowest(margins: Sequence[Margin]) -> Margin:
    return Margin(min(each.nodes for each in margins), min(each.disks for each in margins))


def _coded_margin(
    cluster_map: ClusterMap, layout: StripeLayout, conditions: Mapping[str, NodeCondition]
) -> Margin:
    count = layout.data_count + layout.parity_count
    if layout.slot_count == 1:
        spreads = [_worst_holders(cluster_map, conditions, count, is_coded=True)]
    else:
        spreads = [
            {
                name: max(0, share - conditions[name].fragment_gap)
                for name, share in shares
                if name in conditions
            }
            for shares in _distinct_shares(cluster_map, count, layout.slot_count)
        ]
    return _margin(spreads, conditions, layout.data_count)


def _worst_holders(
    cluster_map: ClusterMap, conditions: Mapping[str, NodeCondition], count: int, *, is_coded: bool
) -> dict[str, int]:
    """Returns the remaining files of a blob with one file on each of the `count` weakest nodes."""
    intact = [
        node.name
        for node in cluster_map.nodes
        if (found := conditions.get(node.name)) is not None
        and not (found.fragment_gap if is_coded else found.replica_gap)
    ]
    unused_count = max(0, len(cluster_map.nodes) - count)
    return dict.fromkeys(intact[unused_count:], 1)


@lru_cache(maxsize=16)
def _distinct_shares(
    cluster_map: ClusterMap, count: int, slot_count: int
) -> Collection[Collection[tuple[str, int]]]:
    """Returns each way in which placement divides a blob's fragments among the nodes."""
    uses_all_slots = count >= cluster_map.total_slot_count(slot_count)
    return {
        frozenset(Counter(cluster_map.fragment_holders_in(group, shape(count, slot_count))).items())
        for group in range(1 if uses_all_slots else GROUP_COUNT)
    }


def _margin(
    spreads: Iterable[Mapping[str, int]],
    conditions: Mapping[str, NodeCondition],
    required_count: int,
) -> Margin:
    """Returns the lowest margin of some blobs, given the number of their files on each node."""
    margins = []
    for shares in spreads:
        by_disk: list[int] = []
        for name, share in shares.items():
            by_disk += [share] if conditions[name].shares_metadata_disk else [1] * share
        counts = (tolerated_count(each, required_count) for each in (shares.values(), by_disk))
        margins.append(Margin(*(max(0, count) for count in counts)))
    return _lowest(margins)
