"""Applies the space budget to the data that a region refetches from other regions."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from rucket.cluster.fullness import has_majority_with_space, peer_budgets
from rucket.model.jobs.holds import HeldError, HoldReason
from rucket.store.space_budget import Purpose

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.cluster.members import Members
    from rucket.ports.clock import Clock
    from rucket.store.space_budget import SpaceBudget

_SMALL_LOSS_SHARE: Final = 0.01
"""This share of a device may be refetched like a repair, so that a fuller disk still recovers from
isolated damage.
"""
_PEER_AGE_S_MAX: Final = 1.0


class RefetchSpace:
    """Decides whether refetched data fits. Its method blocks.

    Args:
        devices: Returns the budget of each local device that serves a storage class.
        data_directory: Returns the budget of the data directory, which may share a device's disk.
        members: None on a single server.
    """

    def __init__(
        self,
        devices: Callable[[str], Mapping[int, SpaceBudget]],
        data_directory: Callable[[], SpaceBudget],
        members: Members | None,
        clock: Clock,
    ) -> None:
        self._devices = devices
        self._data_directory = data_directory
        self._members = members
        self._clock = clock
        self._peers: list[SpaceBudget | None] = []
        self._peers_measured_s = -math.inf
        self._small_loss_bytes = 0

    def reserve(self, storage_class: str, size_bytes: int, unfinished_bytes: int) -> int | None:
        """Returns the device that must receive the data, or None if every device has space.

        Args:
            unfinished_bytes: The size of the other transfers that are in progress.

        Raises:
            HeldError: The data would use the space of clients.
        """
        devices, needed_bytes = self._devices(storage_class), size_bytes + unfinished_bytes
        if not devices:
            return None  # The write reports why no device is usable.
        data_directory = self._data_directory()
        devices = {number: each.beside(data_directory) for number, each in devices.items()}
        number = max(devices, key=lambda each: devices[each].available_bytes(Purpose.BACKGROUND))
        budget = devices[number]
        if data_directory.allows(Purpose.DATA):
            if self._fits(budget, Purpose.BACKGROUND, needed_bytes):
                allowed = (
                    each.allows(Purpose.BACKGROUND, needed_bytes) for each in devices.values()
                )
                return None if all(allowed) else number
            small_loss_bytes = self._small_loss_bytes + size_bytes
            is_small = small_loss_bytes <= _SMALL_LOSS_SHARE * budget.capacity_bytes
            if is_small and self._fits(budget, Purpose.REPAIR, needed_bytes):
                self._small_loss_bytes = small_loss_bytes
                return number
        raise HeldError(
            HoldReason.LOW_SPACE,
            "the remaining disk space is kept for clients. Mount or replace any missing device, "
            "add a device, or delete objects",
        )

    def _fits(self, local: SpaceBudget, purpose: Purpose, size_bytes: int) -> bool:
        now_s = self._clock.monotonic_s()
        if self._members is not None and now_s - self._peers_measured_s >= _PEER_AGE_S_MAX:
            self._peers, self._peers_measured_s = peer_budgets(self._members), now_s
        return has_majority_with_space([local, *self._peers], purpose, size_bytes)
