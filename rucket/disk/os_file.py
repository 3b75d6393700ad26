"""The Linux implementation of the `File` port."""

from __future__ import annotations

import ctypes
import errno
import fcntl
import os
import struct
from functools import cache
from typing import TYPE_CHECKING, override

from rucket.disk import page_cache
from rucket.disk.direct_writes import (
    DIRECT_SIZE_BYTES_MIN,
    BufferQueue,
    open_direct,
    try_direct_write,
    write_pages,
)
from rucket.model.encoding.raw_buffers import PAGE_SIZE_BYTES, address_of
from rucket.model.errors import DeviceError, FilePermissionError, StorageFullError
from rucket.ports.disk import File

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.disk.direct_writes import PageBuffers
    from rucket.disk.read_buffers import ReadBuffers
    from rucket.ports.disk import Buffer

_NO_SPACE = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG})
_BUFFERS_PER_CALL_MAX = 512  # below IOV_MAX
_UNSUPPORTED = frozenset({errno.EINVAL, errno.ENOLCK, errno.ENOSYS, errno.EOPNOTSUPP})
_F_OFD_SETLK = 37  # missing from the fcntl module of conda's Python builds
_FLOCK = struct.Struct("hhqqi4x")
_PUNCH_HOLE_AND_KEEP_SIZE = 0x03
_STAT_BLOCK_BYTES = 512
_FILL_CHUNK_BYTES = 1024 * 1024

KEPT_DESCRIPTORS_MAX = 64
"""The most idle direct descriptors in a process. Slow uploads could otherwise double its files."""

_kept_descriptors: set[int] = set()


@cache
def _fallocate() -> Callable[[int, int, int, int], int]:
    """Looks up fallocate(2) on first use, because client commands import this module on macOS."""
    libc = ctypes.CDLL(None, use_errno=True)
    function = getattr(libc, "fallocate64", None) or libc.fallocate
    function.argtypes = (ctypes.c_int, ctypes.c_int, ctypes.c_int64, ctypes.c_int64)
    return function


class device_errors:  # noqa: N801 - used like the context managers of contextlib
    """Translates OSError into the exceptions of the `Disk` port.

    FileNotFoundError and FileExistsError pass through unchanged. This is a class because every
    write enters it, and a generator-based context manager is three times slower.

    Raises:
        StorageFullError: the device is out of space.
        FilePermissionError: the user may not access the path.
        DeviceError: any other I/O error.
    """

    __slots__ = ("_path",)

    def __init__(self, path: str) -> None:
        self._path = path

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if not isinstance(error, OSError) or isinstance(error, FileNotFoundError | FileExistsError):
            return
        if error.errno in _NO_SPACE:
            raise StorageFullError(
                f"no space left on the device for {self._path}. Free up or add disk space"
            ) from error
        # EPERM is not included, because it also reports an immutable file or a missing feature.
        if error.errno == errno.EACCES:
            raise FilePermissionError(
                f"{self._path}: {error.strerror}. Use `chown -R` to give the server's user "
                "ownership of the whole data directory, device or backup directory"
            ) from error
        raise DeviceError(f"{self._path}: {error.strerror or error}") from error


class OsFile(File):
    """An open file.

    Args:
        descriptor: the file descriptor, which this object owns and closes.
    """

    def __init__(
        self, descriptor: int, path: str, page_buffers: PageBuffers, read_buffers: ReadBuffers
    ) -> None:
        self._descriptor = descriptor
        self._direct_descriptors: list[int] = []  # A thread removes the one that it uses.
        self._path = path
        self._page_buffers = page_buffers
        self._read_buffers = read_buffers

    @override
    def write_at(self, offset: int, buffers: Sequence[Buffer]) -> None:
        """Writes the buffers at `offset`. Large writes bypass the page cache."""
        with device_errors(self._path):
            if sum(map(len, buffers)) >= DIRECT_SIZE_BYTES_MIN:
                self._write_large(offset, buffers)
            else:
                self._write(offset, buffers)

    def _write_large(self, offset: int, buffers: Sequence[Buffer]) -> None:
        if len(buffers) == 1 and not offset % PAGE_SIZE_BYTES:
            data = memoryview(buffers[0])
            if not address_of(data) % PAGE_SIZE_BYTES:
                self._write_aligned(offset, data)
                return
        with self._page_buffers.acquire() as buffer:
            if buffer is None:
                self._write(offset, buffers)
                return
            queue = BufferQueue(buffers)
            offset = self._write(offset, queue.take(-offset % PAGE_SIZE_BYTES))
            offset = write_pages(self._descriptor, offset, queue, buffer)
            self._write(offset, queue.take(queue.size_bytes))

    def _write_aligned(self, offset: int, data: memoryview) -> None:
        """Writes without a copy, and keeps the direct descriptor for the next write."""
        try:
            descriptor: int | None = self._take_direct_descriptor()
        except IndexError:
            descriptor = open_direct(self._descriptor)
        written = 0
        if descriptor is not None:
            try:
                pages = data[: len(data) - len(data) % PAGE_SIZE_BYTES]
                written = try_direct_write(descriptor, pages, offset)
            finally:
                if len(_kept_descriptors) < KEPT_DESCRIPTORS_MAX:
                    _kept_descriptors.add(descriptor)
                    self._direct_descriptors.append(descriptor)
                else:
                    os.close(descriptor)
        if written < len(data):
            self._write(offset + written, [data[written:]])

    def _take_direct_descriptor(self) -> int:
        descriptor = self._direct_descriptors.pop()
        _kept_descriptors.discard(descriptor)
        return descriptor

    def _write(self, offset: int, buffers: Sequence[Buffer]) -> int:
        for first in range(0, len(buffers), _BUFFERS_PER_CALL_MAX):
            offset = self._write_vectored(offset, buffers[first : first + _BUFFERS_PER_CALL_MAX])
        return offset

    def _write_vectored(self, offset: int, buffers: Sequence[Buffer]) -> int:
        end = offset + sum(map(len, buffers))
        written = os.pwritev(self._descriptor, buffers, offset)
        offset += written
        if offset == end:
            return end
        rest = memoryview(b"".join(buffers))[written:]
        while rest:
            count = os.pwrite(self._descriptor, rest, offset)
            rest, offset = rest[count:], offset + count
        return end

    @override
    def read_at(self, offset: int, size_bytes: int) -> bytes:
        with device_errors(self._path):
            data = os.pread(self._descriptor, size_bytes, offset)
            if len(data) == size_bytes or not data:
                return data
            chunks = [data]
            read_bytes = len(data)
            while read_bytes < size_bytes and (
                data := os.pread(self._descriptor, size_bytes - read_bytes, offset + read_bytes)
            ):
                chunks.append(data)
                read_bytes += len(data)
            return b"".join(chunks)

    @override
    def read_cached_at(self, offset: int, size_bytes: int) -> Buffer | None:
        data = self._read_buffers.acquire(size_bytes)
        return data if page_cache.read_if_cached(self._descriptor, data, offset) else None

    @override
    def sync_data(self) -> None:
        with device_errors(self._path):
            os.fdatasync(self._descriptor)

    @override
    def allocate(self, size_bytes: int) -> None:
        if size_bytes:
            with device_errors(self._path):
                try:
                    os.posix_fallocate(self._descriptor, 0, size_bytes)
                except OSError as error:
                    # Unlike glibc, musl does not emulate the call if the file system lacks it.
                    if error.errno != errno.EOPNOTSUPP:
                        raise
                    if self.size_bytes() < size_bytes:
                        self._write(size_bytes - 1, [b"\0"])

    @override
    def occupy(self, size_bytes: int) -> None:
        self.allocate(size_bytes)
        with device_errors(self._path):
            if os.fstat(self._descriptor).st_blocks * _STAT_BLOCK_BYTES >= size_bytes:
                return
            # ZFS ignores preallocation, and would compress or deduplicate anything but random data.
            for offset in range(0, size_bytes, _FILL_CHUNK_BYTES):
                self._write(offset, [os.urandom(min(_FILL_CHUNK_BYTES, size_bytes - offset))])
        self.sync_data()

    @override
    def try_lock(self) -> bool:
        """Takes an exclusive flock(2) without blocking."""
        with device_errors(self._path):
            try:
                fcntl.flock(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return False
            return True

    @override
    def try_lock_range(self, start: int, end: int) -> bool:
        """Takes an OFD (open file description) lock. See fcntl(2)."""
        with device_errors(self._path):
            try:
                self._set_lock(fcntl.F_WRLCK, start, end)
            except OSError as error:
                if error.errno in {errno.EAGAIN, errno.EACCES, *_UNSUPPORTED}:
                    return False
                raise
            return True

    @override
    def unlock_range(self, start: int, end: int) -> None:
        with device_errors(self._path):
            self._set_lock(fcntl.F_UNLCK, start, end)

    def _set_lock(self, kind: int, start: int, end: int) -> None:
        request = _FLOCK.pack(kind, os.SEEK_SET, start, end - start, 0)
        fcntl.fcntl(self._descriptor, _F_OFD_SETLK, request)

    @override
    def data_ranges(self, start: int, end: int) -> list[tuple[int, int]]:
        ranges = []
        with device_errors(self._path):
            try:
                while start < end:
                    first = os.lseek(self._descriptor, start, os.SEEK_DATA)
                    if first >= end:
                        break
                    start = os.lseek(self._descriptor, first, os.SEEK_HOLE)
                    ranges.append((first, min(start, end)))
            except OSError as error:
                if error.errno in _UNSUPPORTED:
                    end = min(end, os.fstat(self._descriptor).st_size)
                    ranges += [(start, end)] if start < end else []
                elif error.errno != errno.ENXIO:  # ENXIO means that no more data follows.
                    raise
        return ranges

    @override
    def punch_hole(self, start: int, end: int) -> bool:
        with device_errors(self._path):
            while _fallocate()(self._descriptor, _PUNCH_HOLE_AND_KEEP_SIZE, start, end - start):
                number = ctypes.get_errno()
                if number in _UNSUPPORTED:
                    return False
                if number != errno.EINTR:
                    raise OSError(number, os.strerror(number))
        return True

    @override
    def is_linked(self) -> bool:
        with device_errors(self._path):
            return os.fstat(self._descriptor).st_nlink > 0

    @override
    def is_at(self, path: str) -> bool:
        try:
            with device_errors(path):
                return os.path.samestat(os.fstat(self._descriptor), os.stat(path))
        except FileNotFoundError:
            return False

    @override
    def size_bytes(self) -> int:
        with device_errors(self._path):
            return os.fstat(self._descriptor).st_size

    @override
    def link(self, path: str) -> None:
        """Links an O_TMPFILE file into a directory, as described in open(2)."""
        directory, name = os.path.split(path)
        with device_errors(path):
            descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            try:
                # Given a directory descriptor, os.link calls linkat with AT_SYMLINK_FOLLOW.
                os.link(f"/proc/self/fd/{self._descriptor}", name, dst_dir_fd=descriptor)
            finally:
                os.close(descriptor)
        self._path = path

    @override
    def close(self) -> None:
        descriptor, self._descriptor = self._descriptor, -1
        try:
            while self._direct_descriptors:
                os.close(self._take_direct_descriptor())
        finally:
            if descriptor >= 0:
                os.close(descriptor)  # the descriptor is released even if close fails
