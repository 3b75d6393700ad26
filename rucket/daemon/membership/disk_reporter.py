"""Keeps the disk counts in this node's row consistent with its devices."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.model.records import NodeState
from rucket.state.commands import ChangeClusterNode

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.records import ClusterNode
    from rucket.ports.clock import Clock
    from rucket.ports.replicas import DiskCounts
    from rucket.ports.tasks import Tasks

RECOVERY_DELAY_S: Final = 10.0
"""The minimum time between a report of fewer writable disks and a report of more.

A disk that is almost full would otherwise cause a commit every second.
"""

_WAIT_S_MAX: Final = 2.0


class DiskReporter:
    """Compares the node's disks with its row.

    Args:
        count_disks: See `ReplicaStore.disk_counts`. This call blocks.
    """

    def __init__(self, tasks: Tasks, clock: Clock, count_disks: Callable[[], DiskCounts]) -> None:
        self._tasks = tasks
        self._clock = clock
        self._count_disks = count_disks
        self._counts: DiskCounts | None = None
        self._is_counting = False
        self._reduced_s = float("-inf")

    @property
    def has_counted(self) -> bool:
        """Whether the disks have been counted at least once."""
        return self._counts is not None

    async def change(self, recorded: ClusterNode) -> ChangeClusterNode | None:
        """Returns the command that updates the row, or None if no update is due."""
        if not self._is_counting:  # A hanging disk must occupy only a single thread.
            self._is_counting = True
            with suppress(TimeoutError):
                await self._tasks.within(_WAIT_S_MAX, self._tasks.run_blocking(self._count))
        counts, now_s = self._counts, self._clock.monotonic_s()
        if counts is None or recorded.state is not NodeState.MEMBER:
            return None
        # With a single disk, heartbeats and the node's own report already show a failure.
        writable_count = counts.writable if counts.total > 1 else 1
        if counts.total == recorded.disk_count:
            if writable_count < recorded.writable_disk_count:
                self._reduced_s = now_s
            elif (
                writable_count == recorded.writable_disk_count
                or now_s - self._reduced_s < RECOVERY_DELAY_S
            ):
                return None
        return ChangeClusterNode(
            b"", recorded.name, disk_count=counts.total, writable_disk_count=writable_count
        )

    def _count(self) -> None:
        try:
            self._counts = self._count_disks()
        finally:
            self._is_counting = False
