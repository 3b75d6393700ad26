"""An ext4 file system on a loop device that can be throttled or made to fail. Requires root.

Throttling limits the write rate of a cgroup. A failure makes the file system read-only, as the
kernel does after disk errors, so the next write to any open file returns an error.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.errors import FaultError, WaitTimeout
from rucket_platform.faults.disks import fill, free, run_tool
from rucket_platform.faults.write_limits import WriteLimit
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

_TOOLS = ("mount", "umount", "mkfs.ext4", "e2fsck")
_BUSY = "target is busy"
_UNMOUNT_TIMEOUT_S = 10.0
_SMALLEST_SIZE_BYTES = 8 * 1024 * 1024
_REPAIRED = (0, 1)
"""The exit codes of e2fsck for a clean and for a repaired file system."""


@dataclass(frozen=True, slots=True)
class LoopDisk:
    """A file system that is mounted from an image file."""

    directory: Path
    image: Path

    def fill(self) -> None:
        """Use up all free space."""
        fill(self.directory)

    def free(self) -> None:
        """Release the space that `fill` used."""
        free(self.directory)

    def throttle(self, pids: Sequence[int], writes_per_s: int) -> None:
        """Limit the write rate of the given processes and their future children.

        Raises:
            FaultError: This machine does not support write limits.
        """
        self._limit.apply(self._device_number(), pids, writes_per_s)

    def unthrottle(self) -> None:
        """Remove the write limit."""
        self._limit.remove(self._device_number())

    def fail(self) -> None:
        """Make the file system read-only immediately. Unsynced data may be lost."""
        run_tool("mount", "-o", "remount,abort", str(self.directory))

    def repair(self) -> None:
        """Unmount, check and remount the file system. All its files must be closed.

        Raises:
            WaitTimeout: A process still has a file open.
            FaultError: The file system cannot be repaired.
        """
        # The kernel may close a process's files shortly after reporting its exit.
        if not poll(self._unmount, timeout_s=_UNMOUNT_TIMEOUT_S):
            raise WaitTimeout(
                f"could not unmount {self.directory} within {_UNMOUNT_TIMEOUT_S:g} s. Stop any "
                "process that still has files open there"
            )
        run_tool("e2fsck", "-p", str(self.image), accepted=_REPAIRED)
        self.mount()

    def _unmount(self) -> bool:
        try:
            run_tool("umount", str(self.directory))
        except FaultError as error:
            if _BUSY in str(error):
                return False
            raise
        return True

    def mount(self) -> None:
        """Mount the image."""
        run_tool("mount", "-o", "loop", str(self.image), str(self.directory))

    def detach(self) -> None:
        """Unmount the file system, even if files are open. The image keeps its data."""
        run_tool("umount", "--lazy", str(self.directory))

    def erase(self) -> None:
        """Replace the detached image with an empty file system of the same size."""
        size_bytes = self.image.stat().st_size
        self.image.unlink()
        _format(self.image, size_bytes)

    def release(self) -> None:
        """Unmount the file system and release the throttled processes."""
        if self.directory.is_mount():
            self.detach()
        self._limit.release()

    @property
    def _limit(self) -> WriteLimit:
        return WriteLimit(self.image.parent.name)

    def _device_number(self) -> str:
        device = self.directory.stat().st_dev
        return f"{device >> 8}:{device & 0xFF}"


def _format(image: Path, size_bytes: int) -> None:
    with image.open("wb") as file:
        file.truncate(size_bytes)
    run_tool("mkfs.ext4", "-q", "-F", str(image))


def can_use_loop_disk() -> bool:
    """Probe whether the current user can mount a loop disk and make it fail."""
    return _supports_fault(LoopDisk.fail)


def can_throttle() -> bool:
    """Probe whether the current user can mount and throttle a loop disk."""
    return _supports_fault(lambda disk: disk.throttle((), 1000))


def _supports_fault(fault: Callable[[LoopDisk], None]) -> bool:
    if os.geteuid() != 0 or not all(map(shutil.which, _TOOLS)):
        return False
    try:
        with loop_disk(_SMALLEST_SIZE_BYTES) as disk:
            fault(disk)
    except FaultError:
        return False
    return True


@contextmanager
def loop_disk(size_bytes: int) -> Iterator[LoopDisk]:
    """Create and mount a loop disk, and remove it when the context exits.

    Raises:
        FaultError: The disk could not be created or mounted.
    """
    folder = Path(tempfile.mkdtemp(prefix="rucket-loop-disk-"))
    try:
        disk = LoopDisk(folder / "disk", folder / "image")
        disk.directory.mkdir()
        _format(disk.image, size_bytes)
        disk.mount()
        try:
            yield disk
        finally:
            disk.release()
    finally:
        shutil.rmtree(folder)
