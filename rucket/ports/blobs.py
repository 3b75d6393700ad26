"""Blobs, as everything above this layer may know them: runs of bytes, written once, named by id."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.disk import Buffer


class BlobWriter(Protocol):
    """A blob being written. All calls block."""

    @property
    def blob_id(self) -> BlobId | None:
        """The blob's id; None while that isn't known, before its first byte at the latest. Doesn't
        block.
        """
        ...

    def reserve(self) -> BlobId:
        """The blob's id, which is decided now if it wasn't: so that other nodes can have its bytes
        while they are written here.
        """
        ...

    def write(self, data: Buffer) -> None:
        """Appends `data`, which the caller may reuse afterwards."""
        ...

    def finish(self) -> BlobId:
        """The id of the blob, once the blob and its name survive a power cut, or what counts as
        such (`storage.sync.data`). It can be read from now on.
        """
        ...

    def abort(self) -> None:
        """Leaves nothing behind, even where `finish` failed half-way. Harmless after a `finish`
        that returned, which it doesn't undo, and a second time.
        """
        ...


class VerifiedBytes(Protocol):
    """An open blob, as far as its bytes go. All calls block."""

    def read(self, offset: int, size_bytes: int) -> bytes:
        """Exactly `size_bytes` bytes from `offset` on, verified.

        Raises:
            CorruptionError: a block that was touched isn't what was written.
        """
        ...

    def close(self) -> None:
        """Gives the file back."""
        ...


class ReadableBlobs(Protocol):
    """Blobs that are only read, wherever they are. All calls block."""

    def open(self, blob_id: BlobId) -> VerifiedBytes:
        """Opens a blob.

        Raises:
            FileNotFoundError: there is none.
            CorruptionError, DeviceError: it can't be read.
        """
        ...


class BlobReader(VerifiedBytes, Protocol):
    """An open blob: it stays readable even when it is deleted meanwhile. All calls block."""

    @property
    def size_bytes(self) -> int:
        """How many bytes were written."""
        ...

    def read_cached(self, offset: int, size_bytes: int) -> Buffer | None:
        """As `read`, but None where that would have to wait for the device."""
        ...


class BlobSource(Protocol):
    """Blobs that are only read, with their sizes."""

    def open(self, blob_id: BlobId) -> BlobReader:
        """Opens a blob.

        Raises:
            DeviceUnavailableError: the device it is on is lost.
            FileNotFoundError: there is none; the caller's snapshot may be old.
            CorruptionError: its header or footer isn't what was written.
        """
        ...


class BlobsOfDevice(BlobSource, Protocol):
    """The blobs of one device. All calls block that don't say otherwise."""

    def create(self, storage_class: str, size_bytes_expected: int | None) -> BlobWriter:
        """Starts a blob where blobs of a storage class go; the expected size, where known,
        has to be exact, and reserves room. Its id is known once it is finished.

        Raises:
            StorageFullError: no device for that class has room.
            DeviceUnavailableError: none takes blobs.
        """
        ...

    def store_all(self, storage_class: str, bodies: Sequence[Buffer]) -> list[BlobId]:
        """Writes small blobs together: their ids, in order, once all survive what they do after
        `BlobWriter.finish`. Where this raises, nobody knows an id; what was written nevertheless
        belongs to nobody, and is removed as such.

        Raises:
            StorageFullError: no device for that class has room.
            DeviceUnavailableError: none takes blobs.
        """
        ...

    def open_cached(self, blob_id: BlobId) -> BlobReader | None:
        """As `open`, but None where that would have to wait for a device, or where anything is out
        of the ordinary: then `open` says what. Doesn't block.
        """
        ...

    def delete(self, blob_id: BlobId) -> None:
        """Deletes a blob if it exists. Only `rucket.removal` may call this."""
        ...

    def list_ids(self, after: BlobId | None, limit: int) -> list[tuple[BlobId, int]]:
        """Up to `limit` ids greater than `after`, in order, each with the time in milliseconds
        since the Unix epoch when its blob was written.
        """
        ...


class Blobs(BlobsOfDevice, Protocol):
    """The blobs of a node. What blocks belongs onto the threads of the device that it is about
    (`Tasks.run_on_device`).
    """

    def device_of(self, blob_id: BlobId) -> int:
        """The number of the device that a blob is on, as its id says. Doesn't block."""
        ...

    def delete_local(self, blob_id: BlobId) -> None:
        """Deletes only this node's bytes of a blob. In a cluster, `delete` reaches all nodes."""
        self.delete(blob_id)

    def device_for(self, storage_class: str, crowded: Collection[int] = ()) -> int:
        """Where the next blob of a storage class should go: not to a `crowded` device, if there is
        another one. Doesn't block.
        """
        ...

    def is_placed_for(self, blob_id: BlobId, storage_class: str) -> bool:
        """Whether a blob is where those of a storage class go, so that an object of that class may
        share it. Doesn't block.
        """
        ...

    def create(
        self, storage_class: str, size_bytes_expected: int | None, device: int | None = None
    ) -> BlobWriter:
        """See `BlobsOfDevice.create`. On `device`, where `device_for` has said so, and it has room
        and doesn't refuse; otherwise on another one.
        """
        ...

    def store_all(
        self, storage_class: str, bodies: Sequence[Buffer], device: int | None = None
    ) -> list[BlobId]:
        """See `BlobsOfDevice.store_all`, and for `device`, `create`."""
        ...
