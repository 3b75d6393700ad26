"""Files that lie in memory alone, for metrics and for keys. Source: memfd_create(2)."""

from __future__ import annotations

import ctypes
import os
from typing import Final

_MFD_CLOEXEC: Final = 1


def create_memory_file(name: str) -> int:
    """The descriptor of a new one; `name` shows in ``/proc``.

    Raises:
        OSError: the system refuses.
    """
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name, _MFD_CLOEXEC)
    # A Python that was built for old systems, as conda's is, lacks it; the C library has it.
    descriptor: int = ctypes.CDLL(None, use_errno=True).memfd_create(name.encode(), _MFD_CLOEXEC)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
