"""Extends the checks of `rucket.service.admin.node_safety` to single devices.

An operator pulls or erases a whole disk, so a check covers everything on a device's disk. If that
includes the data directory, or if the disk is unknown, the check covers the whole node.
"""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from rucket.model.errors import InvalidArgument
from rucket.service.admin.device_administration import LOST
from rucket.service.admin.failure_tolerance import current_tolerance, node_statuses
from rucket.service.admin.node_safety import check_nodes
from rucket.service.admin.problems import is_fresh

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from rucket.ports.devices import DeviceView
    from rucket.ports.monitoring import NodeStatus
    from rucket.service.admin.node_safety import Check, Verdict
    from rucket.service.context import GatewayContext


class Outage(NamedTuple):
    """What becomes unavailable together with the nodes and devices that an operator has named.

    Attributes:
        disk_counts: The number of working disks that each of the other nodes loses.
        devices, notes: See `Verdict`.
    """

    nodes: set[str]
    disk_counts: dict[str, int]
    devices: list[str]
    notes: list[str]


async def check_targets(context: GatewayContext, targets: Collection[str], check: Check) -> Verdict:
    """Like `check_nodes`, but a target may also be ``NODE:DEVICE``, with a number or a path.

    Raises:
        NoSuchNode: One of the nodes has never been a member of the cluster.
        InvalidArgument: A node has no such device.
    """
    has_devices = any(":" in each for each in targets)
    statuses = await node_statuses(context, context.monitoring) if has_devices else {}
    outage = resolve_targets(targets, statuses)
    verdict = await check_nodes(context, outage.nodes, check, outage.disk_counts)
    statuses = await node_statuses(context, context.monitoring)
    if verdict.is_safe and resolve_targets(targets, statuses) != outage:
        reason = "The state of a device changed during the check. Check again."
        verdict = msgspec.structs.replace(verdict, is_safe=False, reasons=(reason,))
    return msgspec.structs.replace(
        verdict,
        devices=tuple(outage.devices),
        notes=tuple(outage.notes),
        tolerance=await current_tolerance(context, statuses),
    )


def resolve_targets(targets: Collection[str], statuses: Mapping[str, NodeStatus]) -> Outage:
    """Returns the nodes and disks that the targets stand for.

    Raises:
        InvalidArgument: A node has no such device.
    """
    outage = Outage({each for each in targets if ":" not in each}, {}, [], [])
    named: dict[str, list[str]] = {}
    for node, colon, device in (each.partition(":") for each in sorted(set(targets))):
        if colon and node not in outage.nodes:
            named.setdefault(node, []).append(device)
    for node, names in named.items():
        status = statuses.get(node)
        if status is None or not is_fresh(status):
            cause = f"Node {node} has not reported its devices"
        else:
            devices = [_find_device(node, name, status.devices) for name in names]
            cause = _add_disks(outage, node, devices, status)
        if cause:
            outage.nodes.add(node)
            outage.notes.append(f"{cause}, so the check covers the whole node.")
    return outage


def _add_disks(outage: Outage, node: str, devices: Sequence[DeviceView], status: NodeStatus) -> str:
    """Adds the disks of some devices, or returns the reason why the whole node is affected."""
    disk_of = {number: disk for disk in status.disks for number in disk.devices}
    mounted = [each for each in devices if each.state != LOST]
    for device in mounted:
        if device.number not in disk_of:
            return f"Rucket does not know which disk stores {device.path} on {node}"
        if disk_of[device.number].has_metadata:
            return f"Device {device.path} shares a disk with the data directory of {node}"
    disks = {disk_of[each.number] for each in mounted}
    named = {each.number for each in devices}
    numbers = named.union(*(disk.devices for disk in disks))
    if disks and not any(it.state == "ok" and it.number not in numbers for it in status.devices):
        return f"Node {node} would have no working device left"
    outage.notes.extend(
        f"The check includes {each.path} on {node}, which is on the same disk."
        for each in status.devices
        if each.number in numbers - named
    )
    outage.devices.extend(f"{node}:{number}" for number in sorted(numbers))
    # The survey counts no files on a lost device. The state can be some seconds old, however, so
    # repair must confirm that the disk has not returned.
    confirmed = status.gaps.lost_devices if status.gaps else ()
    unconfirmed = {each.number for each in devices if each.state == LOST}.difference(confirmed)
    outage.disk_counts[node] = len(disks) + len(unconfirmed)
    return ""


def _find_device(node: str, name: str, devices: Sequence[DeviceView]) -> DeviceView:
    """Finds a device by its number, its path, or a parent directory that has no other device."""
    path = posixpath.normpath(name)
    exact = [each for each in devices if name == str(each.number) or path == each.path]
    found = exact or [each for each in devices if path == posixpath.dirname(each.path) != "/"]
    if len(found) == 1:
        return found[0]
    listed = ", ".join(f"{each.number} ({each.path})" for each in devices)
    raise InvalidArgument(f"Node {node} has no device {name!r}. Name one of these: {listed}.")
