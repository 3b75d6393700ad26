"""The port through which a gateway writes to the disks of another node on the same machine."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobWriter


class SiblingStore(Protocol):
    """The blob store of another node, which is valid until that node stops. Thread-safe."""

    @property
    def is_valid(self) -> bool:
        """Whether the node has not stopped since it offered this store. Does not block."""
        ...

    def create_replica(self, blob_id: BlobId, size_bytes: int) -> BlobWriter:
        """See `ReplicaStore.create_replica`. The writer cannot finish once the store is invalid."""
        ...


class SiblingOwner(Protocol):
    """Another node of this machine. No method blocks, and the caller serializes the calls."""

    def store(self) -> SiblingStore | None:
        """Returns the node's store, or None unless the node is running and is not stopping."""
        ...

    def set_writing(self, *, is_writing: bool) -> None:
        """Records whether this process has writes for which the node should delay its stop."""
        ...

    def close(self) -> None:
        """Invalidates the stores."""
        ...
