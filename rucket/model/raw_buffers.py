"""Avoids two passes over large buffers that Python and C libraries would otherwise make."""

from __future__ import annotations

import ctypes
from typing import Final

_ZEROED_BYTES_MAX: Final = 64 * 1024
"""Up to this size, zeroing a buffer is no slower than a call through ctypes."""

_new_bytearray: Final = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.c_char_p, ctypes.c_ssize_t)(
    ("PyByteArray_FromStringAndSize", ctypes.pythonapi)
)


def uninitialized(size_bytes: int) -> bytearray:
    """Returns a buffer that may contain old data. Pass on only the bytes that you have written."""
    if size_bytes <= _ZEROED_BYTES_MAX:
        return bytearray(size_bytes)
    buffer: bytearray = _new_bytearray(None, size_bytes)
    return buffer


def as_c_string(data: bytes | bytearray | memoryview) -> object:
    """Adapts a buffer for a C function that rejects views. A writable buffer is not copied.

    Each size creates a ctypes type, so use this function only for a few different sizes.
    """
    if memoryview(data).readonly:
        return bytes(data)
    return (ctypes.c_char * len(data)).from_buffer(data)
