"""Applies the space budget to a node's devices, and caches their free space between writes."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

from rucket.model.errors import (
    DeviceError,
)
from rucket.ports.replicas import DiskCounts
from rucket.store.blobs.blob_ids import (
    may_use_reserve,
)
from rucket.store.blobs.devices.device_flags import DeviceFlag
from rucket.store.blobs.placement import Candidate, choose_device
from rucket.store.space_budget import (
    Purpose,
    SpaceBudget,
    leaves_replica_headroom,
    replica_space_bytes,
    reserved_space_error,
)

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.model.names import BlobId
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Disk
    from rucket.ports.random import Random
    from rucket.store.blobs.devices.device_table import DeviceTable

FREE_BYTES_AGE_S_MAX: Final = 1.0
PART_SIZE_BYTES: Final = 8 * 1024 * 1024
"""A disk that cannot take one part of an SDK's multipart upload counts as full."""

_FREE_BYTES_UNKNOWN: Final = 1 << 40
_WRITING_PROCESS_COUNT: Final = 64
"""A process measures again after it has written its share of the space that clients had left."""


class DeviceSpace:
    """The free space of the devices, as one process sees it."""

    def __init__(self, table: DeviceTable, disk: Disk, random: Random, clock: Clock) -> None:
        self._table = table
        self._disk = disk
        self._random = random
        self._clock = clock
        self._free_bytes: dict[int, tuple[float, int]] = {}
        self._free_bytes_requested: set[int] = set()
        self._share_bytes: dict[int, int] = {}
        self._full_devices: set[int] = set()

    def forget(self, number: int) -> None:
        """Discards a device's measurement."""
        self._free_bytes[number] = (float("-inf"), _FREE_BYTES_UNKNOWN)

    def record_replica(self, number: int, size_bytes: int) -> None:
        """Deducts a replica that `fits_replica` has allowed.

        A fast peer can send more than the margin before the free space is measured again.
        """
        measured_s, free_bytes = self._free_bytes[number]
        self._free_bytes[number] = (measured_s, free_bytes - size_bytes)

    def record_full(self, number: int) -> None:
        """Records that a write has failed for lack of space."""
        if number not in self._full_devices:
            self._free_bytes[number] = (self._clock.monotonic_s(), 0)

    def device_for(self, storage_class: str, busy_devices: Collection[int] = ()) -> int:
        """Suggests a device, based on cached state. `NodeBlobs.create` checks the device again."""
        if len(self._table.devices) == 1:
            return next(iter(self._table.devices))
        eligible = [
            each
            for each in self._table.devices_serving(storage_class)
            if self._table.devices[each].weight > 0
        ]
        healthy = [
            each
            for each in eligible
            if each not in self._table.flagged and not self._table.is_unresponsive(each)
        ]
        uncongested = [each for each in healthy if each not in busy_devices]
        known = {number: free_bytes for number, (_, free_bytes) in self._free_bytes.items()}
        default_free_bytes = max(known.values(), default=_FREE_BYTES_UNKNOWN)
        candidates = [
            Candidate(
                number, self._table.devices[number].weight, known.get(number, default_free_bytes)
            )
            for number in sorted(uncongested or healthy or eligible or self._table.devices)
        ]
        return choose_device(candidates, None, self._random).number

    def disk_counts(self) -> DiskCounts:
        """See `ReplicaStore.disk_counts`."""
        disks: dict[frozenset[str], dict[str, bool]] = {}
        for number, device in self._table.devices.items():
            if device.weight and not device.is_draining:
                has_space = self.has_space(number, None, PART_SIZE_BYTES)
                is_writable = has_space and self._table.is_present(number)
                writable = disks.setdefault(device.storage_classes, {})
                writable[device.disk] = writable.get(device.disk, False) or is_writable
        # Placement does not know a blob's storage class, so the smallest group sets the limit.
        return DiskCounts(
            min(map(len, disks.values()), default=1),
            min((sum(each.values()) for each in disks.values()), default=0),
        )

    def has_space(self, number: int, blob_id: BlobId | None = None, size_bytes: int = 0) -> bool:
        """Returns whether a device is writable, responds, and has space for a replica."""
        if self._table.refuses_writes(number) or self._table.is_unresponsive(number):
            return False
        return self.fits_replica(number, blob_id, size_bytes)

    def fits_replica(self, number: int, blob_id: BlobId | None, size_bytes: int) -> bool:
        """Returns whether a device's budget allows a replica."""
        free_bytes = self.cached_free_bytes(number)
        if blob_id is not None and may_use_reserve(blob_id):
            budget = SpaceBudget(free_bytes, self._table.devices[number].capacity_bytes)
            return budget.allows(Purpose.METADATA, size_bytes)
        has_headroom = leaves_replica_headroom(free_bytes, size_bytes)
        return has_headroom and number not in self._full_devices

    def replica_space_bytes(self) -> int:
        """See `ReplicaStore.replica_space_bytes`."""
        budgets = self.budgets().values()
        spaces = (replica_space_bytes(each.free_bytes, each.capacity_bytes) for each in budgets)
        return max(spaces, default=0)

    def available_bytes(self, storage_class: str) -> int | None:
        """Returns the space for new blobs of a storage class, or None if it is unknown. Blocks."""
        budgets = [each for each in self.budgets(storage_class).values() if each.capacity_bytes]
        spaces = [max(0, each.available_bytes(Purpose.DATA)) for each in budgets]
        return sum(spaces) if spaces else None

    def budgets(self, storage_class: str | None = None) -> dict[int, SpaceBudget]:
        """Returns the budget of each writable device, or of those that serve a storage class."""
        numbers = (
            self._table.devices
            if storage_class is None
            else self._table.devices_serving(storage_class)
        )
        usable = [number for number in sorted(numbers) if not self._table.refuses_writes(number)]
        budgets = {}
        for number in [each for each in usable if not self._table.is_unresponsive(each)] or usable:
            with contextlib.suppress(DeviceError, FileNotFoundError):
                budgets[number] = SpaceBudget.measure(self._disk, self._table.devices[number].path)
        return budgets

    def candidates(self, numbers: set[int]) -> list[Candidate]:
        """Returns the given devices that work. Unresponsive devices are the last resort."""
        flagged = frozenset(
            number
            for number in numbers
            if self._table.flags.has(number, DeviceFlag.FAILED)
            or self._table.flags.has(number, DeviceFlag.LOST)
        )
        self._table.flagged = (self._table.flagged - numbers) | flagged
        usable = sorted(numbers - flagged)
        responsive = [number for number in usable if not self._table.is_unresponsive(number)]
        return [
            Candidate(number, self._table.devices[number].weight, self.cached_free_bytes(number))
            for number in responsive or usable
        ]

    def cached_free_bytes(self, number: int) -> int:
        """Returns a device's free space. This call blocks if the measurement has expired."""
        now_s = self._clock.monotonic_s()
        measured_s, free_bytes = self._free_bytes.setdefault(
            number, (float("-inf"), _FREE_BYTES_UNKNOWN)
        )
        # If the call hangs, it blocks only a single thread.
        if now_s - measured_s >= FREE_BYTES_AGE_S_MAX and number not in self._free_bytes_requested:
            self._free_bytes_requested.add(number)
            path = self._table.devices[number].path
            self._full_devices.discard(number)
            try:
                budget = SpaceBudget.measure(self._disk, path)
                free_bytes = budget.free_bytes
                available_bytes = budget.available_bytes(Purpose.DATA)
                self._share_bytes[number] = available_bytes // _WRITING_PROCESS_COUNT
                if available_bytes < 0:
                    self._full_devices.add(number)
            except DeviceError, FileNotFoundError:
                free_bytes = 0  # `NodeBlobs.create` will hit the same error and report it.
            finally:
                self._free_bytes_requested.discard(number)
            self._free_bytes[number] = (now_s, free_bytes)
        return free_bytes

    def check_free_space(self, number: int, size_bytes: int = 0) -> None:
        """Checks that a device has free space for new blobs, before a write of `size_bytes`.

        Raises:
            StorageFullError: The remaining space is reserved for deletes and subsequent compaction.
        """
        self.cached_free_bytes(number)
        if number in self._full_devices:
            raise reserved_space_error(self._table.devices[number].path)
        self.record_write(number, size_bytes)

    def record_write(self, number: int, size_bytes: int) -> None:
        """Makes a device's measurement expire once this process has written its share.

        Fast writers could otherwise use the space for deletes while one measurement is valid.
        """
        share_bytes = self._share_bytes[number] = self._share_bytes.get(number, 0) - size_bytes
        if share_bytes < 0:
            self._free_bytes[number] = (float("-inf"), self._free_bytes[number][1])
