"""Checks and prepares the devices of a node at startup, before any other work begins.

Every configured directory must have an identity file. This prevents Rucket from mistaking an empty
mount point or another node's device for one of its own devices:

    device.json                  in the registry   result
    this node's, known number    -                 accepted, wherever it is now mounted
    this node's, unknown number  -                 accepted if empty (an earlier start stopped
                                                   before registering it), otherwise refused
                                                   (the registry was restored from a backup)
    another node's, or a number  -                 refused
    used by another device
    absent                       at this path      lost (not mounted), the server starts without it
    absent                       no                a new device if empty, otherwise refused
    unreadable                   at this path      lost
    unreadable                   no                refused

All devices are checked before anything is written, so they are unchanged if the server refuses to
start. The server needs at least one device to start. It logs lost devices and continues without
them, because serving the remaining blobs is better than an outage. Each accepted device is tested
by writing and syncing a probe file. A device that fails the test is used read-only. Device 0 is the
blob directory inside the data directory, if that directory was ever used. A device that is not
confirmed yet (`rucket.devices.rejoining`) counts as lost, and nothing is written to it.

The registry also records the state of each device (`DeviceUse`), derived from the configuration:

    configured as   previous state      new state
    in use          any                 in use
    draining        drained             drained
    draining        any other           draining (its blobs may be on any device from now on)
    not listed      drained, removed    removed (no longer checked, its number stays reserved)
    not listed      in use, draining    unchanged (it holds blobs, which are still read)

A device that an operator has declared permanently lost also counts as removed. If that device
returns and is configured again, it keeps its previous identity.
"""

from __future__ import annotations

import contextlib
import itertools
import logging
import posixpath
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from rucket.model import layout
from rucket.model.errors import (
    CorruptionError,
    DataDirectoryError,
    DeviceError,
    DeviceUnavailableError,
    StorageFullError,
)
from rucket.store.blobs.blob_ids import DEVICE_NUMBER_MAX
from rucket.store.blobs.device_records import (
    DEVICE_IDENTITY,
    DEVICE_OWNER,
    DEVICE_REGISTRY,
    IDENTITY_NAME,
    OWNER_NAME,
    DeviceIdentity,
    DeviceUse,
    KnownDevice,
    OwnerRecord,
)
from rucket.store.blobs.devices.device_flags import DeviceFlag, DeviceFlags
from rucket.store.empty_directories import list_content
from rucket.store.small_documents import create_small_file

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from rucket.ports.disk import Disk
    from rucket.ports.random import Random

DEFAULT_DEVICE: Final = "blobs"

_LOCK_NAME: Final = "registry.lock"
_PROBE_NAME: Final = "probe"
_PROBE: Final = b"Rucket was here." * 256
_DEVICE_ID_SIZE_BYTES: Final = 8

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class DevicePaths:
    """Paths of the device metadata files.

    Attributes:
        root: The data directory. Paths in the registry are relative to this directory.
        registry: The file that lists the node's devices.
        flags: The directory of device state flags. See `DeviceFlags`.
    """

    root: str
    registry: str
    flags: str

    @property
    def default_device(self) -> str:
        """The directory of device 0."""
        return posixpath.join(self.root, DEFAULT_DEVICE)


@dataclass(frozen=True, slots=True)
class DeviceOwner:
    """The node that owns the devices.

    Attributes:
        make_directories: A blocking function that creates the blob directories on a device.
    """

    node_id: str
    make_directories: Callable[[KnownDevice], None]


def read_registry(disk: Disk, paths: DevicePaths) -> tuple[KnownDevice, ...]:
    """Returns all devices that the node has ever had, ordered by number and with full paths.

    Removed devices are included. A restored data directory has only device 0 until its first start.

    Raises:
        CorruptionError, UnknownFormatError: The registry is corrupt or has an unknown format.
    """
    try:
        known = DEVICE_REGISTRY.read(disk, paths.registry)
    except FileNotFoundError:
        return (KnownDevice(0, "", paths.default_device),)
    return tuple(replace(device, path=posixpath.join(paths.root, device.path)) for device in known)


def write_registry(disk: Disk, paths: DevicePaths, devices: Sequence[KnownDevice]) -> None:
    """Durably replaces the registry. While the server runs, use `update_registry_entry`."""
    root = paths.root + "/"
    relative = tuple(replace(each, path=each.path.removeprefix(root)) for each in devices)
    DEVICE_REGISTRY.write(disk, paths.registry, relative)


def record_drained(disk: Disk, paths: DevicePaths, number: int) -> None:
    """Records that a draining device is now empty. Durable on return.

    Raises:
        StorageFullError, DeviceError: The registry cannot be updated at the moment.
    """
    update_registry_entry(
        disk, paths, number, lambda device: replace(device, use=DeviceUse.DRAINED)
    )


def record_forgotten(disk: Disk, paths: DevicePaths, number: int) -> None:
    """Records that a lost device is permanently gone. Durable on return.

    After the next start, the lost blobs may be stored on any device when they are fetched again
    from other nodes. Raises the same errors as `record_drained`.
    """
    update_registry_entry(
        disk,
        paths,
        number,
        lambda device: replace(device, use=DeviceUse.REMOVED, was_drained=True, is_forgotten=True),
    )


def update_registry_entry(
    disk: Disk, paths: DevicePaths, number: int, change: Callable[[KnownDevice], KnownDevice]
) -> None:
    """Updates the registry entry of a device at runtime, under a lock shared between processes."""
    path = posixpath.join(paths.flags, _LOCK_NAME)
    disk.make_directory(paths.flags)
    try:
        lock = disk.create(path)
    except FileExistsError:
        lock = disk.open(path, writable=True)
    try:
        if not lock.try_lock():
            raise DeviceUnavailableError(
                f"{paths.registry} is being changed by another process. Try again"
            )
        devices = read_registry(disk, paths)
        changed = [change(each) if each.number == number else each for each in devices]
        write_registry(disk, paths, changed)
    finally:
        lock.close()


def read_owner(disk: Disk, device_path: str) -> OwnerRecord | None:
    """Returns a device's owner record, or None if the record is missing or unreadable."""
    with contextlib.suppress(FileNotFoundError, CorruptionError, DeviceError):
        return DEVICE_OWNER.read(disk, posixpath.join(device_path, OWNER_NAME))
    return None


def read_identity(disk: Disk, path: str) -> DeviceIdentity:
    """Reads the identity file of a device.

    Raises:
        FileNotFoundError: The identity file or the device is missing.
        CorruptionError, UnknownFormatError: The file is corrupt or has an unknown format.
        DeviceError: The file cannot be read.
    """
    return DEVICE_IDENTITY.read(disk, path)


def prepare_devices(
    disk: Disk,
    paths: DevicePaths,
    node: DeviceOwner,
    configured: Sequence[str],
    random: Random,
    draining: Collection[str] = (),
    may_number: Callable[[str, int], bool] = lambda _path, _number: True,
) -> tuple[KnownDevice, ...]:
    """Checks all devices, initializes new devices, and flags devices that fail.

    Args:
        configured: The device directories. If empty, the default device in the data directory is
            used.
        draining: The directories in `configured` whose blobs are to be moved to other devices.
        may_number: Returns whether the new device at a path may get a number.

    Returns:
        All devices that the node has ever had, ordered by number.

    Raises:
        DataDirectoryError: A directory cannot be used. The message explains the remedy.
        CorruptionError: The registry or a device's identity file is corrupt.
    """
    flags = DeviceFlags(disk, paths.flags)
    flags.clear_all()
    return _Preparation(disk, paths, node, random, flags, may_number).run(configured, draining)


def check_devices(
    disk: Disk,
    paths: DevicePaths,
    node_id: str,
    configured: Sequence[str],
    random: Random,
    recovered: Sequence[KnownDevice] = (),
) -> None:
    """Checks whether `prepare_devices` would refuse the devices, without writing anything.

    Args:
        node_id: The expected owner of the devices. Empty for a new node, which has no devices yet.
        configured: The device directories. If empty, the default device in the data directory is
            used.
        recovered: The registry that a rejoining node will write before it prepares its devices.

    Raises:
        DataDirectoryError, CorruptionError: See `prepare_devices`.
    """
    flags = DeviceFlags(disk, paths.flags, is_read_only=True)
    node = DeviceOwner(node_id, lambda _: None)
    _Preparation(disk, paths, node, random, flags).check(configured, recovered)


def create_identity(disk: Disk, path: str, identity: DeviceIdentity) -> None:
    """Turns a directory into a device. The identity is durable on return.

    Raises:
        StorageFullError, DeviceError: The directory cannot be written.
    """
    disk.make_directory(path)
    create_small_file(disk, posixpath.join(path, IDENTITY_NAME), DEVICE_IDENTITY.encode(identity))


def list_and_check_writable(disk: Disk, path: str) -> list[str]:
    """Lists a directory's content and checks that the directory is writable.

    For a missing directory, checks the nearest existing parent and returns an empty list.

    Raises:
        StorageFullError, DeviceError: The directory cannot be read or written.
    """
    try:
        names = list_content(disk, path, layout.DEVICE)
    except FileNotFoundError:
        parent = posixpath.dirname(path)
        if parent != path:
            list_and_check_writable(disk, parent)
        return []
    disk.create_unnamed(path).close()
    return names


def probe_device(disk: Disk, node: DeviceOwner, device: KnownDevice) -> str:
    """Creates the directories of a device and tests a write. Returns the error message, if any."""
    try:
        node.make_directories(device)
        path = posixpath.join(device.path, _PROBE_NAME)
        with contextlib.suppress(FileNotFoundError):
            disk.remove(path)
        create_small_file(disk, path, _PROBE)
        disk.remove(path)
    except StorageFullError as error:
        _logger.warning("device %d (%s) is full: %s", device.number, device.path, error)
    except (FileNotFoundError, DeviceError) as error:
        return str(error)
    return ""


class _Preparation:
    def __init__(
        self,
        disk: Disk,
        paths: DevicePaths,
        node: DeviceOwner,
        random: Random,
        flags: DeviceFlags,
        may_number: Callable[[str, int], bool] = lambda _path, _number: True,
    ) -> None:
        self._may_number = may_number
        self._disk = disk
        self._paths = paths
        self._node_id = node.node_id
        self._node = node
        self._random = random
        self._flags = flags
        self._known: dict[int, KnownDevice] = {}
        self._present: set[int] = set()
        self._previous_registry: tuple[KnownDevice, ...] = ()
        self._pending_logs: list[tuple[int, str]] = []

    def check(self, configured: Sequence[str], recovered: Sequence[KnownDevice] = ()) -> list[str]:
        """Checks all devices, and returns the directories to initialize as new devices."""
        self._previous_registry = self._read_known(recovered)
        # Devices with an identity are checked first. A new device must not reuse the number of a
        # device that an interrupted start created but did not register.
        new = [
            path for path in configured or (self._paths.default_device,) if not self._examine(path)
        ]
        for device in list(self._known.values()):
            is_checked = device.number in self._present or device.path in (*configured, *new)
            if not is_checked and not self._examine_unlisted(device):
                new.append(device.path)
        if not self._present and not new:
            names = ", ".join(
                f"device {device.number} ({device.path})"
                for device in self._known.values()
                if device.use is not DeviceUse.REMOVED
            )
            raise DataDirectoryError(
                f"all storage devices are unavailable: {names}. Mount them and restart the server"
            )
        highest = max([0, *self._known])
        for path in itertools.filterfalse(self._gets_number_zero, new):
            highest = self._number_after(highest, path)
        if highest > DEVICE_NUMBER_MAX:
            raise DataDirectoryError(
                f"cannot add {new[-1]} as device {highest}, because the highest supported device "
                f"number is {DEVICE_NUMBER_MAX}"
            )
        for path in new:
            self._check_new(path)
        return new

    def run(self, configured: Sequence[str], draining: Collection[str]) -> tuple[KnownDevice, ...]:
        new = self.check(configured)
        for level, message in self._pending_logs:
            _logger.log(level, message)
        for path in new:
            self._initialize(path)
        self._update_states(configured, draining)
        devices = tuple(self._known[number] for number in sorted(self._known))
        if devices != self._previous_registry:
            write_registry(self._disk, self._paths, devices)
        for device in devices:
            if device.number in self._present:
                self._prepare(device)
        return devices

    def _read_known(self, recovered: Sequence[KnownDevice]) -> tuple[KnownDevice, ...]:
        devices = tuple(recovered) or read_registry(self._disk, self._paths)
        if not devices[0].device_id:
            # Device 0 has not been registered yet, and may not exist.
            if not self._exists(devices[0].path):
                return ()
            devices = (KnownDevice(0, "", devices[0].path),)
        self._known = {device.number: device for device in devices}
        return devices

    def _examine(self, path: str) -> bool:
        """Checks a configured directory. Returns False if it has not been initialized yet."""
        known = next(
            (
                device
                for device in self._known.values()
                if device.path == path and device.use is not DeviceUse.REMOVED
            ),
            None,
        )
        try:
            identity = read_identity(self._disk, posixpath.join(path, IDENTITY_NAME))
        except FileNotFoundError:
            if known is None or not known.device_id:
                return False
            self._mark_lost(known, "device.json is missing. Is the device mounted?")
            return True
        except DeviceError as error:
            if known is None:
                raise DataDirectoryError(
                    f"the device {path} cannot be read ({error}). Mount a working device at that "
                    "path, or remove the path from storage.devices"
                ) from error
            self._mark_lost(known, str(error))
            return True
        self._accept(path, identity)
        return True

    def _accept(self, path: str, identity: DeviceIdentity) -> None:
        number = identity.number
        known = self._known.get(number)
        if not self._node_id:
            raise DataDirectoryError(
                f"the device {path} belongs to the node {identity.node_id}, but the data directory "
                f"{self._paths.root} is new. A single server cannot use its devices without their "
                "metadata. Mount the original data directory or restore a backup, or remove the "
                "path from storage.devices"
            )
        if identity.node_id != self._node_id:
            raise DataDirectoryError(
                f"the device {path} belongs to the node {identity.node_id}, but this node is "
                f"{self._node_id}. Mount this node's device at {path}, or remove "
                "the path from storage.devices"
            )
        if number in self._present:
            raise DataDirectoryError(
                f"device {number} is listed in storage.devices under two paths, one of which is "
                f"{path}. Remove one of the two paths"
            )
        may_predate_restore = known is not None and known.use is DeviceUse.REMOVED
        if (
            known is None and self._previous_registry and self._previous_registry[0].device_id
        ):  # A registry exists.
            may_predate_restore = bool(
                set(self._disk.list_directory(path, layout.DEVICE)) - {IDENTITY_NAME}
            )
        if may_predate_restore and (known is None or known.device_id != identity.device_id):
            raise DataDirectoryError(
                f"cannot use the device {path}. The data directory {self._paths.root} was "
                "restored from a backup, and the device may hold objects that were written after "
                "that backup. Specify an empty device in storage.devices, or clear that setting "
                "(RUCKET__STORAGE__DEVICES='[]')"
            )
        if known is not None and known.replaced().device_id == identity.device_id:
            known = known.replaced()  # A crash has interrupted the replacement.
        if known is not None and known.device_id not in ("", identity.device_id):
            raise DataDirectoryError(
                f"the device at {path} has the number {number}, but that number belongs to the "
                f"device at {known.path} (ID {known.device_id}). Remove {path} from "
                "storage.devices"
            )
        if known is not None and known.path != path:
            message = f"device {number} has moved from {known.path} to {path}"
            self._pending_logs.append((logging.WARNING, message))
        before = known or KnownDevice(number, identity.device_id, path)
        self._known[number] = replace(
            before, device_id=identity.device_id, path=path, is_forgotten=False
        )
        self._present.add(number)

    def _update_states(self, configured: Sequence[str], draining: Collection[str]) -> None:
        for number, device in self._known.items():
            is_configured = device.path in (configured or (self._paths.default_device,))
            if device.use is DeviceUse.REMOVED and number not in self._present:
                continue  # A different device may now be mounted at this path.
            use, was_drained = device.use, device.was_drained
            if device.path in draining:
                is_empty = use in (DeviceUse.DRAINED, DeviceUse.REMOVED)
                use = DeviceUse.DRAINED if is_empty else DeviceUse.DRAINING
                was_drained = True
            elif is_configured:
                use = DeviceUse.IN_USE
            self._known[number] = replace(device, use=use, was_drained=was_drained)

    def _check_new(self, path: str) -> None:
        """Raises if a directory cannot become a device."""
        is_default = path == self._paths.default_device
        try:
            found = list_and_check_writable(self._disk, path)
        except (DeviceError, StorageFullError) as error:
            raise _unusable(path, error) from error
        # A restore leaves blobs in the default device, and the first start creates its identity.
        if found and not is_default:
            raise DataDirectoryError(
                f"the new device {path} isn't empty. Specify an empty directory in storage.devices"
                f", or move {found[0]!r} and any other content elsewhere"
            )

    def _gets_number_zero(self, path: str) -> bool:
        """Returns whether a new device gets number 0, which is reserved for the default device."""
        first = self._known.get(0)
        is_free = first is None or not first.device_id
        return is_free and path == self._paths.default_device

    def _number_after(self, highest: int, path: str) -> int:
        return next(each for each in itertools.count(highest + 1) if self._may_number(path, each))

    def _initialize(self, path: str) -> None:
        highest = max([0, *self._known])
        number = 0 if self._gets_number_zero(path) else self._number_after(highest, path)
        device_id = self._random.token_bytes(_DEVICE_ID_SIZE_BYTES).hex()
        identity = DeviceIdentity(self._node_id, device_id, number)
        try:
            create_identity(self._disk, path, identity)
        except (DeviceError, StorageFullError) as error:
            raise _unusable(path, error) from error
        _logger.info("new device %d: %s", number, path)
        self._accept(path, identity)

    def _examine_unlisted(self, device: KnownDevice) -> bool:
        """Checks a registered device that is not in the configuration.

        The device is still read as long as it is present. A drained device is marked as removed,
        but its number stays reserved. Returns False if the directory still has to be initialized,
        which is the case for the default device of a newly restored data directory.
        """
        if device.use is DeviceUse.DRAINED:
            message = f"device {device.number} ({device.path}) was drained and has been removed"
            self._pending_logs.append((logging.INFO, message))
            self._known[device.number] = replace(device, use=DeviceUse.REMOVED)
        if device.use in (DeviceUse.DRAINED, DeviceUse.REMOVED):
            return True
        if not device.device_id:
            return False
        try:
            identity = read_identity(self._disk, posixpath.join(device.path, IDENTITY_NAME))
        except (FileNotFoundError, DeviceError, CorruptionError) as error:
            self._mark_lost(
                device,
                "the device is no longer listed in storage.devices and cannot be read at its "
                f"previous path: {error}",
            )
        else:
            self._accept(device.path, identity)
        return True

    def _prepare(self, device: KnownDevice) -> None:
        if device.is_unconfirmed:
            self._flags.withhold(device.number, device.path)
        elif error := probe_device(self._disk, self._node, device):
            self._flags.set_flag(device.number, DeviceFlag.FAILED, device.path, error)

    def _mark_lost(self, device: KnownDevice, reason: str) -> None:
        self._flags.set_flag(device.number, DeviceFlag.LOST, device.path, reason)

    def _exists(self, path: str) -> bool:
        try:
            self._disk.list_directory(path, layout.DEVICE)
        except FileNotFoundError:
            return False
        return True


def _unusable(path: str, error: DeviceError | StorageFullError) -> DataDirectoryError:
    advice = (
        "Free some space on it, or specify another directory in storage.devices"
        if isinstance(error, StorageFullError)
        else "In storage.devices, specify a directory that this user can write to"
    )
    return DataDirectoryError(f"the device {path} can't be used: {error}. {advice}")
