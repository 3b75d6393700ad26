"""Readers for a file that may exist on two devices of a node.

Blobs are still read from a failed device as long as it is present. If a read fails, the reader
switches to a copy on another device, if there is one.

Two files with the same ID can hold different fragments. While a disk is away, repair may fill its
slot with another fragment, and the old file returns with the disk. Only the headers of the pieces
tell such files apart.
"""

from __future__ import annotations

from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, Final, override

from rucket.model.errors import CorruptionError, DeviceError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobReader
    from rucket.ports.disk import Buffer

IDENTIFYING_BYTES: Final = 256
"""This many bytes from the start of a piece include its header (`rucket.cluster.erasure`)."""

UNREADABLE: Final = b""
"""Stands for a header that fails with an I/O error. The file may hold any fragment."""


class FailoverReader:
    """A `BlobReader` for a whole blob.

    Args:
        open_copy: Opens the file on any device except the given one.
    """

    __slots__ = ("_blob_id", "_first_read", "_holder", "_open_copy", "_reader", "size_bytes")

    def __init__(
        self,
        open_copy: Callable[[BlobId, int], BlobReader | None],
        blob_id: BlobId,
        holder: int,
        reader: BlobReader,
    ) -> None:
        self._open_copy = open_copy
        self._blob_id = blob_id
        self._holder = holder
        self._reader = reader
        self._first_read: tuple[int, bytes] | None = None
        self.size_bytes = reader.size_bytes

    def read(self, offset: int, size_bytes: int) -> bytes:
        """See `BlobReader.read`."""
        try:
            return self._reader.read(offset, size_bytes)
        except CorruptionError, DeviceError:
            if not self._switch_to_copy():
                raise
            return self._reader.read(offset, size_bytes)

    def read_cached(self, offset: int, size_bytes: int) -> Buffer | None:
        """See `BlobReader.read_cached`."""
        try:
            return self._reader.read_cached(offset, size_bytes)
        except CorruptionError, DeviceError:
            return None  # `read` will find a copy or raise the error.

    def close(self) -> None:
        """See `BlobReader.close`."""
        self._reader.close()

    def _switch_to_copy(self) -> bool:
        copy = self._open_copy(self._blob_id, self._holder)
        if copy is None:
            return False
        with ExitStack() as stack:
            stack.callback(copy.close)
            if self._first_read is not None:
                offset, data = self._first_read
                if copy.read(offset, len(data)) != data:
                    return False
            stack.pop_all()
        self._reader.close()
        self._reader = copy
        return True


class FragmentFailoverReader(FailoverReader):
    """A `BlobReader` for a fragment, which never returns the bytes of two different fragments.

    A caller that needs the fragment number starts its first read at a header. A copy is accepted
    only if it has the same bytes there. If the first read fails, the start of the file is compared
    instead, so that a different fragment cannot hide damage in the fragment that a census counts.
    """

    __slots__ = ()

    @override
    def read(self, offset: int, size_bytes: int) -> bytes:
        data = super().read(offset, size_bytes)
        if self._first_read is None and data:
            self._first_read = offset, data[:IDENTIFYING_BYTES]
        return data

    @override
    def read_cached(self, offset: int, size_bytes: int) -> Buffer | None:
        data = super().read_cached(offset, size_bytes)
        if self._first_read is None and data:
            self._first_read = offset, bytes(data[:IDENTIFYING_BYTES])
        return data

    @override
    def _switch_to_copy(self) -> bool:
        if self._first_read is None:
            with suppress(CorruptionError, DeviceError):
                self._first_read = 0, self._reader.read(0, min(IDENTIFYING_BYTES, self.size_bytes))
        return super()._switch_to_copy()
