"""Records when the fragments of some blobs appear on the nodes' disks, and when they disappear.

A scan finds new files and keeps them open. The kernel sets a file's change time when the file gets
or loses its name, so both times are exact, however rarely the scans run.
"""

from __future__ import annotations

import math
import os
import resource
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence
    from pathlib import Path

_REPLACEMENT_S: Final = 0.02
"""If a rename replaces a file, the two change times can differ by a tick of the kernel's clock."""


class Gap(NamedTuple):
    """A period in which the disks had too few fragments of a blob, in seconds since the epoch."""

    started_s: float
    ended_s: float
    missing_count: int


@dataclass(slots=True)
class _File:
    descriptor: int
    created_s: float

    @property
    def removed_s(self) -> float:
        status = os.fstat(self.descriptor)
        return math.inf if status.st_nlink else status.st_ctime


class FragmentFiles:
    """The files of erasure-coded blobs. Each fragment's file has the name of its blob."""

    def __init__(self, directories: Sequence[Path], blob_ids: Collection[str]) -> None:
        self._directories = directories
        self._files: dict[str, dict[tuple[int, int], _File]] = {name: {} for name in blob_ids}
        _, limit = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))

    def scan(self) -> None:
        """Find the new files. A file that appears and disappears between two scans is missed."""
        for directory in self._directories:
            for folder, _, names in os.walk(directory):
                for name in self._files.keys() & names:
                    self._add(name, f"{folder}/{name}")

    def _add(self, blob_id: str, path: str) -> None:
        try:
            descriptor = os.open(path, os.O_RDONLY)
        except FileNotFoundError:
            return
        status = os.fstat(descriptor)
        file = _File(descriptor, status.st_ctime)
        if self._files[blob_id].setdefault((status.st_dev, status.st_ino), file) is not file:
            os.close(descriptor)

    def file_count(self, blob_id: str) -> int:
        """Return the number of a blob's files that the scans have found, even if they are gone."""
        return len(self._files[blob_id])

    def first_gap(self, blob_id: str, fragment_count: int) -> Gap | None:
        """Return the first period after a removal in which fewer files than fragments existed."""
        spans_s = [(file.created_s, file.removed_s) for file in self._files[blob_id].values()]
        for removed_s in sorted(end_s for _, end_s in spans_s if end_s < math.inf):
            at_s = removed_s + _REPLACEMENT_S
            count = sum(start_s <= at_s < end_s for start_s, end_s in spans_s)
            if count < fragment_count:
                arrivals_s = (start_s for start_s, _ in spans_s if start_s > at_s)
                return Gap(removed_s, min(arrivals_s, default=math.inf), fragment_count - count)
        return None

    def close(self) -> None:
        """Close all files, so that the space of the removed files is freed."""
        for files in self._files.values():
            while files:
                os.close(files.popitem()[1].descriptor)
