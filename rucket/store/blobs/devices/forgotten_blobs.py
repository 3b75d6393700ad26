"""A placeholder for a device that an operator has declared permanently lost.

The placeholder stays in the node's device list. If no other device has a copy of a blob, a read
then reports that the device is gone. Without the placeholder, the scrubber and `verify` would
report the blob as damaged.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NoReturn, override

from rucket.model.errors import DeviceForgottenError, DeviceUnavailableError
from rucket.store.blobs.blob_ids import blob_origin
from rucket.store.blobs.devices.blob_device import AdoptingBlobs

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.disk import Buffer
    from rucket.store.blobs.listing import ListedBlob


class ForgottenBlobs(AdoptingBlobs):
    """Represents the blobs of a permanently lost device. Performs no I/O.

    Args:
        drained: Numbers of the devices whose blobs may have been moved to this device.
        had_replicas: Whether the node has stored replicas. A replica's ID does not identify the
            device that holds it.
    """

    def __init__(
        self, number: int, drained: Collection[int] = (), *, had_replicas: bool = False
    ) -> None:
        self._had_replicas = had_replicas
        self._number = number
        self._origins = frozenset({number, *drained})

    def may_have_stored(self, blob_id: BlobId) -> bool:
        """Returns whether a blob may have been on this device, judging by its ID."""
        origin = blob_origin(blob_id)
        return self._had_replicas or (origin is not None and origin.device_number in self._origins)

    def explain_replaced(self, blob_id: BlobId) -> None:
        """Raises DeviceForgottenError if a missing blob may have been on the previous disk."""
        if self.may_have_stored(blob_id):
            raise DeviceForgottenError(
                f"blob {blob_id.hex()} was on the previous disk of device {self._number}, which "
                "was declared lost with `rucket admin device replace`"
            )

    @override
    def open(self, blob_id: BlobId) -> NoReturn:
        if self.may_have_stored(blob_id):
            raise DeviceForgottenError(
                f"blob {blob_id.hex()} was on device {self._number}, which was declared lost with "
                "`rucket admin device forget`"
            )
        raise FileNotFoundError(f"blob {blob_id.hex()} does not exist")

    @override
    def open_cached(self, blob_id: BlobId) -> None:
        return None

    @override
    def delete(self, blob_id: BlobId) -> None:
        pass

    @override
    def list_ids(self, after: BlobId | None, limit: int) -> list[tuple[BlobId, int]]:
        return []

    @override
    def walk_ids(self, after: BlobId | None) -> Iterator[ListedBlob]:
        return iter(())

    @override
    def list_groups(self, groups: Sequence[int]) -> Iterator[list[BlobId]]:
        return ([] for _ in groups)

    @override
    def list_segment(self, prefix: bytes) -> list[BlobId]:
        return []

    @override
    def create(self, storage_class: str, size_bytes_expected: int | None) -> NoReturn:
        self._refuse()

    @override
    def store_all(
        self,
        storage_class: str,
        bodies: Sequence[Buffer],
        on_ids_assigned: Callable[[list[BlobId]], None] | None = None,
    ) -> NoReturn:
        self._refuse()

    @override
    def adopt(self, blob_id: BlobId, size_bytes: int) -> NoReturn:
        self._refuse()

    @override
    def create_replica(self, blob_id: BlobId, size_bytes: int | None) -> NoReturn:
        self._refuse()

    @override
    def store_replicas(self, replicas: Sequence[tuple[BlobId, Buffer]]) -> NoReturn:
        self._refuse()

    @override
    def pack_replicas(self, replicas: Sequence[tuple[BlobId, Buffer]]) -> NoReturn:
        self._refuse()

    def _refuse(self) -> NoReturn:
        raise DeviceUnavailableError(
            f"cannot write to device {self._number}: it was declared lost with `rucket admin "
            "device forget`"
        )
