"""Large writes past the page cache (O_DIRECT).

To copy large bodies into the page cache took 40 % of the gateways' CPU time under multipart uploads
(docs/decisions/0006-io-path.md). What is written past it has to come from the device when it is
first read. What is written so is as durable as anything else before a sync: not at all.

::

    |<- head ->|<------------- whole pages ------------->|<- tail ->|
       cache     device, by way of a buffer of whole pages    cache

No page is written in both ways by one write. Where a file system refuses (EINVAL), or all buffers
are lent, everything goes through the cache. Source: open(2), O_DIRECT.
"""

from __future__ import annotations

import errno
import mmap
import os
from collections import deque
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.ports.disk import Buffer

PAGE_SIZE_BYTES: Final = 4096
"""The alignment of offsets, sizes and addresses: enough for any device."""

DIRECT_SIZE_BYTES_MIN: Final = 512 * 1024
"""Below, to wait for the device at each write costs more than the copy."""

_BUFFER_SIZE_BYTES: Final = 1024 * 1024
_BUFFER_COUNT_MAX: Final = 8


class PageBuffers:
    """Up to `count_max` buffers that begin at a page, made when first lent and then kept."""

    def __init__(self, count_max: int = _BUFFER_COUNT_MAX) -> None:
        self._free: deque[memoryview | None] = deque([None] * count_max)

    @contextmanager
    def lent(self) -> Iterator[memoryview | None]:
        """A buffer, which is the borrower's alone meanwhile; None where all are lent."""
        try:
            buffer = self._free.pop()
        except IndexError:
            yield None
            return
        if buffer is None:
            buffer = memoryview(mmap.mmap(-1, _BUFFER_SIZE_BYTES))
        try:
            yield buffer
        finally:
            self._free.append(buffer)


class Pieces:
    """Buffers that are taken from the front."""

    def __init__(self, buffers: Sequence[Buffer]) -> None:
        self._views = deque(memoryview(buffer) for buffer in buffers)
        self.size_bytes = sum(map(len, self._views))

    def take(self, size_bytes: int) -> list[memoryview]:
        """The next `size_bytes` bytes, without a copy."""
        taken = []
        self.size_bytes -= size_bytes
        while size_bytes:
            view = self._views.popleft()
            if len(view) > size_bytes:
                self._views.appendleft(view[size_bytes:])
                view = view[:size_bytes]
            taken.append(view)
            size_bytes -= len(view)
        return taken

    def put_back(self, data: bytes) -> None:
        """Puts `data` to the front."""
        self._views.appendleft(memoryview(data))
        self.size_bytes += len(data)


def write_pages(descriptor: int, offset: int, pieces: Pieces, buffer: memoryview) -> int:
    """Writes as many whole pages of `pieces` as there are, past the cache.

    Args:
        descriptor: of the file, opened without O_DIRECT.
        offset: where to; a multiple of `PAGE_SIZE_BYTES`.
        pieces: what to write; what was written is taken.

    Returns:
        How far it came. What `pieces` has left begins there.

    Raises:
        OSError: the device refuses.
    """
    try:
        # Opened once more, since others write this file through the cache at the same time.
        flags = os.O_WRONLY | os.O_DIRECT | os.O_CLOEXEC
        direct = os.open(f"/proc/self/fd/{descriptor}", flags)
    except OSError:
        return offset  # the cache's way will meet, and report, whatever else may be wrong
    try:
        while size_bytes := min(
            len(buffer), pieces.size_bytes // PAGE_SIZE_BYTES * PAGE_SIZE_BYTES
        ):
            _fill(buffer, pieces.take(size_bytes))
            written = _write_some(direct, buffer[:size_bytes], offset)
            offset += written
            if written < size_bytes:
                pieces.put_back(bytes(buffer[written:size_bytes]))
                break
    finally:
        os.close(direct)
    return offset


def _fill(buffer: memoryview, views: Sequence[memoryview]) -> None:
    end = 0
    for view in views:
        buffer[end : end + len(view)] = view
        end += len(view)


def _write_some(direct: int, data: memoryview, offset: int) -> int:
    try:
        return os.pwrite(direct, data, offset)
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        return 0
