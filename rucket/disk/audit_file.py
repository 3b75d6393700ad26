"""An `AuditSink` that appends to a file shared by all processes on a node.

Every write opens the file by its path and locks it. The file can therefore be renamed or truncated
by logrotate at any time, and the lines of different processes never mix.
"""

from __future__ import annotations

import fcntl
import os
import re
import stat
import time
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Final

from rucket.model.errors import DeliveryFailedError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from pathlib import Path


_LOCK_TIMEOUT_S: Final = 5.0
_LOCK_POLL_S: Final = 0.005
_NUMBER_DIGITS: Final = 8


class AuditFile:
    """Appends lines to `path`.

    Args:
        size_bytes_max: the size at which the file is rotated, or 0 to disable rotation. Rotated
            files are numbered, starting with ``PATH.00000001``.
        retained_count: the number of rotated files to keep. 0 keeps all of them.
        allows_requests: see `rucket.store.space_budget.allows_request_records`.
    """

    def __init__(
        self,
        path: Path,
        size_bytes_max: int = 0,
        retained_count: int = 0,
        *,
        allows_requests: Callable[[int, int, int], bool],
    ) -> None:
        self._allows_requests = allows_requests
        self._path = path
        self._size_bytes_max = size_bytes_max
        self._retained_count = retained_count
        self._rotated_name = re.compile(rf"{re.escape(path.name)}\.([0-9]{{{_NUMBER_DIGITS}}})")

    def write(self, lines: Sequence[bytes], *, are_changes: bool) -> None:
        """See `AuditSink.write`. A failed write leaves no partial line."""
        try:
            with self._locked() as descriptor:
                self._append(descriptor, b"".join(lines), are_changes=are_changes)
        except OSError as error:
            raise DeliveryFailedError(
                f"cannot write to the audit file {self._path}: {error}. Check the free disk "
                "space, the file's permissions and the audit.file setting"
            ) from error

    def _append(self, descriptor: int, data: bytes, *, are_changes: bool) -> None:
        if not are_changes:
            space = os.fstatvfs(descriptor)
            unit = space.f_frsize
            if not self._allows_requests(space.f_bavail * unit, space.f_blocks * unit, len(data)):
                raise OSError(
                    "cannot write request records, because the disk is almost full. The "
                    "remaining space is reserved for audit records of configuration changes"
                )
        size_bytes = os.fstat(descriptor).st_size
        if size_bytes and os.pread(descriptor, 1, size_bytes - 1) != b"\n":
            data = b"\n" + data  # A crash has left a partial line.
        try:
            rest = memoryview(data)
            while rest:
                rest = rest[os.write(descriptor, rest) :]
        except OSError:
            if os.fstat(descriptor).st_size > size_bytes:
                os.ftruncate(descriptor, size_bytes)
            raise
        if are_changes:
            os.fdatasync(descriptor)
            self._sync_directory()

    @contextmanager
    def _locked(self) -> Iterator[int]:
        """Opens and locks the file at `path`. If the file is full, it is rotated first."""
        deadline_s = time.monotonic() + _LOCK_TIMEOUT_S
        self._path.parent.mkdir(parents=True, exist_ok=True)
        while time.monotonic() < deadline_s:
            descriptor = os.open(self._path, os.O_RDWR | os.O_APPEND | os.O_CREAT, 0o600)
            try:
                if not self._try_lock(descriptor):
                    time.sleep(_LOCK_POLL_S)
                elif 0 < self._size_bytes_max <= os.fstat(descriptor).st_size:
                    self._rotate()
                else:
                    yield descriptor
                    return
            finally:
                os.close(descriptor)
        raise OSError(f"another process has held the file lock for {_LOCK_TIMEOUT_S:.0f} s")

    def _try_lock(self, descriptor: int) -> bool:
        opened = os.fstat(descriptor)
        if not stat.S_ISREG(opened.st_mode):
            raise OSError("the path is not a regular file")
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return os.path.samestat(opened, self._path.stat())
        except BlockingIOError, FileNotFoundError:
            return False

    def _rotate(self) -> None:
        matches = (self._rotated_name.fullmatch(each.name) for each in self._path.parent.iterdir())
        numbers = sorted(int(match[1]) for match in matches if match)
        numbers.append(max(numbers, default=0) + 1)
        self._path.rename(self._rotated(numbers[-1]))
        for number in numbers[: -self._retained_count] if self._retained_count else ():
            with suppress(FileNotFoundError):
                self._rotated(number).unlink()

    def _rotated(self, number: int) -> Path:
        return self._path.with_name(f"{self._path.name}.{number:0{_NUMBER_DIGITS}}")

    def _sync_directory(self) -> None:
        descriptor = os.open(self._path.parent, os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
