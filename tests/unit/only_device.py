"""The `Blobs` port over the blobs of the only device of a node."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobWriter, DeviceBlobStore
    from rucket.ports.disk import Buffer


class OnlyDevice:
    """See the module."""

    def __init__(self, blobs: DeviceBlobStore) -> None:
        self._blobs = blobs
        self.open = blobs.open
        self.open_at = lambda blob_id, *_: self.open(blob_id)
        self.open_cached = blobs.open_cached
        self.delete = self.delete_local = blobs.delete
        self.list_ids = blobs.list_ids

    def device_of(self, _: BlobId) -> int:
        """See `Blobs.device_of`."""
        return 0

    def device_for(self, _: str, busy_devices: Collection[int] = ()) -> int:  # noqa: ARG002 - the port's
        """See `Blobs.device_for`."""
        return 0

    def space_factor(self, _: int | None) -> float:
        """See `Blobs.space_factor`."""
        return 1.0

    def is_placed_for(self, _: BlobId, __: str) -> bool:
        """See `Blobs.is_placed_for`."""
        return True

    def create(
        self, storage_class: str, size_bytes_expected: int | None, _: int | None = None
    ) -> BlobWriter:
        """See `Blobs.create`."""
        return self._blobs.create(storage_class, size_bytes_expected)

    def store_all(
        self, storage_class: str, bodies: Sequence[Buffer], _: int | None = None
    ) -> list[BlobId]:
        """See `Blobs.store_all`."""
        return self._blobs.store_all(storage_class, bodies)
