"""Tests at startup whether a file system has the features that Rucket uses."""

from __future__ import annotations

import errno
import logging
import mmap
import os
from contextlib import ExitStack, closing, contextmanager, suppress
from typing import TYPE_CHECKING, Final

from rucket.disk.os_disk import OsDisk
from rucket.disk.temporary_files import TemporaryFile, temporary_path
from rucket.model.errors import DataDirectoryError, DeviceError, StorageFullError

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

_UNSUPPORTED: Final = frozenset(
    {errno.EBADF, errno.EINVAL, errno.ENOLCK, errno.ENOSYS, errno.EOPNOTSUPP}
)
_FILE_LOCKS: Final = "exclusive file locks (flock)"
_BLOCK_BYTES: Final = 4096

_logger = logging.getLogger(__name__)


class _MissingFeatureError(Exception):
    """The file system lacks the required feature that the message names."""


def check_file_system(path: str, *, holds_index: bool) -> None:
    """Probes the file system of a directory, and logs each optional feature that is missing.

    The directory need not exist yet. A full, read-only or failing disk passes this check, because
    the server reports those conditions separately and may still be able to serve reads.

    Raises:
        DataDirectoryError: A required feature is missing.
    """
    directory = os.path.abspath(path)
    while not os.path.lexists(directory):
        directory = os.path.dirname(directory)
    disk = OsDisk()
    try:
        with suppress(OSError, DeviceError, StorageFullError):
            _check_required_features(disk, directory, holds_index=holds_index)
            for feature, consequence in _missing_optional_features(disk, directory):
                _logger.warning("The file system of %s lacks %s. %s", path, feature, consequence)
    except _MissingFeatureError as error:
        raise DataDirectoryError(
            f"the file system of {path} does not support {error}, which Rucket needs. Choose a "
            "directory on a local file system such as ext4 or XFS, or use a named Docker volume"
        ) from error


def _check_required_features(disk: OsDisk, directory: str, *, holds_index: bool) -> None:
    path = temporary_path(directory)
    with ExitStack() as stack:
        stack.callback(_discard, path)
        with _requiring(_FILE_LOCKS, {errno.ENOLCK, errno.EOPNOTSUPP}):
            file = stack.enter_context(closing(disk.create_unnamed(directory)))
        with _requiring(_FILE_LOCKS):
            file.try_lock()
        naming = "renaming files" if isinstance(file, TemporaryFile) else "hard links (linkat)"
        with _requiring(naming, {*_UNSUPPORTED, errno.EPERM}):
            file.link(path)
        with _requiring(_FILE_LOCKS), closing(disk.open(path)) as other:
            if other.try_lock():
                raise _MissingFeatureError(_FILE_LOCKS)
        with _requiring("writes at arbitrary offsets"):
            file.write_at(1, [bytes(_BLOCK_BYTES)])
            file.write_at(0, [b"\x01"])
        with _requiring("syncing files (fdatasync)"):
            file.sync_data()
        with _requiring("syncing directories (fsync)"):
            disk.sync_directory(directory)
        if holds_index:
            _check_index_features(path)


def _check_index_features(path: str) -> None:
    with open(path, "r+b") as file:
        with _requiring("shared memory mappings (mmap)", {*_UNSUPPORTED, errno.ENODEV}):
            mmap.mmap(file.fileno(), _BLOCK_BYTES).close()
        with _requiring("byte-range locks (fcntl)"), suppress(BlockingIOError):
            os.lockf(file.fileno(), os.F_TLOCK, 1)


def _missing_optional_features(disk: OsDisk, directory: str) -> Iterator[tuple[str, str]]:
    unpacked = "In a cluster, each small replica is stored as a separate file."
    with closing(disk.create_unnamed(directory)) as file:
        if isinstance(file, TemporaryFile):
            yield "O_TMPFILE", f"Rucket uses named temporary files instead. {unpacked}"
        elif not disk.supports_sparse_records(directory):
            yield "4 KiB holes (SEEK_HOLE)", unpacked
        if not file.try_lock_range(0, _BLOCK_BYTES):
            yield "open file description locks (F_OFD_SETLK)", unpacked
        if not file.punch_hole(0, _BLOCK_BYTES):
            yield "hole punching (fallocate)", unpacked


@contextmanager
def _requiring(feature: str, error_numbers: Collection[int] = _UNSUPPORTED) -> Iterator[None]:
    try:
        yield
    except (OSError, DeviceError) as error:
        cause = error if isinstance(error, OSError) else error.__cause__
        if isinstance(cause, OSError) and cause.errno in error_numbers:
            raise _MissingFeatureError(feature) from error
        raise


def _discard(path: str) -> None:
    with suppress(OSError):
        os.unlink(path)
