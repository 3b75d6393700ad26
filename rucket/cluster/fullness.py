"""Detects the nodes that should not receive writes, because they are full."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.observe.device_metrics import DeviceState
from rucket.store.blobs.node_blobs import replica_space_bytes
from rucket.store.reserve import reserve_bytes

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.cluster.members import Members
    from rucket.ports.devices import DeviceView
    from rucket.ports.replicas import BlobPeer, DiskUsage

FILL_MAX: Final = 0.85
"""The fill level below which a node is considered to have free space. The value allows for the
reserved space, which takes at most one eighth of each device.
"""


def is_in_full_minority(devices: Callable[[], Sequence[DeviceView]], members: Members) -> bool:
    """Returns whether this node is full while a majority of the nodes has free space.

    This call blocks.

    This can be true for only a minority of the nodes. If the whole cluster is full, it is false on
    every node, so the cluster keeps serving reads and deletions.
    """
    serving = [device for device in devices() if device.state == DeviceState.OK]
    if not serving or not all(map(is_full, serving)):
        return False
    peers = members.peers
    return 2 * sum(map(_has_free_space, peers)) > len(peers) + 1


def estimate_space_bytes(usage: DiskUsage) -> int:
    """Estimates the free space that a peer would advertise if its release supported that."""
    return replica_space_bytes(usage.size_bytes - usage.used_bytes, usage.size_bytes)


def is_full(device: DeviceView) -> bool:
    """Returns whether the remaining space of a device is reserved for deletions."""
    return device.free_bytes < 2 * reserve_bytes(device.used_bytes + device.free_bytes)


def _has_free_space(peer: BlobPeer) -> bool:
    try:
        usage = peer.disk_usage()
    except OperatingError:
        return False
    return usage.used_bytes < FILL_MAX * usage.size_bytes
