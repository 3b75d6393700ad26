"""Decides which erasure-coded blobs no longer fit the cluster topology and must be re-encoded.

A blob does not fit if it has more fragments than there are slots, or too many fragments in one
failure domain. It then tolerates fewer failures than it should. A blob with several slots also does
not fit once the cluster has returned to one fragment per node, unless rebalancing is paused.

Re-encoding moves all of a blob's data, and a node that is marked out may still return with its
fragments. While a node is out, a blob is therefore re-encoded only if it can no longer tolerate the
loss of `TOLERATED_LOSSES` nodes, or the loss of a failure domain.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from rucket.cluster.blobs.census import full_spare_count, required_count, take_census
from rucket.cluster.erasure import Profile
from rucket.cluster.members import holders_of, slots_of
from rucket.cluster.placement import tolerated_count
from rucket.cluster.slots import node_of
from rucket.model.identifiers.slot_ids import slot_count_of
from rucket.store.blobs.blob_ids import BlobKind, coding_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.cluster.blobs.census import Census
    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.ports.replicas import ReplicaStore

TOLERATED_LOSSES: Final = 2
"""The minimum number of node failures that an erasure-coded blob should tolerate."""


class StripeLayoutCheck:
    """Checks whether blobs still fit the cluster. Implements
    `rucket.jobs.redundancy.reencoding.LayoutCheck`.

    Args:
        local: The local blob store.
        awaits_nodes: Returns whether missing nodes and disks are expected back, as they are on one
            machine. No blob is then re-encoded for the remaining disks.
    """

    def __init__(
        self,
        local: ReplicaStore,
        members: Members,
        awaits_nodes: Callable[[], bool] = lambda: False,
    ) -> None:
        self._awaits_nodes = awaits_nodes
        self._local = local
        self._members = members

    @property
    def prefix(self) -> bytes:
        """See `LayoutCheck.prefix`."""
        return bytes([BlobKind.CODED])

    @property
    def nodes(self) -> object:
        """See `LayoutCheck.nodes`."""
        members = self._members
        return members.map, members.full_map, members.is_rebalancing_enabled

    def is_too_wide(self, blob_id: bytes) -> bool:
        """See `LayoutCheck.is_too_wide`."""
        members = self._members
        is_converting = members.is_rebalancing_enabled and not members.map.policy.is_per_disk
        return (is_converting and slot_count_of(blob_id) > 1) or self.is_at_risk(blob_id)

    def is_at_risk(self, blob_id: bytes) -> bool:
        """See `LayoutCheck.is_at_risk`."""
        coding, members = coding_of(blob_id), self._members
        if coding is None:
            return False
        profile, slot_count = Profile(*coding), slot_count_of(blob_id)
        if members.map.can_place(profile, slot_count) or self._awaits_nodes():
            return False
        if not members.full_map.can_place(profile, slot_count):
            return True
        spare_count_min = min(TOLERATED_LOSSES, members.map.policy.replica_count - 1)
        if members.map.total_slot_count(slot_count) - profile.data_count < spare_count_min:
            return True
        return (members.map.domain_spare_count(profile, slot_count) or 0) < 0

    def is_as_safe(self, blob_id: BlobId, other_id: BlobId) -> bool:
        """See `LayoutCheck.is_as_safe`."""
        members = self._members
        new, old = take_census(self._local, members, [blob_id, other_id])
        target = full_spare_count(blob_id, members.map.policy.replica_count)
        # Equal counts can mislead. A missing disk may return with its part of the old blob, and a
        # node with several slots loses several fragments at once.
        if not self.is_at_risk(other_id) or (
            slot_count_of(blob_id) > 1 and not self._survives_as_many_nodes(new, old)
        ):
            return new.spare_count >= target
        # A holder that did not respond probably still has its part of the old blob.
        unconfirmed = [
            each for each in holders_of(members.map, other_id) if each in old.unreachable
        ]
        # The census omits a fragment that shares its disk with another, so a tie may be a loss.
        margin = int(slot_count_of(other_id) > 1)
        return new.spare_count >= min(old.spare_count + len(unconfirmed) + margin, target)

    def _survives_as_many_nodes(self, new: Census, old: Census) -> bool:
        """Returns whether a copy survives a node, and as many nodes as the repaired old blob."""
        old_slots = {*old.fragment_numbers, *slots_of(self._members.map, old.blob_id)} - {""}
        new_count, old_count = (
            tolerated_count(Counter(map(node_of, slots)).values(), required_count(census.blob_id))
            for census, slots in ((new, set(new.fragment_numbers)), (old, old_slots))
        )
        return new_count >= max(1, old_count)
