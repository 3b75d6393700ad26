"""Reads the CPU and memory limits of this process from its cgroups and from the host.

A limit may be set on any ancestor of the process's cgroup, so the lowest visible limit applies.

Source: Linux, Documentation/admin-guide/cgroup-v2.rst and cgroup-v1/, cgroups(7), proc(5).
"""

from __future__ import annotations

import math
import os
import re
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterator

_PROCESS: Final = Path("/proc/self")
_OCTAL_ESCAPE: Final = re.compile(r"\\([0-7]{3})")
_MOUNT: Final = re.compile(r"(?m)^\S+ \S+ \S+ (\S+) (\S+) .*? - (cgroup2?) \S* (\S+)$")


class ContainerLimits(NamedTuple):
    """The resources that all processes of a server may use together."""

    cores: float
    memory_bytes: float


def read_limits(process: Path = _PROCESS) -> ContainerLimits:
    """Returns the limits of a process. Files that are missing or unreadable impose no limit.

    Args:
        process: the process's directory in ``/proc``.
    """
    if hasattr(os, "sched_getaffinity"):
        cores: float = len(os.sched_getaffinity(0))
    else:  # The admin commands also load settings on macOS.
        cores = os.cpu_count() or 1
    memory_bytes = math.inf
    with suppress(AttributeError, OSError, ValueError):
        memory_bytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    for group in _groups(process, "cpu"):
        quota = _numbers(group, "cpu.max") or (
            _numbers(group, "cpu.cfs_quota_us") + _numbers(group, "cpu.cfs_period_us")
        )
        match quota:
            case [quota_us, period_us]:
                cores = min(cores, quota_us / period_us)
            case _:
                pass  # This group has no quota.
    for group in _groups(process, "memory"):
        for name in ("memory.max", "memory.high", "memory.limit_in_bytes"):
            memory_bytes = min([memory_bytes, *_numbers(group, name)])
        # In version 1, this figure includes the ancestors that a container cannot see.
        inherited = re.search(
            r"(?m)^hierarchical_memory_limit (\d{1,20})$", _read(group / "memory.stat")
        )
        if inherited:
            memory_bytes = min(memory_bytes, int(inherited[1]))
    return ContainerLimits(cores, memory_bytes)


def _groups(process: Path, controller: str) -> Iterator[Path]:
    """Yields the directories of the process's cgroup and its ancestors."""
    paths: dict[str, str] = {}
    for line in _read(process / "cgroup").splitlines():
        controllers, _, path = line.partition(":")[2].partition(":")
        paths |= dict.fromkeys(controllers.split(","), path)
    for root, mount_point, kind, options in _MOUNT.findall(_read(process / "mountinfo")):
        key = "" if kind == "cgroup2" else controller
        if key not in paths or (key and key not in options.split(",")):
            continue
        own = PurePosixPath(paths[key])
        parts: tuple[str, ...] = ()
        if own.is_relative_to(_unescape(root)) and ".." not in own.parts:
            parts = own.relative_to(_unescape(root)).parts
        for depth in range(len(parts) + 1):
            yield Path(_unescape(mount_point), *parts[:depth])


def _unescape(field: str) -> str:
    return _OCTAL_ESCAPE.sub(lambda found: chr(int(found[1], 8)), field)


def _numbers(group: Path, name: str) -> list[int]:
    """Returns the positive numbers in a control file, which omits ``max`` and -1."""
    words = _read(group / name).split()
    return [int(word) for word in words if re.fullmatch(r"[1-9][0-9]{0,19}", word)]


def _read(path: Path) -> str:
    try:
        return path.read_text(errors="surrogateescape")
    except OSError, ValueError:
        return ""
