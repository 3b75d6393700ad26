"""Relocation maps, which locate records that have moved from their original segment.

A segment has a map once some of its records have moved. Only the compactor writes maps. It writes a
temporary file and renames it over the old map, so every process sees either the old or the new
version. Readers cache the maps that they use. A stale entry points to a removed segment, which
causes a reload.
"""

from __future__ import annotations

import contextlib
from collections import OrderedDict
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError
from rucket.store.blobs.packed.moved_map_format import decode_moved_map, encode_moved_map
from rucket.store.small_documents import read_small_file, rewrite_file

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.ports.disk import Disk
    from rucket.ports.threads import Threads
    from rucket.store.blobs.packed.directory import PackedDirectory
    from rucket.store.blobs.packed.moved_map_format import Place

KEPT_MAPS_MAX: Final = 64
_ASIDE: Final = ".new"


class MovedMaps:
    """The relocation maps of a device. All calls block."""

    def __init__(
        self, disk: Disk, directory: PackedDirectory, threads: Threads, device_number: int
    ) -> None:
        self._disk = disk
        self._device_number = device_number
        self._directory = directory
        self._lock = threads.lock()
        self._kept: OrderedDict[bytes, dict[int, Place]] = OrderedDict()
        self._are_durable = False

    def find(self, segment_id: bytes, offset_bytes: int) -> Place | None:
        """Returns the current location of a moved record, using the cached map if available."""
        return self.whole(segment_id).get(offset_bytes)

    def find_again(self, segment_id: bytes, offset_bytes: int) -> Place | None:
        """Like `find`, but always reads the map from disk."""
        return self.load(segment_id).get(offset_bytes)

    def whole(self, segment_id: bytes) -> dict[int, Place]:
        """Returns the map of a segment, from the cache if available. Do not modify the result.

        Raises:
            CorruptionError, UnknownFormatError: See `load`.
        """
        with self._lock:
            kept = self._kept.get(segment_id)
        return self.load(segment_id) if kept is None else kept

    def load(self, segment_id: bytes) -> dict[int, Place]:
        """Reads the map of a segment from disk. Do not modify the result.

        The result is empty if the segment has no map.

        Raises:
            CorruptionError: The map is corrupt. The compactor rebuilds it from the segments.
            UnknownFormatError: The map was written by a newer version of Rucket.
        """
        path = self._directory.moved_map_path(segment_id)
        try:
            places = decode_moved_map(read_small_file(self._disk, path), segment_id, path)
        except FileNotFoundError:
            return {}
        if any(place.device_number != self._device_number for place in places.values()):
            raise CorruptionError(path, "the relocation map refers to another device")
        if places:
            self._keep(segment_id, places)
        return places

    def save(self, maps: Mapping[bytes, Mapping[int, Place]]) -> None:
        """Durably replaces the maps of the given segments.

        An empty map is deleted. A power failure may undo that deletion, which is harmless because
        the map's records no longer exist.
        """
        for segment_id, places in maps.items():
            path = self._directory.moved_map_path(segment_id)
            if places:
                self._are_durable = False
                rewrite_file(self._disk, path + _ASIDE, encode_moved_map(segment_id, places))
                self._disk.rename(path + _ASIDE, path)
                self._keep(segment_id, dict(places))
                continue
            with contextlib.suppress(FileNotFoundError):
                self._disk.remove(path)
            with self._lock:
                self._kept.pop(segment_id, None)
        if any(maps.values()):
            self.make_durable()

    def make_durable(self) -> None:
        """Makes all maps durable. Call this before removing a segment whose records have moved.

        A killed process or a failed sync can leave directory entries that exist only in the page
        cache.
        """
        if not self._are_durable:
            self._disk.sync_directory(self._directory.moved)
            self._are_durable = True

    def _keep(self, segment_id: bytes, places: dict[int, Place]) -> None:
        with self._lock:
            self._kept[segment_id] = places
            self._kept.move_to_end(segment_id)
            if len(self._kept) > KEPT_MAPS_MAX:
                self._kept.popitem(last=False)
