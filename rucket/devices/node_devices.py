"""Prepares a node's devices from its settings, and opens them in each process."""

from __future__ import annotations

import contextlib
import logging
import os
import posixpath
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NoReturn, override

from rucket.cluster.log.consensus_state import record_lost_data
from rucket.config.tables.storage import PackedSettings
from rucket.datadir.data_directory import DataDirectory
from rucket.datadir.declared_mounts import missing_mount, mount_point_of
from rucket.datadir.disk_adoption import remove_confirmation
from rucket.datadir.host import SYSTEM_HOST, Host
from rucket.devices.file_caches import open_segments_max
from rucket.devices.identity_check import IdentityCheck
from rucket.devices.numbering import DeviceNumbering
from rucket.devices.previous_node import ClusterMember, PreviousNode, find_previous_node
from rucket.disk.os_disk import OsDisk
from rucket.disk.physical_disks import separate_disk_keys
from rucket.jobs.reclaiming.compaction import Compaction
from rucket.model.errors import (
    DataDirectoryError,
    DeviceError,
    FilePermissionError,
    OperatingError,
    StorageFullError,
)
from rucket.model.jobs.holds import Hold, HoldReason
from rucket.observe.metrics.device_metrics import DeviceState, UnsyncedMetrics
from rucket.ports.devices import DeviceView
from rucket.ports.tasks import next_poll
from rucket.runtime.asyncio_tasks import DEVICE_TIMEOUT_S
from rucket.runtime.device_waits import DeviceWaits
from rucket.runtime.system import SystemRandom
from rucket.store.blobs.blob_ids import DEVICE_NUMBER_MAX, packed_id_prefix
from rucket.store.blobs.deferred_sync import DeferredSync
from rucket.store.blobs.device_blobs import DeviceBlobs
from rucket.store.blobs.device_records import IDENTITY_NAME, DeviceUse, KnownDevice
from rucket.store.blobs.devices.blob_device import BlobDevice
from rucket.store.blobs.devices.device_flags import DeviceFlag, DeviceFlags
from rucket.store.blobs.devices.device_preparation import (
    DeviceOwner,
    check_devices,
    prepare_devices,
    read_identity,
    read_registry,
    record_drained,
    write_registry,
)
from rucket.store.blobs.devices.device_table import ignore_wait
from rucket.store.blobs.devices.forgotten_blobs import ForgottenBlobs
from rucket.store.blobs.evacuation.draining import DeviceDrain
from rucket.store.blobs.evacuation.rescue import DeviceRescue
from rucket.store.blobs.files.file_blobs import FileBlobs
from rucket.store.blobs.node_blobs import NodeBlobs
from rucket.store.blobs.ownership import BlobOwnership
from rucket.store.blobs.packed.packed_blobs import PackedBlobs
from rucket.store.blobs.packed.relocation_maps import CACHE_SIZE_BYTES_DEFAULT
from rucket.store.blobs.packed.segment_writer import WriterPorts
from rucket.store.blobs.placement import UNKNOWN_CLASSES
from rucket.store.blobs.quarantine import FileQuarantine, NodeQuarantine
from rucket.store.blobs.quarantine_drain import QuarantineDrain
from rucket.store.sync_strategy import ALWAYS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from rucket.config.tables.storage import StorageSettings
    from rucket.model.names import BlobId
    from rucket.observe.metrics.device_metrics import DeviceDrainMetrics, UnresponsiveDeviceMetrics
    from rucket.ports.disk import Disk
    from rucket.runtime.asyncio_tasks import AsyncioTasks
    from rucket.store.blobs.evacuation.hidden_fragments import IsCounted
    from rucket.store.blobs.evacuation.rescue import BlobsByPrefix
    from rucket.store.blobs.placement import ReportedClasses
    from rucket.store.sync_strategy import SyncStrategy

_WATCH_INTERVAL_S: Final = 1.0
_QUARANTINE: Final = "quarantine"
_PACKED: Final = "packed"
_STATES: Final = {
    DeviceUse.IN_USE: DeviceState.OK,
    DeviceUse.DRAINING: DeviceState.DRAINING,
    DeviceUse.DRAINED: DeviceState.DRAINED,
}

_logger = logging.getLogger(__name__)


def device_disks(
    paths: Iterable[str], storage: StorageSettings | None, host: Host = SYSTEM_HOST
) -> dict[str, str]:
    """Returns a key for each path, which is equal for paths that share a physical disk.

    This is the only rule that decides whether devices fail independently. This call blocks.
    """
    if storage is not None and storage.assume_separate_disks:
        return separate_disk_keys(paths)
    return host.disk_keys(paths)


def check_node_devices(storage: StorageSettings, member: ClusterMember | None = None) -> None:
    """Runs the checks of `prepare_node_devices` without writing anything.

    Raises:
        DataDirectoryError, CorruptionError, UnknownFormatError: see `prepare_node_devices`.
    """
    disk = OsDisk()
    directory = storage.directory
    identity = directory.check()
    paths = _paths_to_use(disk, directory, storage)
    if identity is None and member is not None:
        previous = find_previous_node(directory, paths, member)
    else:
        previous = PreviousNode("" if identity is None else identity.node_id)
    check_devices(
        disk, directory.devices, previous.node_id, paths, SystemRandom(), previous.registry
    )


def prepare_node_devices(
    storage: StorageSettings, host: Host = SYSTEM_HOST, member: ClusterMember | None = None
) -> None:
    """Initializes the data directory and new devices, and checks existing devices.

    The supervisor calls this at startup.

    Args:
        member: identifies a cluster node, which may rejoin with its devices if the data directory
            is new.

    Raises:
        DataDirectoryError: a device is unusable. The message explains the fix.
        CorruptionError, UnknownFormatError: an identity file cannot be read.
    """
    disk, random = host.open_disk(), host.random
    directory = host.directory(storage.data_dir)
    node_id = ""
    if member is not None and directory.check() is None:
        node_id = _rejoin(directory, storage, member, host)
    identity = directory.prepare(
        host.clock, random, finalizes_upgrades=storage.finalizes_upgrades, node_id=node_id
    )
    if node_id:
        remove_confirmation(disk, directory.root)
    paths = _paths_to_use(disk, directory, storage)
    for device in storage.devices:
        if str(device.path) not in paths:
            _logger.warning(
                "the device at %s is ignored, because it was declared lost with `rucket admin "
                "device forget`. Remove the path from storage.devices, or mount another disk at "
                "that path",
                device.path,
            )
    node = device_owner(identity.node_id, host)
    draining = [str(device.path) for device in storage.devices if device.draining]
    may_number = (
        (lambda _path, _number: True) if member is None else DeviceNumbering(storage).allows
    )
    prepare_devices(disk, directory.devices, node, paths, random, draining, may_number)
    if member is not None:
        with suppress(StorageFullError):
            BlobOwnership(disk, directory.devices.flags, random).prepare()


def device_owner(node_id: str, host: Host = SYSTEM_HOST) -> DeviceOwner:
    """Returns the node that creates the blob directories on its devices."""
    return DeviceOwner(
        node_id, lambda known: open_device(known.number, known.path, host=host).prepare()
    )


def _rejoin(
    directory: DataDirectory, storage: StorageSettings, member: ClusterMember, host: Host
) -> str:
    """Restores the registry of a lost data directory, and returns that directory's node ID.

    The caller writes the node ID last, so an interrupted start repeats this step.
    """
    paths = [str(device.path) for device in storage.devices]
    previous = find_previous_node(directory, paths, member)
    if not previous.node_id:
        return ""
    directory.disk.make_directory(directory.root)
    write_registry(directory.disk, directory.devices, previous.registry)

    def has_blobs(known: KnownDevice) -> bool:
        with suppress(FileNotFoundError, DeviceError):
            return bool(open_device(known.number, known.path, host=host).list_ids(None, 1))
        return False

    if member.uses_raft and any(map(has_blobs, previous.registry)):
        record_lost_data(directory.disk, directory.raft_log)  # It must not start a new cluster.
    _logger.warning(
        "the data directory %s is new, but the devices hold the data of an earlier node. This "
        "node is rejoining its cluster with those devices",
        directory.root,
    )
    return previous.node_id


def _paths_to_use(disk: Disk, directory: DataDirectory, storage: StorageSettings) -> list[str]:
    """Returns the directories of the configured devices that should be used.

    After an operator has declared a device lost, its path is reused only if another disk is
    mounted there. Otherwise, a stale configuration entry would fill the system disk or the disk of
    the data directory.

    Raises:
        DataDirectoryError: no configured device is usable.
    """
    known = read_registry(disk, directory.devices)
    in_use = {each.path for each in known if each.use is not DeviceUse.REMOVED}
    forgotten = {each.path for each in known if each.is_forgotten} - in_use
    system_mounts = (
        {"/", mount_point_of(disk, directory.root, os.path.realpath)} if forgotten else set()
    )

    def is_gone(path: str) -> bool:
        if path not in forgotten:
            return False
        is_on_another_disk = mount_point_of(disk, path, os.path.realpath) not in system_mounts
        if is_on_another_disk and missing_mount(disk, path, os.path.realpath) is None:
            return False
        try:
            disk.modified_ms(posixpath.join(path, IDENTITY_NAME))
        except FileNotFoundError, DeviceError:
            return True
        return False  # the device has reappeared

    configured = [str(device.path) for device in storage.devices]
    paths = [path for path in configured if not is_gone(path)]
    if configured and not paths:
        raise DataDirectoryError(
            f"no device is usable: storage.devices lists only the path {', '.join(configured)}, "
            "which was declared lost with `rucket admin device forget`. Mount another disk at "
            "that path, or configure another directory"
        )
    return paths


def open_device(
    number: int,
    path: str,
    packed: PackedSettings | None = None,
    deferred_sync: DeferredSync | None = None,
    is_placed_locally: Callable[[bytes], bool] | None = None,
    host: Host = SYSTEM_HOST,
    *,
    device_count: int = 1,
    lists_from_summaries: bool = False,
    has_identity: bool = False,
    disk: Disk | None = None,
) -> DeviceBlobs:
    """Builds a device's blob store without any I/O.

    In a cluster, `is_placed_locally` is used to choose IDs that place new blobs on this node (see
    `generate_token`). The caches of relocation maps and open files are divided by `device_count`.
    """
    disk, random = disk or host.open_disk(), host.random
    settings = packed or PackedSettings()
    segments = PackedBlobs(
        WriterPorts(disk, random, host.threads, is_placed_locally),
        host.clock,
        posixpath.join(path, _PACKED),
        number,
        settings.segment_size_bytes,
        deferred_sync,
        map_cache_size_bytes=CACHE_SIZE_BYTES_DEFAULT // device_count,
        open_max=open_segments_max(device_count),
        lists_from_summaries=lists_from_summaries,
    )
    files = FileBlobs(
        disk, path, number, random, deferred_sync, is_placed_locally, has_identity=has_identity
    )
    return DeviceBlobs(files, segments, settings.blob_size_bytes_max, deferred_sync)


def _build_deferred_sync(
    sync: SyncStrategy, flags: DeviceFlags, known: KnownDevice, metrics: UnsyncedMetrics, host: Host
) -> DeferredSync:
    """Builds the background syncer for a device with deferred syncs."""

    def on_failure(error: OperatingError) -> None:
        flags.set_flag(known.number, DeviceFlag.FAILED, known.path, str(error))

    observer = metrics.for_device(known.number)
    return DeferredSync(host.open_disk(), sync, host.clock, host.threads, on_failure, observer)


@dataclass(frozen=True, slots=True)
class NodeDevices:
    """A process's handles to the node's devices.

    Attributes:
        forgotten: identifies the blobs on devices that an operator has declared lost (`rucket
            admin device forget`).
        replaced: the same for the disks that a single server has replaced, by device number.
        old: the readable devices of `storage.old_devices`.
    """

    blobs: NodeBlobs
    by_number: dict[int, DeviceBlobs]
    paths: dict[int, str]
    quarantine: NodeQuarantine
    quarantine_directories: dict[int, str]
    forgotten: tuple[ForgottenBlobs, ...]
    flags: DeviceFlags
    draining: tuple[KnownDevice, ...]
    replaced: dict[int, ForgottenBlobs] = field(default_factory=dict)
    old: tuple[BlobDevice, ...] = ()

    def deferred_syncs(self) -> dict[int, DeferredSync]:
        """Returns the syncer of each device with deferred syncs, by device number."""
        return {
            number: blobs.deferred_sync
            for number, blobs in self.by_number.items()
            if blobs.deferred_sync is not None
        }

    def verify_summaries(self) -> Iterator[int]:
        """See `Summaries.verify`. The iterator blocks, and skips the devices that have failed."""
        for number, blobs in self.by_number.items():
            if not any(self.flags.has(number, flag) for flag in DeviceFlag):
                with suppress(DeviceError):
                    yield from blobs.verify_summaries()

    def is_forgotten(self, blob_id: BlobId) -> bool:
        """Whether a missing blob may have been on a device that an operator has declared lost."""
        return any(
            each.may_have_stored(blob_id) for each in (*self.forgotten, *self.replaced.values())
        )

    def follow_flags(self) -> None:
        """Takes note of returned devices, and closes the files on lost devices, so that their disks
        can be unmounted. This call blocks.
        """
        for number, blobs in self.by_number.items():
            if self.flags.has(number, DeviceFlag.LOST):
                blobs.reset()

    def close(self) -> None:
        """Syncs all blobs and closes open files. This call blocks.

        A failed sync is reported in the usual way but is not raised, because no request is waiting.
        """
        for blobs in self.by_number.values():
            with contextlib.suppress(DeviceError):
                blobs.close()


async def watch_devices(
    tasks: AsyncioTasks, devices: NodeDevices, metrics: UnresponsiveDeviceMetrics
) -> NoReturn:
    """Logs when a device hangs and when it recovers. Runs until cancelled."""
    hanging: set[int] = set()
    while True:
        for number, path in devices.paths.items():
            stalled_s = max(tasks.stalled_s(number), devices.blobs.stalled_s(number))
            if stalled_s >= _WATCH_INTERVAL_S:
                tasks.note_activity()
            is_hanging = stalled_s >= DEVICE_TIMEOUT_S
            metrics.report(number, hangs=is_hanging)
            if is_hanging and number not in hanging:
                hanging.add(number)
                _logger.error(
                    "device %d (%s) has not responded for %.0f s. Until it recovers, its blobs "
                    "cannot be read and new blobs are stored on other devices",
                    number,
                    path,
                    DEVICE_TIMEOUT_S,
                )
            elif not is_hanging and number in hanging:
                hanging.discard(number)
                _logger.warning("device %d (%s) is responding again", number, path)
        await next_poll(tasks, _WATCH_INTERVAL_S)


class DeviceCompaction(Compaction):
    """A `Compaction` that skips its device while the device is not writable."""

    def __init__(self, compaction: Compaction, flags: DeviceFlags, number: int) -> None:
        self._compaction = compaction
        self._flags = flags
        self._number = number

    @override
    def step(self) -> int:
        if any(self._flags.has(self._number, flag) for flag in DeviceFlag):
            return 0
        return self._compaction.step()


class DeviceDrainer:
    """Moves all blobs off a device, or copies them if the device has become read-only.

    When the work is complete, this class records that the device can be removed.

    Args:
        is_one_machine: whether the disk remains in use by a machine with parity.
    """

    def __init__(
        self,
        devices: NodeDevices,
        device: KnownDevice,
        directory: DataDirectory,
        referenced_blobs: BlobsByPrefix,
        observer: DeviceDrainMetrics,
        keeps_files: Callable[[], bool] = lambda: False,
        *,
        is_one_machine: bool = False,
        is_counted: IsCounted = lambda _file_id, _header: False,
        is_surplus: Callable[[BlobId], bool] = lambda _: False,
    ) -> None:
        self._advice = (
            "keep the disk attached, because the machine still uses it"
            if is_one_machine
            else "remove it from storage.devices, restart the server, and remove the disk"
        )
        number = device.number
        source = devices.by_number[number]
        self._drain = DeviceDrain(
            number,
            source,
            devices.blobs,
            lambda segment_id: referenced_blobs(packed_id_prefix(number, segment_id)),
            observer,
            referenced_blobs,
            keeps_files,
            is_counted,
        )
        self._rescue = DeviceRescue(
            number, source, devices.blobs, referenced_blobs, observer, is_counted, is_surplus
        )
        self._quarantine = QuarantineDrain(
            number, devices.quarantine, devices.blobs, referenced_blobs, observer
        )
        self._flags = devices.flags
        self._directory = directory
        self._device = device
        self._is_recorded = False
        self._holds: tuple[Hold, ...] = ()

    @property
    def _has_moved_blobs(self) -> bool:
        return self._drain.is_empty or self._rescue.is_complete

    def holds(self) -> tuple[Hold, ...]:
        """Returns the reason why blobs stay on the device, if any. Thread-safe."""
        return self._holds

    def _hold(self, problem: str) -> None:
        detail = f"device {self._device.number} ({self._device.path}) {problem}"
        is_held = problem and not self._is_recorded
        self._holds = (Hold(HoldReason.DEVICE_BLOCKED, detail),) if is_held else ()

    def step(self) -> int:
        """See `DeviceDrain.step` and `DeviceRescue.step`."""
        number = self._device.number
        if self._flags.has(number, DeviceFlag.LOST):
            self._hold("has been declared lost, so its blobs cannot be moved")
            return 0
        is_failed = self._flags.has(number, DeviceFlag.FAILED)
        work: DeviceDrain | DeviceRescue | QuarantineDrain = (
            self._rescue if is_failed else self._drain
        )
        size_bytes = 0 if self._has_moved_blobs else work.step()
        # The quarantine comes last, because the scrubber adds to it until the device is empty.
        if self._has_moved_blobs:
            work = self._quarantine
            size_bytes += work.step()
        if self._quarantine.is_complete and not self._is_recorded:
            record_drained(self._directory.disk, self._directory.devices, number)
            self._is_recorded = True
            _logger.info(
                "device %d (%s) %s: %s",
                number,
                self._device.path,
                "has been fully copied to other devices" if is_failed else "is empty",
                self._advice,
            )
        count = work.stuck_count
        problem = f"has blobs or segments that are damaged, locked or waiting for repair: {count}"
        self._hold(problem if count else "")
        return size_bytes


def find_drained(devices: NodeDevices, directory: DataDirectory) -> list[bool]:
    """Returns whether each of the open draining devices has become empty. This call blocks."""
    numbers = {each.number for each in devices.draining}
    registry = read_registry(directory.disk, directory.devices) if numbers else ()
    return [each.use is DeviceUse.DRAINED for each in registry if each.number in numbers]


def open_node_devices(
    directory: DataDirectory,
    storage: StorageSettings | None = None,
    sync: SyncStrategy = ALWAYS,
    stalled_s: Callable[[int], float] = lambda _: 0.0,
    is_placed_locally: Callable[[bytes], bool] | None = None,
    *,
    has_peers: bool = False,
    host: Host = SYSTEM_HOST,
    opens_fragments: bool = False,
    reads_all_headers: bool = False,
    flags: DeviceFlags | None = None,
    reported_classes: ReportedClasses = UNKNOWN_CLASSES,
    is_reported_failed: Callable[[str], bool] = lambda _: False,
) -> NodeDevices:
    """Opens the devices registered in the data directory.

    Args:
        storage: the settings that determine where data is written. None for read-only use.
        stalled_s: returns how long the device with a given number has been unresponsive.
        is_placed_locally: see `generate_token`.
        has_peers: whether peers hold replicas. If so, the blobs of a device that was declared lost
            count as missing and are fetched from peers. Otherwise they are lost.
        opens_fragments: see `NodeBlobs`. `has_peers` implies this option.
        reads_all_headers: whether listings ignore summaries. They always do so in read-only use
            and on a draining device.
        flags: the flags of other handles in this process, which then notice returns together.
        is_reported_failed: returns whether another process has found a device's path unusable.

    Raises:
        CorruptionError, UnknownFormatError: the device registry cannot be read.
    """
    disk = host.open_disk()
    packed = None if storage is None else storage.packed
    configured = {} if storage is None else {str(each.path): each for each in storage.devices}
    devices: list[BlobDevice] = []
    by_number: dict[int, DeviceBlobs] = {}
    directories: dict[int, str] = {}
    flags = flags or DeviceFlags(disk, directory.devices.flags, is_read_only=storage is None)
    unsynced = None if sync.is_always else UnsyncedMetrics()
    registry = read_registry(disk, directory.devices)
    uses_summaries = storage is not None and not reads_all_headers
    device_count = sum(known.use is not DeviceUse.REMOVED for known in registry)
    # The path of a lost device may lead to the disk below its mount point.
    present = [
        known.path
        for known in registry
        if known.use is not DeviceUse.REMOVED and not flags.has(known.number, DeviceFlag.LOST)
    ]
    disks = device_disks(present, storage, host)
    for known in registry:
        if known.use is DeviceUse.REMOVED:
            continue
        setting = configured.get(known.path)
        deferred_sync = (
            None if unsynced is None else _build_deferred_sync(sync, flags, known, unsynced, host)
        )
        guarded = None
        if host.open_guarded_disk is not None and known.device_id:
            guarded = host.open_guarded_disk(IdentityCheck(directory, known, flags))
        blobs = by_number[known.number] = open_device(
            known.number,
            known.path,
            packed,
            deferred_sync,
            is_placed_locally,
            host,
            device_count=device_count,
            lists_from_summaries=uses_summaries and known.accepts_blobs,
            has_identity=bool(known.device_id),
            disk=guarded,
        )
        is_default = known.path == directory.devices.default_device
        root = directory.root if is_default else known.path
        directories[known.number] = posixpath.join(root, _QUARANTINE)
        if setting is not None:
            classes = frozenset(setting.storage_classes)
            weight = setting.weight
        else:  # a device that is missing from the configuration gets no new blobs
            classes = frozenset()
            weight = 0.0 if configured else 1.0
        devices.append(
            BlobDevice(
                known.number,
                known.path,
                blobs,
                weight,
                classes,
                has_identity=bool(known.device_id),
                is_draining=not known.accepts_blobs,
                capacity_bytes=_capacity_bytes(disk, known.path) if has_peers else 1,
                disk=disks.get(known.path, ""),
            )
        )
    had_replicas = not has_peers and has_spread_replicas(by_number.values())
    drained = [known.number for known in registry if known.was_drained and not known.is_forgotten]
    forgotten = {
        known.number: ForgottenBlobs(known.number, drained, had_replicas=had_replicas)
        for known in registry
        if known.is_forgotten and not has_peers
    }
    for number, forgotten_blobs in forgotten.items():
        # A forgotten device is never accessed, so use a path that always exists.
        placeholder_path = directory.root
        devices.append(
            BlobDevice(
                number,
                placeholder_path,
                forgotten_blobs,
                weight=0.0,
                has_identity=False,
                is_draining=True,
            )
        )
    # Tools, and a server that has left its cluster, must also find the replicas on every device.
    has_moved_blobs = any(known.was_drained for known in registry) or (
        not has_peers and any(number and _has_replicas(each) for number, each in by_number.items())
    )
    old = _open_old_devices(storage, host) if storage and not reads_all_headers else ()
    replaced: dict[int, ForgottenBlobs] = {}

    def note_replacements(known_devices: Iterable[KnownDevice]) -> None:
        for each in known_devices:
            if each.was_replaced and not has_peers:
                lost = ForgottenBlobs(each.number, drained, had_replicas=had_replicas)
                replaced[each.number] = lost

    def explain_missing(blob_id: BlobId) -> None:
        for number in () if has_peers else by_number:
            flags.has(number, DeviceFlag.LOST)  # This notices a replacement by another process.
        for each in tuple(replaced.values()):
            each.explain_replaced(blob_id)

    note_replacements(registry)
    paths = {device.number: device.path for device in devices if device.number in by_number}
    waits = DeviceWaits(stalled_s, lambda number: is_reported_failed(paths.get(number, "")))
    has_waits = has_peers and device_count > 1
    node_blobs = NodeBlobs(
        [*devices, *old],
        disk,
        flags,
        host.random,
        host.clock,
        has_relocated_blobs=has_moved_blobs or bool(old),
        stalled_s=waits.stalled_s if has_waits else stalled_s,
        waiting_for=waits.waiting_for if has_waits else ignore_wait,
        has_replicas=has_peers,
        opens_fragments=has_peers or opens_fragments,
        explain_missing=explain_missing,
        reported_classes=reported_classes,
    )
    quarantines = {
        number: FileQuarantine(by_number[number].packed.disk, by_number[number], path)
        for number, path in directories.items()
    }
    quarantine = NodeQuarantine(
        node_blobs.holder_of, quarantines, node_blobs.own, node_blobs.unresponsive_devices
    )
    draining = tuple(
        known for known in registry if known.use in (DeviceUse.DRAINING, DeviceUse.DRAINED)
    )
    usable = set(present)

    def on_return(number: int) -> None:
        if number in by_number:
            by_number[number].reset()
            usable.add(paths[number])
            capacity_bytes = _capacity_bytes(disk, paths[number]) if has_peers else 1
            mounted = [path for path in sorted(usable) if _has_identity(disk, path)]
            keys = device_disks(mounted, storage, host)
            node_blobs.device_returned(number, capacity_bytes, keys)
            note_replacements(read_registry(disk, directory.devices))

    flags.on_return(on_return)
    return NodeDevices(
        node_blobs,
        by_number,
        paths,
        quarantine,
        directories,
        tuple(forgotten.values()),
        flags,
        draining,
        replaced,
        old,
    )


def _open_old_devices(storage: StorageSettings, host: Host) -> tuple[BlobDevice, ...]:
    """Opens the old devices under unused numbers, because a new disk may have their own number."""
    devices = []
    for position, path in enumerate(map(str, storage.old_devices), 1):
        try:
            identity = read_identity(host.open_disk(), posixpath.join(path, IDENTITY_NAME))
        except (FileNotFoundError, OperatingError) as error:
            _logger.warning("the old device %s is not used: %s", path, error)
            continue
        count = len(storage.devices) + len(storage.old_devices)
        blobs = open_device(identity.number, path, host=host, device_count=count, has_identity=True)
        number = DEVICE_NUMBER_MAX - position
        devices.append(BlobDevice(number, path, blobs, 0.0, is_draining=True, is_old=True))
    return tuple(devices)


def _has_identity(disk: Disk, path: str) -> bool:
    """Returns whether a path leads to a device, and not to the directory below its mount point."""
    try:
        disk.modified_ms(posixpath.join(path, IDENTITY_NAME))
    except DeviceError, FileNotFoundError:
        return False
    return True


def _capacity_bytes(disk: Disk, path: str) -> int:
    """Returns a device's capacity in bytes. An inaccessible device counts as 1 byte."""
    try:
        return max(1, disk.capacity_bytes(path))
    except DeviceError, FileNotFoundError:
        return 1


def has_spread_replicas(devices: Iterable[DeviceBlobs]) -> bool:
    """Returns whether any replica on this node may be on a different device than its blob ID
    specifies.

    A node that spreads replicas across its devices in this way also stores packed replicas in
    mirror files. This function therefore checks whether any accessible device has ever held a
    mirror file.
    """
    for device in devices:
        with suppress(DeviceError):
            if device.mirrors.directory.was_used():
                return True
    return False


def _has_replicas(blobs: DeviceBlobs) -> bool:
    """Returns whether a device may hold blobs whose IDs specify a different device number."""
    try:
        return blobs.files.has_foreign_blobs() or bool(blobs.mirrors.directory.prefixes())
    except DeviceError:
        return False


class DeviceWatch:
    """Reads the state of the devices for metrics. Called on the metrics thread."""

    def __init__(self, data_dir: str, disk: Disk | None = None) -> None:
        self._disk = disk or OsDisk()
        self._paths = DataDirectory(data_dir, self._disk).devices
        self._flags = DeviceFlags(self._disk, self._paths.flags)

    def __call__(self) -> Sequence[DeviceView]:
        """Returns the state of every device that has not been removed, ordered by device number."""
        return [
            self._poll(known.number, known.path, _STATES[known.use])
            for known in read_registry(self._disk, self._paths)
            if known.use is not DeviceUse.REMOVED
        ]

    def check(self, number: int) -> DeviceView:
        """Returns the state of the device with the given number."""
        registry = read_registry(self._disk, self._paths)
        known = next(known for known in registry if known.number == number)
        return self._poll(number, known.path, _STATES[known.use])

    def _poll(self, number: int, path: str, state: DeviceState) -> DeviceView:
        if self._flags.has(number, DeviceFlag.LOST):
            return DeviceView(number, path, DeviceState.LOST)
        if self._flags.has(number, DeviceFlag.FAILED) and state is not DeviceState.DRAINED:
            state = DeviceState.FAILED
        try:
            free_bytes = self._disk.free_bytes(path)
            used_bytes = self._disk.capacity_bytes(path) - free_bytes
        except FilePermissionError:
            return DeviceView(number, path, state)
        except DeviceError, FileNotFoundError:
            return DeviceView(number, path, DeviceState.LOST)
        return DeviceView(number, path, state, free_bytes, used_bytes)
