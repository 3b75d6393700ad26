"""Stores data from another region in the same way as the body of a client's upload."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rucket.model.errors import RegionRejectedError
from rucket.model.objects.content_sizes import content_sizes
from rucket.model.records import Content
from rucket.service.s3.ingest import BUFFER_SIZE_BYTES, discard, ingest

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import Extent, ObjectMetadata
    from rucket.service.context import ServiceContext
    from rucket.service.encryption.chunks import StreamSealer
    from rucket.service.s3.ingest import Digest, Hasher

_COMPRESSED_SIZE_BYTES_MAX: Final = 256 * 1024**3
"""A piece can become several extents. Those of a larger version might not fit into a command."""


def may_compress(context: ServiceContext, metadata: ObjectMetadata) -> bool:
    """Returns whether this region can compress a version that the sender stores compressed.

    Encrypted data arrives as ciphertext. Data that is encrypted on arrival is not compressed
    either, because the sender's choice was not about encrypted data.
    """
    return (
        metadata.encryption is None
        and not context.encryption.is_enabled
        and metadata.size_bytes <= _COMPRESSED_SIZE_BYTES_MAX
    )


async def store_received(
    context: ServiceContext,
    data: bytes,
    storage_class: str,
    sealer: StreamSealer | None,
    *,
    compresses: bool = False,
) -> Content:
    """Stores the data or a piece of a version as a blob, which the caller commits or discards."""
    if len(data) > context.settings.max_body_size_bytes:  # That limit applies only to clients.
        context = replace(
            context, settings=replace(context.settings, max_body_size_bytes=len(data))
        )
    stored = await ingest(
        context,
        _Data(data),
        storage_class,
        may_be_inline=False,
        sealer=sealer,
        compresses=compresses,
    )
    return stored.content


async def store_streams(context: ServiceContext, data: bytes, metadata: ObjectMetadata) -> Content:
    """Stores the ciphertext of a multipart version with a blob for each stream, as readers require.

    Raises:
        RegionRejectedError: The data does not have the size of the streams.
    """
    assert metadata.encryption is not None, "only encrypted versions have streams"
    sizes = content_sizes(metadata)
    if sum(sizes) != len(data):
        raise RegionRejectedError(
            f"an encrypted object arrived with {len(data)} bytes instead of {sum(sizes)}. Run "
            "`rucket geo verify` in the sending region"
        )
    extents: list[Extent] = []
    start = 0
    try:
        for size_bytes in sizes:
            stream, start = data[start : start + size_bytes], start + size_bytes
            extents += (await store_received(context, stream, metadata.storage_class, None)).extents
    except Exception:
        await discard(context, Content(extents=tuple(extents)))
        raise
    return Content(extents=tuple(extents))


class _Data:
    """Wraps data so that it can be read like a request body.

    The data has already been verified, and does not need an ETag.
    """

    def __init__(self, data: bytes) -> None:
        self._data = memoryview(data)
        self.size_bytes: int | None = len(data)
        self.md5: Digest = _NoDigest()

    async def read(self) -> memoryview:
        """Returns the next part of the data, which the caller copies. It is empty at the end."""
        data, self._data = self._data[:BUFFER_SIZE_BYTES], self._data[BUFFER_SIZE_BYTES:]
        return data

    def hashers(self) -> Sequence[Hasher]:
        """Returns an empty tuple, because the data does not need to be hashed."""
        return ()

    def verify(self) -> None:
        """Does nothing, because the data has already been verified."""


class _NoDigest:
    def update(self, data: bytes | bytearray | memoryview, /) -> None:
        """Does nothing, because the digest is never used."""

    def digest(self) -> bytes:
        """Returns an empty digest."""
        return b""
