"""The mirrors that a process has open for writing, shared by its threads."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.store.blobs.mirrors.mirror_format import segment_id_of
from rucket.store.blobs.packed.group_sync import GroupSync
from rucket.store.blobs.packed.segment_format import (
    SEGMENT_HEADER_SIZE_BYTES,
    SegmentHeader,
    encode_segment_header,
)

if TYPE_CHECKING:
    from rucket.ports.disk import Disk, File
    from rucket.ports.threads import Threads
    from rucket.store.blobs.mirrors.directory import MirrorDirectory

OPEN_MIRRORS_MAX: Final = 64


class OpenMirror:
    """A mirror that is open for writing, and whose directory entry is durable.

    Attributes:
        user_count, is_cached, is_recent: Protected by the lock of `OpenMirrors`.
    """

    def __init__(self, file: File, prefix: bytes, path: str, threads: Threads) -> None:
        self.file = file
        self.prefix = prefix
        self.path = path
        self.group = GroupSync(file, path, threads)
        self.user_count = 1
        self.is_cached = self.is_recent = True
        self._lock = threads.lock()
        self._locked_ranges: dict[int, int] = {}

    def try_lock(self, start: int, end: int) -> bool:
        """Tries to lock a range against all other threads and processes."""
        with self._lock:
            if any(start < stop and first < end for first, stop in self._locked_ranges.items()):
                return False
            self._locked_ranges[start] = end
        is_locked = False
        try:
            is_locked = self.file.try_lock_range(start, end)
        finally:
            if not is_locked:
                self._release_range(start)
        return is_locked

    def unlock(self, start: int, end: int) -> None:
        """Releases a range that `try_lock` has locked."""
        try:
            self.file.unlock_range(start, end)
        finally:
            self._release_range(start)

    def _release_range(self, start: int) -> None:
        with self._lock:
            del self._locked_ranges[start]


class OpenMirrors:
    """Creates mirrors and caches their handles. All calls block."""

    def __init__(
        self,
        disk: Disk,
        directory: MirrorDirectory,
        threads: Threads,
        open_max: int = OPEN_MIRRORS_MAX,
    ) -> None:
        self._open_max = open_max
        self._disk = disk
        self._directory = directory
        self._threads = threads
        self._lock = threads.lock()
        self._cached: dict[bytes, OpenMirror] = {}
        self._is_supported: bool | None = None
        self._has_sparse_records = False

    def acquire(self, prefix: bytes) -> OpenMirror | None:
        """Opens or creates a mirror. Returns None if the file system cannot hold mirrors."""
        with self._lock:
            mirror = self._cached.pop(prefix, None)
            if mirror is not None:
                self._cached[prefix] = mirror
                mirror.user_count += 1
                mirror.is_recent = True
                return mirror
        mirror = self._open(prefix)
        if mirror is not None:
            with self._lock:
                mirror.is_cached = self._cached.setdefault(prefix, mirror) is mirror
                oldest = list(self._cached.values())[: -self._open_max]
            for each in oldest:
                self.evict(each)
        return mirror

    def release(self, mirror: OpenMirror) -> None:
        """Releases a mirror that `acquire` has returned."""
        with self._lock:
            mirror.user_count -= 1
            is_unused = not mirror.is_cached and not mirror.user_count
        if is_unused:
            mirror.file.close()

    def evict(self, mirror: OpenMirror) -> None:
        """Removes a mirror from the cache. The file is closed once it is no longer in use."""
        with self._lock:
            if not mirror.is_cached:
                return
            del self._cached[mirror.prefix]
            mirror.is_cached = False
            is_unused = not mirror.user_count
        if is_unused:
            mirror.file.close()

    def close_idle(self) -> None:
        """Evicts the mirrors that have not been acquired since the previous call."""
        with self._lock:
            idle = [mirror for mirror in self._cached.values() if not mirror.is_recent]
            for mirror in self._cached.values():
                mirror.is_recent = False
        for mirror in idle:
            self.evict(mirror)

    def close(self) -> None:
        """Evicts all mirrors."""
        with self._lock:
            cached = list(self._cached.values())
        for mirror in cached:
            self.evict(mirror)

    def _open(self, prefix: bytes) -> OpenMirror | None:
        if self._is_supported is False:
            return None
        directory, path = self._directory.prepare_for(prefix), self._directory.segment_path(prefix)
        # Existing mirrors need this test too, because they may come from another file system.
        if not (self._has_sparse_records or self._disk.supports_sparse_records(directory)):
            self._is_supported = False
            return None
        self._has_sparse_records = True
        file: File | None
        try:
            file = self._disk.open(path, writable=True)
        except FileNotFoundError:
            file = self._create(prefix, directory, path)
        if file is None:
            return None
        try:
            # An existing mirror needs this too, because its creator may not have synced yet.
            self._disk.sync_directory(directory)
        except BaseException:
            file.close()
            raise
        return OpenMirror(file, prefix, path, self._threads)

    def _create(self, prefix: bytes, directory: str, path: str) -> File | None:
        file = self._disk.create_unnamed(directory)
        try:
            if self._is_supported is None:
                self._is_supported = _supports_mirrors(file)
            if self._is_supported:
                header = SegmentHeader(prefix[1], segment_id_of(prefix))
                file.write_at(0, [encode_segment_header(header)])
                with suppress(FileExistsError):
                    file.link(path)
                    return file
        except BaseException:
            file.close()
            raise
        file.close()
        with suppress(FileNotFoundError):  # Compaction may remove an empty mirror at any time.
            return self._disk.open(path, writable=True) if self._is_supported else None
        return None


def _supports_mirrors(empty_file: File) -> bool:
    """Uses an empty file to test whether the file system supports range locks and hole punching."""
    if not empty_file.try_lock_range(0, SEGMENT_HEADER_SIZE_BYTES):
        return False
    empty_file.unlock_range(0, SEGMENT_HEADER_SIZE_BYTES)
    return empty_file.punch_hole(0, SEGMENT_HEADER_SIZE_BYTES)
