"""Sends large versions in pieces.

The receiver keeps the pieces that have arrived, so an interrupted transfer can resume.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec

from rucket.model.errors import (
    RegionRejectedError,
)
from rucket.model.messages.region_messages import Result, SentVersion, UploadRequest
from rucket.model.objects.encryption import decode_encryption_record
from rucket.service.geo.original_bytes import CompressedExtent, locate_extents
from rucket.service.geo.receiving.incoming import upload_name
from rucket.service.geo.sending.outgoing import (
    MOVES_MAX,
    READ_ERRORS,
    current_content,
    raise_unreadable,
)
from rucket.state.rows import find_statistics

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Iterator

    from rucket.model.records import Content, ObjectMetadata
    from rucket.ports.index import IndexReader
    from rucket.ports.regions import PeerRegion
    from rucket.ports.tasks import Tasks
    from rucket.service.geo.sending.outgoing import LargeVersion, OutgoingChanges


PIECE_SIZE_BYTES: Final = 8 * 1024 * 1024
"""The largest piece size that a sender proposes, and the only one that earlier releases use."""

PIECE_COUNT_MAX: Final = 60_000
"""The maximum number of pieces. Piece numbers must fit in an unsigned 16-bit integer."""

_SMALL_PIECE_COUNT_MAX: Final = 1000
"""Each piece becomes an extent of the replica, so a huge object does not get small pieces."""


class Piece(NamedTuple):
    """A byte range of a blob, or of the original bytes of a compressed blob."""

    blob_id: bytes
    offset: int
    size_bytes: int
    compressed: CompressedExtent | None = None


def pieces_of(
    content: Content, size_bytes: int = 0, metadata: ObjectMetadata | None = None
) -> Iterator[Piece]:
    """Splits content into pieces. Piece boundaries align with the chunks of an encrypted object.

    Args:
        metadata: The version, which is required if its data is encrypted and compressed.
    """
    sizes = [extent.original_size_bytes for extent in content.extents]
    size_bytes = size_bytes or PIECE_SIZE_BYTES
    while sum(-(-each // size_bytes) for each in sizes) > PIECE_COUNT_MAX:
        size_bytes *= 2
    for extent, compressed in locate_extents(content, metadata):
        for start in range(0, extent.original_size_bytes, size_bytes):
            length = min(size_bytes, extent.original_size_bytes - start)
            yield Piece(extent.blob_id, extent.offset + start, length, compressed)


def layout_of(metadata: ObjectMetadata, content: Content) -> str:
    """Returns a hash that is equal for two replicas of a version only if their pieces are equal."""
    record = metadata.encryption
    object_id = b"" if record is None else decode_encryption_record(record).object_id
    fields = object_id, metadata.streams, [each.original_size_bytes for each in content.extents]
    return hashlib.blake2b(msgspec.msgpack.encode(fields), digest_size=16).hexdigest()


class PieceSender:
    """Schedules the requests of one transfer. This class sends one request at a time."""

    def __init__(self, tasks: Tasks) -> None:
        self._tasks = tasks

    def piece_size_bytes(self) -> int:
        """Returns the preferred size of a piece, which is a power of two."""
        return PIECE_SIZE_BYTES

    async def refresh(self, version: LargeVersion) -> LargeVersion:
        """Returns the message that completes the transfer, once all pieces have arrived."""
        return version

    async def request[T](self, call: Callable[..., T], *arguments: Any) -> T:
        """Sends the request that opens or completes the transfer."""
        return await self._tasks.run_blocking(call, *arguments)

    async def send_all(
        self, pieces: Iterable[tuple[int, Piece]], send: Callable[[int, Piece], Awaitable[None]]
    ) -> None:
        """Calls `send` for each numbered piece. No call is running when this returns or raises."""
        for number, piece in pieces:
            await send(number, piece)


async def send_pieces(
    tasks: Tasks,
    outgoing: OutgoingChanges,
    peer: PeerRegion,
    metadata: ObjectMetadata,
    content: Content,
    sender: str = "",
    schedule: PieceSender | None = None,
) -> bytes:
    """Send a version's pieces, skipping any that the peer already has. Return the transfer ID."""
    name, schedule = upload_name(metadata), schedule or PieceSender(tasks)
    piece_bytes = schedule.piece_size_bytes()
    while piece_bytes * _SMALL_PIECE_COUNT_MAX < metadata.size_bytes:
        piece_bytes *= 2
    layout = layout_of(metadata, content)
    request = UploadRequest(
        name, metadata, sender, min(piece_bytes, PIECE_SIZE_BYTES), layout, content.is_compressed
    )
    state = await schedule.request(peer.open_upload, request)

    async def send(number: int, piece: Piece) -> None:
        data = await tasks.run_blocking(outgoing.read_range, *piece)
        await tasks.run_blocking(peer.send_piece, name, state.upload_id, number, data)

    received = frozenset(state.numbers)
    pieces = enumerate(pieces_of(content, state.piece_size_bytes, metadata), 1)
    await schedule.send_all((each for each in pieces if each[0] not in received), send)
    return state.upload_id


async def send_in_pieces(
    tasks: Tasks,
    outgoing: OutgoingChanges,
    peer: PeerRegion,
    version: LargeVersion,
    index: IndexReader | None = None,
    schedule: PieceSender | None = None,
) -> None:
    """Sends a version in pieces, skipping pieces that have already arrived.

    If the version's blobs are replaced, the transfer continues from the new blobs. The pieces
    remain valid, because a replacement keeps the original bytes of every extent.

    Args:
        index: The event loop's reader. Required if another thread may be using the reader of
            `outgoing`.

    Raises:
        FileNotFoundError: The version has been deleted locally.
        OperatingError: The data cannot be read, or the other region rejects the version.
    """
    (sent,) = version.batch.changes
    assert isinstance(sent, SentVersion), "only object versions have data"
    sender, content, move_count = version.batch.region, version.content, 0
    upload_id, schedule = None, schedule or PieceSender(tasks)
    while upload_id is None:
        try:
            upload_id = await send_pieces(
                tasks, outgoing, peer, sent.metadata, content, sender, schedule
            )
        except READ_ERRORS as error:
            change = version.as_pending("").change
            if index is None:
                current = await tasks.run_blocking(outgoing.reread, change)
            else:
                current = await index.resolve(current_content, index, change)
            if current is None:
                raise FileNotFoundError(sent.key) from error
            if current == content or move_count == MOVES_MAX:
                raise_unreadable(sent.key, error)
            content, move_count = current, move_count + 1
    version = await schedule.refresh(version)
    if index is not None and _is_bucket_deleted(index, version):
        # The bucket's deletion can arrive before the tombstone, and the version would then undo it.
        raise FileNotFoundError(sent.key)
    completed = msgspec.structs.replace(version.batch.changes[0], upload_id=upload_id)
    batch = msgspec.structs.replace(version.batch, changes=(completed,))
    response = await schedule.request(peer.send_changes, batch)
    if response.results not in ((Result.TAKEN,), (Result.GONE,)):
        raise RegionRejectedError(
            f"region {peer.name} has not received all pieces of a large object"
        )


def _is_bucket_deleted(index: IndexReader, version: LargeVersion) -> bool:
    with index.snapshot() as snapshot:
        return find_statistics(snapshot, version.as_pending("").bucket_id) is None
