"""Compresses refetched data again, so that the replacement needs no more space than the original.

Another release of zstd may produce other bytes. The replacement is therefore encrypted with a new
stream ID, and the caller stores the data uncompressed if the replacement does not fit.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.service.data.compressed_extents import new_compressor
from rucket.service.s3.compressing import ExtentWriter, FrameSplitter, frame_size_bytes

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.blobs import BlobWriter
    from rucket.ports.random import Random
    from rucket.service.encryption.chunks import StreamSealer


class DoesNotFitError(Exception):
    """The data has compressed to more bytes than the extent that it replaces."""


class Recompression:
    """Writes plaintext to a compressed blob. See `ExtentWriter` for the arguments."""

    def __init__(
        self,
        create: Callable[[int | None], BlobWriter],
        capacity_bytes: int,
        sealer: StreamSealer | None,
        random: Random,
    ) -> None:
        self._splitter = FrameSplitter(frame_size_bytes(sealer))
        self._writer = ExtentWriter(create, capacity_bytes, sealer, random)
        self.finish = self._writer.finish
        self.abort = self._writer.abort

    def write(self, data: bytes, *, is_last: bool) -> None:
        """Appends plaintext. This call blocks.

        Raises:
            DoesNotFitError: The blob is full.
        """
        compressor = new_compressor()
        for plain in self._splitter.split(data, is_last=is_last):
            if not self._writer.add(compressor.compress(plain), len(plain)):
                raise DoesNotFitError
