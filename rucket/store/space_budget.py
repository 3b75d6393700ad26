"""The space budget of one file system, which all work asks before it writes.

A delete needs some space before it frees any, and background work must not take the space that
clients need. Each purpose therefore leaves a different amount free::

    purpose       leaves free
    BACKGROUND    2 reserves and 15% of the disk
    LAYOUT        2 reserves and 5% of the disk
    REPAIR        2 reserves and 5% of the disk, or 1 GiB if that is less
    DATA          2 reserves
    METADATA      1 reserve
    FREEING       a quarter of a reserve
    AUDIT         16 MiB
    RECOVERY      nothing
    deletes       nothing, and they may also use the reserve file (`rucket.store.reserve`)

The budget also sizes the files that hold no live data, so that they follow the size of the disk.
"""

from __future__ import annotations

import enum
import math
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final

from rucket.model.errors import StorageFullError
from rucket.model.messages.node_space import advertised_bytes

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from rucket.ports.disk import Disk

RESERVE_BYTES_MAX: Final = 64 * 1024 * 1024
WORKING_BYTES_MIN: Final = 4 * 1024 * 1024

REPLICA_HEADROOM_BYTES: Final = 32 * 1024 * 1024
"""The free space that must remain after storing a replica, because deletions need space in the WAL
and the index.
"""

_SMALL_DISK_RESERVE_BYTES: Final = 16 * 1024 * 1024


class Purpose(enum.Enum):
    """Why space is needed.

    A value describes what stays free: a number of reserves, a share of the disk, and the most that
    this share may amount to.
    """

    RECOVERY = 0.0, 0.0, 0
    """A rebuilt or copied index, and the reserve file. A full server may depend on each of them."""
    AUDIT = 0.0, 1.0, 16 << 20
    """Audit records of requests, which leave space for the records of configuration changes."""
    FREEING = 0.25, 0.0, 0
    """Checkpoints, which allow the log to be trimmed."""
    METADATA = 1.0, 0.0, 0
    """Commands that store data, and the copy that replaces a blob on a nearly full machine."""
    DATA = 2.0, 0.0, 0
    """The blobs of clients and peers, and files that only make Rucket faster."""
    REPAIR = 2.0, 0.05, 1 << 30
    """Work that restores the redundancy of data that is still readable."""
    LAYOUT = 2.0, 0.05, math.inf
    """The result of a machine's conversion or growth."""
    BACKGROUND = 2.0, 0.15, math.inf
    """Refetching, re-encoding, and the log that is kept for an absent consumer."""


_MAY_USE_HELD_SPACE: Final = (Purpose.RECOVERY, Purpose.FREEING)


@dataclass(frozen=True, slots=True)
class SpaceBudget:
    """The budget of a file system at one moment.

    Attributes:
        held_bytes: Free space that is kept for the next checkpoint of the index.
        identify: Returns the result of `Disk.file_system_of`, which few callers need.
    """

    free_bytes: int
    capacity_bytes: int
    held_bytes: int = 0
    identify: Callable[[], str | None] = field(default=lambda: None, compare=False, repr=False)

    @classmethod
    def measure(cls, disk: Disk, path: str) -> SpaceBudget:
        """Returns the budget of the file system that contains a directory. This call blocks.

        Raises:
            FileNotFoundError: The directory does not exist.
            DeviceError: The free space cannot be determined.
        """
        return cls(
            disk.free_bytes(path),
            disk.capacity_bytes(path),
            identify=lambda: disk.file_system_of(path),
        )

    @classmethod
    def of_usage(cls, used_bytes: int, size_bytes: int) -> SpaceBudget:
        """Returns the budget of a file system that another process has measured."""
        return cls(size_bytes - used_bytes, size_bytes)

    def beside(
        self, data_directory: SpaceBudget, devices: Iterable[SpaceBudget] = ()
    ) -> SpaceBudget:
        """Returns this budget with the data directory's held space, if they share a file system.

        A file system that cannot be identified counts as shared. This call blocks.

        Args:
            devices: The local devices, if this budget is the total of a node. Peers have the same
                index, and are assumed to arrange their disks like this node.
        """
        own = data_directory.identify()
        others = {each.identify() for each in devices} or {self.identify()}
        is_shared = own is None or bool(others & {own, None})
        return replace(self, held_bytes=data_directory.held_bytes) if is_shared else self

    @property
    def reserve_bytes(self) -> int:
        """The space for deletes. It is 1/32 of the disk, or up to 1/16 of a very small disk."""
        capacity_bytes = self.capacity_bytes
        small_bytes = min(capacity_bytes // 16, _SMALL_DISK_RESERVE_BYTES)
        return min(RESERVE_BYTES_MAX, max(capacity_bytes // 32, small_bytes))

    @property
    def working_bytes(self) -> int:
        """The size limit of a preallocated segment, and of the log between small checkpoints."""
        return max(self.capacity_bytes // 128, WORKING_BYTES_MIN)

    @property
    def is_tight(self) -> bool:
        """Whether clients are about to be refused, so that space must be reclaimed early."""
        return self.available_bytes(Purpose.DATA) < 2 * self.reserve_bytes

    @property
    def is_reserve_low(self) -> bool:
        """Whether less than half of the space for deletes remains."""
        return self.free_bytes < self.reserve_bytes // 2

    def available_bytes(self, purpose: Purpose) -> int:
        """Returns the space that a purpose may use. It is negative if the limit is exceeded."""
        reserve_count, share, share_bytes_max = purpose.value
        share_bytes = min(share * self.capacity_bytes, share_bytes_max)
        kept_bytes = int(reserve_count * self.reserve_bytes + share_bytes)
        return (
            self.free_bytes
            - kept_bytes
            - (0 if purpose in _MAY_USE_HELD_SPACE else self.held_bytes)
        )

    def allows(self, purpose: Purpose, size_bytes: int = 0) -> bool:
        """Returns whether a purpose may write `size_bytes`."""
        return self.available_bytes(purpose) >= size_bytes

    def backlog_bytes_max(self, log_bytes: int) -> int:
        """Returns how much log may be kept for absent consumers, given the log's current size.

        The backlog may always take 1/32 of the disk, so that a nearly full disk still tolerates a
        short outage. It may grow to a quarter of the disk while background work has space.
        """
        affordable_bytes = log_bytes + self.available_bytes(Purpose.BACKGROUND)
        return max(self.capacity_bytes // 32, min(self.capacity_bytes // 4, affordable_bytes))


def allows_request_records(free_bytes: int, capacity_bytes: int, size_bytes: int) -> bool:
    """Returns whether audit records of requests fit. Some file systems report no capacity."""
    budget = SpaceBudget(free_bytes, capacity_bytes)
    return not capacity_bytes or budget.allows(Purpose.AUDIT, size_bytes)


def leaves_replica_headroom(free_bytes: int, size_bytes: int) -> bool:
    """Returns whether a replica fits on a device whose budget allows `Purpose.DATA`."""
    return free_bytes >= size_bytes + REPLICA_HEADROOM_BYTES


def replica_space_bytes(free_bytes: int, capacity_bytes: int) -> int:
    """Returns the free space that a device advertises to peers.

    Half a reserve is held back for the replicas that peers send before they learn that the device
    is full.
    """
    budget = SpaceBudget(free_bytes, capacity_bytes)
    space_bytes = min(budget.available_bytes(Purpose.DATA), free_bytes - REPLICA_HEADROOM_BYTES)
    return advertised_bytes(space_bytes - budget.reserve_bytes // 2)


def reserved_space_error(path: str) -> StorageFullError:
    """Returns the error for a write that the budget refuses."""
    return StorageFullError(
        f"{path}: the disk is almost full, and the remaining space is reserved for deletions"
    )
