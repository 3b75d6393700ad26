"""Anonymous in-memory files, used for keys. Source: memfd_create(2)."""

from __future__ import annotations

import ctypes
import os
from typing import Final

_MFD_CLOEXEC: Final = 1


def create_memory_file(name: str) -> int:
    """Creates an in-memory file and returns its descriptor. `name` appears in ``/proc``.

    Raises:
        OSError: the system call failed.
    """
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name, _MFD_CLOEXEC)
    # Python builds for old systems, such as conda's, lack os.memfd_create, but libc provides it.
    descriptor: int = ctypes.CDLL(None, use_errno=True).memfd_create(name.encode(), _MFD_CLOEXEC)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
