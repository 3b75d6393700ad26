"""Reads a replicated blob from the local replica or from another node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError, DeviceError, DeviceUnavailableError
from rucket.model.replica_messages import READ_SIZE_BYTES_MAX
from rucket.store.blobs.blob_ids import coding_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobReader, BlobSource
    from rucket.ports.disk import Buffer
    from rucket.ports.replicas import BlobHead, BlobPeer

UNREADABLE: Final = (CorruptionError, DeviceError, FileNotFoundError)
"""The errors after which a read fails over to another replica."""


def open_copy(
    others: list[BlobPeer],
    blob_id: BlobId,
    trouble: Exception,
    offset: int = 0,
    size_bytes: int = 0,
) -> BlobReader:
    """Tries the given nodes in order, and opens the first replica that is found.

    Each node that was tried is removed from the list.

    Args:
        others: The nodes that may be queried.
        trouble: The error that made the previous replica unreadable.
        offset: The start of the range that will be read first, which is fetched immediately.
        size_bytes: The size of that range.

    Raises:
        DeviceUnavailableError: No reachable node has a replica, and a node is unreachable.
        FileNotFoundError, CorruptionError, DeviceError: `trouble` is raised again if all nodes
            responded.
    """
    unresponsive: list[str] = []
    while others:
        member = others.pop(0)
        try:
            head = member.read_first(blob_id, offset, min(size_bytes, READ_SIZE_BYTES_MAX))
        except DeviceError:
            unresponsive.append(member.name)
            continue
        if head is not None:
            return _RemoteReader(member, blob_id, head, offset)
    if unresponsive:
        raise DeviceUnavailableError(
            f"blob {blob_id.hex()} is unreadable on this node ({trouble}). A replica may be on "
            f"nodes that cannot be reached: {', '.join(unresponsive)}"
        ) from trouble
    raise trouble


class ReplicatedReader:
    """A `BlobReader` that fails over to another replica when a read fails."""

    __slots__ = ("_blob_id", "_others", "_reader", "size_bytes")

    def __init__(self, blob_id: BlobId, reader: BlobReader, others: list[BlobPeer]) -> None:
        self._blob_id = blob_id
        self._reader = reader
        self._others = others
        self.size_bytes = reader.size_bytes

    def read(self, offset: int, size_bytes: int) -> bytes:
        """See `BlobReader.read`."""
        while True:
            try:
                return self._reader.read(offset, size_bytes)
            except UNREADABLE as error:
                copy = open_copy(self._others, self._blob_id, error, offset, size_bytes)
            self._reader.close()
            self._reader = copy

    def read_cached(self, offset: int, size_bytes: int) -> Buffer | None:
        """See `BlobReader.read_cached`."""
        try:
            return self._reader.read_cached(offset, size_bytes)
        except (CorruptionError, DeviceError):
            return None  # `read` fails over or raises the error.

    def close(self) -> None:
        """See `BlobReader.close`."""
        self._reader.close()


class _RemoteReader:
    """A `BlobReader` for a replica on another node. Sequential reads trigger read-ahead."""

    __slots__ = ("_ahead", "_ahead_offset", "_blob_id", "_member", "_next_offset", "size_bytes")

    def __init__(self, member: BlobPeer, blob_id: BlobId, head: BlobHead, offset: int) -> None:
        self._member = member
        self._blob_id = blob_id
        self.size_bytes, self._ahead = head
        self._ahead_offset = offset
        self._next_offset = -1

    def read(self, offset: int, size_bytes: int) -> bytes:
        """See `BlobReader.read`."""
        if offset + size_bytes > self.size_bytes:
            detail = (
                f"{offset + size_bytes} bytes are needed, but only {self.size_bytes} are present"
            )
            raise CorruptionError(f"blob {self._blob_id.hex()}", detail)
        if offset == self._ahead_offset and size_bytes == len(self._ahead):
            self._next_offset = offset + size_bytes
            return self._ahead
        pieces = []
        end = offset + size_bytes
        while offset < end:
            piece = self._at_hand(offset, end) or self._fetch(offset, end)
            pieces.append(piece)
            offset += len(piece)
        self._next_offset = end
        return bytes(pieces[0]) if len(pieces) == 1 else b"".join(pieces)

    def _at_hand(self, offset: int, end: int) -> memoryview:
        start = offset - self._ahead_offset
        if start < 0:
            return memoryview(b"")
        return memoryview(self._ahead)[start : end - self._ahead_offset]

    def _fetch(self, offset: int, end: int) -> memoryview:
        size_bytes = min(end - offset, READ_SIZE_BYTES_MAX)
        if offset == self._next_offset:
            size_bytes = min(self.size_bytes - offset, READ_SIZE_BYTES_MAX)
        self._ahead = self._member.read(self._blob_id, offset, size_bytes)
        self._ahead_offset = offset
        return self._at_hand(offset, end)

    def read_cached(self, offset: int, size_bytes: int) -> Buffer | None:
        """See `BlobReader.read_cached`."""
        piece = self._at_hand(offset, offset + size_bytes)
        if len(piece) < size_bytes:
            return None
        self._next_offset = offset + size_bytes
        return piece

    def close(self) -> None:
        """See `BlobReader.close`."""
        self._ahead = b""


class LocalBlobs:
    """The scrubber's view of the local blobs.

    A blob that is not stored locally is reported as unavailable, like a blob on a lost device. The
    blob has replicas elsewhere, and `rucket.cluster.blobs.replica_repair` fetches missing blobs. A
    new node lacks almost all blobs, which is not a sign of corruption.

    Args:
        is_whole: Whether the caller needs complete blobs, which excludes fragments.
        is_holder: Whether placement assigns a blob to this node. Other blobs are not searched for.
        absent: Receives each blob that was searched for and not found.
    """

    def __init__(
        self,
        own: BlobSource,
        *,
        is_whole: bool,
        is_holder: Callable[[BlobId], bool] = lambda _: True,
        absent: Callable[[BlobId], None] | None = None,
    ) -> None:
        self._absent = absent
        self._is_holder = is_holder
        self._own = own
        self._is_whole = is_whole

    def open(self, blob_id: BlobId) -> BlobReader:
        """See `BlobSource.open`."""
        if self._is_whole and coding_of(blob_id) is not None:
            raise DeviceUnavailableError(f"blob {blob_id.hex()} is erasure-coded")
        if not self._is_holder(blob_id):
            raise DeviceUnavailableError(f"blob {blob_id.hex()} is assigned to other nodes")
        try:
            return self._own.open(blob_id)
        except FileNotFoundError as error:
            if self._absent is not None:
                self._absent(blob_id)
            raise DeviceUnavailableError(
                f"blob {blob_id.hex()} is not stored on this node"
            ) from error
