"""Avoids passes over large buffers that Python and C libraries would otherwise make."""

from __future__ import annotations

import ctypes
import mmap
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterable

PAGE_SIZE_BYTES: Final = mmap.PAGESIZE
"""The direct I/O alignment for offsets, sizes and addresses. Some ARM64 kernels use 64 KiB."""

_UNLOCKED_COPY_BYTES_MIN: Final = 256 * 1024

_ZEROED_BYTES_MAX: Final = 64 * 1024
"""Up to this size, zeroing a buffer is no slower than a call through ctypes."""

_new_bytearray: Final = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.c_char_p, ctypes.c_ssize_t)(
    ("PyByteArray_FromStringAndSize", ctypes.pythonapi)
)


_get_buffer: Final = ctypes.PYFUNCTYPE(
    ctypes.c_int, ctypes.py_object, ctypes.c_void_p, ctypes.c_int
)(("PyObject_GetBuffer", ctypes.pythonapi))
_release_buffer: Final = ctypes.PYFUNCTYPE(None, ctypes.c_void_p)(
    ("PyBuffer_Release", ctypes.pythonapi)
)
_BufferInfo: Final = ctypes.c_void_p * 11
"""Room for a `Py_buffer`, whose eleven fields start with the address. It is in the stable ABI."""


def address_of(view: memoryview) -> int:
    """Returns the address of contiguous data, even if it is read-only.

    The address is valid for as long as the caller keeps `view`.

    Raises:
        BufferError: the data is not contiguous.
    """
    if view.c_contiguous and view.nbytes and not view.readonly:
        return ctypes.addressof(ctypes.c_char.from_buffer(view))  # This needs no foreign call.
    info = _BufferInfo()
    _get_buffer(view, info, 0)
    address: int = info[0] or 0
    _release_buffer(info)
    return address


def uninitialized(size_bytes: int) -> bytearray:
    """Returns a buffer that may contain old data. Pass on only the bytes that you have written."""
    if size_bytes <= _ZEROED_BYTES_MAX:
        return bytearray(size_bytes)
    buffer: bytearray = _new_bytearray(None, size_bytes)
    return buffer


def page_aligned(size_bytes: int, offset: int = 0) -> memoryview:
    """Like `uninitialized`, but the byte at `offset` starts a page, as direct I/O requires."""
    view = memoryview(uninitialized(size_bytes + PAGE_SIZE_BYTES))
    start = -(address_of(view) + offset) % PAGE_SIZE_BYTES
    return view[start : start + size_bytes]


def fill(target: memoryview, parts: Iterable[bytes | bytearray | memoryview]) -> None:
    """Copies parts to the start of `target`. Other threads can run while a large part is copied.

    Raises:
        ValueError: the parts do not fit.
    """
    end = 0
    for each in parts:
        part = memoryview(each)
        place = target[end : end + len(part)]
        if _UNLOCKED_COPY_BYTES_MIN <= part.nbytes == place.nbytes and not place.readonly:
            ctypes.memmove(address_of(place), address_of(part), part.nbytes)
        else:
            place[:] = part
        end += len(part)
