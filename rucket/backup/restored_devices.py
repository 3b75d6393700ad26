"""Assigns restored blobs to devices.

A blob returns to its original device if that device is still configured. Otherwise it goes to the
data directory, which is the last place searched for any blob. A blob ID contains the number of its
device, so devices keep their numbers.

If a device is no longer configured, its number stays reserved but is given a new device ID. The
restored node therefore refuses to start if the old device is attached again. Without this
safeguard, the node would treat any blobs written to that device after the backup as garbage.

A device has a ``restoring`` file while it is being restored. If a later restore finds that file,
the device's blobs come from an interrupted restore and may be overwritten.
"""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Final

from rucket.model import layout
from rucket.model.errors import ConfigurationError
from rucket.runtime.system import SystemRandom
from rucket.store.blobs.blob_ids import blob_origin
from rucket.store.blobs.device_records import (
    DEVICE_IDENTITY,
    DEVICE_REGISTRY,
    IDENTITY_NAME,
    DeviceIdentity,
    DeviceUse,
    KnownDevice,
)
from rucket.store.blobs.files.file_blobs import FileBlobs
from rucket.store.empty_directories import list_content
from rucket.store.small_documents import replace_small_file

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.datadir.data_directory import DataDirectory
    from rucket.model.names import BlobId
    from rucket.ports.disk import Disk

_DEVICE_ID_SIZE_BYTES: Final = 8
_RESTORING: Final = "restoring"


class RestoredDevices:
    """The devices of a node that is being restored. All methods block.

    Args:
        registry: the device registry of the backed-up node, if it had one.
        configured: the directories of the configured devices.

    Raises:
        CorruptionError, UnknownFormatError: the registry cannot be decoded.
    """

    def __init__(
        self,
        disk: Disk,
        directory: DataDirectory,
        node_id: str,
        registry: bytes | None,
        configured: Sequence[str],
    ) -> None:
        self._disk = disk
        self._layout = directory.devices
        self._node_id = node_id
        known = () if registry is None else DEVICE_REGISTRY.decode(registry, self._layout.registry)
        self._known = known
        self._paths = {0: self._layout.default_device}
        for device in known:
            path = posixpath.join(self._layout.root, device.path)
            is_removed = device.use is DeviceUse.REMOVED  # another device may now use its path
            if path in configured and path not in self._paths.values() and not is_removed:
                self._paths[device.number] = path
        self._blobs: dict[int, FileBlobs] = {}

    def check(self) -> None:
        """Checks that the devices are valid restore targets, without writing anything.

        Raises:
            ConfigurationError: a device is not empty.
            DeviceError: a device cannot be read.
        """
        for path in self._paths.values():
            try:
                names = list_content(self._disk, path, layout.DEVICE)
            except FileNotFoundError:
                continue
            if names and _RESTORING not in names:
                raise ConfigurationError(
                    f"the device {path} isn't empty, but a restore needs empty devices. Move its "
                    "contents elsewhere, or remove it from storage.devices. If another server "
                    "uses the device, restore to a different data directory (-d)"
                )

    def prepare(self) -> None:
        """Creates the device directories. Call `check` first.

        Raises:
            StorageFullError, DeviceError: a device cannot be written.
        """
        for number, path in self._paths.items():
            self._disk.make_directory(path)
            if number:
                replace_small_file(self._disk, posixpath.join(path, _RESTORING), b"")
            self._blobs[number] = FileBlobs(self._disk, path, number, SystemRandom())
            self._blobs[number].prepare()

    def blobs_for(self, blob_id: BlobId) -> FileBlobs:
        """Returns the blob store of the device that a blob should be restored to."""
        origin = blob_origin(blob_id)
        number = 0 if origin is None else origin.device_number
        return self._blobs.get(number, self._blobs[0])

    def register(self) -> None:
        """Writes each device's identity and the device registry. Both are durable on return."""
        devices = [
            KnownDevice(
                known.number,
                _new_id(),
                known.path,
                DeviceUse.REMOVED,
                was_drained=known.is_forgotten or known.was_replaced,
                is_forgotten=known.is_forgotten or known.was_replaced,
            )
            for known in self._known
            if known.number not in self._paths
        ]
        for number, path in self._paths.items():
            device_id = _new_id()
            identity = DeviceIdentity(self._node_id, device_id, number)
            DEVICE_IDENTITY.write(self._disk, posixpath.join(path, IDENTITY_NAME), identity)
            relative = path.removeprefix(self._layout.root + "/")
            was_replaced = any(each.was_replaced for each in self._known if each.number == number)
            devices.append(KnownDevice(number, device_id, relative, was_replaced=was_replaced))
            if number:
                self._disk.remove(posixpath.join(path, _RESTORING))
                self._disk.sync_directory(path)
        devices.sort(key=lambda device: device.number)
        DEVICE_REGISTRY.write(self._disk, self._layout.registry, tuple(devices))


def _new_id() -> str:
    return SystemRandom().token_bytes(_DEVICE_ID_SIZE_BYTES).hex()
