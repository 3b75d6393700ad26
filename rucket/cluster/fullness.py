"""Detects the nodes that should not receive writes, because they are full."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import OperatingError
from rucket.observe.metrics.device_metrics import DeviceState
from rucket.store.blobs.devices.device_space import PART_SIZE_BYTES
from rucket.store.space_budget import Purpose, SpaceBudget

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.cluster.members import Members
    from rucket.ports.devices import DeviceView
    from rucket.ports.replicas import BlobPeer


def is_in_full_minority(devices: Callable[[], Sequence[DeviceView]], members: Members) -> bool:
    """Returns whether this node is full while a majority of the nodes has free space.

    This call blocks.

    This can be true for only a minority of the nodes. If the whole cluster is full, it is false on
    every node, so the cluster keeps serving reads and deletions.
    """
    serving = [device for device in devices() if device.state == DeviceState.OK]
    if not serving or not all(map(is_full, serving)):
        return False
    return has_majority_with_space([None, *peer_budgets(members)], Purpose.BACKGROUND, 1)


def peer_budgets(members: Members) -> list[SpaceBudget | None]:
    """Returns each peer's budget for all its devices together, or None if the peer is unreachable.

    This call blocks.
    """
    return [_budget_of(peer) for peer in members.peers]


def has_majority_with_space(
    nodes: Sequence[SpaceBudget | None], purpose: Purpose, size_bytes: int = 0
) -> bool:
    """Returns whether most nodes have space. Writes avoid the remaining nodes if they are full."""
    count = sum(each is not None and each.allows(purpose, size_bytes) for each in nodes)
    return 2 * count > len(nodes)


def available_bytes(device: DeviceView) -> int:
    """Returns the space of a device that new blobs may use, or 0 if the device is full."""
    return 0 if is_full(device) else _device_budget(device).available_bytes(Purpose.DATA)


def is_full(device: DeviceView) -> bool:
    """Returns whether a device lacks the space for an ordinary upload.

    A refused upload returns its space, so a full device stays slightly above the budget's limit.
    """
    budget = _device_budget(device)
    return not budget.allows(Purpose.DATA, min(PART_SIZE_BYTES, budget.reserve_bytes))


def _device_budget(device: DeviceView) -> SpaceBudget:
    return SpaceBudget(device.free_bytes, device.used_bytes + device.free_bytes)


def _budget_of(peer: BlobPeer) -> SpaceBudget | None:
    try:
        usage = peer.disk_usage()
    except OperatingError:
        return None
    return SpaceBudget.of_usage(*usage)
