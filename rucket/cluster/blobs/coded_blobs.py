"""Writes and reads erasure-coded blobs, with one fragment per node (`rucket.cluster.erasure`).

A write encodes one stripe at a time and sends a piece to each holder, which may include this node.
The write is acknowledged when the number of durable fragments exceeds the number needed for a read.

A read requests the required pieces of a stripe in parallel. If a node fails or is slow, another
node is asked, and the first node is avoided for the rest of this blob.

Each node stores its fragment as an ordinary blob, under the ID of the whole blob.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from typing_extensions import override

from rucket import removal
from rucket.cluster.blobs.replica_readers import UNREADABLE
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

SLOW_S: Final = 0.25
"""If a node takes longer than this to return a piece, an additional node is asked."""


class FragmentWriters(BlobWriter):
    """Writes an erasure-coded blob. Call `start` first.

    Args:
        size_bytes: The exact size of the blob.
        own: The local blob store.
    """

    def __init__(
        self, blob_id: BlobId, size_bytes: int, coder: Coder, own: ReplicaStore, threads: Threads
    ) -> None:
        self._id = blob_id
        self._size_bytes = size_bytes
        self._coder = coder
        self._own = own
        self._threads = threads
        self._buffer = bytearray()
        self._own_number = -1
        self._own_writer: BlobWriter | None = None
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
        if members.own in holders:
            self._own_number = holders.index(members.own)
            self._own_writer = self._own.take_copy(self._id, size_bytes)
        others = {number: members.of([name]) for number, name in enumerate(holders)}
        there = {number: found[0] for number, found in others.items() if found}
        names = [name for number, name in enumerate(holders) if number in there]
        if self._own_writer is not None:
            names.append(members.own)
        quorum = self._quorum = WriteQuorum(self._threads, [self._id], members, names, needed_count)
        self._uploads = {
            number: member.send(
                self._id, size_bytes, quorum.callback_for(member), quorum.may_skip(member)
            )
            for number, member in there.items()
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
        if self._own_writer is not None:
            self._own_writer.write(pieces[self._own_number])
        if self._quorum.is_hopeless:
            raise WriteQuorumError(self._needed_count, self._coder.profile.fragment_count)

    @override
    def finish(self) -> BlobId:
        if self._buffer:
            self._write_stripe(bytes(self._buffer))
            self._buffer.clear()
        for upload in self._uploads.values():
            upload.finish()
        if self._own_writer is not None:
            self._own_writer.finish()
        if not self._quorum.wait():
            self._quorum.give_up()
            removal.remove_unpublished(self._own, [self._id])
            raise WriteQuorumError(self._needed_count, self._coder.profile.fragment_count)
        self._is_finished = True
        return self._id

    @override
    def abort(self) -> None:
        if self._is_finished:
            return
        for upload in self._uploads.values():
            upload.abort()
        self._quorum.give_up()
        if self._own_writer is not None:
            self._own_writer.abort()


class _PieceRequest(NamedTuple):
    """A pending request to a node for a piece."""

    member: BlobPeer
    reading: PendingRead


class Fragments:
    """Reads the fragments of a blob from any node. All methods block.

    Args:
        own: The local fragment, or None if this node has no fragment.
        others: The nodes that may hold further fragments, with the most likely node first.
    """

    def __init__(
        self,
        blob_id: BlobId,
        coder: Coder,
        own: BlobReader | None,
        fragment_size_bytes: int,
        others: Iterable[BlobPeer],
    ) -> None:
        self._blob_id = blob_id
        self._coder = coder
        self._own = own
        self._others = list(others)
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
        if self._own is not None:
            try:
                self._take(self._own.read(offset, size_bytes), found)
            except UNREADABLE:
                self._own = None
        needed_count = self._coder.profile.data_count
        left, requested, slow_count = list(self._others), list[_PieceRequest](), 0
        unresponsive: list[str] = []
        while len(found) < needed_count:
            while left and len(requested) < needed_count - len(found) + slow_count:
                member = left.pop(0)
                requested.append(
                    _PieceRequest(member, member.read_soon(self._blob_id, offset, size_bytes))
                )
            if not requested:
                raise self._too_few(len(found), unresponsive)
            one = requested.pop(0)
            try:
                piece = one.reading.wait(SLOW_S)
                if piece is None:
                    slow_count += 1
                    requested.append(one)
                    self._query_last(one.member)
                else:
                    self._take(piece, found)
            except UNREADABLE as error:
                if isinstance(error, DeviceError):
                    unresponsive.append(one.member.name)
                self._query_last(one.member)
        return list(found.values())

    def _take(self, piece: bytes, found: dict[int, bytes]) -> None:
        found[self._coder.look_at(piece).number] = piece

    def _query_last(self, member: BlobPeer) -> None:
        self._others.remove(member)
        self._others.append(member)

    def _too_few(self, found_count: int, silent: Sequence[str]) -> Exception:
        needed = f"{found_count} of {self._coder.profile.data_count} required fragments"
        if silent:
            return DeviceUnavailableError(
                f"only {needed} of blob {self._blob_id.hex()} are available. More fragments may "
                f"be on nodes that cannot be reached: {', '.join(silent)}"
            )
        return CorruptionError(f"blob {self._blob_id.hex()}", f"only {needed} are readable")

    def close(self) -> None:
        """Closes the local fragment."""
        if self._own is not None:
            self._own.close()


def find_fragments(
    blob_id: BlobId, coder: Coder, own: Blobs, others: Sequence[BlobPeer]
) -> tuple[Fragments, int]:
    """Returns the fragments and the size of a blob. Blocks.

    Raises:
        DeviceUnavailableError: No reachable node has a fragment, and a node is unreachable.
        FileNotFoundError, CorruptionError: No node has a fragment.
    """
    try:
        reader = own.open(blob_id)
        try:
            offset, _ = coder.last_piece(reader.size_bytes)
            header = reader.read(offset, HEADER_SIZE_BYTES)
            size_bytes = coder.blob_size_bytes(reader.size_bytes, header)
        except BaseException:
            reader.close()
            raise
    except UNREADABLE as error:
        return _find_elsewhere(blob_id, coder, others, error)
    return Fragments(blob_id, coder, reader, reader.size_bytes, others), size_bytes


def _find_elsewhere(
    blob_id: BlobId, coder: Coder, others: Sequence[BlobPeer], trouble: Exception
) -> tuple[Fragments, int]:
    unresponsive: list[str] = []
    for member in others:
        try:
            head = member.read_first(blob_id, 0, HEADER_SIZE_BYTES)
            if head is None:
                continue
            fragment_size_bytes, header = head
            offset, _ = coder.last_piece(fragment_size_bytes)
            if offset or len(header) != HEADER_SIZE_BYTES:
                header = member.read(blob_id, offset, HEADER_SIZE_BYTES)
            size_bytes = coder.blob_size_bytes(fragment_size_bytes, header)
        except (CorruptionError, FileNotFoundError):
            continue
        except DeviceError:
            unresponsive.append(member.name)
            continue
        return Fragments(blob_id, coder, None, fragment_size_bytes, others), size_bytes
    if unresponsive:
        raise DeviceUnavailableError(
            f"no fragment of blob {blob_id.hex()} was found. Fragments may be on nodes that "
            f"cannot be reached: {', '.join(unresponsive)}"
        ) from trouble
    raise trouble


def open_coded(blob_id: BlobId, coder: Coder, own: Blobs, others: Sequence[BlobPeer]) -> BlobReader:
    """Opens an erasure-coded blob. Blocks, and raises the same errors as `find_fragments`."""
    return _CodedReader(coder, *find_fragments(blob_id, coder, own, others))


class _CodedReader:
    """A `BlobReader` that decodes stripes on demand and caches the most recent stripe."""

    __slots__ = ("_coder", "_fragments", "_stripe", "_stripe_number", "size_bytes")

    def __init__(self, coder: Coder, fragments: Fragments, size_bytes: int) -> None:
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
            raise CorruptionError("an erasure-coded blob", detail)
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
