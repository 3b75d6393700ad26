"""Lets gateways, jobs and backups read the working disks of a stopped node on the same machine.

A node stops when its first disk fails. A blob that already lacks a fragment, for example because a
disk was full, can then need the fragments on that node's other disks. Streams read those fragments
through `rucket.cluster.fragments.sibling_disks`.
"""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING

from rucket.cluster.slots import LocalSlot, slots_on

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobSource
    from rucket.ports.machine import Machine, SharedDevice, StrandedDevices
    from rucket.ports.replicas import SlotSource


def stranded_devices_of(machine: Machine) -> StrandedDevices:
    """Returns the working devices of the stopped nodes, as the supervisor has last seen them."""
    view = machine.view()
    working = {each.path for each in view.disks if each.state.is_working}
    return {
        node: tuple(it for it in machine.devices_of(node) if posixpath.dirname(it.path) in working)
        for node in view.stopped_nodes
    }


class StrandedDisks:
    """The working disks of the nodes whose first disk has failed. Thread-safe.

    Args:
        devices: Returns the devices of each such node, without any I/O.
        open_device: Returns the files of a device without any I/O.
    """

    def __init__(
        self,
        devices: Callable[[], StrandedDevices],
        open_device: Callable[[SharedDevice], BlobSource],
    ) -> None:
        self._devices = devices
        self._open_device = open_device

    def slots_for(self, blob_id: BlobId) -> list[SlotSource]:
        """Returns each slot that these disks may hold. This call performs no I/O."""
        return [
            LocalSlot(slot, self._open_device(device))
            for node, devices in self._devices().items()
            for device in devices
            for slot in slots_on(f"device {device.number} of {node}", blob_id)
        ]
