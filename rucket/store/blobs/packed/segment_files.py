"""A cache of open segment files, shared by all readers in a process.

A removed segment stays readable and occupies disk space until it is closed. `close_removed` runs
periodically and closes removed segments once they have no readers.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import TYPE_CHECKING, Final, Protocol

from rucket.model.errors import DeviceError

if TYPE_CHECKING:
    from rucket.ports.disk import Disk, File
    from rucket.ports.threads import Threads

OPEN_SEGMENTS_MAX: Final = 256


class SegmentPaths(Protocol):
    """Maps a segment ID, or the ID prefix of a mirror, to the path of its file."""

    def segment_path(self, segment_id: bytes, /) -> str:
        """Returns the path of a file, whether or not the file exists."""
        ...


class SharedSegment:
    """A reference-counted open segment. Acquire and release it through `SegmentFiles`."""

    __slots__ = ("file", "holder_count", "is_cached", "path", "segment_id")

    def __init__(self, file: File, segment_id: bytes, path: str) -> None:
        self.file = file
        self.segment_id = segment_id
        self.path = path
        self.holder_count = 0
        self.is_cached = True


class SegmentFiles:
    """Caches open segments, keeping at most `open_max` idle files. All calls block."""

    def __init__(
        self,
        disk: Disk,
        directory: SegmentPaths,
        threads: Threads,
        open_max: int = OPEN_SEGMENTS_MAX,
    ) -> None:
        self._disk = disk
        self._directory = directory
        self._lock = threads.lock()
        self._open_max = open_max
        self._cached: OrderedDict[bytes, SharedSegment] = OrderedDict()

    def acquire(self, segment_id: bytes) -> SharedSegment:
        """Returns a segment that is open for reading.

        Raises:
            FileNotFoundError: The segment no longer exists.
        """
        if (cached := self.acquire_open(segment_id)) is not None:
            # A census must not count the records of a file that has been removed or replaced.
            try:
                is_current = cached.file.is_at(cached.path)
            except BaseException:
                self.release(cached)
                raise
            if is_current:
                return cached
            self.evict(cached)
            self.release(cached)
        path = self._directory.segment_path(segment_id)
        opened = SharedSegment(self._disk.open(path), segment_id, path)
        opened.holder_count = 1
        with self._lock:
            if segment_id in self._cached:  # Another thread opened the segment concurrently.
                opened.is_cached = False
                return opened
            self._cached[segment_id] = opened
            is_full = len(self._cached) > self._open_max
            unused = [self._drop(next(iter(self._cached)))] if is_full else []
        _close(unused)
        return opened

    def acquire_open(self, segment_id: bytes) -> SharedSegment | None:
        """Acquires a segment only if it is already open. Does not block."""
        with self._lock:
            segment = self._cached.get(segment_id)
            if segment is not None:
                segment.holder_count += 1
                self._cached.move_to_end(segment_id)
        return segment

    def release(self, segment: SharedSegment) -> None:
        """Releases a segment that the caller no longer needs."""
        with self._lock:
            segment.holder_count -= 1
            is_unused = not segment.is_cached and not segment.holder_count
        if is_unused:
            segment.file.close()

    def evict(self, segment: SharedSegment) -> None:
        """Removes an acquired segment from the cache, so that `acquire` opens its path again."""
        with self._lock:
            if segment.is_cached:
                self._drop(segment.segment_id)

    def close_removed(self) -> None:
        """Evicts segments that have been removed from the disk."""
        with self._lock:
            cached = list(self._cached.values())
        for segment in cached:
            try:
                self._disk.modified_ms(segment.path)
            except FileNotFoundError:
                with self._lock:
                    unused = self._drop(segment.segment_id)
                _close([unused])
            except DeviceError:
                continue  # The state of the segment cannot be determined now.

    def close(self) -> None:
        """Evicts all segments."""
        with self._lock:
            unused = [self._drop(segment_id) for segment_id in list(self._cached)]
        _close(unused)

    def _drop(self, segment_id: bytes) -> SharedSegment | None:
        """Evicts a segment, and returns it if no reader still holds it."""
        segment = self._cached.pop(segment_id, None)
        if segment is None:
            return None
        segment.is_cached = False
        return None if segment.holder_count else segment


def _close(segments: list[SharedSegment | None]) -> None:
    for segment in segments:
        if segment is not None:
            segment.file.close()
