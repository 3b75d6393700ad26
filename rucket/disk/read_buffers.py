"""Buffers of large reads, used again once nobody refers to them.

A new buffer is cleared before it is read into, and lies somewhere else than the last one, which the
processor still has in its cache: 7 % of what a GET of 1 MiB costs the server. Who has got one
doesn't give it back, since nobody could say when the last piece of an answer has left for the
kernel: CPython's reference count does. Source: sys.getrefcount.
"""

from __future__ import annotations

from collections import deque
from sys import getrefcount
from typing import Final

READ_BUFFER_SIZE_BYTES: Final = 1280 * 1024
READ_BUFFER_COUNT_MAX: Final = 8

_SIZE_BYTES_MIN: Final = 16 * 1024
"""To clear less than this takes no longer than to look for a buffer."""


def _count_of_unused() -> int:
    """The reference count of an object that only one local variable refers to: it depends on the
    version of Python.
    """
    buffer = bytearray()
    return getrefcount(buffer)


_UNUSED = _count_of_unused()


class ReadBuffers:
    """Up to `count_max` buffers of `size_bytes`, made when first needed and then kept."""

    def __init__(
        self, size_bytes: int = READ_BUFFER_SIZE_BYTES, count_max: int = READ_BUFFER_COUNT_MAX
    ) -> None:
        self._size_bytes = size_bytes
        self._count_max = count_max
        self._buffers: deque[bytearray] = deque()  # the one used last is the last

    def take(self, size_bytes: int) -> bytearray | memoryview:
        """`size_bytes` writable bytes of any content, the caller's for as long as anything refers
        to them. Threads may call this at the same time.
        """
        if not _SIZE_BYTES_MIN <= size_bytes <= self._size_bytes:
            return bytearray(size_bytes)
        for _ in range(len(self._buffers)):
            try:
                # Nobody else can find it until it is put back, with a view that refers to it.
                buffer = self._buffers.pop()
            except IndexError:
                break
            if getrefcount(buffer) == _UNUSED:
                view = memoryview(buffer)[:size_bytes]
                self._buffers.append(buffer)
                return view
            self._buffers.appendleft(buffer)
        if len(self._buffers) >= self._count_max:
            return bytearray(size_bytes)
        buffer = bytearray(self._size_bytes)
        view = memoryview(buffer)[:size_bytes]
        self._buffers.append(buffer)
        return view
