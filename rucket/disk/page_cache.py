"""Reads data only if the kernel has it in memory. Source: ``RWF_NOWAIT`` in preadv2(2)."""

from __future__ import annotations

import ctypes
import os
from functools import cache
from typing import TYPE_CHECKING, Final

from rucket.model.encoding.raw_buffers import address_of

if TYPE_CHECKING:
    from collections.abc import Callable

_RWF_NOWAIT: Final = 8
_Vector: Final = ctypes.c_size_t * 2
"""A ``struct iovec``, which is an address and a size."""


def read_if_cached(descriptor: int, buffer: bytearray | memoryview, offset: int) -> bool:
    """Fills a buffer without waiting for the disk, and returns whether that succeeded.

    It fails if the data is not cached, or if the file system lacks ``RWF_NOWAIT``. The caller then
    makes a blocking read, which reports any real error.
    """
    if hasattr(os, "RWF_NOWAIT"):
        try:
            return os.preadv(descriptor, (buffer,), offset, _RWF_NOWAIT) == len(buffer)
        except OSError:
            return False
    view = memoryview(buffer)
    vector = _Vector(address_of(view), len(view))
    return _libc_preadv2()(descriptor, vector, 1, offset, _RWF_NOWAIT) == len(view)


@cache
def _libc_preadv2() -> Callable[..., int]:
    """Python builds for old systems, such as conda's, lack the call, but libc provides it."""
    function = ctypes.CDLL(None).preadv2
    function.restype = ctypes.c_ssize_t
    function.argtypes = ctypes.c_int, _Vector, ctypes.c_int, ctypes.c_int64, ctypes.c_int
    return function
