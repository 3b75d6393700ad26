"""Paths of the segments and relocation maps on a device.

::

    packed/X/ID.seg      a segment. ID is 12 hex digits, and X is the first digit.
    packed/moved/ID      current locations of the blobs that were first written to segment ID
"""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Final

from rucket.model import layout
from rucket.store.small_documents import list_directory_or_empty

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.ports.disk import Disk

_SUFFIX: Final = ".seg"
_DIRECTORY_COUNT: Final = 16


class PackedDirectory:
    """The directory layout under `root`. All calls block, except those that only build a path."""

    def __init__(self, disk: Disk, root: str) -> None:
        self._disk = disk
        self.root = root
        self.relocation_directory = posixpath.join(root, "moved")

    def prepare(self) -> None:
        """Creates the directories for segments and relocation maps."""
        for number in range(_DIRECTORY_COUNT):
            self._disk.make_directory(self._shard_path(number))
        self._disk.make_directory(self.relocation_directory)

    def _shard_path(self, number: int) -> str:
        return posixpath.join(self.root, f"{number:x}")

    def segment_path(self, segment_id: bytes) -> str:
        """The path of a segment, whether it exists or not."""
        return posixpath.join(
            self._shard_path(_shard_number(segment_id)), segment_id.hex() + _SUFFIX
        )

    def has_segment(self, segment_id: bytes) -> bool:
        """Returns whether a segment exists."""
        try:
            self._disk.modified_ms(self.segment_path(segment_id))
        except FileNotFoundError:
            return False
        return True

    def relocation_map_path(self, segment_id: bytes) -> str:
        """The path of a segment's map, whether it exists or not."""
        return posixpath.join(self.relocation_directory, segment_id.hex())

    def segment_ids(self) -> Iterator[bytes]:
        """Yields the IDs of all segments, in order."""
        for number in range(_DIRECTORY_COUNT):
            yield from self._segment_ids_in(number)

    def origin_segment_ids(self, first: bytes) -> Iterator[bytes]:
        """Yields the IDs of segments that exist or have a map, in order, starting at `first`."""
        for number in range(_shard_number(first), _DIRECTORY_COUNT):
            # The maps are listed second, because a segment is removed after its map is written.
            found = set(self._segment_ids_in(number))
            found.update(
                each for each in self.relocation_map_ids() if _shard_number(each) == number
            )
            yield from sorted(segment_id for segment_id in found if segment_id >= first)

    def _segment_ids_in(self, number: int) -> list[bytes]:
        names = list_directory_or_empty(self._disk, self._shard_path(number), layout.SEGMENTS)
        return [bytes.fromhex(name.removesuffix(_SUFFIX)) for name in names]

    def relocation_map_ids(self) -> list[bytes]:
        """Returns the IDs of the segments that have a relocation map, in order."""
        names = list_directory_or_empty(
            self._disk, self.relocation_directory, layout.RELOCATION_MAPS
        )
        return [bytes.fromhex(name) for name in names]


def _shard_number(segment_id: bytes) -> int:
    return segment_id[0] >> 4
