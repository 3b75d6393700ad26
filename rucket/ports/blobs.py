"""The port for blob storage. A blob is an immutable sequence of bytes with an ID."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Protocol

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.disk import Buffer

RESERVE_DEVICE: Final = 255
"""Stands for the device of a re-encoded blob that may use the reserve of nearly full disks.

The number is part of the blob's ID, so every node that receives a fragment knows this.
"""


class BlobWriter(Protocol):
    """A blob that is being written. All methods block."""

    @property
    def blob_id(self) -> BlobId | None:
        """The blob's ID, or None if it is not assigned yet.

        The ID is assigned no later than the first write. Does not block.
        """
        ...

    def reserve(self) -> BlobId:
        """Assigns the blob's ID if necessary and returns it.

        This lets other nodes receive the blob while it is being written locally.
        """
        ...

    def write(self, data: Buffer) -> None:
        """Appends `data`, which the caller may reuse afterwards."""
        ...

    def finish(self) -> BlobId:
        """Makes the blob and its directory entry durable, as defined by `storage.sync.data`, and
        returns the blob's ID. The blob is readable afterwards.
        """
        ...

    def abort(self) -> None:
        """Discards the blob, even if `finish` failed partway.

        Does nothing after a successful `finish` or a previous `abort`.
        """
        ...


class VerifiedBytes(Protocol):
    """Verified read access to an open blob. All methods block."""

    def read(self, offset: int, size_bytes: int) -> bytes:
        """Reads and verifies exactly `size_bytes` bytes at `offset`.

        Raises:
            CorruptionError: a block in the range failed its checksum.
        """
        ...

    def close(self) -> None:
        """Closes the underlying file."""
        ...


class ReadableBlobs(Protocol):
    """Read-only access to blobs in any location. All methods block."""

    def open(self, blob_id: BlobId) -> VerifiedBytes:
        """Opens a blob.

        Raises:
            FileNotFoundError: the blob does not exist.
            CorruptionError, DeviceError: the blob cannot be read.
        """
        ...


class BlobReader(VerifiedBytes, Protocol):
    """An open blob, which stays readable even if it is deleted. All methods block."""

    @property
    def size_bytes(self) -> int:
        """The size of the blob's data."""
        ...

    def read_cached(self, offset: int, size_bytes: int) -> Buffer | None:
        """Like `read`, but returns None if the read would have to wait for the device."""
        ...


class BlobSource(Protocol):
    """Read-only access to blobs and their sizes."""

    def open(self, blob_id: BlobId) -> BlobReader:
        """Opens a blob.

        Raises:
            DeviceUnavailableError: the blob's device is lost.
            FileNotFoundError: the blob does not exist. The caller's snapshot may be stale.
            CorruptionError: the blob's header or footer is corrupt.
        """
        ...


class DeviceBlobStore(BlobSource, Protocol):
    """The blobs on a single device. All methods block unless documented otherwise."""

    def create(self, storage_class: str, size_bytes_expected: int | None) -> BlobWriter:
        """Starts writing a blob on a device for the storage class.

        If `size_bytes_expected` is given, it must be exact and is used to reserve space. `finish`
        returns the blob's ID.

        Raises:
            StorageFullError: no device for the class has free space.
            DeviceUnavailableError: no device accepts blobs.
        """
        ...

    def store_all(self, storage_class: str, bodies: Sequence[Buffer]) -> list[BlobId]:
        """Writes several small blobs together and returns their IDs in order.

        On return, the blobs are as durable as after `BlobWriter.finish`. On failure, no IDs are
        returned, and any data already written is later removed as an orphan.

        Raises:
            StorageFullError: no device for the class has free space.
            DeviceUnavailableError: no device accepts blobs.
        """
        ...

    def open_cached(self, blob_id: BlobId) -> BlobReader | None:
        """Like `open`, but never blocks.

        Returns None if opening would wait for a device or if anything unusual happens. The caller
        then uses `open`, which reports any error.
        """
        ...

    def delete(self, blob_id: BlobId) -> None:
        """Deletes a blob if it exists. Only `rucket.blob_deletion` may call this."""
        ...

    def list_ids(self, after: BlobId | None, limit: int) -> list[tuple[BlobId, int]]:
        """Returns up to `limit` IDs greater than `after`, in order.

        Each ID is paired with the blob's write time in milliseconds since the Unix epoch.
        """
        ...


class Blobs(DeviceBlobStore, Protocol):
    """All blobs on a node.

    Run blocking calls on the thread pool of the device involved (`Tasks.run_on_device`).
    """

    def device_of(self, blob_id: BlobId) -> int:
        """Returns the device number encoded in a blob ID. Does not block."""
        ...

    def open_at(self, blob_id: BlobId, offset: int, size_bytes: int) -> BlobReader:
        """Opens a blob like `open`, and indicates which range the caller will read first.

        If the blob is on another node, opening it and reading that range take a single round trip.
        """
        del offset, size_bytes
        return self.open(blob_id)

    def delete_local(self, blob_id: BlobId) -> None:
        """Deletes a blob from this node only.

        In a cluster, `delete` also deletes the blob from the other nodes that store it.
        """
        self.delete(blob_id)

    def device_for(self, storage_class: str, busy_devices: Collection[int] = ()) -> int:
        """Chooses the device for the next blob of a storage class.

        The devices listed in `busy_devices` are avoided if possible. Does not block.
        """
        ...

    def space_factor(self, size_bytes_expected: int | None) -> float:
        """Returns the disk space for each byte of a blob that is created with this size.

        The result includes replicas or parity, and assumes that all nodes are up. Does not block.
        """
        del size_bytes_expected
        return 1.0

    def is_placed_for(self, blob_id: BlobId, storage_class: str) -> bool:
        """Whether a blob's device serves the given storage class.

        If so, an object of that class may share the blob. Does not block.
        """
        ...

    def create(
        self, storage_class: str, size_bytes_expected: int | None, device: int | None = None
    ) -> BlobWriter:
        """See `DeviceBlobStore.create`.

        Prefers `device`, a result of `device_for`, and falls back to another device if that device
        is full or fails. A cluster also accepts `RESERVE_DEVICE`.
        """
        ...

    def store_all(
        self, storage_class: str, bodies: Sequence[Buffer], device: int | None = None
    ) -> list[BlobId]:
        """See `DeviceBlobStore.store_all`. `device` has the same meaning as in `create`."""
        ...
