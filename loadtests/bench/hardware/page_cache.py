"""Fills the page cache, and measures how much of a file it holds. Source: mincore(2)."""

import ctypes
import mmap
import os
from contextlib import suppress
from pathlib import Path

from loadtests.bench.units import MIB


def load_files(folder: Path) -> None:
    """Read all files below a folder, so that the page cache holds them."""
    buffer = bytearray(MIB)
    for path in filter(Path.is_file, folder.rglob("*")):
        # A running store deletes its old log files.
        with suppress(FileNotFoundError), path.open("rb", buffering=0) as file:
            while file.readinto(buffer):
                pass


def resident_share(path: Path) -> float:
    """Return the share of a file's pages that are in memory, without loading any page."""
    flags = _page_flags(path)
    return sum(flag & 1 for flag in flags) / len(flags) if flags else 1.0


def _page_flags(path: Path) -> bytes:
    with path.open("rb") as file:
        if not os.fstat(file.fileno()).st_size:
            return b""
        with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY) as mapped:
            flags = (ctypes.c_ubyte * -(-len(mapped) // mmap.PAGESIZE))()
            address = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(mapped)))
            libc = ctypes.CDLL(None, use_errno=True)
            if libc.mincore(address, ctypes.c_size_t(len(mapped)), flags):
                raise OSError(ctypes.get_errno(), "mincore failed", str(path))
    return bytes(flags)
