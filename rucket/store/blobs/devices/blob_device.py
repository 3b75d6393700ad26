"""One of a node's devices, and the interface of its blob store."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol, override

from rucket.ports.blobs import BlobWriter, DeviceBlobStore

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.disk import Buffer
    from rucket.store.blobs.listing import ListedBlob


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
