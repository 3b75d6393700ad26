"""Puts a lost device back into use while the server runs.

::

    at the device's path          result
    its own identity              in use. A lost device is tested and then used again.
    nothing, and no mount         lost. The disk is unmounted, so nothing is written.
    nothing, on another mount     lost, until an operator confirms the replacement
    nothing, on the same mount    lost, until the empty disk replaces the previous disk
    anything else                 lost. Nothing is written.

A replacement keeps the device number, so the set of devices in a running process never changes. It
gets a new device ID, so the previous disk can come back only as one of `storage.old_devices`.
"""

from __future__ import annotations

import enum
import logging
import os
import posixpath
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from rucket.datadir.declared_mounts import describe_mount, missing_mount
from rucket.datadir.disk_adoption import (
    CONFIRMATION_NAME,
    Adoption,
    judge_empty_directory,
    remove_confirmation,
)
from rucket.datadir.host import SYSTEM_HOST
from rucket.devices.node_devices import device_owner
from rucket.model.errors import (
    CorruptionError,
    DeviceError,
    InvalidRequest,
    StorageFullError,
    UnknownFormatError,
)
from rucket.store.blobs.device_records import IDENTITY_NAME, DeviceIdentity, DeviceUse
from rucket.store.blobs.devices.device_flags import DeviceFlag, DeviceFlags
from rucket.store.blobs.devices.device_preparation import (
    create_identity,
    list_and_check_writable,
    probe_device,
    read_identity,
    read_registry,
    update_registry_entry,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from rucket.datadir.data_directory import DataDirectory
    from rucket.datadir.host import Host
    from rucket.store.blobs.device_records import KnownDevice

_logger = logging.getLogger(__name__)


class Presence(enum.Enum):
    """The result of checking a device."""

    WRITABLE = enum.auto()
    UNCONFIRMED = enum.auto()
    UNUSABLE = enum.auto()


class DeviceRecovery:
    """Checks, restores and replaces the devices of a running server. All calls block.

    Args:
        flags: the flags of this process. By default, the instance has flags of its own.
        mount_of: see `describe_mount`.
    """

    def __init__(
        self,
        directory: DataDirectory,
        host: Host = SYSTEM_HOST,
        flags: DeviceFlags | None = None,
        mount_of: Callable[[str], str] | None = None,
    ) -> None:
        self._directory = directory
        self._disk = disk = directory.disk
        self._host = host
        self._flags = flags or DeviceFlags(disk, directory.devices.flags)
        self._mount_of = mount_of or partial(describe_mount, disk, resolve=os.path.realpath)
        self._recorded_mounts: set[tuple[int, int]] = set()
        self._registry_lock = host.threads.lock()
        self._refusals: dict[int, str] = {}

    def detect_loss(self, number: int) -> None:
        """Flags a device as lost if its path no longer leads to its disk."""
        if (device := self._find(number)) is not None:
            # Another process may be registering a new disk, and then holds the registry's lock.
            self._is_mounted(device, may_register=False)

    def check(self, number: int, *, replaces: bool) -> Presence:
        """Flags a device that has disappeared, and restores a device that has come back.

        Args:
            replaces: whether an empty disk may replace a lost disk without a command. Even then,
                the disk must have a mount of its own, unless the node is rejoining.

        Raises:
            OperatingError: the data directory cannot be read or written.
        """
        device = self._find(number)
        if device is None:
            return Presence.UNUSABLE
        if not self._is_mounted(device):
            # After a rejoin, the disk may have been replaced together with the data directory.
            may_be_new = device.is_unconfirmed or not self._is_system_mount(device.mount)
            if replaces and device.mount and may_be_new:
                self._try_replacement(device)
            return Presence.UNUSABLE
        self._record_mount(device)
        if device.is_unconfirmed:
            return Presence.UNCONFIRMED
        if self._flags.has(number, DeviceFlag.LOST):
            self._restore(device)
        is_failed = self._flags.has(number, DeviceFlag.FAILED)
        return Presence.UNUSABLE if is_failed else Presence.WRITABLE

    def replace(self, number: int) -> None:
        """See `Devices.replace`."""
        device = self._find(number)
        if device is None:
            raise InvalidRequest(f"Device {number} has been removed.")
        if not self._is_mounted(device):
            self._replace(device, is_confirmed=True)
        elif device.is_unconfirmed:
            raise InvalidRequest(
                f"The disk at {device.path} is not empty, and is not yet known to belong to this "
                "cluster. See the server's log."
            )
        else:
            self._restore(device)

    def confirm(self, numbers: Iterable[int]) -> None:
        """Records that devices belong to this cluster. The next check puts them into use."""
        for number in numbers:
            self._update(number, lambda known: replace(known, is_unconfirmed=False))

    def _find(self, number: int) -> KnownDevice | None:
        registry = read_registry(self._disk, self._directory.devices)
        usable = (each for each in registry if each.device_id and each.use is not DeviceUse.REMOVED)
        return next((each for each in usable if each.number == number), None)

    def _is_mounted(self, device: KnownDevice, *, may_register: bool = True) -> bool:
        """Returns whether the path leads to the device's disk. If not, flags the device as lost."""
        try:
            identity = read_identity(self._disk, posixpath.join(device.path, IDENTITY_NAME))
        except FileNotFoundError:
            reason = "the device's identity file is missing"
        except CorruptionError, UnknownFormatError:
            return not self._flags.has(device.number, DeviceFlag.LOST)
        except DeviceError as error:
            if error.is_inconclusive:
                return not self._flags.has(device.number, DeviceFlag.LOST)
            reason = str(error)
        else:
            if identity.device_id == device.device_id:
                return True
            if may_register and identity.device_id == device.replaced().device_id:
                self._register_replacement(device)
                return True
            reason = "the disk of another device is mounted at its path"
        self._flag_as_lost(device, reason)
        return False

    def _flag_as_lost(self, device: KnownDevice, reason: str) -> None:
        # Another process may have replaced the disk since the registry was read.
        if (
            not self._flags.has(device.number, DeviceFlag.LOST)
            and self._find(device.number) == device
        ):
            self._flags.set_flag(device.number, DeviceFlag.LOST, device.path, reason)

    def _record_mount(self, device: KnownDevice) -> None:
        """Records how a device is mounted, once after each start and each return."""
        occasion = (device.number, self._flags.return_count)
        if occasion in self._recorded_mounts:
            return
        mount = self._mount_of(device.path)
        if mount != device.mount and self._is_mounted(device):
            self._update(device.number, lambda known: replace(known, mount=mount))
        self._recorded_mounts.add(occasion)

    def _is_system_mount(self, mount: str) -> bool:
        return mount in (self._mount_of("/"), self._mount_of(self._directory.root))

    def _judge(self, device: KnownDevice, *, is_confirmed: bool) -> Adoption:
        mount = self._mount_of(device.path)
        return judge_empty_directory(
            is_mounted_as_before=(
                mount == device.mount if device.mount else not self._is_system_mount(mount)
            ),
            is_mount_point=mount.endswith(f" on {os.path.realpath(device.path)}"),
            lacks_mount=missing_mount(self._disk, device.path, os.path.realpath) is not None,
            is_confirmed=is_confirmed or self._has_confirmation(device),
        )

    def _has_confirmation(self, device: KnownDevice) -> bool:
        try:
            self._disk.modified_ms(posixpath.join(device.path, CONFIRMATION_NAME))
        except FileNotFoundError, DeviceError:
            return False
        return True

    def _try_replacement(self, device: KnownDevice) -> None:
        if self._judge(device, is_confirmed=False) is Adoption.UNMOUNTED:
            return
        try:
            self._replace(device, is_confirmed=False)
        except InvalidRequest as error:
            if self._refusals.get(device.number) != str(error):
                self._refusals[device.number] = str(error)
                _logger.warning("device %d stays lost. %s", device.number, error)

    def _replace(self, device: KnownDevice, *, is_confirmed: bool) -> None:
        self._require_empty_disk(device, is_confirmed=is_confirmed)
        node_id = self._directory.read_identity().node_id
        identity = DeviceIdentity(node_id, device.replaced().device_id, device.number)
        with suppress(FileExistsError):  # Another process was faster.
            create_identity(self._disk, device.path, identity)
        remove_confirmation(self._disk, device.path)
        if self._is_mounted(device):
            self._restore(device)

    def _register_replacement(self, device: KnownDevice) -> None:
        self._flag_as_lost(device, "its disk has been replaced")
        self._update(
            device.number, lambda it: it.replaced() if it.device_id == device.device_id else it
        )
        _logger.warning("an empty disk has replaced device %d (%s)", device.number, device.path)

    def _require_empty_disk(self, device: KnownDevice, *, is_confirmed: bool) -> None:
        number, path = device.number, device.path
        if not device.accepts_blobs:
            raise InvalidRequest(
                f"Device {number} is {device.use}, so it needs no new disk. Run `rucket admin "
                "device forget` instead."
            )
        adoption = self._judge(device, is_confirmed=is_confirmed)
        if adoption is Adoption.UNCONFIRMED:
            raise InvalidRequest(
                f"The directory {path} may not be on a new disk, because it is mounted differently "
                f"than before. If it is on a new disk, run `touch {path}/{CONFIRMATION_NAME}`."
            )
        if adoption is Adoption.UNMOUNTED:
            raise InvalidRequest(
                f"No disk is mounted for {path}. The path is now on the mount "
                f"'{self._mount_of(path)}', but the device was on '{device.mount or 'unknown'}'. "
                "Mount the new disk in the same way. To use a different mount, run `rucket admin "
                "device forget` and restart the server."
            )
        try:
            content = list_and_check_writable(self._disk, path)
        except (DeviceError, StorageFullError) as error:
            raise InvalidRequest(
                f"The disk at {path} cannot be used: {error}. Mount a working disk that the "
                "server's user can write to."
            ) from error
        if content := [name for name in content if name != CONFIRMATION_NAME]:
            raise InvalidRequest(
                f"The directory {path} is not empty, because it contains {content[0]!r}. Mount "
                "the device's own disk or an empty disk."
            )

    def _restore(self, device: KnownDevice) -> None:
        node = device_owner(self._directory.read_identity().node_id, self._host)
        error = probe_device(self._disk, node, device)
        self._flags.record_return(device.number)
        self._refusals.pop(device.number, None)
        if error:
            self._flags.set_flag(device.number, DeviceFlag.FAILED, device.path, error)
        else:
            _logger.warning("device %d (%s) is in use again", device.number, device.path)

    def _update(self, number: int, change: Callable[[KnownDevice], KnownDevice]) -> None:
        with self._registry_lock:
            update_registry_entry(self._disk, self._directory.devices, number, change)
