"""Tracks which of a node's devices are usable.

After a failed write or sync, no process of the node writes blobs to the device until the next
start. The reason is that a failed sync may have lost data that the kernel had accepted, and the
error is reported only once. The existing blobs on the device are still read.

A device that has disappeared is lost. Its blobs are reported as unavailable rather than missing,
and the other devices are not affected. `rucket.devices.recovery` puts the device back into use.
"""

from __future__ import annotations

import itertools
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from typing import TYPE_CHECKING, Final, Protocol

from rucket.model.errors import (
    DeviceError,
    DeviceUnavailableError,
)
from rucket.model.records import NodeDevice
from rucket.ports.machine import SharedDevice
from rucket.store.blobs.device_records import IDENTITY_NAME
from rucket.store.blobs.devices.device_flags import DeviceFlag
from rucket.store.blobs.placement import UNKNOWN_CLASSES, DeviceShare, ReplicaSpread

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from rucket.ports.disk import Disk
    from rucket.store.blobs.devices.blob_device import BlobDevice
    from rucket.store.blobs.devices.device_flags import DeviceFlags
    from rucket.store.blobs.placement import ReportedClasses

STALL_S_MAX: Final = 2.0
"""New blobs avoid a device that has been unresponsive for this long, if another is available."""

_NOT_RECORDED: Final = nullcontext()


class WaitRecorder(Protocol):
    """See `rucket.runtime.device_waits.DeviceWaits.waiting_for`."""

    def __call__(self, number: int, *, writes: bool) -> AbstractContextManager[None]:
        """Records a call to a device."""
        ...


def ignore_wait(number: int, *, writes: bool) -> AbstractContextManager[None]:
    """The `WaitRecorder` of a store whose stalls are not measured."""
    del number, writes
    return _NOT_RECORDED


class DeviceTable:
    """The devices of a node and their health, as one process sees them.

    Attributes:
        devices: The devices by number. `device_returned` replaces this mapping and `spread`.
        flagged: The devices that were failed or lost at the last check. Unlike `flags`, this set
            can be read without blocking.
    """

    def __init__(
        self,
        devices: Sequence[BlobDevice],
        disk: Disk,
        flags: DeviceFlags,
        stalled_s: Callable[[int], float],
        waiting_for: WaitRecorder = ignore_wait,
        reported_classes: ReportedClasses = UNKNOWN_CLASSES,
    ) -> None:
        self.reported_classes = reported_classes
        self.waiting_for = waiting_for
        self.devices = {device.number: device for device in devices}
        self.spread = _spread_over(devices, reported_classes)
        self.flags = flags
        self.flagged: frozenset[int] = frozenset()
        self._disk = disk
        self.stalled_s = stalled_s

    def device_returned(self, number: int, capacity_bytes: int, disks: Mapping[str, str]) -> None:
        """Records the size of a device that has come back, and the current disk key by path.

        The devices that `disks` omits stay grouped as before. They get new keys, because the kernel
        may have given the name of a lost disk to another disk.
        """
        lost_keys = {each.disk: f"device {key}" for key, each in self.devices.items()}
        devices = {
            key: replace(each, disk=disks.get(each.path, lost_keys[each.disk]))
            for key, each in self.devices.items()
        }
        devices[number] = replace(devices[number], capacity_bytes=capacity_bytes)
        self.devices, self.spread = devices, _spread_over(devices.values(), self.reported_classes)
        self.flagged -= {number}

    def shared_devices(self) -> tuple[SharedDevice, ...]:
        """Returns the devices that other nodes of the same machine may read. Does not block."""
        return tuple(
            SharedDevice(each.number, each.path, each.weight * each.capacity_bytes)
            for each in self.devices.values()
            if not each.is_draining
        )

    def device_report(self) -> tuple[NodeDevice, ...]:
        """Returns the devices for the node's row. Does not block."""
        return tuple(
            NodeDevice(
                each.number,
                tuple(sorted(each.storage_classes)),
                is_active=bool(each.weight) and not each.is_draining,
            )
            for each in self.devices.values()
            if not each.is_old
        )

    def return_count(self) -> int:
        """See `ReplicaStore.return_count`."""
        return self.flags.return_count

    def devices_serving(self, storage_class: str) -> set[int]:
        """Returns the devices that serve a storage class, excluding draining devices.

        Devices dedicated to the class are preferred, then general-purpose devices, then all
        devices.
        """
        devices = [each for each in self.devices.values() if not each.is_draining]
        has_dedicated_device = any(storage_class in device.storage_classes for device in devices)
        serving = {
            device.number
            for device in devices
            if (
                storage_class in device.storage_classes
                if has_dedicated_device
                else not device.storage_classes
            )
        }
        return serving or {device.number for device in devices}

    def is_unresponsive(self, number: int) -> bool:
        """Returns whether I/O on a device has stalled. Does not block."""
        return self.stalled_s(number) >= STALL_S_MAX

    def refuses_writes(self, number: int) -> bool:
        """Returns whether a device refuses new blobs, regardless of its free space."""
        device = self.devices.get(number)
        if device is None or device.is_draining or not device.weight:
            return True
        return any(map(self.flags.has, itertools.repeat(number), DeviceFlag))

    def accepts_replicas(self) -> bool:
        """See `ReplicaStore.accepts_replicas`."""
        return not all(map(self.refuses_writes, self.devices))

    def lost_devices(self) -> frozenset[int]:
        """See `ReplicaStore.lost_devices`."""
        for number, device in self.devices.items():
            if not self.refuses_writes(number) and not self.is_present(number):
                self.flags.set_flag(
                    number, DeviceFlag.LOST, device.path, "the device's identity file is missing"
                )
        return frozenset(each for each in self.devices if self.flags.has(each, DeviceFlag.LOST))

    def require_present(self, number: int) -> None:
        """Checks that a device is mounted, because an unmounted device appears to be empty.

        Raises:
            DeviceUnavailableError: The device is missing, and has been flagged as lost.
        """
        cause = FileNotFoundError("the device's identity file is missing")
        if error := self.missing_blob_error(number, cause):
            raise error

    def record_error(self, number: int, error: DeviceError | FileNotFoundError) -> None:
        """Flags a device as failed or lost after a write error, for all processes of the node.

        Raises:
            DeviceError: `error` itself, if it does not indicate a device fault.
        """
        if isinstance(error, DeviceError) and error.is_inconclusive:
            raise error
        path = self.devices[number].path
        flag = DeviceFlag.FAILED if self.is_present(number) else DeviceFlag.LOST
        self.flags.set_flag(number, flag, path, str(error))
        self.flagged |= {number}

    def is_present(self, number: int) -> bool:
        """Returns False if a device has certainly disappeared. This call blocks."""
        device = self.devices[number]
        try:
            self._disk.modified_ms(
                f"{device.path}/{IDENTITY_NAME}" if device.has_identity else device.path
            )
        except DeviceError as error:
            return error.is_inconclusive
        except FileNotFoundError:
            return False
        return True

    def missing_blob_error(
        self, number: int, error: FileNotFoundError
    ) -> DeviceUnavailableError | None:
        """Returns an error if the device is lost, or None if only the blob is missing."""
        if self.is_present(number):
            return None
        path = self.devices[number].path
        self.flags.set_flag(number, DeviceFlag.LOST, path, str(error))
        unavailable = DeviceUnavailableError(
            f"device {number} ({path}) is lost, possibly because its disk was unmounted. Mount "
            "the disk again, or replace it"
        )
        unavailable.__cause__ = error
        return unavailable


def _spread_over(devices: Iterable[BlobDevice], reported: ReportedClasses) -> ReplicaSpread:
    return ReplicaSpread(
        [
            DeviceShare(
                each.number,
                0.0 if each.is_draining else each.weight * each.capacity_bytes,
                each.storage_classes,
            )
            for each in devices
        ],
        reported,
    )
