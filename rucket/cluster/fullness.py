"""Detects a node that should not receive writes, because it is full while other nodes are not."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.observe.device_metrics import DeviceState
from rucket.store.reserve import reserve_bytes

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.cluster.members import Members
    from rucket.ports.devices import DeviceView
    from rucket.ports.replicas import BlobPeer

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
    if not serving or not all(map(_is_full, serving)):
        return False
    peers = members.peers
    return 2 * sum(map(_has_free_space, peers)) > len(peers) + 1


def _is_full(device: DeviceView) -> bool:
    return device.free_bytes < 2 * reserve_bytes(device.used_bytes + device.free_bytes)


def _has_free_space(peer: BlobPeer) -> bool:
    try:
        usage = peer.disk_usage()
    except OperatingError:
        return False
    return usage.used_bytes < FILL_MAX * usage.size_bytes
