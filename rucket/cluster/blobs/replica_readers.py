"""Reads a replicated blob from the local replica or from another node."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError, DeviceError, DeviceUnavailableError
from rucket.model.messages.replica_messages import READ_SIZE_BYTES_MAX
from rucket.store.blobs.blob_ids import coding_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobReader, BlobSource
    from rucket.ports.disk import Buffer
    from rucket.ports.replicas import BlobHead, BlobPeer

FAILOVER_ERRORS: Final = (CorruptionError, DeviceError, FileNotFoundError)
"""The errors that cause a read to fail over to another replica."""


def open_remote_replica(
    peers: list[BlobPeer],
    blob_id: BlobId,
    previous_error: Exception,
    offset: int = 0,
    size_bytes: int = 0,
) -> BlobReader:
    """Tries the given nodes in order, and opens the first replica that is found.

    Each node that was tried is removed from the list.

    Args:
        peers: The nodes that may be queried.
        previous_error: The error that made the previous replica unreadable.
        offset: The start of the range that will be read first. This range is prefetched.
        size_bytes: The size of that range.

    Raises:
        DeviceUnavailableError: No reachable node has a replica, and a node is unreachable.
        FileNotFoundError, CorruptionError, DeviceError: `previous_error` is raised again if all
            nodes responded.
    """
    unresponsive: list[str] = []
    while peers:
        peer = peers.pop(0)
        try:
            head = peer.read_first(blob_id, offset, min(size_bytes, READ_SIZE_BYTES_MAX))
        except DeviceError:
            unresponsive.append(peer.name)
            continue
        if head is not None:
            return _RemoteReader(peer, blob_id, head, offset)
    if unresponsive:
        raise DeviceUnavailableError(
            f"blob {blob_id.hex()} is unreadable on this node ({previous_error}). A replica may "
            f"be on nodes that cannot be reached: {', '.join(unresponsive)}"
        ) from previous_error
    raise previous_error


class ReplicatedReader:
    """A `BlobReader` that fails over to another replica when a read fails.

    A replica that has failed stays open, because the other replicas may be damaged in other places.
    """

    __slots__ = ("_blob_id", "_failed", "_peers", "_reader", "size_bytes")

    def __init__(self, blob_id: BlobId, reader: BlobReader, peers: list[BlobPeer]) -> None:
        self._blob_id = blob_id
        self._reader = reader
        self._peers = peers
        self._failed: tuple[BlobReader, ...] = ()
        self.size_bytes = reader.size_bytes

    def read(self, offset: int, size_bytes: int) -> bytes:
        """See `BlobReader.read`."""
        try:
            return self._read_with_failover(offset, size_bytes)
        except FAILOVER_ERRORS:
            for reader in self._failed:
                with suppress(*FAILOVER_ERRORS):
                    return reader.read(offset, size_bytes)
            raise

    def _read_with_failover(self, offset: int, size_bytes: int) -> bytes:
        while True:
            try:
                return self._reader.read(offset, size_bytes)
            except FAILOVER_ERRORS as error:
                replica = open_remote_replica(self._peers, self._blob_id, error, offset, size_bytes)
            self._failed += (self._reader,)
            self._reader = replica

    def read_cached(self, offset: int, size_bytes: int) -> Buffer | None:
        """See `BlobReader.read_cached`."""
        try:
            return self._reader.read_cached(offset, size_bytes)
        except CorruptionError, DeviceError:
            return None  # `read` fails over or raises the error.

    def close(self) -> None:
        """See `BlobReader.close`."""
        for reader in (self._reader, *self._failed):
            reader.close()


class CheckedReader:
    """A `BlobReader` that lets `check` replace the error of a failed read."""

    __slots__ = ("_check", "_reader", "close", "read_cached", "size_bytes")

    def __init__(self, reader: BlobReader, check: Callable[[Exception], None]) -> None:
        self._reader = reader
        self._check = check
        self.size_bytes = reader.size_bytes
        self.read_cached, self.close = reader.read_cached, reader.close

    def read(self, offset: int, size_bytes: int) -> bytes:
        """See `BlobReader.read`."""
        try:
            return self._reader.read(offset, size_bytes)
        except FAILOVER_ERRORS as error:
            self._check(error)
            raise


class _RemoteReader:
    """A `BlobReader` for a replica on another node. Sequential reads trigger read-ahead."""

    __slots__ = (
        "_blob_id",
        "_next_offset",
        "_peer",
        "_read_ahead",
        "_read_ahead_offset",
        "size_bytes",
    )

    def __init__(self, peer: BlobPeer, blob_id: BlobId, head: BlobHead, offset: int) -> None:
        self._peer = peer
        self._blob_id = blob_id
        self.size_bytes, self._read_ahead = head
        self._read_ahead_offset = offset
        self._next_offset = -1

    def read(self, offset: int, size_bytes: int) -> bytes:
        """See `BlobReader.read`."""
        if offset + size_bytes > self.size_bytes:
            detail = (
                f"{offset + size_bytes} bytes are needed, but only {self.size_bytes} are present"
            )
            raise CorruptionError(f"blob {self._blob_id.hex()}", detail)
        if offset == self._read_ahead_offset and size_bytes == len(self._read_ahead):
            self._next_offset = offset + size_bytes
            return self._read_ahead
        chunks = []
        end = offset + size_bytes
        while offset < end:
            chunk = self._buffered(offset, end) or self._fetch(offset, end)
            chunks.append(chunk)
            offset += len(chunk)
        self._next_offset = end
        return bytes(chunks[0]) if len(chunks) == 1 else b"".join(chunks)

    def _buffered(self, offset: int, end: int) -> memoryview:
        start = offset - self._read_ahead_offset
        if start < 0:
            return memoryview(b"")
        return memoryview(self._read_ahead)[start : end - self._read_ahead_offset]

    def _fetch(self, offset: int, end: int) -> memoryview:
        size_bytes = min(end - offset, READ_SIZE_BYTES_MAX)
        if offset == self._next_offset:
            size_bytes = min(self.size_bytes - offset, READ_SIZE_BYTES_MAX)
        self._read_ahead = self._peer.read(self._blob_id, offset, size_bytes)
        self._read_ahead_offset = offset
        return self._buffered(offset, end)

    def read_cached(self, offset: int, size_bytes: int) -> Buffer | None:
        """See `BlobReader.read_cached`."""
        chunk = self._buffered(offset, offset + size_bytes)
        if len(chunk) < size_bytes:
            return None
        self._next_offset = offset + size_bytes
        return chunk

    def close(self) -> None:
        """See `BlobReader.close`."""
        self._read_ahead = b""


class LocalBlobs:
    """The scrubber's view of the local blobs.

    A blob that is not stored locally is reported as unavailable, like a blob on a lost device. It
    is not reported as corrupt, because a healthy node can lack blobs. A new node, for example,
    lacks almost all of them. `rucket.cluster.blobs.replica_repair` fetches missing blobs from other
    nodes.

    Args:
        needs_complete_blobs: Whether the caller needs complete blobs, which excludes fragments.
        is_holder: Whether placement assigns a blob to this node. Other blobs are not searched for.
        on_missing: Receives each blob that was searched for and not found.
    """

    def __init__(
        self,
        local: BlobSource,
        *,
        needs_complete_blobs: bool,
        is_holder: Callable[[BlobId], bool] = lambda _: True,
        on_missing: Callable[[BlobId], None] | None = None,
    ) -> None:
        self._on_missing = on_missing
        self._is_holder = is_holder
        self._local = local
        self._needs_complete_blobs = needs_complete_blobs

    def open(self, blob_id: BlobId) -> BlobReader:
        """See `BlobSource.open`."""
        if self._needs_complete_blobs and coding_of(blob_id) is not None:
            raise DeviceUnavailableError(f"blob {blob_id.hex()} is erasure-coded")
        if not self._is_holder(blob_id):
            raise DeviceUnavailableError(
                f"blob {blob_id.hex()} cannot be read locally, because it is assigned to other "
                "nodes"
            )
        try:
            return self._local.open(blob_id)
        except FileNotFoundError as error:
            if self._on_missing is not None:
                self._on_missing(blob_id)
            raise DeviceUnavailableError(
                f"blob {blob_id.hex()} is not stored on this node"
            ) from error
