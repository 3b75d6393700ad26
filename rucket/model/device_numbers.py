"""Determines the storage classes that each device number stands for in a cluster. No I/O.

A replica does not carry its storage class, but its blob ID has the number of the writer's device.
Each node therefore reports the numbers and classes of its devices in its row. A node looks up the
numbers that it lacks, and a new device skips the numbers that stand for other classes.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

from rucket.model.records import NodeDevice

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket.model.records import ClusterNode


class NumberConflict(NamedTuple):
    """An active device whose number stands for unrelated storage classes on other nodes."""

    node: str
    device: NodeDevice
    other_nodes: tuple[str, ...]
    other_classes: tuple[str, ...]


def with_former_devices(
    current: Iterable[NodeDevice], recorded: Iterable[NodeDevice]
) -> tuple[NodeDevice, ...]:
    """Returns a node's next report. It keeps removed devices, whose numbers remain in blob IDs."""
    former = {
        each.number: NodeDevice(each.number, each.storage_classes, is_active=False)
        for each in recorded
    }
    devices = former | {each.number: each for each in current}
    return tuple(devices[number] for number in sorted(devices))


def classes_by_number(nodes: Iterable[ClusterNode]) -> dict[int, tuple[str, ...]]:
    """Returns the classes of each reported number.

    If the nodes disagree, the majority of the active devices decides, and then the node's name.
    """
    active: dict[int, Counter[tuple[str, ...]]] = {}
    inactive: dict[int, Counter[tuple[str, ...]]] = {}
    for node in sorted(nodes, key=lambda each: each.name):
        for device in node.devices:
            votes = active if device.is_active else inactive
            votes.setdefault(device.number, Counter())[device.storage_classes] += 1
    return {number: each.most_common(1)[0][0] for number, each in (inactive | active).items()}


def number_conflicts(nodes: Sequence[ClusterNode]) -> list[NumberConflict]:
    """Returns the active devices that share no class with the majority for their number."""
    agreed = classes_by_number(nodes)
    conflicts = []
    for node in nodes:
        for device in node.devices:
            own, classes = device.storage_classes, agreed[device.number]
            if device.is_active and own != classes and set(own).isdisjoint(classes):
                usual = NodeDevice(device.number, classes, is_active=True)
                others = sorted(each.name for each in nodes if usual in each.devices)
                conflicts.append(NumberConflict(node.name, device, tuple(others), classes))
    return conflicts
