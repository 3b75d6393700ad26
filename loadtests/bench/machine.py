"""Describes the hardware, the software versions and the competing load of a benchmark run."""

import ctypes
import math
import os
import platform
import re
import subprocess
import time
from collections.abc import Mapping
from importlib.metadata import version
from pathlib import Path
from typing import Self

import psutil

GIB = 1024**3
UNKNOWN = "unknown"
DIRTY = "-dirty"
PACKAGE = Path(__file__).parent
PR_SET_CHILD_SUBREAPER = 36
_SUBCOMMAND = ("baseline", "weed")


class OtherProcesses:
    """Measures the CPU time of all visible processes except this process and its descendants.

    Kernel threads are excluded, because they write the benchmark's data. A process that exits is
    still counted, because Linux adds its CPU time to its parent's.

    Attributes:
        cores: The mean number of busy cores. Available after the context exits.
    """

    cores = 0.0

    def __enter__(self) -> Self:
        # Adopt the children of killed servers. Their CPU time would otherwise be added to init's.
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        self._started_s, self._used_s = time.monotonic(), self._cpu_s()
        return self

    def __exit__(self, *_: object) -> None:
        used_s = max(0.0, self._cpu_s() - self._used_s)
        self.cores = round(used_s / (time.monotonic() - self._started_s), 2)
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)

    @staticmethod
    def _cpu_s() -> float:
        own = {os.getpid(), *(child.pid for child in psutil.Process().children(recursive=True))}
        found = [each.info for each in psutil.process_iter(["pid", "ppid", "name", "cpu_times"])]
        kernel = {each["pid"] for each in found if each["name"] == "kthreadd"}
        return math.fsum(
            sum(each["cpu_times"][:4])  # User and system time, of the process and its children.
            for each in found
            if each["cpu_times"] and not {each["pid"], each["ppid"]} & (own | kernel)
        )


def describe_machine(data_dir: Path, programs: Mapping[str, Path]) -> dict[str, str]:
    """Describe the machine. `data_dir` identifies the file system that the stores use."""
    return {
        "cpu": _cpu_model(),
        "cores": str(os.cpu_count()),
        "memory": f"{psutil.virtual_memory().total / GIB:.0f} GiB",
        "kernel": platform.release(),
        "filesystem": _filesystem(data_dir),
        "python": platform.python_version(),
        "boto3": version("boto3"),
        "rucket": f"rucket {version('rucket')}",
        **{name: _version(name, path) for name, path in programs.items()},
    }


def commit(folder: Path = PACKAGE) -> str:
    """Return the commit, followed by `-dirty` if a file other than Markdown is new or changed."""
    git = ("git", "-C", str(folder))
    changes = _output(*git, "status", "--porcelain", "--untracked-files=normal", ":/", ":/!*.md")
    return _output(*git, "rev-parse", "--short=8", "HEAD") + (DIRTY if changes else "")


def _version(name: str, program: Path) -> str:
    """Return the name and version that a program prints, without the trailing build details."""
    text = _output(str(program.absolute()), "version" if name in _SUBCOMMAND else "--version")
    if name == "weed" and (found := re.match(r"version \w+ (\S+)", text)):
        return f"SeaweedFS {found[1]}"
    text = text.replace("version (dev)", "built from source")
    return text.partition("\n")[0].partition(" (")[0].partition(" [")[0]


def _cpu_model() -> str:
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        name, _, value = line.partition(":")
        if name.strip() == "model name":
            return value.strip()
    return UNKNOWN


def _filesystem(directory: Path) -> str:
    mounts = [
        mount
        for mount in psutil.disk_partitions(all=True)
        if directory.resolve().is_relative_to(mount.mountpoint)
    ]
    nearest = max(mounts, key=lambda mount: len(mount.mountpoint), default=None)
    return f"{nearest.fstype} on {nearest.device}" if nearest else UNKNOWN


def _output(*command: str) -> str:
    try:
        result = subprocess.run(command, capture_output=True, text=True, timeout=30, check=True)
    except OSError, subprocess.SubprocessError:
        return UNKNOWN
    return result.stdout.strip()
