"""Simulates a full disk, optionally on a small tmpfs. Mounting the tmpfs requires root."""

from __future__ import annotations

import errno
import os
import shutil
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from rucket_platform.errors import FaultError

if TYPE_CHECKING:
    from collections.abc import Iterator

_BALLAST = "ballast"
_LARGEST_CHUNK_BYTES = 64 * 1024 * 1024
_SMALLEST_CHUNK_BYTES = 4096


class FillableDisk(Protocol):
    """A disk that can be filled."""

    def fill(self) -> None:
        """Use up all free space."""

    def free(self) -> None:
        """Release the space that `fill` used."""


class SmallDisk:
    """A small mounted file system."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def fill(self) -> None:
        """Use up all free space."""
        fill(self.directory)

    def free(self) -> None:
        """Release the space that `fill` used."""
        free(self.directory)


def fill(directory: Path) -> None:
    """Use up all free space on the file system that is mounted at `directory`.

    Raises:
        FaultError: Allocation failed for a reason other than a full disk.
    """
    chunk_bytes = _LARGEST_CHUNK_BYTES
    try:
        with (directory / _BALLAST).open("ab", buffering=0) as file:
            size_bytes = file.tell()
            while chunk_bytes >= _SMALLEST_CHUNK_BYTES:
                try:
                    os.posix_fallocate(file.fileno(), size_bytes, chunk_bytes)
                    size_bytes += chunk_bytes
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                    chunk_bytes //= 2
    except OSError as error:
        raise FaultError(f"cannot fill the disk: {error}") from error


def free(directory: Path) -> None:
    """Release the space that `fill` used."""
    (directory / _BALLAST).unlink(missing_ok=True)


def can_mount() -> bool:
    """Probe whether the current user can mount a small disk."""
    if os.geteuid() != 0 or shutil.which("mount") is None:
        return False
    try:
        with small_disk(1024 * 1024):
            return True
    except FaultError:
        return False


@contextmanager
def small_disk(size_bytes: int) -> Iterator[SmallDisk]:
    """Mount a small tmpfs, and unmount it when the context exits.

    Raises:
        FaultError: The file system could not be mounted.
    """
    directory = Path(tempfile.mkdtemp(prefix="rucket-small-disk-"))
    try:
        run_tool(
            "mount", "-t", "tmpfs", "-o", f"size={size_bytes},mode=700", "tmpfs", str(directory)
        )
        try:
            yield SmallDisk(directory)
        finally:
            run_tool("umount", "--lazy", str(directory))
    finally:
        directory.rmdir()


def run_tool(*command: str, accepted: tuple[int, ...] = (0,)) -> None:
    """Run a disk management command.

    Args:
        accepted: The exit codes that indicate success.

    Raises:
        FaultError: The command failed.
    """
    try:
        result = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise FaultError(f"{command[0]} failed: {error}") from error
    if result.returncode not in accepted:
        raise FaultError(f"{command[0]} failed: {result.stderr.strip()}")
