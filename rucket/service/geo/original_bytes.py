"""Reproduces the bytes that a compressed extent would contain without compression.

Regions exchange only those bytes, so a peer needs no support for compression. For an SSE-S3 object,
they are the chunks of the object's own stream. Encrypting them again is safe, because the plaintext
has just been authenticated, so a nonce always meets the same bytes.
"""

from __future__ import annotations

from contextlib import closing
from typing import TYPE_CHECKING, NamedTuple

from rucket.model.errors import CorruptionError
from rucket.model.objects.content_sizes import check_not_truncated
from rucket.model.objects.encryption import TAG_SIZE_BYTES, decode_encryption_record
from rucket.service.data.compressed_extents import CompressedData
from rucket.service.encryption.chunks import encrypted_data, reseal
from rucket.service.encryption.object_encryption import extents_by_stream

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.records import Content, Extent, ObjectMetadata, Stream
    from rucket.ports.blobs import ReadableBlobs
    from rucket.service.encryption.key_ring import DataKey
    from rucket.service.encryption.object_encryption import ObjectEncryption


class CompressedExtent(NamedTuple):
    """A compressed extent and its place in a version.

    Attributes:
        encryption: The version's encryption record.
        stream, stream_offset: The encrypted stream, and the extent's original position in it.
    """

    extent: Extent
    encryption: bytes | None = None
    stream: Stream | None = None
    stream_offset: int = 0

    def read_original(
        self, blobs: ReadableBlobs, keys: ObjectEncryption, offset: int, size_bytes: int
    ) -> bytes:
        """Returns a range of the original bytes, which starts and ends with a chunk. Blocks."""
        key = keys.sse_s3_data_key(self.encryption)
        plain = read_plaintext(blobs, self.extent, key, offset, size_bytes)
        if key is None or self.stream is None:
            return plain
        return bytes(reseal(key, self.stream, self.stream_offset + offset, plain))


def read_plaintext(
    blobs: ReadableBlobs, extent: Extent, key: DataKey | None, offset: int, size_bytes: int
) -> bytes:
    """Returns the plaintext of a range of a compressed extent's original bytes. Blocks."""
    assert extent.compression is not None, "the extent is compressed"
    if (key is None) == bool(extent.compression.stream_id):
        detail = "the compressed extent does not match the object's encryption metadata"
        raise CorruptionError("an object's extent list", detail)
    if key is None:
        data = CompressedData.unencrypted(extent)
    else:
        data, chunk_bytes = encrypted_data(key, extent), key.chunk_size_bytes
        end = offset + size_bytes
        # A partial chunk would be encrypted with the nonce of the whole chunk.
        if offset % chunk_bytes or (end % chunk_bytes and end != extent.original_size_bytes):
            detail = f"the range {offset}-{end} does not consist of whole chunks"
            raise CorruptionError("an encrypted object", detail)
        offset -= TAG_SIZE_BYTES * (offset // chunk_bytes)
        size_bytes -= TAG_SIZE_BYTES * -(-size_bytes // chunk_bytes)
    with closing(data.open(blobs, offset + size_bytes)) as reader:
        return reader.read(offset, size_bytes)


def locate_extents(
    content: Content, metadata: ObjectMetadata | None
) -> Iterator[tuple[Extent, CompressedExtent | None]]:
    """Yields each extent of a version, with its place if the extent is compressed.

    Raises:
        CorruptionError: The extents do not match the version's size or streams.
    """
    if metadata is not None:
        check_not_truncated(metadata, content)
    record = None if metadata is None else metadata.encryption
    if metadata is None or record is None or not content.is_compressed:
        for extent in content.extents:
            yield extent, None if extent.compression is None else CompressedExtent(extent)
        return
    chunk_size_bytes = decode_encryption_record(record).chunk_size_bytes
    for extents, stream in extents_by_stream(metadata, content, chunk_size_bytes):
        offset = 0
        for extent in extents:
            place = CompressedExtent(extent, record, stream, offset)
            yield extent, None if extent.compression is None else place
            offset += extent.original_size_bytes
