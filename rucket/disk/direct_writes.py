"""Large writes that bypass the page cache (O_DIRECT).

Copying large bodies into the page cache took 40% of the gateways' CPU time during multipart uploads
(docs/internals/decisions/0006-io-path.md). The cost of direct I/O is that the first read must go to
the device. Like buffered writes, direct writes are not durable until the file is synced.

::

     |<- head ->|<------------- whole pages ------------->|<- tail ->|
      page cache                   direct                   page cache

Data that starts on a page, both in memory and in the file, is written from where it is. Other data
is copied to a page-aligned buffer first.

A single write never uses both paths for the same page. If the file system rejects O_DIRECT (EINVAL)
or all buffers are in use, the whole write goes through the page cache. Source: open(2), O_DIRECT.
"""

from __future__ import annotations

import errno
import mmap
import os
from collections import deque
from contextlib import contextmanager, suppress
from functools import cached_property
from typing import TYPE_CHECKING, Final

from rucket.model.encoding.raw_buffers import PAGE_SIZE_BYTES, fill

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.ports.disk import Buffer

DIRECT_SIZE_BYTES_MIN: Final = 512 * 1024
"""The minimum size of a direct write.

Smaller writes use the page cache, because copying them is faster than waiting for the device.
"""

_BUFFER_SIZE_BYTES: Final = 1024 * 1024
_BUFFER_COUNT_MAX: Final = 8


class PageBuffers:
    """A pool of up to `count_max` page-aligned buffers, allocated on first use and then reused."""

    def __init__(self, count_max: int = _BUFFER_COUNT_MAX) -> None:
        self._count_max = count_max
        self._free = deque(reversed(range(count_max)))

    @cached_property
    def _memory(self) -> memoryview:
        """Huge pages are physically contiguous, so the kernel need not split a write."""
        memory = mmap.mmap(-1, self._count_max * _BUFFER_SIZE_BYTES, mmap.MAP_PRIVATE)
        with suppress(OSError, AttributeError):  # The system may have no huge pages.
            memory.madvise(mmap.MADV_HUGEPAGE)
        return memoryview(memory)

    @contextmanager
    def acquire(self) -> Iterator[memoryview | None]:
        """Yields a buffer for exclusive use, or None if all buffers are in use."""
        try:
            number = self._free.pop()
        except IndexError:
            yield None
            return
        try:
            yield self._memory[number * _BUFFER_SIZE_BYTES :][:_BUFFER_SIZE_BYTES]
        finally:
            self._free.append(number)


class BufferQueue:
    """A queue of buffers that is consumed from the front."""

    def __init__(self, buffers: Sequence[Buffer]) -> None:
        self._views = deque(memoryview(buffer) for buffer in buffers)
        self.size_bytes = sum(map(len, self._views))

    def take(self, size_bytes: int) -> list[memoryview]:
        """Removes and returns the next `size_bytes` bytes without copying them."""
        views = []
        self.size_bytes -= size_bytes
        while size_bytes:
            view = self._views.popleft()
            if len(view) > size_bytes:
                self._views.appendleft(view[size_bytes:])
                view = view[:size_bytes]
            views.append(view)
            size_bytes -= len(view)
        return views

    def put_back(self, data: bytes) -> None:
        """Pushes `data` back onto the front of the queue."""
        self._views.appendleft(memoryview(data))
        self.size_bytes += len(data)


def write_pages(descriptor: int, offset: int, queue: BufferQueue, buffer: memoryview) -> int:
    """Writes all whole pages in `queue` with direct I/O.

    Args:
        descriptor: the file, opened without O_DIRECT.
        offset: the file offset, a multiple of `PAGE_SIZE_BYTES`.
        queue: the data to write. Written bytes are removed from the queue.

    Returns:
        The file offset at which the remaining bytes of `queue` belong.

    Raises:
        OSError: the write failed.
    """
    if (direct_descriptor := open_direct(descriptor)) is None:
        return offset
    try:
        while size_bytes := min(len(buffer), queue.size_bytes // PAGE_SIZE_BYTES * PAGE_SIZE_BYTES):
            fill(buffer, queue.take(size_bytes))
            written = try_direct_write(direct_descriptor, buffer[:size_bytes], offset)
            offset += written
            if written < size_bytes:
                queue.put_back(bytes(buffer[written:size_bytes]))
                break
    finally:
        os.close(direct_descriptor)
    return offset


def open_direct(descriptor: int) -> int | None:
    """Opens a file again for direct writes, because other threads do buffered writes to it.

    Returns None on failure. The buffered fallback will then report any real error.
    """
    try:
        return os.open(f"/proc/self/fd/{descriptor}", os.O_WRONLY | os.O_DIRECT | os.O_CLOEXEC)
    except OSError:
        return None


def try_direct_write(direct_descriptor: int, data: memoryview, offset: int) -> int:
    """Returns the number of bytes written, which is 0 if the file system rejects direct I/O."""
    try:
        return os.pwrite(direct_descriptor, data, offset)
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        return 0
