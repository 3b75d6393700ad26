"""Implements the `Blobs` port for a node, across all of its devices.

- `create` chooses one of the storage class's writable devices, based on weight and free space. If
  the write fails, the device is flagged for all processes and another device is tried.
- `open` and `delete` use the device encoded in the blob ID. They also try all other devices if a
  device was ever drained or if the node stores replicas.
- `adopt` copies a blob from a draining device to another device, under the same ID.
- `create_replica` spreads replicas over the devices by capacity, and packs small replicas into
  mirrors. Before cluster version 5, it stores each replica as a file on the device encoded in the
  blob ID, where older releases look for it. If that device is not writable, it uses any other
  device.
- The fragments of a blob with several slots are on different disks
  (`rucket.store.blobs.slot_disks`). `list_ids` and `delete` treat them as one blob.

After a failed write or sync, no process of the node writes blobs to the device until the next
start. The reason is that a failed sync may have lost data that the kernel had accepted, and the
error is reported only once. The existing blobs on the device are still read.

A device that has disappeared is lost. Its blobs are reported as unavailable rather than missing,
and the other devices are not affected. `rucket.devices.recovery` puts the device back into use.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final, Protocol, TypeVar

from typing_extensions import override

from rucket.model.errors import (
    ClusterRequiredError,
    CorruptionError,
    DeviceError,
    DeviceHungError,
    DeviceUnavailableError,
    FilePermissionError,
    NoFreeDiskError,
    OperatingError,
    StorageFullError,
)
from rucket.model.feature_versions import MIRRORS_VERSION
from rucket.model.identifiers.slot_ids import blob_of, slot_count_of, slot_ids, slot_of
from rucket.model.messages.node_space import advertised_bytes
from rucket.ports.blobs import Blobs, BlobWriter, DeviceBlobStore
from rucket.ports.machine import SharedDevice
from rucket.ports.replicas import BlobHead, DiskCounts
from rucket.store.blobs.blob_ids import (
    PackedOrigin,
    blob_origin,
    coding_of,
    may_use_reserve,
    packed_runs,
)
from rucket.store.blobs.device_blobs import BufferedReplica, read_bulk
from rucket.store.blobs.device_flags import DeviceFlag
from rucket.store.blobs.device_records import IDENTITY_NAME
from rucket.store.blobs.listing import Pager, merge_groups, merge_walks, read_ahead
from rucket.store.blobs.mirrors.mirror_format import PREFIX_SIZE_BYTES
from rucket.store.blobs.packed.packed_blobs import BLOB_SIZE_BYTES_MAX
from rucket.store.blobs.placement import Candidate, DeviceShare, ReplicaSpread, choose_device
from rucket.store.blobs.slot_disks import SlotDisks
from rucket.store.space_budget import Purpose, SpaceBudget, reserved_space_error

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobReader
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Buffer, Disk
    from rucket.ports.random import Random
    from rucket.store.blobs.device_flags import DeviceFlags
    from rucket.store.blobs.listing import ListedBlob

T = TypeVar("T")

FREE_BYTES_AGE_S_MAX: Final = 1.0

STALL_S_MAX: Final = 2.0
"""New blobs avoid a device that has been unresponsive for this long, if another is available."""

REPLICA_HEADROOM_BYTES: Final = 32 * 1024 * 1024
"""The free space that must remain after storing a replica, because deletions need space in the WAL
and the index.
"""

PART_SIZE_BYTES: Final = 8 * 1024 * 1024
"""A disk that cannot take one part of an SDK's multipart upload counts as full."""

_FREE_BYTES_UNKNOWN: Final = 1 << 40
_LOCATIONS_MAX: Final = 16 * 1024
_SLOT_REFUSALS: Final = (DeviceUnavailableError, StorageFullError)


def replica_space_bytes(free_bytes: int, capacity_bytes: int) -> int:
    """Returns the free space that a device advertises to peers.

    Half a reserve is held back for the replicas that peers send before they learn that the device
    is full.
    """
    budget = SpaceBudget(free_bytes, capacity_bytes)
    space_bytes = min(budget.available_bytes(Purpose.DATA), free_bytes - REPLICA_HEADROOM_BYTES)
    return advertised_bytes(space_bytes - budget.reserve_bytes // 2)


class AdoptingBlobs(DeviceBlobStore, Protocol):
    """A device's blob store that can also write blobs whose IDs were assigned elsewhere."""

    def adopt(self, blob_id: BlobId, size_bytes: int) -> BlobWriter:
        """Starts writing a blob that was first stored on another device.

        The blob is durable once the writer has finished.

        Raises:
            StorageFullError, DeviceError: The device is full or cannot be written.
        """
        ...

    def create_replica(self, blob_id: BlobId, size_bytes: int | None) -> BlobWriter:
        """See `ReplicaStore.create_replica`. Raises the same errors as `adopt`."""
        ...

    def store_replicas(self, replicas: Sequence[tuple[BlobId, Buffer]]) -> None:
        """Writes a batch of replicas.

        Raises the same errors as `adopt`. Some replicas may already be stored when an error is
        raised.
        """
        ...

    def pack_replicas(self, replicas: Sequence[tuple[BlobId, Buffer]]) -> None:
        """Like `store_replicas`, but stores the replicas of packed blobs in mirrors if possible."""
        ...

    def walk_ids(self, after: BlobId | None) -> Iterator[ListedBlob]:
        """Yields all blobs after the given ID, in order. No file stays open between items."""
        ...

    def list_groups(self, groups: Sequence[int]) -> Iterator[list[BlobId]]:
        """Yields the blob IDs in each given placement group."""
        ...

    def list_segment(self, prefix: bytes) -> list[BlobId]:
        """Returns the blobs in segments and mirrors whose IDs have a segment's prefix."""
        ...

    @override
    def store_all(
        self,
        storage_class: str,
        bodies: Sequence[Buffer],
        on_ids_assigned: Callable[[list[BlobId]], None] | None = None,
    ) -> list[BlobId]:
        """See `DeviceBlobStore.store_all`.

        `on_ids_assigned` is called with the IDs as soon as they are known, possibly before the
        blobs are durable.
        """
        ...


@dataclass(frozen=True, slots=True)
class BlobDevice:
    """A device and its configuration on this node.

    Attributes:
        weight: Relative share of new blobs. A device with weight 0 receives none.
        storage_classes: The storage classes that the device serves. If empty, the device serves
            every class that has no dedicated device.
        has_identity: Whether the device has an identity file, which the first start creates.
        is_draining: Whether the blobs are being moved off the device. A draining device accepts no
            new blobs and serves no storage class.
        capacity_bytes: The size of the device, which scales its share of the replicas.
        disk: A key that is equal for devices that share a physical disk. By default, the device is
            a separate disk.
        is_old: Whether the device is on a disk that has been replaced. Such a device is draining.
            Its blobs can be opened, but they are neither listed nor deleted.
    """

    number: int
    path: str
    blobs: AdoptingBlobs
    weight: float = 1.0
    storage_classes: frozenset[str] = frozenset()
    has_identity: bool = True
    is_draining: bool = False
    capacity_bytes: int = 1
    disk: str = ""
    is_old: bool = False

    def __post_init__(self) -> None:
        if not self.disk:
            object.__setattr__(self, "disk", f"device {self.number}")


class NodeBlobs(Blobs):
    """The blobs on all devices of a node.

    Args:
        devices: All devices of the node. Must not be empty.
        has_relocated_blobs: Whether blobs may be on any device. That is the case once a device has
            been drained, or a replica has been stored on a device other than the one encoded in its
            ID.
        stalled_s: Returns how long a device has made no progress on this process's pending I/O.
        has_replicas: Whether the node may store replicas, which can be on any device.
        cluster_version: Returns the active cluster version without blocking.
        opens_fragments: Whether `open` returns this node's fragment of an erasure-coded blob. This
            must be False if the caller would treat those bytes as the whole blob.
        explain_missing: Raises a more specific error for a blob that no device has, if it can.
    """

    def __init__(
        self,
        devices: Sequence[BlobDevice],
        disk: Disk,
        flags: DeviceFlags,
        random: Random,
        clock: Clock,
        *,
        has_relocated_blobs: bool = False,
        stalled_s: Callable[[int], float] = lambda _: 0.0,
        has_replicas: bool = False,
        cluster_version: Callable[[], int] = lambda: 0,
        opens_fragments: bool = True,
        explain_missing: Callable[[BlobId], None] = lambda _: None,
    ) -> None:
        self._explain_missing = explain_missing
        self._opens_fragments = opens_fragments
        self._has_replicas = has_replicas
        self._cluster_version = cluster_version
        self._is_spread = has_replicas and len(devices) > 1
        self._spread = _spread_over(devices)
        self._locations: dict[bytes, int] = {}
        self._devices = {device.number: device for device in devices}
        self._stalled_s = stalled_s
        self._has_relocated_blobs = has_relocated_blobs
        self._disk = disk
        self._flags = flags
        self._random = random
        self._clock = clock
        self._free_bytes: dict[int, tuple[float, int]] = {}
        self._free_bytes_requested: set[int] = set()
        self._full_devices: set[int] = set()
        self._flagged: frozenset[int] = frozenset()
        self._pager = Pager(self._walk_ids)
        self._file_pager = Pager(self._walk_files)
        self._slots = SlotDisks(self)

    @property
    def has_replicas(self) -> bool:
        """Whether this node belongs to a cluster, whose other nodes also store blobs."""
        return self._has_replicas

    def device_returned(self, number: int, capacity_bytes: int, disks: Mapping[str, str]) -> None:
        """Records the size of a device that has come back, and the current disk key by path.

        The devices that `disks` omits stay grouped as before. They get new keys, because the kernel
        may have given the name of a lost disk to another disk.
        """
        lost_keys = {each.disk: f"device {key}" for key, each in self._devices.items()}
        devices = {
            key: replace(each, disk=disks.get(each.path, lost_keys[each.disk]))
            for key, each in self._devices.items()
        }
        devices[number] = replace(devices[number], capacity_bytes=capacity_bytes)
        self._devices, self._spread = devices, _spread_over(devices.values())
        self._flagged -= {number}
        self._free_bytes[number] = (float("-inf"), _FREE_BYTES_UNKNOWN)

    def shared_devices(self) -> tuple[SharedDevice, ...]:
        """Returns the devices that other nodes of the same machine may read. Does not block."""
        return tuple(
            SharedDevice(each.number, each.path, each.weight * each.capacity_bytes)
            for each in self._devices.values()
            if not each.is_draining
        )

    def return_count(self) -> int:
        """See `ReplicaStore.return_count`."""
        return self._flags.return_count

    @override
    def is_placed_for(self, blob_id: BlobId, storage_class: str) -> bool:
        """Returns whether a blob is on a device that serves `storage_class`.

        The result is False for a blob from a draining or drained device, because the drain may move
        the blob to a device that serves a different class.
        """
        number = self._origin_device(blob_id)
        device = self._devices.get(number)
        return (
            device is not None
            and not device.is_draining
            and number in self._devices_serving(storage_class)
        )

    def _devices_serving(self, storage_class: str) -> set[int]:
        """Returns the devices that serve a storage class, excluding draining devices.

        Devices dedicated to the class are preferred, then general-purpose devices, then all
        devices.
        """
        devices = [each for each in self._devices.values() if not each.is_draining]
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

    @override
    def device_for(self, storage_class: str, busy_devices: Collection[int] = ()) -> int:
        """Suggests a device, based on cached state. `create` checks the device again."""
        if len(self._devices) == 1:
            return next(iter(self._devices))
        eligible = [
            each for each in self._devices_serving(storage_class) if self._devices[each].weight > 0
        ]
        healthy = [
            each
            for each in eligible
            if each not in self._flagged and not self._is_unresponsive(each)
        ]
        uncongested = [each for each in healthy if each not in busy_devices]
        known = {number: free_bytes for number, (_, free_bytes) in self._free_bytes.items()}
        default_free_bytes = max(known.values(), default=_FREE_BYTES_UNKNOWN)
        candidates = [
            Candidate(number, self._devices[number].weight, known.get(number, default_free_bytes))
            for number in sorted(uncongested or healthy or eligible or self._devices)
        ]
        return choose_device(candidates, None, self._random).number

    def _is_unresponsive(self, number: int) -> bool:
        return self._stalled_s(number) >= STALL_S_MAX

    @override
    def device_of(self, blob_id: BlobId) -> int:
        """Returns the device that most likely holds a blob. Does not block."""
        if slot_count_of(blob_id) > 1:
            located = self._locations.get(blob_id)
            return self._slots.ranked(blob_id)[0] if located is None else located
        if self._is_spread:
            located = self._locations.get(blob_id[:PREFIX_SIZE_BYTES])
            if located is not None:
                return located
            is_foreign = blob_id[1] not in self._devices or coding_of(blob_id) is not None
            if is_foreign and self._uses_mirrors():
                return self._spread.ranked(blob_id)[0]
        return self._origin_device(blob_id)

    def _uses_mirrors(self) -> bool:
        return self._has_replicas and self._cluster_version() >= MIRRORS_VERSION

    def _record_location(self, blob_id: BlobId, number: int) -> None:
        """Caches which device holds a blob. The rest of its segment is probably there too."""
        if self._is_spread and number != self.device_of(blob_id):
            if len(self._locations) >= _LOCATIONS_MAX:
                self._locations.clear()
            has_slots = slot_count_of(blob_id) > 1
            self._locations[blob_id if has_slots else blob_id[:PREFIX_SIZE_BYTES]] = number

    def _origin_device(self, blob_id: BlobId) -> int:
        """Returns the device number encoded in a blob's ID.

        The blob may have moved if that device was drained.
        """
        origin = blob_origin(blob_id)
        number = 0 if origin is None else origin.device_number
        return number if number in self._devices else 0  # A restored node may lack the device.

    def _search_order(self, blob_id: BlobId) -> Iterator[int]:
        """Yields the devices that may hold a blob, most likely first."""
        if slot_count_of(blob_id) > 1:
            yield from self._slot_search_order(blob_id)
            return
        if not self._is_spread:
            yield from self._legacy_search_order(blob_id)
            return
        first = self.device_of(blob_id)
        if first in self._devices:
            yield first
        ranked = self._spread.ranked(blob_id)
        for number in dict.fromkeys((ranked[0], self._origin_device(blob_id), *ranked)):
            if number != first and number in self._devices:
                yield number

    def _slot_search_order(self, file_id: BlobId) -> Iterator[int]:
        """Starts with the file that a census counts, because a stale file may differ from it."""
        searched = set()
        for number in itertools.chain(self._slots.counting(file_id), self._slots.ranked(file_id)):
            if number not in searched:
                searched.add(number)
                yield number

    def _legacy_search_order(self, blob_id: BlobId) -> Iterator[int]:
        """Yields the devices that may hold a blob when replica spreading is not in use."""
        first = self._origin_device(blob_id)
        yield from (number for number in dict.fromkeys((first, 0)) if number in self._devices)
        other_devices = [number for number in sorted(self._devices) if number not in (first, 0)]
        # A device that refuses writes does so until the next start, which sets
        # `has_relocated_blobs` if necessary.
        if other_devices and (self._has_relocated_blobs or self._refuses_writes(first)):
            yield from other_devices

    def _refuses_writes(self, number: int) -> bool:
        """Returns whether a device refuses new blobs, regardless of its free space."""
        device = self._devices.get(number)
        if device is None or device.is_draining or not device.weight:
            return True
        return any(self._flags.has(number, flag) for flag in DeviceFlag)

    def accepts_replicas(self) -> bool:
        """See `ReplicaStore.accepts_replicas`."""
        return not all(map(self._refuses_writes, self._devices))

    def disk_counts(self) -> DiskCounts:
        """See `ReplicaStore.disk_counts`."""
        disks: dict[frozenset[str], dict[str, bool]] = {}
        for number, device in self._devices.items():
            if device.weight and not device.is_draining:
                has_space = self._has_space(number, None, PART_SIZE_BYTES)
                is_writable = has_space and self._is_present(number)
                writable = disks.setdefault(device.storage_classes, {})
                writable[device.disk] = writable.get(device.disk, False) or is_writable
        # Placement does not know a blob's storage class, so the smallest group sets the limit.
        return DiskCounts(
            min(map(len, disks.values()), default=1),
            min((sum(each.values()) for each in disks.values()), default=0),
        )

    def _has_space(self, number: int, blob_id: BlobId | None = None, size_bytes: int = 0) -> bool:
        if self._refuses_writes(number) or self._is_unresponsive(number):
            return False
        return self._fits_replica(number, blob_id, size_bytes)

    def _fits_replica(self, number: int, blob_id: BlobId | None, size_bytes: int) -> bool:
        free_bytes = self._cached_free_bytes(number)
        if blob_id is not None and may_use_reserve(blob_id):
            budget = SpaceBudget(free_bytes, self._devices[number].capacity_bytes)
            return budget.allows(Purpose.METADATA, size_bytes)
        has_headroom = free_bytes >= size_bytes + REPLICA_HEADROOM_BYTES
        return has_headroom and number not in self._full_devices

    def has_disk_for(self, file_id: BlobId) -> bool:
        """See `ReplicaStore.has_disk_for`."""
        return slot_of(file_id) is None or next(self._slots.writable(file_id), None) is not None

    def ranked_devices(self, blob_id: BlobId) -> Sequence[int]:
        """See `SlotDevices.ranked_devices`."""
        return self._spread.ranked(blob_id)

    def disk_of(self, number: int) -> str:
        """See `SlotDevices.disk_of`."""
        return self._devices[number].disk

    def has_file(self, number: int, file_id: BlobId) -> bool:
        """See `SlotDevices.has_file`."""
        if self._is_unresponsive(number) or not self._holds(number, file_id):
            return False
        return not self._flags.has(number, DeviceFlag.LOST)

    def accepts_slot(self, number: int, file_id: BlobId) -> bool:
        """See `SlotDevices.accepts_slot`."""
        classes = self._devices[self._spread.ranked(file_id)[0]].storage_classes
        return self._devices[number].storage_classes == classes and self._has_space(number, file_id)

    def replica_space_bytes(self) -> int:
        """See `ReplicaStore.replica_space_bytes`."""
        budgets = self.budgets().values()
        spaces = (replica_space_bytes(each.free_bytes, each.capacity_bytes) for each in budgets)
        return max(spaces, default=0)

    def budgets(self, storage_class: str | None = None) -> dict[int, SpaceBudget]:
        """Returns the budget of each writable device, or of those that serve a storage class."""
        numbers = self._devices if storage_class is None else self._devices_serving(storage_class)
        usable = [number for number in sorted(numbers) if not self._refuses_writes(number)]
        budgets = {}
        for number in [each for each in usable if not self._is_unresponsive(each)] or usable:
            with contextlib.suppress(DeviceError, FileNotFoundError):
                budgets[number] = SpaceBudget.measure(self._disk, self._devices[number].path)
        return budgets

    def lost_devices(self) -> frozenset[int]:
        """See `ReplicaStore.lost_devices`."""
        for number, device in self._devices.items():
            if not self._refuses_writes(number) and not self._is_present(number):
                self._flags.set_flag(
                    number, DeviceFlag.LOST, device.path, "the device's identity file is missing"
                )
        return frozenset(each for each in self._devices if self._flags.has(each, DeviceFlag.LOST))

    def head_of(self, blob_id: BlobId, size_bytes: int) -> BlobHead | None:
        """See `ReplicaStore.head_of`."""
        # A cached segment stays readable after its device has been unmounted.
        order = self._search_order if slot_of(blob_id) is None else self._slots.counting
        numbers = (each for each in order(blob_id) if not self._flags.has(each, DeviceFlag.LOST))
        try:
            reader = self._open(blob_id, numbers)
            if reader is None:
                return None
            with contextlib.closing(reader):
                data = reader.read(0, min(size_bytes, reader.size_bytes)) if size_bytes else b""
                return BlobHead(reader.size_bytes, data)
        except (CorruptionError, FileNotFoundError):
            return None
        except DeviceError as error:
            if error.is_inconclusive:
                raise
            return None

    def held_packed(self, blob_ids: Sequence[BlobId]) -> list[BlobId]:
        """See `ReplicaStore.held_packed`."""
        held: list[BlobId] = []
        for prefix, run in packed_runs(blob_ids):
            wanted = set(run)
            for number in self._search_order(run[0]):
                is_flagged = any(self._flags.has(number, flag) for flag in DeviceFlag)
                if is_flagged or self._is_unresponsive(number):
                    continue
                blobs = self._devices[number].blobs
                with contextlib.suppress(FileNotFoundError, OperatingError):
                    if found := wanted.intersection(blobs.list_segment(prefix)):
                        blobs.open(min(found)).close()  # The file must be readable too.
                        held += found
                        wanted -= found
                if not wanted:
                    break
        return held

    def read_bulk(self, blob_ids: Sequence[BlobId], size_bytes_max: int) -> list[bytes | None]:
        """See `ReplicaStore.read_bulk`."""
        return read_bulk(self.open, blob_ids, size_bytes_max)

    def device_for_replica(self, blob_id: BlobId) -> int:
        """See `ReplicaStore.device_for_replica`."""
        if slot_of(blob_id) is not None:
            ranked: Sequence[int] = self._slots.ranked(blob_id)
        elif self._is_spread and self._uses_mirrors():
            ranked = self._spread.ranked(blob_id)
        else:
            return self._origin_device(blob_id)
        healthy = (
            each for each in ranked if each not in self._flagged and not self._is_unresponsive(each)
        )
        return next(healthy, ranked[0])

    def _holders(self, blob_id: BlobId) -> Iterator[int]:
        """Yields the devices that hold a blob, whether intact or damaged, except old devices."""
        numbers = (each for each in self._search_order(blob_id) if not self._devices[each].is_old)
        return (number for number in numbers if self._holds(number, blob_id))

    def _holds(self, number: int, blob_id: BlobId) -> bool:
        try:
            self._devices[number].blobs.open(blob_id).close()
        except (FileNotFoundError, DeviceError):
            return False
        except OperatingError:
            pass
        return True

    def holder_of(self, blob_id: BlobId) -> int:
        """Returns the device that holds a blob, or the most likely device if none does.

        This call blocks.
        """
        return next(self._holders(blob_id), self.device_of(blob_id))

    def is_on_other_device(self, blob_id: BlobId, holder: int) -> bool:
        """Returns whether any device other than the given one has the blob. This call blocks."""
        return any(number != holder for number in self._holders(blob_id))

    def open_on_remaining_device(self, blob_id: BlobId, holder: int) -> BlobReader | None:
        """Like `open_on_other_device`, but ignores the devices that are draining or lost."""
        for number in self._search_order(blob_id):
            device = self._devices[number]
            is_leaving = device.is_draining or self._flags.has(number, DeviceFlag.LOST)
            if number != holder and not is_leaving:
                with contextlib.suppress(FileNotFoundError, OperatingError):
                    return device.blobs.open(blob_id)
        return None

    def require_present(self, number: int) -> None:
        """Checks that a device is mounted, because an unmounted device appears to be empty.

        Raises:
            DeviceUnavailableError: The device is missing, and has been flagged as lost.
        """
        cause = FileNotFoundError("the device's identity file is missing")
        if error := self._missing_blob_error(number, cause):
            raise error

    def open_on_other_device(self, blob_id: BlobId, holder: int) -> BlobReader | None:
        """Opens a copy of a blob on any device except the given one, or returns None."""
        for number in self._search_order(blob_id):
            if number != holder:
                with contextlib.suppress(FileNotFoundError, OperatingError):
                    return self._devices[number].blobs.open(blob_id)
        return None

    @override
    def create(
        self, storage_class: str, size_bytes_expected: int | None, device: int | None = None
    ) -> BlobWriter:
        number, writer = self._write_with_failover(
            self._devices_serving(storage_class),
            size_bytes_expected,
            lambda blobs: blobs.create(storage_class, size_bytes_expected),
            storage_class,
            device,
        )
        return _DeviceWriter(self, number, writer)

    @override
    def store_all(
        self,
        storage_class: str,
        bodies: Sequence[Buffer],
        device: int | None = None,
        on_ids_assigned: Callable[[list[BlobId]], None] | None = None,
    ) -> list[BlobId]:
        """Stores all blobs on the same device, and starts over on another device after a failure.

        `on_ids_assigned` is called once per attempt, and only the last call is valid. See
        `AdoptingBlobs.store_all`.
        """
        _, blob_ids = self._write_with_failover(
            self._devices_serving(storage_class),
            sum(map(len, bodies)),
            lambda blobs: blobs.store_all(storage_class, bodies, on_ids_assigned),
            storage_class,
            device,
        )
        return blob_ids

    def adopt(self, blob_id: BlobId, size_bytes: int, holder: int) -> BlobWriter:
        """Starts copying a blob from its current device, `holder`, to another device.

        The destination serves all of the holder's storage classes if possible, and otherwise at
        least one.

        Raises:
            StorageFullError: All suitable devices are full.
            DeviceUnavailableError: No suitable device accepts blobs.
        """
        if slot_of(blob_id) is not None:
            return self._create_slot(blob_id, size_bytes, lambda it: it.adopt(blob_id, size_bytes))
        classes = self._devices[holder].storage_classes or {""}
        serving = [self._devices_serving(storage_class) for storage_class in classes]
        number, writer = self._write_with_failover(
            (set.intersection(*serving) or set.union(*serving)) - {holder},
            size_bytes,
            lambda blobs: blobs.adopt(blob_id, size_bytes),
            f"source device {holder}",
        )
        return _DeviceWriter(self, number, writer)

    def create_replica(self, blob_id: BlobId, size_bytes: int | None) -> BlobWriter:
        """See `ReplicaStore.create_replica`.

        Raises:
            StorageFullError: All devices that `open` would search are full.
            DeviceUnavailableError: None of those devices accepts blobs.
        """
        if slot_of(blob_id) is not None:
            return self._create_slot(
                blob_id, size_bytes or 0, lambda blobs: blobs.create_replica(blob_id, size_bytes)
            )
        is_small = size_bytes is not None and size_bytes <= BLOB_SIZE_BYTES_MAX
        if is_small and isinstance(blob_origin(blob_id), PackedOrigin) and self._uses_mirrors():
            return BufferedReplica(blob_id, self.store_replicas)
        number, writer = self._write_to_replica_device(
            blob_id, size_bytes or 0, lambda blobs: blobs.create_replica(blob_id, size_bytes)
        )
        return _DeviceWriter(self, number, writer)

    def _create_slot(
        self, file_id: BlobId, size_bytes: int, create: Callable[[AdoptingBlobs], BlobWriter]
    ) -> BlobWriter:
        """Starts writing a fragment to a disk that has no other fragment of its blob.

        Raises:
            NoFreeDiskError: There is no such disk, or all such disks are full.
        """
        for number in self._slots.writable(file_id):
            if self._slots.claim(number, file_id):
                with contextlib.ExitStack() as stack, contextlib.suppress(*_SLOT_REFUSALS):
                    stack.callback(self._slots.release, number, file_id)
                    _, writer = self._write_to_replica_device(file_id, size_bytes, create, [number])
                    stack.pop_all()
                    return _SlotWriter(self, number, writer, self._slots, file_id)
        raise _no_free_disk(file_id)

    def store_replicas(self, replicas: Sequence[tuple[BlobId, Buffer]]) -> None:
        """Stores complete replicas durably. If an error is raised, some may already be stored."""
        uses_mirrors = self._uses_mirrors()
        first_choices: dict[bytes, int] = {}
        batches: dict[int, list[tuple[BlobId, Buffer]]] = {}
        for replica in replicas:
            if slot_of(replica[0]) is not None:
                self._store_slot(*replica)
                continue
            prefix = replica[0][:PREFIX_SIZE_BYTES]
            if prefix not in first_choices:
                first_choices[prefix] = next(self._write_order(replica[0]), 0)
            batches.setdefault(first_choices[prefix], []).append(replica)
        for batch in batches.values():
            blob_id, size_bytes = batch[0][0], sum(len(data) for _, data in batch)
            write = functools.partial(_write_batch, replicas=batch, uses_mirrors=uses_mirrors)
            number, _ = self._write_to_replica_device(blob_id, size_bytes, write)
            self._record_location(blob_id, number)

    def _store_slot(self, file_id: BlobId, data: Buffer) -> None:
        writer = self.create_replica(file_id, len(data))
        try:
            writer.write(data)
            writer.finish()
        finally:
            writer.abort()  # This does nothing to a finished blob.

    def _write_to_replica_device(
        self,
        blob_id: BlobId,
        size_bytes: int,
        write: Callable[[AdoptingBlobs], T],
        numbers: Sequence[int] = (),
    ) -> tuple[int, T]:
        """Runs a write on the best device for a replica, skipping full or unusable devices."""
        refusal: StorageFullError | FilePermissionError | None = None
        for number in numbers or self._write_order(blob_id):
            device = self._devices[number]
            if self._refuses_writes(number):
                continue
            if not self._fits_replica(number, blob_id, size_bytes):
                refusal = refusal or StorageFullError(
                    f"{device.path} has no free space for replicas from other nodes"
                )
                continue
            # A fast peer can send more than the margin before the free space is measured again.
            measured_s, free_bytes = self._free_bytes[number]
            self._free_bytes[number] = (measured_s, free_bytes - size_bytes)
            try:
                return number, write(device.blobs)
            except (StorageFullError, FilePermissionError) as error:
                refusal = refusal or error
            except (DeviceError, FileNotFoundError) as error:
                self.record_error(number, error)
        if refusal is not None:
            raise refusal
        raise DeviceUnavailableError(
            f"no device can store a replica of blob {blob_id.hex()}: this node has only failed, "
            "missing or draining devices"
        )

    def _write_order(self, blob_id: BlobId) -> Iterator[int]:
        """Yields the devices that may store a new replica, best first."""
        if not (self._is_spread and self._uses_mirrors()):
            return self._legacy_write_order(blob_id)
        ranked = self._spread.ranked(blob_id)
        order = [number for number in ranked if not self._is_unresponsive(number)]
        # A node must not hold two different fragments of a blob, so an existing file takes
        # precedence. A second replica of a packed blob is harmless and not worth the search.
        if not isinstance(blob_origin(blob_id), PackedOrigin):
            order.sort(key=lambda number: not self._holds(number, blob_id))
        return iter(dict.fromkeys((*order, *ranked)))

    def _legacy_write_order(self, blob_id: BlobId) -> Iterator[int]:
        """Yields the device that is encoded in the blob ID, followed by the substitute devices.

        General-purpose substitutes come first. Within each kind, the emptiest device comes first.
        """
        first = self._origin_device(blob_id)
        if first in self._devices:
            yield first
        substitutes = [
            each
            for each in self._legacy_search_order(blob_id)
            if each != first and not self._refuses_writes(each)
        ]
        yield from sorted(
            substitutes,
            key=lambda each: (
                bool(self._devices[each].storage_classes),
                -self._cached_free_bytes(each),
            ),
        )

    def delete_from_other_devices(self, blob_id: BlobId, holder: int) -> None:
        """Removes the copies of a blob from all devices except the given one.

        A copy on a read-only device becomes an orphan and is removed once the device is writable.
        A copy on a draining device is kept. The drain of that device would otherwise conclude that
        the blob has been deleted, and remove the remaining copies.
        """
        for number, device in self._devices.items():
            is_source = number == holder or device.is_draining
            if not is_source and not self._flags.has(number, DeviceFlag.LOST):
                try:
                    device.blobs.delete(blob_id)
                except DeviceError as error:
                    self.record_error(number, error)

    def _write_with_failover(
        self,
        serving: set[int],
        size_bytes_expected: int | None,
        write: Callable[[AdoptingBlobs], T],
        description: str,
        preferred: int | None = None,
    ) -> tuple[int, T]:
        """Runs a write on one of the given devices, and tries another device if the write fails.

        Returns the number of the device and the result of the write.
        """
        numbers = {number for number in serving if self._devices[number].weight > 0}
        refusal: StorageFullError | FilePermissionError | None = None
        while candidates := self._candidates(numbers):
            number = choose_device(candidates, size_bytes_expected, self._random, preferred).number
            try:
                self.check_free_space(number)
                written = write(self._devices[number].blobs)
            except StorageFullError as error:
                if number not in self._full_devices:
                    self._free_bytes[number] = (self._clock.monotonic_s(), 0)
                refusal = error
            except FilePermissionError as error:
                refusal = error
            except (DeviceError, FileNotFoundError) as error:
                self.record_error(number, error)
            else:
                return number, written
            numbers.discard(number)
        if refusal is not None:
            raise refusal
        raise DeviceUnavailableError(
            f"cannot store new blobs ({description}): all suitable devices have failed or are "
            "missing. Repair or replace a device"
        )

    def _candidates(self, numbers: set[int]) -> list[Candidate]:
        flagged = frozenset(
            number
            for number in numbers
            if self._flags.has(number, DeviceFlag.FAILED)
            or self._flags.has(number, DeviceFlag.LOST)
        )
        self._flagged = (self._flagged - numbers) | flagged
        usable = sorted(numbers - flagged)
        responsive = [number for number in usable if not self._is_unresponsive(number)]
        return [
            Candidate(number, self._devices[number].weight, self._cached_free_bytes(number))
            for number in responsive or usable
        ]

    def _cached_free_bytes(self, number: int) -> int:
        now_s = self._clock.monotonic_s()
        measured_s, free_bytes = self._free_bytes.setdefault(
            number, (float("-inf"), _FREE_BYTES_UNKNOWN)
        )
        # If the call hangs, it blocks only a single thread.
        if now_s - measured_s >= FREE_BYTES_AGE_S_MAX and number not in self._free_bytes_requested:
            self._free_bytes_requested.add(number)
            path = self._devices[number].path
            self._full_devices.discard(number)
            try:
                budget = SpaceBudget.measure(self._disk, path)
                free_bytes = budget.free_bytes
                if not budget.allows(Purpose.DATA):
                    self._full_devices.add(number)
            except (DeviceError, FileNotFoundError):
                free_bytes = 0  # `create` will hit the same error and report it.
            finally:
                self._free_bytes_requested.discard(number)
            self._free_bytes[number] = (now_s, free_bytes)
        return free_bytes

    def check_free_space(self, number: int) -> None:
        """Checks that a device has free space for new blobs.

        Raises:
            StorageFullError: The remaining space is reserved for deletes and subsequent compaction.
        """
        self._cached_free_bytes(number)
        if number in self._full_devices:
            raise reserved_space_error(self._devices[number].path)

    def record_error(self, number: int, error: DeviceError | FileNotFoundError) -> None:
        """Flags a device as failed or lost after a write error, for all processes of the node.

        Raises:
            DeviceError: `error` itself, if it does not indicate a device fault.
        """
        if isinstance(error, DeviceError) and error.is_inconclusive:
            raise error
        path = self._devices[number].path
        flag = DeviceFlag.FAILED if self._is_present(number) else DeviceFlag.LOST
        self._flags.set_flag(number, flag, path, str(error))
        self._flagged |= {number}

    def _is_present(self, number: int) -> bool:
        device = self._devices[number]
        try:
            self._disk.modified_ms(
                f"{device.path}/{IDENTITY_NAME}" if device.has_identity else device.path
            )
        except DeviceError as error:
            return error.is_inconclusive
        except FileNotFoundError:
            return False
        return True

    @override
    def open(self, blob_id: BlobId) -> BlobReader:
        if not self._opens_fragments and coding_of(blob_id) is not None:
            raise ClusterRequiredError(
                f"blob {blob_id.hex()} is erasure-coded, and this server holds at most one of its "
                "fragments. Only a cluster that includes the other fragments can read the blob"
            )
        reader = self._open(blob_id, self._search_order(blob_id))
        # The blob may have moved to a device that was already searched.
        if reader is None and self._has_relocated_blobs:
            reader = self._open(blob_id, self._search_order(blob_id))
        if reader is None:
            self._explain_missing(blob_id)
            raise FileNotFoundError(f"blob {blob_id.hex()} does not exist")
        return reader

    def _open(self, blob_id: BlobId, numbers: Iterator[int]) -> BlobReader | None:
        """Opens a blob. Returns None if all candidate devices are present and none has the blob.

        Raises:
            CorruptionError, DeviceError: A candidate device cannot be read, and no other device has
                the blob.
        """
        first = self.device_of(blob_id)
        problem: CorruptionError | DeviceError | None = None
        for number in numbers:
            if number != first and self._is_unresponsive(number):
                problem = problem or DeviceHungError(
                    f"device {number}, which may hold the blob, is not responding"
                )
                continue
            try:
                reader = self._devices[number].blobs.open(blob_id)
            except FileNotFoundError as error:
                if number == first or self._has_relocated_blobs:
                    problem = problem or self._missing_blob_error(number, error)
            except (CorruptionError, DeviceError) as error:
                problem = problem or error
            else:
                self._record_location(blob_id, number)
                return self._with_failover(blob_id, number, reader)
        if problem is not None:
            raise problem
        return None

    @override
    def open_cached(self, blob_id: BlobId) -> BlobReader | None:
        if not self._opens_fragments and coding_of(blob_id) is not None:
            return None
        number = self.device_of(blob_id)
        device = self._devices.get(number)
        reader = None if device is None else device.blobs.open_cached(blob_id)
        return None if reader is None else self._with_failover(blob_id, number, reader)

    def _with_failover(self, blob_id: BlobId, number: int, reader: BlobReader) -> BlobReader:
        if self._has_relocated_blobs or self._is_spread:
            return _FailoverReader(self, blob_id, number, reader)
        return reader

    def _missing_blob_error(
        self, number: int, error: FileNotFoundError
    ) -> DeviceUnavailableError | None:
        """Returns an error if the device is lost, or None if only the blob is missing."""
        if self._is_present(number):
            return None
        path = self._devices[number].path
        self._flags.set_flag(number, DeviceFlag.LOST, path, str(error))
        unavailable = DeviceUnavailableError(
            f"device {number} ({path}) is lost, possibly because its disk was unmounted. Mount "
            "the disk again, or replace it"
        )
        unavailable.__cause__ = error
        return unavailable

    @override
    def delete(self, blob_id: BlobId) -> None:
        """Deletes a blob. If a lost device returns, its copy is later removed as an orphan."""
        if slot_count_of(blob_id) == 1:
            self._delete_file(blob_id, self._search_order(blob_id))
            return
        for file_id in slot_ids(blob_id) if slot_of(blob_id) is None else [blob_id]:
            self._delete_file(file_id, self._devices)

    def _delete_file(self, blob_id: BlobId, numbers: Iterable[int]) -> None:
        # The order matters. A blob that is being moved is deleted at its source first, and the
        # drain checks the source again after linking the copy.
        first = self.device_of(blob_id)
        for number in sorted(numbers, key=lambda it: not self._devices[it].is_draining):
            if self._devices[number].is_old:
                continue
            if self._is_spread and number != first and self._is_unresponsive(number):
                continue  # A replica that remains there is later removed as an orphan or surplus.
            try:
                self._devices[number].blobs.delete(blob_id)
            except DeviceError as error:
                self.record_error(number, error)

    @override
    def list_ids(self, after: BlobId | None, limit: int) -> list[tuple[BlobId, int]]:
        """Lists the blobs on all devices except lost devices."""
        return self._pager.page(after, limit)

    def list_files(self, after: BlobId | None, limit: int) -> list[tuple[BlobId, int]]:
        """Like `list_ids`, but returns the ID of each slot's file instead of the blob's ID."""
        return self._file_pager.page(after, limit)

    def _walk_ids(self, after: BlobId | None) -> Iterator[ListedBlob]:
        # The files of a blob directly follow the blob's own ID.
        for file_id, written_ms in self._walk_files(after):
            if (blob_id := blob_of(file_id)) != after:
                after = blob_id
                yield blob_id, written_ms

    def _walk_files(self, after: BlobId | None) -> Iterator[ListedBlob]:
        walks = []
        for device in self._devices.values():
            walk = self._until_lost(device, device.blobs.walk_ids(after))
            # Draining devices are read first, so a blob that moves during the listing is seen.
            walks.append(read_ahead(walk) if device.is_draining else walk)
        return merge_walks(walks)

    def list_groups(self, groups: Iterable[int]) -> Iterator[tuple[int, list[BlobId]]]:
        """See `ReplicaStore.list_groups`."""
        # Groups with the same high bits share their directories.
        for _, neighbours in itertools.groupby(sorted(set(groups)), lambda group: group >> 8):
            batch = list(neighbours)
            listings: list[Iterable[list[BlobId]]] = []
            for device in self._devices.values():
                found = self._until_lost(device, device.blobs.list_groups(batch))
                padded = itertools.islice(itertools.chain(found, itertools.repeat([])), len(batch))
                listings.append(list(padded) if device.is_draining else padded)
            yield from zip(batch, merge_groups(listings), strict=True)

    def _until_lost(self, device: BlobDevice, listing: Iterator[T]) -> Iterator[T]:
        """Yields the items of a device's listing. Ends early if the device has disappeared."""
        if device.is_old:
            return
        if self._flags.is_still_lost(device.number):
            return  # The files at this path may belong to another node.
        try:
            yield from listing
        except (FileNotFoundError, DeviceError) as error:
            if self._is_present(device.number):
                raise
            self._flags.set_flag(device.number, DeviceFlag.LOST, device.path, str(error))


def _spread_over(devices: Iterable[BlobDevice]) -> ReplicaSpread:
    return ReplicaSpread(
        [
            DeviceShare(
                each.number,
                0.0 if each.is_draining else each.weight * each.capacity_bytes,
                each.storage_classes,
            )
            for each in devices
        ]
    )


def _write_batch(
    blobs: AdoptingBlobs, replicas: Sequence[tuple[BlobId, Buffer]], *, uses_mirrors: bool
) -> None:
    if uses_mirrors:
        blobs.pack_replicas(replicas)
    else:
        blobs.store_replicas(replicas)


def _no_free_disk(file_id: BlobId) -> NoFreeDiskError:
    return NoFreeDiskError(
        f"cannot store another fragment of blob {blob_of(file_id).hex()}: each disk is full, has "
        "failed or already has one of its fragments. Add or replace a disk"
    )


class _FailoverReader:
    """A `BlobReader` for a blob that may exist on two devices.

    Blobs are still read from a failed device as long as it is present. If a read fails, the reader
    switches to a copy on another device, if there is one.
    """

    __slots__ = ("_blob_id", "_blobs", "_holder", "_reader", "size_bytes")

    def __init__(self, blobs: NodeBlobs, blob_id: BlobId, holder: int, reader: BlobReader) -> None:
        self._blobs = blobs
        self._blob_id = blob_id
        self._holder = holder
        self._reader = reader
        self.size_bytes = reader.size_bytes

    def read(self, offset: int, size_bytes: int) -> bytes:
        """See `BlobReader.read`."""
        try:
            return self._reader.read(offset, size_bytes)
        except (CorruptionError, DeviceError):
            copy = self._blobs.open_on_other_device(self._blob_id, self._holder)
            if copy is None:
                raise
            self._reader.close()
            self._reader = copy
            return copy.read(offset, size_bytes)

    def read_cached(self, offset: int, size_bytes: int) -> Buffer | None:
        """See `BlobReader.read_cached`."""
        try:
            return self._reader.read_cached(offset, size_bytes)
        except (CorruptionError, DeviceError):
            return None  # `read` will find a copy or raise the error.

    def close(self) -> None:
        """See `BlobReader.close`."""
        self._reader.close()


class _DeviceWriter(BlobWriter):
    """A `BlobWriter` that flags its device when a write fails."""

    def __init__(self, blobs: NodeBlobs, number: int, writer: BlobWriter) -> None:
        self._blobs = blobs
        self._number = number
        self._writer = writer

    @property
    @override
    def blob_id(self) -> BlobId | None:
        return self._writer.blob_id

    @override
    def reserve(self) -> BlobId:
        self._blobs.check_free_space(self._number)
        try:
            return self._writer.reserve()
        except (DeviceError, FileNotFoundError) as error:
            raise self._failure(error) from error

    @override
    def write(self, data: Buffer) -> None:
        if (blob_id := self.blob_id) is None or not may_use_reserve(blob_id):
            self._blobs.check_free_space(self._number)
        try:
            self._writer.write(data)
        except (DeviceError, FileNotFoundError) as error:
            raise self._failure(error) from error

    @override
    def finish(self) -> BlobId:
        try:
            return self._writer.finish()
        except (DeviceError, FileNotFoundError) as error:
            raise self._failure(error) from error

    def _failure(self, error: DeviceError | FileNotFoundError) -> DeviceUnavailableError:
        self._blobs.record_error(self._number, error)
        return DeviceUnavailableError(
            f"device {self._number} failed while a blob was being written"
        )

    @override
    def abort(self) -> None:
        self._writer.abort()


class _SlotWriter(_DeviceWriter):
    """A `_DeviceWriter` that holds the claim on its slot's disk."""

    def __init__(
        self, blobs: NodeBlobs, number: int, writer: BlobWriter, slots: SlotDisks, file_id: BlobId
    ) -> None:
        super().__init__(blobs, number, writer)
        self._slots = slots
        self._file_id = file_id

    @override
    def finish(self) -> BlobId:
        # Another process may have stored another slot on this disk in the meantime.
        if not self._slots.is_free(self._number, self._file_id):
            raise _no_free_disk(self._file_id)
        file_id = super().finish()
        self._slots.release(self._number, self._file_id)
        return file_id

    @override
    def abort(self) -> None:
        self._slots.release(self._number, self._file_id)
        super().abort()
