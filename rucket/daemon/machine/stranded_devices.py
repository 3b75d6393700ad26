"""Finds the working disks of a node that cannot start without its first disk."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from rucket.daemon.sharing.machine_board import BoardLink
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import OperatingError
from rucket.ports.machine import SharedDevice
from rucket.store.blobs.device_records import IDENTITY_NAME
from rucket.store.blobs.devices.device_preparation import read_identity

if TYPE_CHECKING:
    from rucket.daemon.machine.disk_set import DiskSet
    from rucket.daemon.sharing.machine_board import MachineBoard
    from rucket.ports.machine import StrandedDevices


def offer_stranded_devices(disks: DiskSet, board: MachineBoard) -> None:
    """Offers the devices in place of their nodes. This call reads the disks."""
    for name, devices in find_stranded_devices(disks).items():
        BoardLink(board, name).share_devices(devices)


def find_stranded_devices(disks: DiskSet) -> StrandedDevices:
    """Returns the devices of such nodes. This call reads the disks."""
    found = {}
    for name, (first, *others) in disks.store.layout.nodes.items():
        if first in disks.working:
            continue
        devices = []
        for path in (disks.store.device(n, disks.working[n]) for n in others if n in disks.working):
            with suppress(FileNotFoundError, OperatingError):
                identity = read_identity(OsDisk(), str(path / IDENTITY_NAME))
                devices.append(SharedDevice(identity.number, str(path), 1.0))
        found[name] = tuple(devices)
    return found
