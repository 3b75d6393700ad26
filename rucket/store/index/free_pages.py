"""Returns the free pages of a SQLite database to the file system by punching holes.

SQLite keeps the pages of deleted rows on a freelist, which is a chain of trunk pages that list leaf
pages. According to SQLite's file format, a leaf page contains no information, so it may read as
zeros. Unlike VACUUM, punching needs no free space and works in small steps. Unlike `auto_vacuum`,
it works on existing files and leaves a file that earlier releases can open.
"""

from __future__ import annotations

import struct
import zlib
from itertools import groupby
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.ports.disk import File

_HEADER: Final = struct.Struct(">28xIII")
"""The number of pages, the first trunk page and the number of free pages."""
_TRUNK: Final = struct.Struct(">II")
"""The next trunk page and the number of leaf pages."""
_HOLES_PER_STEP: Final = 2000
_TRUNKS_PER_STEP: Final = 32


class FreePages:
    """Tracks which free pages of a database file are already holes.

    Attributes:
        released_count: The number of free pages that the last step found or made to be holes.
    """

    def __init__(self, path: str, page_size_bytes: int) -> None:
        self._path = path
        self._page_size_bytes = page_size_bytes
        self._released: dict[int, int] = {}  # The checksum of each finished trunk page.
        self.released_count = 0

    def observe(self, free_count: int) -> None:
        """Starts over if SQLite has reused pages that were holes."""
        if free_count < self.released_count:
            self._released.clear()
            self.released_count = 0

    def release_some(self, file: File) -> bool:
        """Punches a bounded number of holes, and returns whether more remain. This call blocks.

        The file must durably contain the newest transaction. No reader may use an older snapshot,
        and no transaction may run during the call.

        Raises:
            CorruptionError: The freelist is damaged. No hole was punched.
        """
        released: dict[int, int] = {}
        pending: list[tuple[int, int, tuple[int, ...]]] = []
        count = free_count = 0
        for number, checksum, leaves in self._trunks(file):
            free_count += 1 + len(leaves)
            if self._released.get(number) == checksum:
                released[number] = checksum
                count += 1 + len(leaves)
            elif len(pending) < _TRUNKS_PER_STEP:
                pending.append((number, checksum, leaves))
            else:
                break
        hole_count = 0
        for number, checksum, leaves in pending:
            if hole_count >= _HOLES_PER_STEP:
                break
            hole_count += self._punch(file, leaves)
            released[number] = checksum
            count += 1 + len(leaves)
        self._released, self.released_count = released, count
        return count < free_count

    def _punch(self, file: File, leaves: tuple[int, ...]) -> int:
        size_bytes, hole_count = self._page_size_bytes, 0
        for _, group in groupby(enumerate(sorted(leaves)), lambda each: each[1] - each[0]):
            run = [number for _, number in group]
            if not file.punch_hole((run[0] - 1) * size_bytes, run[-1] * size_bytes):
                break
            hole_count += 1
        return hole_count

    def _trunks(self, file: File) -> Iterator[tuple[int, int, tuple[int, ...]]]:
        """Yields the number, the checksum and the leaf pages of each trunk page."""
        size_bytes = self._page_size_bytes
        page_count, number, remaining = _HEADER.unpack(file.read_at(0, _HEADER.size))
        while number and remaining > 0:
            page = file.read_at((number - 1) * size_bytes, size_bytes)
            if not 1 < number <= page_count or len(page) < size_bytes:
                break
            following, leaf_count = _TRUNK.unpack_from(page)
            end = _TRUNK.size + 4 * leaf_count
            if end > size_bytes:
                break
            leaves = struct.unpack_from(f">{leaf_count}I", page, _TRUNK.size)
            if leaves and not 1 < min(leaves) <= max(leaves) <= page_count:
                break
            yield number, zlib.crc32(page[:end]), leaves
            number, remaining = following, remaining - 1 - leaf_count
        if number or remaining:
            raise CorruptionError(self._path, "the list of free pages is damaged")
