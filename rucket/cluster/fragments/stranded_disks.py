"""Lets a gateway's worker threads read the working disks of a stopped node on the same machine.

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
    from rucket.ports.machine import Machine, SharedDevice
    from rucket.ports.replicas import SlotSource


class StrandedDisks:
    """The working disks of the nodes whose first disk has failed. Thread-safe.

    Args:
        open_device: Returns the files of a device without any I/O.
    """

    def __init__(self, machine: Machine, open_device: Callable[[SharedDevice], BlobSource]) -> None:
        self._machine = machine
        self._open_device = open_device

    def slots_for(self, blob_id: BlobId) -> list[SlotSource]:
        """Returns each slot that these disks may hold. This call performs no I/O."""
        view = self._machine.view()
        working = {each.path for each in view.disks if each.state.is_working}
        return [
            LocalSlot(slot, self._open_device(device))
            for node in view.stopped_nodes
            for device in self._machine.devices_of(node)
            if posixpath.dirname(device.path) in working
            for slot in slots_on(f"device {device.number} of {node}", blob_id)
        ]
