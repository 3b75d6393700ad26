"""Applies `rucket.cluster.rewrite_plan` to the re-encoding of a running store.

A cluster knows the space of each node, and keeps its background work away from nearly full nodes. A
machine knows the space of each disk. It is usually converted or given new disks when it is nearly
full, so its rewrites may use the reserve for a moment.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from rucket.cluster.capacity import stored_shares
from rucket.cluster.fullness import peer_budgets
from rucket.cluster.rewrite_plan import describe_shortage, plan_rewrite, spread_by_use
from rucket.ports.blobs import RESERVE_DEVICE
from rucket.ports.machine import DiskStatus
from rucket.store.space_budget import Purpose, SpaceBudget, replica_space_bytes

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.cluster.erasure import Profile
    from rucket.cluster.members import Members
    from rucket.model.identifiers.slot_ids import StripeLayout
    from rucket.ports.machine import Machine
    from rucket.ports.replicas import DiskUsage

_WINDOW_SHARE: Final = 1 / 2
"""The copies whose originals have not been collected may take this share of the free space."""


class ClusterRewrites:
    """Implements the `RewriteSpace` protocol of `rucket.jobs.redundancy.reencoding`.

    Args:
        local_usage: returns the used and total space of this node. This call blocks.
    """

    def __init__(
        self, members: Members, preferred: Profile | None, local_usage: Callable[[], DiskUsage]
    ) -> None:
        self._members = members
        self._preferred = preferred
        self._local_usage = local_usage

    def shortage(self, sizes: Mapping[StripeLayout | None, float], step_bytes: int) -> str:  # noqa: ARG002
        """See `RewriteSpace.shortage`. Writes avoid full nodes, so a minority may lack space."""
        members = self._members
        names = [members.local_name, *(each.name for each in members.peers)]
        budgets = [SpaceBudget.of_usage(*self._local_usage()), *peer_budgets(members)]
        shares = stored_shares(members.map, self._preferred)
        nodes = {
            name: budget
            for name, budget in zip(names, budgets, strict=False)
            if budget is not None and name in shares
        }
        released = spread_by_use(_stored_bytes(sizes, members), nodes)
        added = {name: share * sum(sizes.values()) for name, share in shares.items()}
        # A node that is out may return, so its absence does not justify filling the other nodes.
        purpose = Purpose.REPAIR if members.map == members.full_map else Purpose.BACKGROUND
        plans = plan_rewrite(nodes, released, added, purpose=purpose)
        short_count = sum(bool(each.missing_bytes) for each in plans.values())
        return describe_shortage(plans) if 2 * short_count >= len(plans) else ""

    def window_bytes(self) -> float:
        """See `RewriteSpace.window_bytes`."""
        return math.inf

    def fits(self, size_bytes: int) -> bool:  # noqa: ARG002
        """See `RewriteSpace.fits`. `WideningPolicy.has_capacity` decides for a cluster."""
        return True

    def device_for(self, size_bytes: int) -> int | None:  # noqa: ARG002
        """See `RewriteSpace.device_for`."""
        return None


class MachineRewrites:
    """Implements the `RewriteSpace` protocol for the nodes of one machine.

    Args:
        cluster: Takes over once nodes on other machines have joined.
    """

    def __init__(
        self,
        members: Members,
        preferred: Profile | None,
        machine: Machine,
        cluster: ClusterRewrites,
    ) -> None:
        self._members = members
        self._preferred = preferred
        self._machine = machine
        self._cluster = cluster

    def has_all_disks(self) -> bool:
        """Returns whether every disk works, and the placement uses all of them."""
        disks, cluster_map = self._machine.view().members, self._members.map
        own = {each.node for each in disks}
        # Directories that share a disk count once, so the nodes may never report that many disks.
        separate_count = sum(each.state is not DiskStatus.SHARED for each in disks)
        is_placed = (
            own <= {node.name for node in cluster_map.nodes}
            and sum(node.disk_count for node in cluster_map.nodes) >= separate_count
            and cluster_map.policy.is_nested
        )
        return (is_placed or not self.is_alone()) and all(each.state.is_working for each in disks)

    def awaits_disks(self) -> bool:
        """Returns whether the placement is narrower than the machine, which is only temporary."""
        return self.is_alone() and not self.has_all_disks()

    def is_alone(self) -> bool:
        """Returns whether the cluster has no node on another machine."""
        own = {each.node for each in self._machine.view().members}
        return all(peer.name in own for peer in self._members.peers)

    def _budgets(self) -> dict[str, SpaceBudget]:
        return {
            each.path: SpaceBudget(each.free_bytes, each.free_bytes + each.used_bytes)
            for each in self._machine.view().members
            if each.state.is_working
        }

    def _data_count(self) -> int:
        profile = self._preferred and self._members.map.profile_for(self._preferred)
        return profile.data_count if profile else 1

    def shortage(self, sizes: Mapping[StripeLayout | None, float], step_bytes: int) -> str:
        """See `RewriteSpace.shortage`."""
        if not self.is_alone():
            return self._cluster.shortage(sizes, step_bytes)
        members, view, disks = self._members, self._machine.view(), self._budgets()
        stored_bytes = _stored_bytes(sizes, members, 1 if view.is_converting else None)
        shares = stored_shares(members.map, self._preferred)
        counts = {node.name: node.disk_count for node in members.map.nodes}
        added = {
            each.path: sum(sizes.values()) * shares.get(each.node, 0) / counts.get(each.node, 1)
            for each in view.members
        }
        step_bytes //= self._data_count()
        return describe_shortage(
            plan_rewrite(disks, spread_by_use(stored_bytes, disks), added, step_bytes)
        )

    def _room_bytes(self) -> float:
        """Returns the size of the objects whose fragments fit on the fullest disk."""
        free_bytes = (each.available_bytes(Purpose.METADATA) for each in self._budgets().values())
        return self._data_count() * min(free_bytes, default=0) if self.is_alone() else math.inf

    def window_bytes(self) -> float:
        """See `RewriteSpace.window_bytes`."""
        return self._room_bytes() * _WINDOW_SHARE

    def fits(self, size_bytes: int) -> bool:
        """See `RewriteSpace.fits`."""
        return size_bytes < self._room_bytes()

    def device_for(self, size_bytes: int) -> int | None:
        """See `RewriteSpace.device_for`."""
        is_ample = all(
            each.allows(Purpose.BACKGROUND, size_bytes)
            and replica_space_bytes(each.free_bytes, each.capacity_bytes) > size_bytes
            for each in self._budgets().values()
        )
        return None if is_ample or not self.is_alone() else RESERVE_DEVICE


def _stored_bytes(
    sizes: Mapping[StripeLayout | None, float], members: Members, replica_count: int | None = None
) -> float:
    """Returns the space that the blobs take on the nodes that are in placement."""
    cluster_map, total_bytes = members.map, 0.0
    for layout, size_bytes in sizes.items():
        if layout is None:
            total_bytes += size_bytes * (replica_count or cluster_map.policy.replica_count)
        else:
            slot_count = cluster_map.total_slot_count(layout.slot_count)
            count = min(layout.data_count + layout.parity_count, slot_count)
            total_bytes += size_bytes * count / layout.data_count
    return total_bytes
