"""Maps the stored bytes of a version to the bytes that all regions have in common, and back.

The common bytes are the plaintext, except with SSE-C and SSE-KMS, whose ciphertext is the same in
every region. Encrypting the same plaintext with the version's own key reproduces the stored bytes
exactly, so a refetch changes only the location of an extent. A compressed extent is compressed
again (`rucket.service.geo.refetch.recompression`).
"""

from __future__ import annotations

import hashlib
from contextlib import closing
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.errors import CorruptionError, DeviceError
from rucket.model.messages.refetch_messages import READ_SIZE_BYTES_MAX
from rucket.model.names import BlobId
from rucket.model.objects.content_sizes import check_not_truncated
from rucket.model.objects.encryption import (
    TAG_SIZE_BYTES,
    decode_encryption_record,
    hides_content,
    stream_size_bytes,
    streams_of,
)
from rucket.service.data.reading import ByteSpan
from rucket.service.encryption.chunks import StreamOpener, StreamSealer, encrypted_data, reseal
from rucket.service.encryption.object_encryption import extents_by_stream
from rucket.service.geo.original_bytes import read_plaintext
from rucket.service.geo.refetch.digests import VersionDigests
from rucket.service.geo.refetch.recompression import Recompression

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator

    from rucket.model.records import Content, Extent, ObjectMetadata, Stream
    from rucket.ports.blobs import Blobs
    from rucket.ports.disk import Buffer
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext

UNREADABLE: Final = (FileNotFoundError, CorruptionError, DeviceError)


class Piece(NamedTuple):
    """A range of an extent.

    Attributes:
        stored: The range within the extent, as it would be without compression.
        common: The range within the version's common bytes.
        stream, stream_offset: For SSE-S3, the encrypted stream and the piece's position in it.
    """

    extent: Extent
    stored: ByteSpan
    common: ByteSpan
    stream: Stream | None = None
    stream_offset: int = 0


class Damage(NamedTuple):
    """The result of reading a version.

    Attributes:
        extents: The extents that must be replaced.
        is_mismatch: Whether every block was readable, but the data is wrong.
    """

    reason: str
    extents: frozenset[Extent]
    is_mismatch: bool = False


def identity_of(metadata: ObjectMetadata) -> bytes:
    """Returns a hash that is equal in two regions only if their common bytes should be equal."""
    object_id = b""
    if metadata.encryption is not None and hides_content(metadata.encryption):
        object_id = decode_encryption_record(metadata.encryption).object_id
    fields = metadata.size_bytes, metadata.etag, object_id
    return hashlib.blake2b(msgspec.msgpack.encode(fields), digest_size=16).digest()


def sealed_identity_of(metadata: ObjectMetadata) -> bytes:
    """Like `identity_of`, but equal only if both regions use the same data key and nonces."""
    record = metadata.encryption
    object_id = b"" if record is None else decode_encryption_record(record).object_id
    fields = identity_of(metadata), object_id, streams_of(metadata)
    return hashlib.blake2b(msgspec.msgpack.encode(fields), digest_size=16).digest()


def raise_if_inconclusive(error: Exception) -> None:
    """Raises an error that says nothing about the data, such as a lack of file descriptors."""
    if isinstance(error, DeviceError) and error.is_inconclusive:
        raise error


class StoredVersion:
    """The data of a version in this region.

    Attributes:
        recompresses: Whether the replacement of a compressed extent is compressed too.

    Raises:
        EncryptionKeyError: This region lacks the version's master key.
    """

    def __init__(self, context: ServiceContext, metadata: ObjectMetadata, content: Content) -> None:
        self.metadata = metadata
        self.content = content
        self.recompresses = True
        self._context = context
        self._blobs: Blobs = context.blobs
        self._key = context.encryption.sse_s3_data_key(metadata.encryption)

    @property
    def is_resealed(self) -> bool:
        """Whether `to_stored` encrypts, in which case it must receive only verified data."""
        return self._key is not None

    def pieces(self) -> Iterator[Piece]:
        """Yields the pieces of all extents in order."""
        streams = iter(() if self._key is None else streams_of(self.metadata))
        stream, stream_offset, position = next(streams, None), 0, 0
        for extent in self.content.extents:
            extent_bytes = extent.original_size_bytes
            for start in range(0, extent_bytes, READ_SIZE_BYTES_MAX):
                stored = ByteSpan(start, min(READ_SIZE_BYTES_MAX, extent_bytes - start))
                size_bytes = stored.size_bytes
                if self._key is not None:
                    size_bytes -= TAG_SIZE_BYTES * -(-size_bytes // self._key.chunk_size_bytes)
                yield Piece(extent, stored, ByteSpan(position, size_bytes), stream, stream_offset)
                position, stream_offset = position + size_bytes, stream_offset + stored.size_bytes
            if stream is not None and stream_offset == self._sealed_size_bytes(stream):
                stream, stream_offset = next(streams, None), 0

    def read(self, piece: Piece) -> bytes:
        """Returns the common bytes of a piece. This call blocks, and raises `UNREADABLE` errors."""
        offset, size_bytes = piece.extent.offset + piece.stored.offset, piece.stored.size_bytes
        if piece.extent.compression is not None:
            return read_plaintext(self._blobs, piece.extent, self._key, offset, size_bytes)
        blob_id = BlobId(piece.extent.blob_id)
        with closing(self._blobs.open_at(blob_id, offset, size_bytes)) as reader:
            data = reader.read(offset, size_bytes)
        if self._key is None:
            return data
        stream = self._stream_of(piece)
        whole = ByteSpan(0, stream.size_bytes)
        opener = StreamOpener(self._key, stream.stream_id, self._sealed_size_bytes(stream), whole)
        return opener.open(piece.stream_offset, data)

    def to_stored(self, piece: Piece, data: bytes) -> Buffer:
        """Returns the stored bytes of an uncompressed piece, given its common bytes."""
        if self._key is None:
            return data
        return reseal(self._key, self._stream_of(piece), piece.stream_offset, data)

    def recompress(self, extent: Extent, device: int | None) -> Recompression:
        """Starts a blob of the same size as a compressed extent. This call blocks."""
        size_bytes, key = extent.size_bytes, self._key
        if key is not None:
            size_bytes = encrypted_data(key, extent).compressed_size_bytes
        return Recompression(
            lambda size: self._blobs.create(self.metadata.storage_class, size, device),
            size_bytes,
            None if key is None else StreamSealer(key),
            self._context.random,
        )

    async def find_damage(
        self, tasks: Tasks, on_read: Callable[[int], Awaitable[None]] | None = None
    ) -> Damage | None:
        """Reads all data, and checks it against the block checksums and the version's digests.

        Args:
            on_read: Receives the size of each piece, and may delay the next read.
        """
        digests = VersionDigests(self.metadata)
        unreadable: dict[Extent, str] = {}

        def check(piece: Piece) -> None:
            digests.update(self.read(piece))

        try:
            check_not_truncated(self.metadata, self.content)
            if self.content.inline is not None:
                digests.update(self._inline_bytes(self.content.inline))
            elif self.metadata.encryption is not None:
                record = decode_encryption_record(self.metadata.encryption)
                extents_by_stream(self.metadata, self.content, record.chunk_size_bytes)
        except CorruptionError as error:
            return Damage(str(error), frozenset())
        for piece in self.pieces():
            if piece.extent not in unreadable:
                try:
                    await tasks.run_blocking(check, piece)
                except UNREADABLE as error:
                    raise_if_inconclusive(error)
                    unreadable[piece.extent] = str(error)
                if on_read is not None:
                    await on_read(piece.common.size_bytes)
        if unreadable:
            return Damage(next(iter(unreadable.values())), frozenset(unreadable))
        if mismatch := digests.mismatch():
            reason = f"the data does not match its {mismatch}"
            return Damage(reason, frozenset(self.content.extents), is_mismatch=True)
        return None

    def _inline_bytes(self, inline: bytes) -> Buffer:
        opener = None if self._key is None else self._context.encryption.opener(self.metadata)
        whole = ByteSpan(0, self.metadata.size_bytes)
        return inline if opener is None else opener.open_inline(inline, whole)

    def _stream_of(self, piece: Piece) -> Stream:
        assert self._key is not None, "only encrypted versions have streams"
        if piece.stream is None or piece.stream_offset % self._key.chunk_size_bytes:
            raise CorruptionError(
                "an object's extent list",
                "the stored data layout does not match the object's encryption metadata",
            )
        return piece.stream

    def _sealed_size_bytes(self, stream: Stream) -> int:
        assert self._key is not None, "only encrypted versions have streams"
        return stream_size_bytes(stream.size_bytes, self._key.chunk_size_bytes)
