"""Simulates hard disks with loop devices whose I/O a cgroup limits. Requires root.

The limits model seeks only roughly. They apply to reads and writes separately, and every request
counts as an operation even if it is sequential. With cgroup v1, the kernel's background writeback
is not limited, but the writes of a sync are.

Source: Linux, Documentation/admin-guide/cgroup-v2.rst and cgroup-v1/blkio-controller.rst.
"""

import os
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import psutil

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.units import KIB, MIB
from rucket_platform.wait import poll

OPERATIONS_PER_S = 150
BYTES_PER_S = 200_000_000
CGROUPS = Path("/sys/fs/cgroup")
REQUEST_KIB = 4096
"""The size of readahead and of the largest request, so that a stream can reach `BYTES_PER_S`."""

_TOOL_TIMEOUT_S = 120.0
_EMPTY_TIMEOUT_S = 30.0
_PROBE_S = 2


class IoGroup:
    """A new cgroup, in either a v1 or a v2 hierarchy.

    Raises:
        EndpointError: The I/O controller is unavailable, or the cgroup could not be created.
    """

    def __init__(self, root: Path = CGROUPS) -> None:
        enabled = root / "cgroup.subtree_control"
        self._is_unified = enabled.exists() and "io" in enabled.read_text().split()
        parent = root if self._is_unified else root / "blkio"
        self._directory = parent / f"rucket-bench-disks-{os.getpid()}"
        try:
            self._directory.mkdir()
        except OSError as error:
            raise EndpointError(
                f"cannot create a cgroup that limits I/O: {error}. Run the benchmark as root and "
                "outside a container. With cgroup v2, enable the controller `io`"
            ) from error

    @property
    def command_prefix(self) -> tuple[str, ...]:
        """A command prefix that runs a command and its children in this cgroup."""
        return "sh", "-c", 'echo $$ > "$0" && exec "$@"', str(self._directory / "cgroup.procs")

    def add(self, pid: int) -> None:
        """Move a process into this cgroup."""
        (self._directory / "cgroup.procs").write_text(str(pid))

    def limit(self, device_number: str) -> None:
        """Limit a device, such as ``7:0``, to the speed of a hard disk."""
        limits = {"iops": OPERATIONS_PER_S, "bps": BYTES_PER_S}
        for direction in ("read", "write"):
            for unit, value in limits.items():
                name, text = f"blkio.throttle.{direction}_{unit}_device", str(value)
                if self._is_unified:
                    name, text = "io.max", f"{direction[0]}{unit}={value}"
                (self._directory / name).write_text(f"{device_number} {text}")

    def remove(self) -> None:
        """Wait for the cgroup's processes to exit, then delete the cgroup."""
        poll(lambda: not (self._directory / "cgroup.procs").read_text(), timeout_s=_EMPTY_TIMEOUT_S)
        self._directory.rmdir()


@dataclass(frozen=True, slots=True)
class HardDisk:
    """An ext4 file system at `directory`, which is slow for the processes in `group`."""

    directory: Path
    device: Path
    group: IoGroup

    def replace(self) -> None:
        """Mount a new, empty file system. No process may still use the previous one."""
        self.unmount()
        # Lazy initialization would write in the background during the measurement.
        _run("mkfs.ext4", "-q", "-F", "-E", "lazy_itable_init=0,lazy_journal_init=1", self.device)
        _run("mount", self.device, self.directory)
        # A kernel thread writes the journal. It is invisible in a PID namespace.
        for process in psutil.process_iter(["name"]):
            if process.info["name"] == f"jbd2/{self.device.name}-8":
                self.group.add(process.pid)

    def unmount(self) -> None:
        """Unmount the file system, if it is mounted."""

        def is_unmounted() -> bool:
            # The kernel may close a process's files shortly after reporting its exit.
            with suppress(EndpointError):
                _run("umount", self.directory)
            return not self.directory.is_mount()

        if self.directory.is_mount() and not poll(is_unmounted, timeout_s=_EMPTY_TIMEOUT_S):
            _run("umount", self.directory)

    def probe(self) -> tuple[float, float]:
        """Measure the small reads per second and the sequential bytes per second."""
        small_count, large_count = _PROBE_S * OPERATIONS_PER_S, _PROBE_S * BYTES_PER_S // (4 * MIB)
        small_s, large_s = self._read(4 * KIB, small_count), self._read(4 * MIB, large_count)
        return small_count / small_s, large_count * 4 * MIB / large_s

    def _read(self, size_bytes: int, count: int) -> float:
        started_s = time.monotonic()
        arguments = (f"if={self.device}", "of=/dev/null", f"bs={size_bytes}", f"count={count}")
        _run(*self.group.command_prefix, "dd", "iflag=direct", *arguments)
        return time.monotonic() - started_s


@contextmanager
def hard_disks(directories: Sequence[Path], size_bytes: int) -> Iterator[list[HardDisk]]:
    """Mount a hard disk at each directory. Their users must exit before the context does.

    Raises:
        EndpointError: A disk could not be created.
    """
    with ExitStack() as stack:
        group = IoGroup()
        stack.callback(group.remove)
        disks = []
        for directory in directories:
            directory.mkdir(parents=True)
            stack.callback(directory.rmdir)
            image = directory.with_suffix(".image")
            with image.open("wb") as file:
                file.truncate(size_bytes)
            stack.callback(image.unlink)
            device = Path(_run("losetup", "--find", "--show", image).strip())
            stack.callback(_run, "losetup", "--detach", device)
            attributes = Path("/sys/block", device.name)
            _enlarge_requests(attributes / "queue", stack)
            group.limit((attributes / "dev").read_text().strip())
            disks.append(HardDisk(directory, device, group))
            stack.callback(disks[-1].unmount)
            disks[-1].replace()
        yield disks


def _enlarge_requests(queue: Path, stack: ExitStack) -> None:
    """Changes the queue until `stack` is closed, because a loop device keeps these values."""
    size_kib = min(REQUEST_KIB, int((queue / "max_hw_sectors_kb").read_text()))
    for name, value in (("max_sectors_kb", size_kib), ("read_ahead_kb", REQUEST_KIB)):
        stack.callback((queue / name).write_text, (queue / name).read_text())
        (queue / name).write_text(str(value))


def _run(*command: str | Path) -> str:
    try:
        result = subprocess.run(
            command, capture_output=True, text=True, timeout=_TOOL_TIMEOUT_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise EndpointError(f"{command[0]} failed: {error}") from error
    if result.returncode != 0:
        raise EndpointError(f"{command[0]} failed: {result.stderr.strip()}")
    return result.stdout
