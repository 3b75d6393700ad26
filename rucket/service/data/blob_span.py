"""Describes a range of a blob that belongs to an object, and how to decrypt it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

import msgspec

if TYPE_CHECKING:
    from rucket.model.names import BlobId
    from rucket.ports.disk import Buffer
    from rucket.service.data.compressed_extents import CompressedData


class PieceOpener(Protocol):
    """Decrypts pieces of a blob."""

    def open(self, offset: int, sealed: Buffer) -> Buffer:
        """Decrypts a piece that was read at blob `offset`, and returns the requested bytes.

        Raises:
            CorruptionError: The data fails authentication.
        """
        ...


class BlobSpan(msgspec.Struct, frozen=True):
    """A byte range of a blob, with an optional `opener` that decrypts it.

    Attributes:
        extent_end: Where the object's data ends in the blob. This is usually the blob's size.
        chunk_size_bytes: The unit in which `opener` decrypts.
        compressed: Set if the blob is compressed. The range then refers to its plaintext.
    """

    blob_id: BlobId
    offset: int
    size_bytes: int
    opener: PieceOpener | None = None
    extent_end: int = 0
    chunk_size_bytes: int = 1
    compressed: CompressedData | None = None
