"""Sizes the caches of open files, so that they fit the open file limit of a process."""

from __future__ import annotations

import resource
from typing import Final

from rucket.store.blobs.mirrors.open_mirrors import OPEN_MIRRORS_MAX
from rucket.store.blobs.packed.segment_files import OPEN_SEGMENTS_MAX

FILES_PER_DEVICE_MAX: Final = 2 * OPEN_SEGMENTS_MAX + OPEN_MIRRORS_MAX
"""A device caches segments and mirrors for reading, and a quarter as many mirrors for writing."""

_RESERVED_FILES: Final = 4096 + 512
"""The files for the default number of connections and for the rest of the process."""

_LOW_LIMIT_DIVISOR: Final = 16
_OPEN_SEGMENTS_MIN: Final = 4


def cached_files_max(limit: int, device_count: int) -> int:
    """Returns how many files the caches of all devices together may keep open."""
    spare_count = max(limit - _RESERVED_FILES, limit // _LOW_LIMIT_DIVISOR)
    return min(spare_count, FILES_PER_DEVICE_MAX * device_count)


def open_segments_max(device_count: int) -> int:
    """Returns how many segments each device of this process may keep open."""
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    if limit == resource.RLIM_INFINITY:
        return OPEN_SEGMENTS_MAX
    count = cached_files_max(limit, device_count) // device_count
    return max(_OPEN_SEGMENTS_MIN, count * OPEN_SEGMENTS_MAX // FILES_PER_DEVICE_MAX)
