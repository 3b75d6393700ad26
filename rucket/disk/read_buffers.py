"""A pool of buffers for large reads. A buffer is reused once nothing references it.

A newly allocated buffer must be zeroed and is not in the CPU cache. This overhead accounts for 7%
of the cost of serving a 1 MiB GET. Callers do not return buffers explicitly, because they cannot
know when the last chunk of a response has been handed to the kernel. The pool checks CPython's
reference count instead (sys.getrefcount).
"""

from __future__ import annotations

from collections import deque
from sys import getrefcount
from typing import Final

from rucket.model.encoding.raw_buffers import uninitialized

READ_BUFFER_SIZE_BYTES: Final = 1280 * 1024
READ_BUFFER_COUNT_MAX: Final = 8

_SIZE_BYTES_MIN: Final = 16 * 1024
"""Below this size, zeroing a new buffer is no slower than searching the pool."""


def _unused_refcount() -> int:
    """Returns the reference count of an object held only by a local variable.

    The value depends on the Python version.
    """
    buffer = bytearray()
    return getrefcount(buffer)


_UNUSED_REFCOUNT = _unused_refcount()


class ReadBuffers:
    """A pool of up to `count_max` buffers of `size_bytes`, allocated on demand and then reused."""

    def __init__(
        self, size_bytes: int = READ_BUFFER_SIZE_BYTES, count_max: int = READ_BUFFER_COUNT_MAX
    ) -> None:
        self._size_bytes = size_bytes
        self._count_max = count_max
        self._buffers: deque[bytearray] = deque()  # the most recently used buffer is last

    def acquire(self, size_bytes: int) -> bytearray | memoryview:
        """Returns `size_bytes` writable, uninitialized bytes. Thread-safe.

        The caller has exclusive use of the buffer for as long as anything references it.
        """
        if not _SIZE_BYTES_MIN <= size_bytes <= self._size_bytes:
            return uninitialized(size_bytes)
        for _ in range(len(self._buffers)):
            try:
                # No other thread can see the buffer until it is put back, and by then the view
                # holds a reference to it.
                buffer = self._buffers.pop()
            except IndexError:
                break
            if getrefcount(buffer) == _UNUSED_REFCOUNT:
                view = memoryview(buffer)[:size_bytes]
                self._buffers.append(buffer)
                return view
            self._buffers.appendleft(buffer)
        if len(self._buffers) >= self._count_max:
            return uninitialized(size_bytes)
        buffer = bytearray(self._size_bytes)
        view = memoryview(buffer)[:size_bytes]
        self._buffers.append(buffer)
        return view
