"""Selects the blobs to re-encode with more fragments after nodes have returned or been added.

A blob that was encoded for fewer nodes uses more space than a new blob would. No data is at risk,
so re-encoding waits until all nodes have been reachable and the placement has been stable for a
while.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.cluster.capacity import is_wider
from rucket.cluster.erasure import Profile
from rucket.cluster.fullness import has_majority_with_space, peer_budgets
from rucket.store.blobs.blob_ids import coding_of
from rucket.store.space_budget import Purpose, SpaceBudget

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.cluster.blobs.replicated_blobs import Redundancy
    from rucket.cluster.members import Members
    from rucket.model.records import Extent
    from rucket.ports.clock import Clock
    from rucket.ports.replicas import DiskUsage

MACHINE_DELAY_S: Final = 5.0
"""A machine has only one layout to rewrite its blobs to, so a longer wait would save no work."""


class WideningPolicy:
    """Implements the `Widening` protocol of `rucket.jobs.redundancy.reencoding`.

    Args:
        delay_s: how long to wait before re-encoding. Throughout this time, all nodes must be
            reachable and the placement must not change.
        local_usage: returns the used and total space of this node. This call blocks.
        hold_space: adds the space for the next checkpoint to a node's budget. This call blocks.
        has_all_disks: on one machine, returns whether all disks work. A full disk is then no
            obstacle, because `MachineRewrites` finds the space for each copy.
    """

    def __init__(
        self,
        members: Members,
        redundancy: Redundancy,
        clock: Clock,
        delay_s: float,
        local_usage: Callable[[], DiskUsage],
        hold_space: Callable[[SpaceBudget], SpaceBudget] = lambda budget: budget,
        has_all_disks: Callable[[], bool] | None = None,
    ) -> None:
        self._has_all_disks = has_all_disks
        self._members = members
        self._redundancy = redundancy
        self._clock = clock
        self._delay_s = delay_s
        self._local_usage = local_usage
        self._hold_space = hold_space
        self._map = members.map
        self._wanted = self._wanted_profile()
        self._stable_since_s = clock.monotonic_s()

    def stable_period(self) -> object | None:
        """See `Widening.stable_period`."""
        members, now_s = self._members, self._clock.monotonic_s()
        if self._map is not members.map:
            self._map, self._stable_since_s = members.map, now_s
            self._wanted = self._wanted_profile()
        if members.map != members.full_map or self._is_degraded():
            self._stable_since_s = now_s
            return None
        is_due = members.is_rebalancing_enabled and now_s - self._stable_since_s >= self._delay_s
        return self._stable_since_s if is_due and self._wanted is not None else None

    def _is_degraded(self) -> bool:
        """Returns whether large blobs may be written as replicas or with fewer fragments."""
        members = self._members
        if any(each.is_unreachable for each in members.peers):
            return True
        if self._has_all_disks is not None:
            return not self._has_all_disks()
        return members.has_unwritable_disks or not all(each.space_bytes for each in members.peers)

    def _wanted_profile(self) -> Profile | None:
        fragments = self._redundancy.fragments
        return fragments and self._map.profile_for(fragments)

    def is_too_narrow(self, extent: Extent) -> bool:
        """See `Widening.is_too_narrow`."""
        wanted = self._wanted
        if wanted is None or extent.size_bytes < self._redundancy.fragments_from_bytes:
            return False
        coding = coding_of(extent.blob_id)
        current = None if coding is None else Profile(*coding)
        return is_wider(wanted, current, self._map.policy.replica_count)

    def has_capacity(self, *, is_at_risk: bool) -> bool:
        """See `Widening.has_capacity`."""
        if self._has_all_disks is not None:
            return True
        nodes = [SpaceBudget.of_usage(*self._local_usage()), *peer_budgets(self._members)]
        nodes = [None if each is None else self._hold_space(each) for each in nodes]
        if is_at_risk:
            reachable = [each for each in nodes if each is not None]
            return has_majority_with_space(reachable, Purpose.REPAIR)
        return all(each is not None and each.allows(Purpose.BACKGROUND) for each in nodes)
