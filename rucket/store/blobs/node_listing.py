"""Merges the listings of a node's devices."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

from rucket.model.errors import (
    DeviceError,
)
from rucket.model.identifiers.slot_ids import blob_of
from rucket.store.blobs.devices.device_flags import DeviceFlag
from rucket.store.blobs.listing import Pager, merge_groups, merge_walks, read_ahead

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rucket.model.names import BlobId
    from rucket.store.blobs.devices.blob_device import BlobDevice
    from rucket.store.blobs.devices.device_table import DeviceTable
    from rucket.store.blobs.listing import ListedBlob


class NodeListing:
    """Lists the blobs on all devices, except old and lost devices. All methods block.

    Attributes:
        blobs: Returns pages with one ID for each blob.
        files: Returns pages with one ID for each slot's file.
    """

    def __init__(self, table: DeviceTable) -> None:
        self._table = table
        self.blobs = Pager(self._walk_ids)
        self.files = Pager(self._walk_files)

    def _walk_ids(self, after: BlobId | None) -> Iterator[ListedBlob]:
        # The files of a blob directly follow the blob's own ID.
        for file_id, written_ms in self._walk_files(after):
            if (blob_id := blob_of(file_id)) != after:
                after = blob_id
                yield blob_id, written_ms

    def _walk_files(self, after: BlobId | None) -> Iterator[ListedBlob]:
        walks = []
        for device in self._table.devices.values():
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
            for device in self._table.devices.values():
                found = self._until_lost(device, device.blobs.list_groups(batch))
                padded = itertools.islice(itertools.chain(found, itertools.repeat([])), len(batch))
                listings.append(list(padded) if device.is_draining else padded)
            yield from zip(batch, merge_groups(listings), strict=True)

    def _until_lost[T](self, device: BlobDevice, listing: Iterator[T]) -> Iterator[T]:
        """Yields the items of a device's listing. Ends early if the device has disappeared."""
        if device.is_old:
            return
        if self._table.flags.is_still_lost(device.number):
            return  # The files at this path may belong to another node.
        try:
            yield from listing
        except (FileNotFoundError, DeviceError) as error:
            if self._table.is_present(device.number):
                raise
            self._table.flags.set_flag(device.number, DeviceFlag.LOST, device.path, str(error))
