"""Stores data from another region in the same way as the body of a client's upload."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from rucket.service.s3.ingest import BUFFER_SIZE_BYTES, ingest

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import Content
    from rucket.service.context import ServiceContext
    from rucket.service.encryption.chunks import StreamSealer
    from rucket.service.s3.ingest import Digest, Hasher


async def store_received(
    context: ServiceContext, data: bytes, storage_class: str, sealer: StreamSealer | None
) -> Content:
    """Stores the data or a piece of a version as a blob, which the caller commits or discards."""
    if len(data) > context.settings.body_size_bytes_max:  # That limit applies only to clients.
        context = replace(
            context, settings=replace(context.settings, body_size_bytes_max=len(data))
        )
    stored = await ingest(context, _Data(data), storage_class, may_be_inline=False, sealer=sealer)
    return stored.content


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
