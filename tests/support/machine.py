"""One machine with parity, and disks that can really fail. The disks need root."""

from __future__ import annotations

import fcntl
import json
import os
import struct
import subprocess
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Any

from tests.support.forked_rucket import run_rucket
from tests.support.server import RucketProcess

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from pathlib import Path

_SIZE_BYTES = 512 * 1024 * 1024
_EXT4_IOC_SHUTDOWN = 0x8004587D
_WITHOUT_LOG_FLUSH = struct.pack("I", 2)


def machine_on(directory: Path, paths: Sequence[Path], **config: Any) -> RucketProcess:
    """Returns a server that has parity across `paths`. It is not started yet."""
    machine = {"disks": [str(path) for path in paths], **config.pop("machine", {})}
    return RucketProcess(directory, {"machine": machine, **config})


def admin_json(server: RucketProcess, *arguments: str) -> Any:
    """Runs a command of `rucket` against the server. Returns None if it prints no JSON."""
    result = run_rucket(*arguments, "-c", str(server.config_path), "--format", "json")
    return json.loads(result.stdout) if result.stdout else None


class LoopDisk:
    """An ext4 file system on a loop device, which is mounted at `path`."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._image = path.with_suffix(".img")
        self._is_frozen = False
        path.mkdir()
        self.replace()

    def replace(self) -> None:
        """Mounts an empty disk in place of this disk."""
        self.unmount()
        self._image.unlink(missing_ok=True)
        with self._image.open("wb") as image:
            image.truncate(_SIZE_BYTES)
        _run("mkfs.ext4", "-q", "-b", "4096", "-E", "lazy_journal_init=1", self._image)
        self.mount()

    def mount(self, path: Path | None = None) -> None:
        """Mounts the disk, at another path if one is given."""
        self.path = path or self.path
        _run("mount", "-o", "loop", self._image, self.path)

    def unmount(self) -> None:
        """Leaves an empty directory, even if the disk is still in use."""
        self.thaw()
        if os.path.ismount(self.path) or self._is_listed():
            _run("umount", "--lazy", self.path)

    def die(self) -> None:
        """Makes all I/O fail, and discards what has not been synced, as a power cut does."""
        descriptor = os.open(self.path, os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, _EXT4_IOC_SHUTDOWN, _WITHOUT_LOG_FLUSH)
        finally:
            os.close(descriptor)

    def hang(self) -> None:
        """Blocks all writes, in a way that not even SIGKILL interrupts."""
        _run("fsfreeze", "--freeze", self.path)
        self._is_frozen = True

    def thaw(self) -> None:
        """Ends the effect of `hang`."""
        if self._is_frozen:
            _run("fsfreeze", "--unfreeze", self.path)
            self._is_frozen = False

    def _is_listed(self) -> bool:
        with open("/proc/self/mounts") as mounts:  # noqa: PTH123
            return f" {self.path} " in mounts.read()


@contextmanager
def loop_disks(directory: Path, count: int) -> Iterator[list[LoopDisk]]:
    """Yields mounted disks, and unmounts them afterwards."""
    with ExitStack() as stack:
        disks = []
        for number in range(1, count + 1):
            disks.append(LoopDisk(directory / f"data{number}"))
            stack.callback(disks[-1].unmount)
        yield disks


def _run(*command: object) -> None:
    subprocess.run([str(word) for word in command], check=True)
