"""Writes and reads erasure-coded blobs, with one fragment per node (`rucket.cluster.erasure`).

A write encodes one stripe at a time and sends a piece to each holder, possibly including this node.
The write is acknowledged when the number of durable fragments exceeds the number needed for a read.

A read requests the required pieces of a stripe in parallel. If a node fails or is slow, another
node is asked, and the first node is avoided for the rest of this blob.

Each node stores its fragment as an ordinary blob, under the ID of the whole blob.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from typing_extensions import override

from rucket import removal
from rucket.cluster.blobs.replica_readers import FAILOVER_ERRORS
from rucket.cluster.blobs.write_quorum import WriteQuorum
from rucket.cluster.erasure import HEADER_SIZE_BYTES, STRIPE_SIZE_BYTES, Coder
from rucket.model.errors import (
    CorruptionError,
    DeviceError,
    DeviceUnavailableError,
    WriteQuorumError,
)
from rucket.ports.blobs import BlobWriter

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobReader, Blobs
    from rucket.ports.disk import Buffer
    from rucket.ports.replicas import BlobPeer, PendingRead, ReplicaStore, ReplicaUpload
    from rucket.ports.threads import Threads

HEDGE_AFTER_S: Final = 0.25
"""If a node takes longer than this to return a piece, an additional node is asked."""


class FragmentWriters(BlobWriter):
    """Writes an erasure-coded blob. Call `start` first.

    Args:
        size_bytes: The exact size of the blob.
        local: The local blob store.
    """

    def __init__(
        self, blob_id: BlobId, size_bytes: int, coder: Coder, local: ReplicaStore, threads: Threads
    ) -> None:
        self._id = blob_id
        self._size_bytes = size_bytes
        self._coder = coder
        self._local = local
        self._threads = threads
        self._buffer = bytearray()
        self._local_number = -1
        self._local_writer: BlobWriter | None = None
        self._uploads: dict[int, ReplicaUpload] = {}
        self._needed_count = 0
        self._quorum: WriteQuorum
        self._is_finished = False

    def start(self, members: Members, holders: Sequence[str], needed_count: int) -> FragmentWriters:
        """Starts the write. The position of a node in `holders` is its fragment number.

        Raises:
            StorageFullError, DeviceError: The local fragment cannot be written.
        """
        size_bytes = self._coder.fragment_size_bytes(self._size_bytes)
        self._needed_count = needed_count
        if members.local_name in holders:
            self._local_number = holders.index(members.local_name)
            self._local_writer = self._local.create_replica(self._id, size_bytes)
        peers_by_number = {
            number: members.peers_named([name]) for number, name in enumerate(holders)
        }
        known_peers = {number: found[0] for number, found in peers_by_number.items() if found}
        names = [name for number, name in enumerate(holders) if number in known_peers]
        if self._local_writer is not None:
            names.append(members.local_name)
        quorum = self._quorum = WriteQuorum(self._threads, [self._id], members, names, needed_count)
        self._uploads = {
            number: peer.send(
                self._id, size_bytes, quorum.callback_for(peer), quorum.may_skip(peer)
            )
            for number, peer in known_peers.items()
        }
        return self

    @property
    @override
    def blob_id(self) -> BlobId:
        return self._id

    @override
    def reserve(self) -> BlobId:
        return self._id

    @override
    def write(self, data: Buffer) -> None:
        self._buffer += data
        while len(self._buffer) >= STRIPE_SIZE_BYTES:
            stripe = bytes(memoryview(self._buffer)[:STRIPE_SIZE_BYTES])
            del self._buffer[:STRIPE_SIZE_BYTES]
            self._write_stripe(stripe)

    def _write_stripe(self, stripe: bytes) -> None:
        pieces = self._coder.encode(stripe)
        for number, upload in self._uploads.items():
            upload.write(pieces[number])
        if self._local_writer is not None:
            self._local_writer.write(pieces[self._local_number])
        if self._quorum.is_impossible:
            raise WriteQuorumError(self._needed_count, self._coder.profile.fragment_count)

    @override
    def finish(self) -> BlobId:
        if self._buffer:
            self._write_stripe(bytes(self._buffer))
            self._buffer.clear()
        for upload in self._uploads.values():
            upload.finish()
        if self._local_writer is not None:
            self._local_writer.finish()
        if not self._quorum.wait():
            self._quorum.abort()
            removal.remove_unpublished(self._local, [self._id])
            raise WriteQuorumError(self._needed_count, self._coder.profile.fragment_count)
        self._is_finished = True
        return self._id

    @override
    def abort(self) -> None:
        if self._is_finished:
            return
        for upload in self._uploads.values():
            upload.abort()
        self._quorum.abort()
        if self._local_writer is not None:
            self._local_writer.abort()


class _PieceRequest(NamedTuple):
    """A pending request for one node's piece of a stripe."""

    peer: BlobPeer
    pending_read: PendingRead


class FragmentReader:
    """Reads the fragments of a blob from any node. All methods block.

    Args:
        local: The local fragment, or None if this node has no fragment.
        peers: The nodes that may hold further fragments, with the most likely node first.
    """

    def __init__(
        self,
        blob_id: BlobId,
        coder: Coder,
        local: BlobReader | None,
        fragment_size_bytes: int,
        peers: Iterable[BlobPeer],
    ) -> None:
        self._blob_id = blob_id
        self._coder = coder
        self._local = local
        self._peers = list(peers)
        self._last_offset, self._last_size_bytes = coder.last_piece(fragment_size_bytes)
        self.piece_size_bytes = coder.piece_size_bytes(STRIPE_SIZE_BYTES)
        self.stripe_count = self._last_offset // self.piece_size_bytes + 1

    def pieces(self, stripe: int) -> list[bytes]:
        """Returns enough distinct pieces of a stripe to decode the stripe.

        Raises:
            DeviceUnavailableError: Too few pieces are readable, and a node is unreachable.
            CorruptionError: Too few pieces are readable, although all nodes responded.
        """
        offset = stripe * self.piece_size_bytes
        is_last = offset == self._last_offset
        size_bytes = self._last_size_bytes if is_last else self.piece_size_bytes
        found: dict[int, bytes] = {}
        if self._local is not None:
            try:
                self._add_piece(self._local.read(offset, size_bytes), found)
            except FAILOVER_ERRORS:
                self._local = None
        needed_count = self._coder.profile.data_count
        untried, requested, slow_count = list(self._peers), list[_PieceRequest](), 0
        unresponsive: list[str] = []
        while len(found) < needed_count:
            while untried and len(requested) < needed_count - len(found) + slow_count:
                peer = untried.pop(0)
                requested.append(
                    _PieceRequest(peer, peer.start_read(self._blob_id, offset, size_bytes))
                )
            if not requested:
                raise self._too_few_fragments_error(len(found), unresponsive)
            request = requested.pop(0)
            try:
                piece = request.pending_read.wait(HEDGE_AFTER_S)
                if piece is None:
                    slow_count += 1
                    requested.append(request)
                    self._deprioritize(request.peer)
                else:
                    self._add_piece(piece, found)
            except FAILOVER_ERRORS as error:
                if isinstance(error, DeviceError):
                    unresponsive.append(request.peer.name)
                self._deprioritize(request.peer)
        return list(found.values())

    def _add_piece(self, piece: bytes, found: dict[int, bytes]) -> None:
        found[self._coder.parse_header(piece).number] = piece

    def _deprioritize(self, peer: BlobPeer) -> None:
        self._peers.remove(peer)
        self._peers.append(peer)

    def _too_few_fragments_error(self, found_count: int, unresponsive: Sequence[str]) -> Exception:
        needed = self._coder.profile.data_count
        if unresponsive:
            return DeviceUnavailableError(
                f"only {found_count} of {needed} required fragments of blob "
                f"{self._blob_id.hex()} are available. More fragments may be on nodes that "
                f"cannot be reached: {', '.join(unresponsive)}"
            )
        return CorruptionError(
            f"blob {self._blob_id.hex()}",
            f"only {found_count} of {needed} required fragments are readable",
        )

    def close(self) -> None:
        """Closes the local fragment."""
        if self._local is not None:
            self._local.close()


def find_fragments(
    blob_id: BlobId, coder: Coder, local: Blobs, peers: Sequence[BlobPeer]
) -> tuple[FragmentReader, int]:
    """Returns the fragments and the size of a blob. This call blocks.

    Raises:
        DeviceUnavailableError: No reachable node has a fragment, and a node is unreachable.
        FileNotFoundError, CorruptionError: No node has a fragment.
    """
    try:
        reader = local.open(blob_id)
        try:
            offset, _ = coder.last_piece(reader.size_bytes)
            header = reader.read(offset, HEADER_SIZE_BYTES)
            size_bytes = coder.blob_size_bytes(reader.size_bytes, header)
        except BaseException:
            reader.close()
            raise
    except FAILOVER_ERRORS as error:
        return _find_on_peers(blob_id, coder, peers, error)
    return FragmentReader(blob_id, coder, reader, reader.size_bytes, peers), size_bytes


def _find_on_peers(
    blob_id: BlobId, coder: Coder, peers: Sequence[BlobPeer], local_error: Exception
) -> tuple[FragmentReader, int]:
    unresponsive: list[str] = []
    for peer in peers:
        try:
            head = peer.read_first(blob_id, 0, HEADER_SIZE_BYTES)
            if head is None:
                continue
            fragment_size_bytes, header = head
            offset, _ = coder.last_piece(fragment_size_bytes)
            if offset or len(header) != HEADER_SIZE_BYTES:
                header = peer.read(blob_id, offset, HEADER_SIZE_BYTES)
            size_bytes = coder.blob_size_bytes(fragment_size_bytes, header)
        except (CorruptionError, FileNotFoundError):
            continue
        except DeviceError:
            unresponsive.append(peer.name)
            continue
        return FragmentReader(blob_id, coder, None, fragment_size_bytes, peers), size_bytes
    if unresponsive:
        raise DeviceUnavailableError(
            f"no fragment of blob {blob_id.hex()} was found. Fragments may be on nodes that "
            f"cannot be reached: {', '.join(unresponsive)}"
        ) from local_error
    raise local_error


def open_coded(
    blob_id: BlobId, coder: Coder, local: Blobs, peers: Sequence[BlobPeer]
) -> BlobReader:
    """Opens an erasure-coded blob. Blocks, and raises the same errors as `find_fragments`."""
    return _CodedReader(blob_id, coder, *find_fragments(blob_id, coder, local, peers))


class _CodedReader:
    """A `BlobReader` that decodes stripes on demand and caches the most recent stripe."""

    __slots__ = ("_blob_id", "_coder", "_fragments", "_stripe", "_stripe_number", "size_bytes")

    def __init__(
        self, blob_id: BlobId, coder: Coder, fragments: FragmentReader, size_bytes: int
    ) -> None:
        self._blob_id = blob_id
        self._coder = coder
        self._fragments = fragments
        self.size_bytes = size_bytes
        self._stripe = b""
        self._stripe_number = -1

    def read(self, offset: int, size_bytes: int) -> bytes:
        """See `BlobReader.read`."""
        end = offset + size_bytes
        if end > self.size_bytes:
            detail = f"{end} bytes are needed, but only {self.size_bytes} are present"
            raise CorruptionError(f"blob {self._blob_id.hex()}", detail)
        parts = []
        while offset < end:
            number, start = divmod(offset, STRIPE_SIZE_BYTES)
            if number != self._stripe_number:
                self._stripe = self._coder.decode(self._fragments.pieces(number))
                self._stripe_number = number
            part = self._stripe[start : start + end - offset]
            parts.append(part)
            offset += len(part)
        return parts[0] if len(parts) == 1 else b"".join(parts)

    def read_cached(self, offset: int, size_bytes: int) -> Buffer | None:
        """See `BlobReader.read_cached`."""
        number, start = divmod(offset, STRIPE_SIZE_BYTES)
        if number != self._stripe_number or start + size_bytes > len(self._stripe):
            return None
        return memoryview(self._stripe)[start : start + size_bytes]

    def close(self) -> None:
        """See `BlobReader.close`."""
        self._stripe, self._stripe_number = b"", -1
        self._fragments.close()
