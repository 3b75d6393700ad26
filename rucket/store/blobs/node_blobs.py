"""Implements the `Blobs` port for a node, across all of its devices.

- `create` chooses one of the storage class's writable devices, based on weight and free space. If
  the write fails, the device is flagged for all processes and another device is tried.
- `open` and `delete` use the device encoded in the blob ID. They also try all other devices if a
  device was ever drained or if the node stores replicas.
- `adopt` copies a blob from a draining device to another device, under the same ID.
- `create_replica` spreads replicas over the devices by capacity, and packs small replicas into
  mirrors. A replica that an earlier release has stored may instead be a file on the device encoded
  in the blob ID.
- The fragments of a blob with several slots are on different disks
  (`rucket.store.blobs.slot_disks`). `list_ids` and `delete` treat them as one blob.

`DeviceTable` tracks the health of the devices, `DeviceSpace` tracks their free space, and
`BlobLocator` orders them for each blob.
"""

from __future__ import annotations

import contextlib
import functools
from typing import TYPE_CHECKING, Final, override

from rucket.model.errors import (
    ClusterRequiredError,
    CorruptionError,
    DeviceError,
    DeviceHungError,
    DeviceUnavailableError,
    FilePermissionError,
    OperatingError,
    StorageFullError,
)
from rucket.model.identifiers.slot_ids import slot_count_of, slot_ids, slot_of
from rucket.ports.blobs import Blobs, BlobWriter
from rucket.ports.replicas import BlobHead
from rucket.store.blobs.blob_ids import (
    PackedOrigin,
    blob_origin,
    coding_of,
    packed_runs,
)
from rucket.store.blobs.blob_locator import BlobLocator
from rucket.store.blobs.device_blobs import BufferedReplica, read_bulk
from rucket.store.blobs.devices.device_flags import DeviceFlag
from rucket.store.blobs.devices.device_space import DeviceSpace
from rucket.store.blobs.devices.device_table import DeviceTable, WaitRecorder, ignore_wait
from rucket.store.blobs.devices.device_writers import (
    DeviceWriter,
    ReplicaWriter,
    SlotWriter,
    no_free_disk,
)
from rucket.store.blobs.failover_readers import UNREADABLE, FailoverReader, FragmentFailoverReader
from rucket.store.blobs.mirrors.mirror_format import PREFIX_SIZE_BYTES
from rucket.store.blobs.node_listing import NodeListing
from rucket.store.blobs.ownership import BlobOwnership
from rucket.store.blobs.packed.packed_blobs import BLOB_SIZE_BYTES_MAX
from rucket.store.blobs.placement import UNKNOWN_CLASSES, choose_device

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobReader
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Buffer, Disk
    from rucket.ports.random import Random
    from rucket.store.blobs.devices.blob_device import AdoptingBlobs, BlobDevice
    from rucket.store.blobs.devices.device_flags import DeviceFlags
    from rucket.store.blobs.placement import ReportedClasses


_SLOT_REFUSALS: Final = (DeviceUnavailableError, StorageFullError)


class NodeBlobs(Blobs):
    """The blobs on all devices of a node.

    Args:
        devices: All devices of the node. Must not be empty.
        has_relocated_blobs: Whether blobs may be on any device. That is the case once a device has
            been drained, or a replica has been stored on a device other than the one encoded in its
            ID.
        stalled_s: Returns how long a device has made no progress on this process's pending I/O.
        waiting_for: Reports the calls of fragment writers to the source of `stalled_s`.
        has_replicas: Whether the node may store replicas, which can be on any device.
        opens_fragments: Whether `open` returns this node's fragment of an erasure-coded blob. This
            must be False if the caller would treat those bytes as the whole blob.
        explain_missing: Raises a more specific error for a blob that no device has, if it can.
    """

    device_for: Callable[..., int]
    device_of: Callable[..., int]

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
        waiting_for: WaitRecorder = ignore_wait,
        has_replicas: bool = False,
        opens_fragments: bool = True,
        explain_missing: Callable[[BlobId], None] = lambda _: None,
        reported_classes: ReportedClasses = UNKNOWN_CLASSES,
    ) -> None:
        self._explain_missing = explain_missing
        self._opens_fragments = opens_fragments
        self._has_replicas = has_replicas
        self._has_relocated_blobs = has_relocated_blobs
        self._random = random
        self._table = DeviceTable(devices, disk, flags, stalled_s, waiting_for, reported_classes)
        self._space = DeviceSpace(self._table, disk, random, clock)
        self._locator = BlobLocator(
            self._table,
            self._space,
            has_replicas=has_replicas,
            has_relocated_blobs=has_relocated_blobs,
        )
        self._listing = NodeListing(self._table)
        # Forwarding methods would add calls to every request.
        self.shared_devices = self._table.shared_devices
        self.stalled_s = self._table.stalled_s
        self.device_report = self._table.device_report
        self.return_count = self._table.return_count
        self.accepts_replicas = self._table.accepts_replicas
        self.lost_devices = self._table.lost_devices
        self.require_present = self._table.require_present
        self.record_error = self._table.record_error
        self.device_for = self._space.device_for
        self.disk_counts = self._space.disk_counts
        self.replica_space_bytes = self._space.replica_space_bytes
        self.budgets = self._space.budgets
        self.available_bytes = self._space.available_bytes
        self.device_of = self._locator.device_of
        self.device_for_replica = self._locator.device_for_replica
        self.has_disk_for = self._locator.has_disk_for
        self.holder_of = self._locator.holder_of
        self.is_on_other_device = self._locator.is_on_other_device
        self.list_groups = self._listing.list_groups
        self.own = BlobOwnership(disk, flags.directory, random).own

    @property
    def has_replicas(self) -> bool:
        """Whether this node belongs to a cluster, whose other nodes also store blobs."""
        return self._has_replicas

    def unresponsive_devices(self) -> set[int]:
        """Returns the devices whose I/O has stalled. Does not block."""
        return set(filter(self._table.is_unresponsive, self._table.devices))

    def device_returned(self, number: int, capacity_bytes: int, disks: Mapping[str, str]) -> None:
        """See `DeviceTable.device_returned`."""
        self._table.device_returned(number, capacity_bytes, disks)
        self._space.forget(number)

    @override
    def is_placed_for(self, blob_id: BlobId, storage_class: str) -> bool:
        """Returns whether a blob is on a device that serves `storage_class`.

        The result is False for a blob from a draining or drained device, because the drain may move
        the blob to a device that serves a different class.
        """
        number = self._locator.origin_device(blob_id)
        if number != blob_id[1] and self._table.reported_classes[blob_id[1]] is not None:
            number = self._table.spread.ranked(blob_id)[0]  # Only other nodes have this number.
        device = self._table.devices.get(number)
        return (
            device is not None
            and not device.is_draining
            and number in self._table.devices_serving(storage_class)
        )

    def head_of(self, blob_id: BlobId, size_bytes: int) -> BlobHead | None:
        """See `ReplicaStore.head_of`."""
        # A cached segment stays readable after its device has been unmounted.
        order = (
            self._locator.search_order if slot_of(blob_id) is None else self._locator.slots.counting
        )
        numbers = (
            each for each in order(blob_id) if not self._table.flags.has(each, DeviceFlag.LOST)
        )
        try:
            reader = self._open(blob_id, numbers)
            if reader is None:
                return None
            with contextlib.closing(reader):
                data = reader.read(0, min(size_bytes, reader.size_bytes)) if size_bytes else b""
                return BlobHead(reader.size_bytes, data)
        except CorruptionError, FileNotFoundError:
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
            for number in self._locator.search_order(run[0]):
                is_flagged = any(self._table.flags.has(number, flag) for flag in DeviceFlag)
                if is_flagged or self._table.is_unresponsive(number):
                    continue
                blobs = self._table.devices[number].blobs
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

    def open_on_remaining_device(self, blob_id: BlobId, holder: int) -> BlobReader | None:
        """Like `open_on_other_device`, but ignores the devices that are draining or lost."""
        for number in self._locator.search_order(blob_id):
            device = self._table.devices[number]
            is_leaving = device.is_draining or self._table.flags.has(number, DeviceFlag.LOST)
            if number != holder and not (is_leaving or self._table.is_unresponsive(number)):
                with contextlib.suppress(FileNotFoundError, OperatingError):
                    return device.blobs.open(blob_id)
        return None

    def open_on_other_device(self, blob_id: BlobId, holder: int) -> BlobReader | None:
        """Opens a copy of a blob on a responsive device other than `holder`, or returns None."""
        for number in self._locator.search_order(blob_id):
            if number != holder and not self._table.is_unresponsive(number):
                with contextlib.suppress(FileNotFoundError, OperatingError):
                    return self._table.devices[number].blobs.open(blob_id)
        return None

    @override
    def create(
        self, storage_class: str, size_bytes_expected: int | None, device: int | None = None
    ) -> BlobWriter:
        number, writer = self._write_with_failover(
            self._table.devices_serving(storage_class),
            size_bytes_expected,
            lambda blobs: blobs.create(storage_class, size_bytes_expected),
            storage_class,
            device,
        )
        return DeviceWriter(self._table, self._space, number, writer)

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
            self._table.devices_serving(storage_class),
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
        classes = self._table.devices[holder].storage_classes or {""}
        serving = [self._table.devices_serving(storage_class) for storage_class in classes]
        number, writer = self._write_with_failover(
            (set.intersection(*serving) or set.union(*serving)) - {holder},
            size_bytes,
            lambda blobs: blobs.adopt(blob_id, size_bytes),
            f"source device {holder}",
        )
        return DeviceWriter(self._table, self._space, number, writer)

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
        if is_small and isinstance(blob_origin(blob_id), PackedOrigin) and self._has_replicas:
            return BufferedReplica(blob_id, self.store_replicas)
        number, writer = self._write_to_replica_device(
            blob_id, size_bytes or 0, lambda blobs: blobs.create_replica(blob_id, size_bytes)
        )
        return ReplicaWriter(self._table, self._space, number, writer)

    def _create_slot(
        self, file_id: BlobId, size_bytes: int, create: Callable[[AdoptingBlobs], BlobWriter]
    ) -> BlobWriter:
        """Starts writing a fragment to a disk that has no other fragment of its blob.

        Raises:
            NoFreeDiskError: There is no such disk, or all such disks are full.
        """
        for number in self._locator.slots.writable(file_id):
            if self._locator.slots.reserve(number, file_id):
                with contextlib.ExitStack() as stack, contextlib.suppress(*_SLOT_REFUSALS):
                    stack.callback(self._locator.slots.release, number, file_id)
                    _, writer = self._write_to_replica_device(file_id, size_bytes, create, [number])
                    stack.pop_all()
                    return SlotWriter(
                        self._table, self._space, number, writer, self._locator.slots, file_id
                    )
        raise no_free_disk(file_id)

    def store_replicas(self, replicas: Sequence[tuple[BlobId, Buffer]]) -> None:
        """Stores complete replicas durably. If an error is raised, some may already be stored."""
        first_choices: dict[bytes, int] = {}
        batches: dict[int, list[tuple[BlobId, Buffer]]] = {}
        for replica in replicas:
            if slot_of(replica[0]) is not None:
                self._store_slot(*replica)
                continue
            prefix = replica[0][:PREFIX_SIZE_BYTES]
            if prefix not in first_choices:
                first_choices[prefix] = next(self._locator.write_order(replica[0]), 0)
            batches.setdefault(first_choices[prefix], []).append(replica)
        for batch in batches.values():
            blob_id, size_bytes = batch[0][0], sum(len(data) for _, data in batch)
            write = functools.partial(_write_batch, replicas=batch, uses_mirrors=self._has_replicas)
            number, _ = self._write_to_replica_device(blob_id, size_bytes, write)
            self._space.record_write(number, size_bytes)
            self._locator.record_location(blob_id, number)

    def _store_slot(self, file_id: BlobId, data: Buffer) -> None:
        writer = self.create_replica(file_id, len(data))
        try:
            writer.write(data)
            writer.finish()
        finally:
            writer.abort()  # This does nothing to a finished blob.

    def _write_to_replica_device[T](
        self,
        blob_id: BlobId,
        size_bytes: int,
        write: Callable[[AdoptingBlobs], T],
        numbers: Sequence[int] = (),
    ) -> tuple[int, T]:
        """Runs a write on the best device for a replica, skipping full or unusable devices."""
        refusal: StorageFullError | FilePermissionError | None = None
        for number in numbers or self._locator.write_order(blob_id):
            device = self._table.devices[number]
            if self._table.refuses_writes(number):
                continue
            if not self._space.fits_replica(number, blob_id, size_bytes):
                refusal = refusal or StorageFullError(
                    f"{device.path} has no free space for replicas from other nodes"
                )
                continue
            self._space.record_replica(number, size_bytes)
            try:
                with self._table.waiting_for(number, writes=True):
                    return number, write(device.blobs)
            except (StorageFullError, FilePermissionError) as error:
                refusal = refusal or error
            except (DeviceError, FileNotFoundError) as error:
                self._table.record_error(number, error)
        if refusal is not None:
            raise refusal
        raise DeviceUnavailableError(
            f"no device can store a replica of blob {blob_id.hex()}: this node has only failed, "
            "missing or draining devices"
        )

    def delete_from_other_devices(
        self, blob_id: BlobId, holder: int, ignored: Collection[int] = ()
    ) -> None:
        """Removes the copies of a blob from all devices except `holder` and the `ignored` devices.

        A copy on a read-only device becomes an orphan and is removed once the device is writable.
        A copy on a draining device is kept. The drain of that device would otherwise conclude that
        the blob has been deleted, and remove the remaining copies.
        """
        for number, device in self._table.devices.items():
            is_kept = number == holder or device.is_draining or number in ignored
            if not is_kept and not self._table.flags.has(number, DeviceFlag.LOST):
                try:
                    device.blobs.delete(blob_id)
                except DeviceError as error:
                    self._table.record_error(number, error)

    def _write_with_failover[T](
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
        numbers = {number for number in serving if self._table.devices[number].weight > 0}
        refusal: StorageFullError | FilePermissionError | None = None
        while candidates := self._space.candidates(numbers):
            number = choose_device(candidates, size_bytes_expected, self._random, preferred).number
            try:
                self._space.check_free_space(number, size_bytes_expected or 0)
                written = write(self._table.devices[number].blobs)
            except StorageFullError as error:
                self._space.record_full(number)
                refusal = error
            except FilePermissionError as error:
                refusal = error
            except (DeviceError, FileNotFoundError) as error:
                self._table.record_error(number, error)
            else:
                return number, written
            numbers.discard(number)
        if refusal is not None:
            raise refusal
        raise DeviceUnavailableError(
            f"cannot store new blobs ({description}): all suitable devices have failed or are "
            "missing. Repair or replace a device"
        )

    @override
    def open(self, blob_id: BlobId) -> BlobReader:
        if not self._opens_fragments and coding_of(blob_id) is not None:
            raise ClusterRequiredError(
                f"blob {blob_id.hex()} is erasure-coded, and this server holds at most one of its "
                "fragments. Only a cluster that includes the other fragments can read the blob"
            )
        reader = self._open(blob_id, self._locator.search_order(blob_id))
        # The blob may have moved to a device that was already searched.
        if reader is None and self._has_relocated_blobs:
            reader = self._open(blob_id, self._locator.search_order(blob_id))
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
        first = self._locator.device_of(blob_id)
        problem: CorruptionError | DeviceError | None = None
        for number in numbers:
            if number != first and self._table.is_unresponsive(number):
                problem = problem or DeviceHungError(
                    f"device {number}, which may hold the blob, is not responding"
                )
                continue
            try:
                reader = self._table.devices[number].blobs.open(blob_id)
            except FileNotFoundError as error:
                if number == first or self._has_relocated_blobs:
                    problem = problem or self._table.missing_blob_error(number, error)
            except (CorruptionError, DeviceError) as error:
                problem = problem or error
            else:
                self._locator.record_location(blob_id, number)
                return self._with_failover(blob_id, number, reader)
        if problem is not None:
            raise problem
        return None

    @override
    def open_cached(self, blob_id: BlobId) -> BlobReader | None:
        if not self._opens_fragments and coding_of(blob_id) is not None:
            return None
        number = self._locator.device_of(blob_id)
        device = self._table.devices.get(number)
        reader = None if device is None else device.blobs.open_cached(blob_id)
        return None if reader is None else self._with_failover(blob_id, number, reader)

    def _with_failover(self, blob_id: BlobId, number: int, reader: BlobReader) -> BlobReader:
        if self._has_relocated_blobs or self._locator.is_spread:
            wrapper = FailoverReader if coding_of(blob_id) is None else FragmentFailoverReader
            return wrapper(self.open_on_other_device, blob_id, number, reader)
        return reader

    @override
    def delete(self, blob_id: BlobId) -> None:
        """Deletes a blob. If a lost device returns, its copy is later removed as an orphan."""
        if slot_count_of(blob_id) == 1:
            self._delete_file(blob_id, self._locator.search_order(blob_id))
            return
        for file_id in slot_ids(blob_id) if slot_of(blob_id) is None else [blob_id]:
            self._delete_file(file_id, self._table.devices)

    def headers_by_device(
        self, file_id: BlobId, size_bytes: int, ignored: Collection[int] = ()
    ) -> dict[int, bytes]:
        """Returns the first bytes of each file with this ID, unless those bytes are corrupt.

        A file that fails with an I/O error is listed as `UNREADABLE`.

        Raises:
            DeviceError: A device may have an intact file that cannot be read at the moment.
        """
        headers = {}
        for number, device in self._table.devices.items():
            if number in ignored or self._table.flags.has(number, DeviceFlag.LOST):
                continue
            if self._table.is_unresponsive(number):
                raise DeviceHungError(
                    f"cannot compare the fragments of {file_id.hex()}, because device {number} "
                    f"({device.path}) does not respond. Check that disk"
                )
            try:
                with contextlib.closing(device.blobs.open(file_id)) as reader:
                    headers[number] = reader.read(0, min(size_bytes, reader.size_bytes))
            except DeviceError as error:
                if error.is_inconclusive:
                    raise
                headers[number] = UNREADABLE
            except FileNotFoundError, OperatingError:
                pass
        return headers

    def delete_fragment(self, file_id: BlobId, header: bytes) -> bool:
        """See `ReplicaStore.delete_fragment`."""
        headers = self.headers_by_device(file_id, len(header), self.unresponsive_devices())
        matching = [number for number, each in headers.items() if each == header]
        self._delete_file(file_id, matching)
        # Nothing is ever deleted from an old device, so its files must not block the slot.
        remaining = headers.keys() - matching
        return bool(matching) and all(self._table.devices[each].is_old for each in remaining)

    def _delete_file(self, blob_id: BlobId, numbers: Iterable[int]) -> None:
        # The order matters. A blob that is being moved is deleted at its source first, and the
        # drain checks the source again after linking the copy.
        first = self._locator.device_of(blob_id)
        for number in sorted(numbers, key=lambda it: not self._table.devices[it].is_draining):
            if self._table.devices[number].is_old:
                continue
            if self._locator.is_spread and number != first and self._table.is_unresponsive(number):
                continue  # A replica that remains there is later removed as an orphan or surplus.
            try:
                self._table.devices[number].blobs.delete(blob_id)
            except DeviceError as error:
                self._table.record_error(number, error)

    @override
    def list_ids(self, after: BlobId | None, limit: int) -> list[tuple[BlobId, int]]:
        """Lists the blobs on all devices except lost devices."""
        return self._listing.blobs.page(after, limit)

    def list_files(self, after: BlobId | None, limit: int) -> list[tuple[BlobId, int]]:
        """Like `list_ids`, but returns the ID of each slot's file instead of the blob's ID."""
        return self._listing.files.page(after, limit)


def _write_batch(
    blobs: AdoptingBlobs, replicas: Sequence[tuple[BlobId, Buffer]], *, uses_mirrors: bool
) -> None:
    if uses_mirrors:
        blobs.pack_replicas(replicas)
    else:
        blobs.store_replicas(replicas)
