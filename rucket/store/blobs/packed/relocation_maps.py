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
from rucket.store.blobs.packed.relocation_map_format import (
    decode_relocation_map,
    encode_relocation_map,
)
from rucket.store.small_documents import read_small_file, rewrite_file

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.ports.disk import Disk
    from rucket.ports.threads import Threads
    from rucket.store.blobs.packed.directory import PackedDirectory
    from rucket.store.blobs.packed.relocation_map_format import RecordLocation

CACHED_MAPS_MAX: Final = 64
_TEMPORARY_SUFFIX: Final = ".new"


class RelocationMaps:
    """The relocation maps of a device. All calls block."""

    def __init__(
        self, disk: Disk, directory: PackedDirectory, threads: Threads, device_number: int
    ) -> None:
        self._disk = disk
        self._device_number = device_number
        self._directory = directory
        self._lock = threads.lock()
        self._cache: OrderedDict[bytes, dict[int, RecordLocation]] = OrderedDict()
        self._are_durable = False

    def find(self, segment_id: bytes, offset_bytes: int) -> RecordLocation | None:
        """Returns the current location of a moved record, using the cached map if available."""
        return self.get_map(segment_id).get(offset_bytes)

    def find_uncached(self, segment_id: bytes, offset_bytes: int) -> RecordLocation | None:
        """Like `find`, but always reads the map from disk."""
        return self.load(segment_id).get(offset_bytes)

    def get_map(self, segment_id: bytes) -> dict[int, RecordLocation]:
        """Returns the map of a segment, from the cache if available. Do not modify the result.

        Raises:
            CorruptionError, UnknownFormatError: See `load`.
        """
        with self._lock:
            cached = self._cache.get(segment_id)
        return self.load(segment_id) if cached is None else cached

    def load(self, segment_id: bytes) -> dict[int, RecordLocation]:
        """Reads the map of a segment from disk. Do not modify the result.

        The result is empty if the segment has no map.

        Raises:
            CorruptionError: The map is corrupt. The compactor rebuilds it from the segments.
            UnknownFormatError: The map was written by a newer version of Rucket.
        """
        path = self._directory.relocation_map_path(segment_id)
        try:
            locations = decode_relocation_map(read_small_file(self._disk, path), segment_id, path)
        except FileNotFoundError:
            return {}
        if any(location.device_number != self._device_number for location in locations.values()):
            raise CorruptionError(path, "the relocation map refers to another device")
        if locations:
            self._add_to_cache(segment_id, locations)
        return locations

    def save(self, maps: Mapping[bytes, Mapping[int, RecordLocation]]) -> None:
        """Durably replaces the maps of the given segments.

        An empty map is deleted. A power failure may undo that deletion, which is harmless because
        the map's records no longer exist.
        """
        for segment_id, locations in maps.items():
            path = self._directory.relocation_map_path(segment_id)
            if locations:
                self._are_durable = False
                rewrite_file(
                    self._disk,
                    path + _TEMPORARY_SUFFIX,
                    encode_relocation_map(segment_id, locations),
                )
                self._disk.rename(path + _TEMPORARY_SUFFIX, path)
                self._add_to_cache(segment_id, dict(locations))
                continue
            with contextlib.suppress(FileNotFoundError):
                self._disk.remove(path)
            with self._lock:
                self._cache.pop(segment_id, None)
        if any(maps.values()):
            self.make_durable()

    def make_durable(self) -> None:
        """Makes all maps durable. Call this before removing a segment whose records have moved.

        A killed process or a failed sync can leave directory entries that exist only in the page
        cache.
        """
        if not self._are_durable:
            self._disk.sync_directory(self._directory.relocation_directory)
            self._are_durable = True

    def _add_to_cache(self, segment_id: bytes, locations: dict[int, RecordLocation]) -> None:
        with self._lock:
            self._cache[segment_id] = locations
            self._cache.move_to_end(segment_id)
            if len(self._cache) > CACHED_MAPS_MAX:
                self._cache.popitem(last=False)
