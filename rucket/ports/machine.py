"""The port through which the nodes of one machine with parity reach the machine's supervisor."""

from __future__ import annotations

import enum
from typing import Protocol

import msgspec


@enum.unique
class DiskStatus(enum.StrEnum):
    """The state of one of a machine's directories. The values appear in the admin API."""

    OK = "ok"
    FULL = "full"
    REBUILDING = "rebuilding"
    """The disk has replaced another disk, and the store is not complete yet."""
    SHARED = "shared"
    """The directory is not on a disk of its own."""
    FAILED = "failed"
    OLD = "old"
    """The disk has been replaced, but may still be needed."""
    RETIRED = "retired"
    UNUSED = "unused"

    @property
    def is_working(self) -> bool:
        """Whether the disk holds its share of the store's data, or is receiving that share."""
        return self in (DiskStatus.OK, DiskStatus.FULL, DiskStatus.REBUILDING, DiskStatus.SHARED)

    @property
    def is_member(self) -> bool:
        """Whether the store's layout counts on the disk."""
        return self.is_working or self is DiskStatus.FAILED


class MachineDisk(msgspec.Struct, frozen=True):
    """One of a machine's directories.

    Attributes:
        reason: a sentence that explains any state except `OK`.
        node: the node that the disk belongs to. Empty unless the state `is_member`.
        has_metadata: whether the node stops without this disk.
        used_bytes, free_bytes: 0 if the disk cannot be measured.
    """

    path: str
    state: DiskStatus
    reason: str = ""
    node: str = ""
    has_metadata: bool = False
    used_bytes: int = 0
    free_bytes: int = 0


class MachineView(msgspec.Struct, frozen=True):
    """What the supervisor has seen during the last second.

    Attributes:
        disks: the store's disks in their order, followed by the other directories.
        is_converting: whether large objects of a converted server may still have a single copy.
        needs_progress: whether the supervisor is waiting for `NodeProgress`.
    """

    disks: tuple[MachineDisk, ...] = ()
    is_converting: bool = False
    needs_progress: bool = False

    @property
    def members(self) -> list[MachineDisk]:
        """The disks that the store's layout counts on."""
        return [each for each in self.disks if each.state.is_member]

    @property
    def stopped_nodes(self) -> list[str]:
        """The nodes that cannot run, because the disk with their metadata has failed."""
        return [it.node for it in self.members if it.has_metadata and not it.state.is_working]

    @property
    def may_lack_majority(self) -> bool:
        """Whether so many disks with metadata have failed that no leader may be elected."""
        return len(self.stopped_nodes) > 1


class NodeProgress(msgspec.Struct, frozen=True):
    """What a node has established after a majority of the voters confirmed its index.

    Attributes:
        confirmed_s: when the node asked the majority, on the system's monotonic clock.
        is_complete: whether the node has all of its blobs, and every voter can vote.
        has_copied: whether the node has copied its blobs from all of its old disks.
        has_encoded: whether the node is the leader and has found no large object left to encode.
        is_draining: whether a device of a converted server still has blobs.
        has_drained: whether the node is using such a device that has become empty.
    """

    confirmed_s: float = 0.0
    is_complete: bool = False
    has_copied: bool = False
    has_encoded: bool = False
    is_draining: bool = False
    has_drained: bool = False


class SharedDevice(msgspec.Struct, frozen=True):
    """A node's blob device, which the machine's other nodes may read.

    Attributes:
        share: the device's relative share of its node's fragments.
    """

    number: int
    path: str
    share: float


StrandedDevices = dict[str, tuple[SharedDevice, ...]]
"""The working devices of each node that cannot run without its first disk."""


class StoreOffer(msgspec.Struct, frozen=True):
    """What the gateways of other nodes need to write to a running node's devices.

    Attributes:
        started_s: when the node was started, which distinguishes its runs.
        lock_file_id: the device and inode numbers of the data directory's lock file.
        devices: the path of each device, and whether the device is draining.
    """

    started_s: float
    address: str
    data_dir: str
    lock_file_id: tuple[int, int]
    devices: tuple[tuple[str, bool], ...]
    old_devices: tuple[str, ...]


class Machine(Protocol):
    """A node's link to its machine's supervisor. No method blocks."""

    def view(self) -> MachineView:
        """Returns the state of the machine's disks."""
        ...

    def report(self, progress: NodeProgress) -> None:
        """Replaces this node's previous report."""
        ...

    def share_devices(self, devices: tuple[SharedDevice, ...]) -> None:
        """Offers this node's devices until the node restarts, as it does when its disks change."""
        ...

    def devices_of(self, node: str) -> tuple[SharedDevice, ...]:
        """Returns the devices that a node of this machine offers."""
        ...

    def offer_of(self, node: str) -> StoreOffer | None:
        """Returns a node's offer, or None unless the node is running on this machine."""
        del node
        return None

    def is_serving(self, node: str) -> bool:
        """Returns whether a node has a gateway that has started and is not stopping."""
        del node
        return False

    def set_writing(self, node: str, *, is_writing: bool) -> None:
        """Records whether this gateway is writing to the devices of another node."""
        del node, is_writing

    def record_position(self, sequence_number: int) -> None:
        """Records that this node is about to apply the commands up to a position."""
        del sequence_number

    def required_position(self) -> int | None:
        """Returns the log position that covers every write that the machine has acknowledged.

        The result is None until this node has passed a read barrier since the machine's start.
        """
        return None

    def is_waiting_for_cpu(self, node: str) -> bool:
        """Returns whether a gateway of another node is running or waiting for a core."""
        del node
        return False
