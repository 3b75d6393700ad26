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

from rucket.model.algorithms.cache_scale import CACHE_SCALE
from rucket.model.errors import CorruptionError
from rucket.store.blobs.packed.relocation_map_format import (
    EMPTY_MAP,
    RelocationMap,
    encode_relocation_map,
)
from rucket.store.small_documents import read_small_file, rewrite_file

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.ports.disk import Disk
    from rucket.ports.threads import Threads
    from rucket.store.blobs.packed.directory import PackedDirectory
    from rucket.store.blobs.packed.relocation_map_format import RecordLocation

CACHE_SIZE_BYTES_DEFAULT: Final = 32 * 1024 * 1024
"""The memory for the cached maps of a process, which is enough for two million moved blobs."""

_OVERHEAD_BYTES: Final = 768
_TEMPORARY_SUFFIX: Final = ".new"


class RelocationMaps:
    """The relocation maps of a device. All calls block."""

    def __init__(
        self,
        disk: Disk,
        directory: PackedDirectory,
        threads: Threads,
        device_number: int,
        cache_size_bytes: int = CACHE_SIZE_BYTES_DEFAULT,
    ) -> None:
        self._disk = disk
        self._device_number = device_number
        self._directory = directory
        self._lock = threads.lock()
        self._cache: OrderedDict[bytes, RelocationMap] = OrderedDict()
        self._cache_size_bytes = CACHE_SCALE.of(cache_size_bytes)
        self._cached_bytes = 0
        self._are_durable = False

    def find(self, segment_id: bytes, offset_bytes: int) -> RecordLocation | None:
        """Returns the current location of a moved record, using the cached map if available."""
        return self.get_map(segment_id).get(offset_bytes)

    def find_uncached(self, segment_id: bytes, offset_bytes: int) -> RecordLocation | None:
        """Like `find`, but returns what the map on disk contains now."""
        cached = self.cached_map(segment_id)
        if cached is not None:
            # A record has only one entry, so an identical entry on disk is the current one.
            path = self._directory.relocation_map_path(segment_id)
            with contextlib.suppress(KeyError, FileNotFoundError):
                start, end = cached.entry_range(offset_bytes)
                with contextlib.closing(self._disk.open(path)) as file:
                    if file.read_at(start, end - start) == cached.data[start:end]:
                        return cached[offset_bytes]
        return self.load(segment_id).get(offset_bytes)

    def cached_map(self, segment_id: bytes) -> RelocationMap | None:
        """Returns the map of a segment if it is cached. Does not block."""
        with self._lock:
            cached = self._cache.get(segment_id)
            if cached is not None:
                self._cache.move_to_end(segment_id)
        return cached

    def get_map(self, segment_id: bytes) -> RelocationMap:
        """Returns the map of a segment, from the cache if available.

        Raises:
            CorruptionError, UnknownFormatError: See `load`.
        """
        cached = self.cached_map(segment_id)
        return self.load(segment_id) if cached is None else cached

    def load(self, segment_id: bytes) -> RelocationMap:
        """Reads the map of a segment from disk.

        The result is empty if the segment has no map.

        Raises:
            CorruptionError: The map is corrupt. The compactor rebuilds it from the segments.
            UnknownFormatError: The map was written by a newer version of Rucket.
        """
        path = self._directory.relocation_map_path(segment_id)
        try:
            locations = RelocationMap(read_small_file(self._disk, path), segment_id, path)
        except FileNotFoundError:
            return EMPTY_MAP
        if not locations.is_on_device(self._device_number):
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
                data = encode_relocation_map(segment_id, locations)
                rewrite_file(self._disk, path + _TEMPORARY_SUFFIX, data)
                self._disk.rename(path + _TEMPORARY_SUFFIX, path)
                self._add_to_cache(segment_id, RelocationMap(data, segment_id, path))
                continue
            with contextlib.suppress(FileNotFoundError):
                self._disk.remove(path)
            with self._lock:
                self._evict(segment_id)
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

    def _add_to_cache(self, segment_id: bytes, locations: RelocationMap) -> None:
        with self._lock:
            self._evict(segment_id)
            size_bytes = len(locations.data) + _OVERHEAD_BYTES
            while self._cache and self._cached_bytes + size_bytes > self._cache_size_bytes:
                self._evict(next(iter(self._cache)))
            self._cache[segment_id] = locations
            self._cached_bytes += size_bytes

    def _evict(self, segment_id: bytes) -> None:
        evicted = self._cache.pop(segment_id, None)
        if evicted is not None:
            self._cached_bytes -= len(evicted.data) + _OVERHEAD_BYTES
