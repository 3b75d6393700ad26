"""Decides on which of a node's devices a blob is searched for, and where a replica is written."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from rucket.model.errors import (
    DeviceError,
    OperatingError,
)
from rucket.model.identifiers.slot_ids import slot_count_of, slot_of
from rucket.store.blobs.blob_ids import (
    PackedOrigin,
    blob_origin,
    coding_of,
)
from rucket.store.blobs.devices.device_flags import DeviceFlag
from rucket.store.blobs.mirrors.mirror_format import PREFIX_SIZE_BYTES
from rucket.store.blobs.slot_disks import SlotDisks

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.model.names import BlobId
    from rucket.store.blobs.devices.device_space import DeviceSpace
    from rucket.store.blobs.devices.device_table import DeviceTable

_LOCATIONS_MAX: Final = 16 * 1024


class BlobLocator:
    """Orders the devices for each blob. `NodeBlobs` describes the arguments.

    Attributes:
        is_spread: Whether replicas may be on any of several devices.
    """

    def __init__(
        self,
        table: DeviceTable,
        space: DeviceSpace,
        *,
        has_replicas: bool,
        has_relocated_blobs: bool,
    ) -> None:
        self.is_spread = has_replicas and len(table.devices) > 1
        self.slots = SlotDisks(self)
        self._table = table
        self._space = space
        self._has_relocated_blobs = has_relocated_blobs
        self._locations: dict[bytes, int] = {}

    def device_of(self, blob_id: BlobId) -> int:
        """Returns the device that most likely holds a blob. Does not block."""
        if slot_count_of(blob_id) > 1:
            located = self._locations.get(blob_id)
            return self.slots.ranked(blob_id)[0] if located is None else located
        if self.is_spread:
            located = self._locations.get(blob_id[:PREFIX_SIZE_BYTES])
            if located is not None:
                return located
            is_foreign = blob_id[1] not in self._table.devices or coding_of(blob_id) is not None
            if is_foreign:
                return self._table.spread.ranked(blob_id)[0]
        return self.origin_device(blob_id)

    def record_location(self, blob_id: BlobId, number: int) -> None:
        """Caches which device holds a blob. The rest of its segment is probably there too."""
        if self.is_spread and number != self.device_of(blob_id):
            if len(self._locations) >= _LOCATIONS_MAX:
                self._locations.clear()
            has_slots = slot_count_of(blob_id) > 1
            self._locations[blob_id if has_slots else blob_id[:PREFIX_SIZE_BYTES]] = number

    def origin_device(self, blob_id: BlobId) -> int:
        """Returns the device number encoded in a blob's ID.

        The blob may have moved if that device was drained.
        """
        origin = blob_origin(blob_id)
        number = 0 if origin is None else origin.device_number
        return (
            number if number in self._table.devices else 0
        )  # A restored node may lack the device.

    def search_order(self, blob_id: BlobId) -> Iterator[int]:
        """Yields the devices that may hold a blob, most likely first."""
        if slot_count_of(blob_id) > 1:
            yield from self._slot_search_order(blob_id)
            return
        if not self.is_spread:
            yield from self._origin_search_order(blob_id)
            return
        first = self.device_of(blob_id)
        if coding_of(blob_id) is not None:
            # Two devices may hold different fragments, and all processes must find the same file.
            first = self._table.spread.ranked(blob_id)[0]
        if first in self._table.devices:
            yield first
        ranked = self._table.spread.ranked(blob_id)
        origin = self.origin_device(blob_id)
        # Repair cannot delete from a read-only disk, so a leaving file must not hide another file.
        if origin in self._table.devices and self.is_draining(origin):
            origin = ranked[0]
        for number in dict.fromkeys((ranked[0], origin, *ranked)):
            if number != first and number in self._table.devices:
                yield number

    def _slot_search_order(self, file_id: BlobId) -> Iterator[int]:
        """Starts with the file that a census counts, because a stale file may differ from it."""
        searched = set()
        for number in itertools.chain(self.slots.counting(file_id), self.slots.ranked(file_id)):
            if number not in searched:
                searched.add(number)
                yield number

    def _origin_search_order(self, blob_id: BlobId) -> Iterator[int]:
        """Yields the devices that may hold a blob when replica spreading is not in use."""
        first = self.origin_device(blob_id)
        yield from (number for number in dict.fromkeys((first, 0)) if number in self._table.devices)
        other_devices = [
            number for number in sorted(self._table.devices) if number not in (first, 0)
        ]
        # A device that refuses writes does so until the next start, which sets
        # `has_relocated_blobs` if necessary.
        if other_devices and (self._has_relocated_blobs or self._table.refuses_writes(first)):
            yield from other_devices

    def write_order(self, blob_id: BlobId) -> Iterator[int]:
        """Yields the devices that may store a new replica, best first."""
        if not self.is_spread:
            return self._origin_write_order(blob_id)
        ranked = self._table.spread.ranked(blob_id)
        order = [number for number in ranked if not self._table.is_unresponsive(number)]
        # A node must not hold two different fragments of a blob, so an existing file takes
        # precedence. A second replica of a packed blob is harmless and not worth the search.
        if not isinstance(blob_origin(blob_id), PackedOrigin):
            order.sort(key=lambda number: not self._holds(number, blob_id))
        return iter(dict.fromkeys((*order, *ranked)))

    def _origin_write_order(self, blob_id: BlobId) -> Iterator[int]:
        """Yields the device that is encoded in the blob ID, followed by the substitute devices.

        General-purpose substitutes come first. Within each kind, the emptiest device comes first.
        """
        first = self.origin_device(blob_id)
        if first in self._table.devices:
            yield first
        substitutes = [
            each
            for each in self._origin_search_order(blob_id)
            if each != first and not self._table.refuses_writes(each)
        ]
        yield from sorted(
            substitutes,
            key=lambda each: (
                bool(self._table.devices[each].storage_classes),
                -self._space.cached_free_bytes(each),
            ),
        )

    def device_for_replica(self, blob_id: BlobId) -> int:
        """See `ReplicaStore.device_for_replica`."""
        if slot_of(blob_id) is not None:
            ranked: Sequence[int] = self.slots.ranked(blob_id)
        elif self.is_spread:
            ranked = self._table.spread.ranked(blob_id)
        else:
            return self.origin_device(blob_id)
        healthy = (
            each
            for each in ranked
            if each not in self._table.flagged and not self._table.is_unresponsive(each)
        )
        return next(healthy, ranked[0])

    def has_disk_for(self, file_id: BlobId) -> bool:
        """See `ReplicaStore.has_disk_for`."""
        return slot_of(file_id) is None or next(self.slots.writable(file_id), None) is not None

    def ranked_devices(self, blob_id: BlobId) -> Sequence[int]:
        """See `SlotDevices.ranked_devices`."""
        return self._table.spread.ranked(blob_id)

    def disk_of(self, number: int) -> str:
        """See `SlotDevices.disk_of`."""
        return self._table.devices[number].disk

    def is_draining(self, number: int) -> bool:
        """See `SlotDevices.is_draining`."""
        return self._table.devices[number].is_draining

    def has_file(self, number: int, file_id: BlobId) -> bool:
        """See `SlotDevices.has_file`."""
        if self._table.is_unresponsive(number) or not self._holds(number, file_id):
            return False
        return not self._table.flags.has(number, DeviceFlag.LOST)

    def accepts_slot(self, number: int, file_id: BlobId) -> bool:
        """See `SlotDevices.accepts_slot`."""
        classes = self._table.devices[self._table.spread.ranked(file_id)[0]].storage_classes
        if self._table.devices[number].storage_classes != classes:
            return False
        with self._table.waiting_for(number, writes=False):
            return self._space.has_space(number, file_id)

    def _holders(self, blob_id: BlobId) -> Iterator[int]:
        """Yields the devices that hold a blob, whether intact or damaged, except old devices."""
        numbers = (
            each for each in self.search_order(blob_id) if not self._table.devices[each].is_old
        )
        return (number for number in numbers if self._holds(number, blob_id))

    def _holds(self, number: int, blob_id: BlobId) -> bool:
        try:
            with self._table.waiting_for(number, writes=False):
                self._table.devices[number].blobs.open(blob_id).close()
        except FileNotFoundError, DeviceError:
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
        """Returns whether a responsive device other than `holder` has the blob. Blocks."""
        return any(
            self._holds(number, blob_id)
            for number in self.search_order(blob_id)
            if number != holder
            and not (self._table.devices[number].is_old or self._table.is_unresponsive(number))
        )
