"""The devices of a restore: blobs go to the devices that they were on, as far as the configuration
still names them, and else to the data directory.

A blob's id says the number of the device that it was written to, so a device keeps its number. The
blobs of one that isn't named any more are in the data directory, where every blob is looked for in
the end. Its number stays taken, and by another device than it was: a start of the restored node
with devices of the old one has to be refused, since blobs written to them after the backup would be
garbage.

A device that is being restored has a file ``restoring``: while that is there, its blobs come from
an interrupted restore, and may be restored over.
"""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Final

from rucket.model.errors import ConfigurationError
from rucket.runtime.system import SystemRandom
from rucket.store.blobs.blob_ids import birth_of
from rucket.store.blobs.device_preparation import FILE_SYSTEMS_OWN
from rucket.store.blobs.device_records import (
    DEVICE_IDENTITY,
    DEVICE_REGISTRY,
    IDENTITY_NAME,
    DeviceIdentity,
    DeviceUse,
    KnownDevice,
)
from rucket.store.blobs.file_blobs import FileBlobs
from rucket.store.small_documents import replace_small_file

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.datadir.data_directory import DataDirectory
    from rucket.model.names import BlobId
    from rucket.ports.disk import Disk

_DEVICE_ID_SIZE_BYTES: Final = 8
_RESTORING: Final = "restoring"


class RestoredDevices:
    """The devices of a node that is being restored. All calls block.

    Args:
        registry: of the node that was backed up, if it had one.
        configured: the directories of the configured devices.

    Raises:
        CorruptionError, UnknownFormatError: the registry isn't what was written.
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
        self._places = directory.devices
        self._node_id = node_id
        known = () if registry is None else DEVICE_REGISTRY.decode(registry, self._places.registry)
        self._known = known
        self._paths = {0: self._places.default_device}
        for device in known:
            path = posixpath.join(self._places.root, device.path)
            is_removed = device.use is DeviceUse.REMOVED  # another one may be at its path
            if path in configured and path not in self._paths.values() and not is_removed:
                self._paths[device.number] = path
        self._blobs: dict[int, FileBlobs] = {}

    def check(self) -> None:
        """Finds out whether they can be restored onto. Writes nothing.

        Raises:
            ConfigurationError: a device isn't empty.
            DeviceError: it can't be read.
        """
        for path in self._paths.values():
            try:
                names = set(self._disk.list_directory(path)) - FILE_SYSTEMS_OWN
            except FileNotFoundError:
                continue
            if names and _RESTORING not in names:
                raise ConfigurationError(
                    f"the device {path} isn't empty: a backup is restored onto empty devices. Move "
                    "away what is there, or take it out of storage.devices. To restore beside a "
                    "server that uses it, give another data directory than the server's (-d)"
                )

    def prepare(self) -> None:
        """Makes their directories; `check` has been called.

        Raises:
            StorageFullError, DeviceError: one can't be written.
        """
        for number, path in self._paths.items():
            self._disk.make_directory(path)
            if number:
                replace_small_file(self._disk, posixpath.join(path, _RESTORING), b"")
            self._blobs[number] = FileBlobs(self._disk, path, number, SystemRandom())
            self._blobs[number].prepare()

    def blobs_for(self, blob_id: BlobId) -> FileBlobs:
        """The blobs of the device that a blob belongs to."""
        birth = birth_of(blob_id)
        number = 0 if birth is None else birth.device_number
        return self._blobs.get(number, self._blobs[0])

    def register(self) -> None:
        """Gives each device its identity, and registers them all. Durable on return."""
        devices = [
            KnownDevice(
                known.number,
                _new_id(),
                known.path,
                DeviceUse.REMOVED,
                was_drained=known.is_forgotten,
                is_forgotten=known.is_forgotten,
            )
            for known in self._known
            if known.number not in self._paths
        ]
        for number, path in self._paths.items():
            device_id = _new_id()
            identity = DeviceIdentity(self._node_id, device_id, number)
            DEVICE_IDENTITY.write(self._disk, posixpath.join(path, IDENTITY_NAME), identity)
            relative = path.removeprefix(self._places.root + "/")
            devices.append(KnownDevice(number, device_id, relative))
            if number:
                self._disk.remove(posixpath.join(path, _RESTORING))
                self._disk.sync_directory(path)
        devices.sort(key=lambda device: device.number)
        DEVICE_REGISTRY.write(self._disk, self._places.registry, tuple(devices))


def _new_id() -> str:
    return SystemRandom().token_bytes(_DEVICE_ID_SIZE_BYTES).hex()
