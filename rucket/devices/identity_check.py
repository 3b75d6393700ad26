"""Notices at once that the disk of another device has been mounted at a device's path."""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Final

from rucket.model.errors import (
    CorruptionError,
    DeviceError,
    DeviceUnavailableError,
    UnknownFormatError,
)
from rucket.store.blobs.device_records import DEVICE_IDENTITY, IDENTITY_NAME
from rucket.store.blobs.devices.device_flags import DeviceFlag
from rucket.store.blobs.devices.device_preparation import read_registry
from rucket.store.small_documents import read_small_file

if TYPE_CHECKING:
    from rucket.datadir.data_directory import DataDirectory
    from rucket.store.blobs.device_records import KnownDevice
    from rucket.store.blobs.devices.device_flags import DeviceFlags

_REPLACEMENT_COUNT_MAX: Final = 1000


class IdentityCheck:
    """Compares the identity file at a device's path with the registry. Calls block."""

    def __init__(self, directory: DataDirectory, device: KnownDevice, flags: DeviceFlags) -> None:
        self._directory = directory
        self._device = device
        self._flags = flags
        self._file = posixpath.join(device.path, IDENTITY_NAME)
        self._accepted = b""

    def __call__(self) -> None:
        """Flags the device as lost if its path leads to another device.

        A missing or damaged identity is no proof of another device, and is handled elsewhere.

        Raises:
            DeviceUnavailableError: the path leads to another device.
        """
        directory, device = self._directory, self._device
        try:
            content = read_small_file(directory.disk, self._file)
            if content == self._accepted:
                return
            found = DEVICE_IDENTITY.decode(content, self._file).device_id
        except FileNotFoundError, DeviceError, CorruptionError, UnknownFormatError:
            return
        # A replacement gets its identity before the registry is updated.
        if self._is_successor(found) and any(
            found in (each.device_id, each.replaced().device_id)
            for each in read_registry(directory.disk, directory.devices)
            if each.number == device.number
        ):
            self._accepted = content
            return
        reason = "the disk of another device is mounted at its path"
        self._flags.set_flag(device.number, DeviceFlag.LOST, device.path, reason)
        raise DeviceUnavailableError(
            f"device {device.number} ({device.path}) is lost, because {reason}. Mount the "
            "device's own disk or an empty disk"
        )

    def _is_successor(self, device_id: str) -> bool:
        """Returns whether an ID belongs to this device's disk or to a replacement of that disk.

        The registry cannot show this, because it may have been swapped together with the device.
        """
        device = self._device
        for _ in range(_REPLACEMENT_COUNT_MAX):
            if device.device_id == device_id:
                return True
            device = device.replaced()
        return False
