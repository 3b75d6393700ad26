"""Finds out which directories fail together, because they share a physical disk.

::

    directory ──> file system ──> block devices ──> whole disks
                  (btrfs may      (partitions, LVM, dm-crypt
                  have several)   and md lead to their disks)

Directories have the same key if they share a disk, directly or through another of the directories.
A file system without a block device, such as tmpfs or NFS, counts as a disk. So does a ZFS pool, a
loop device, and each virtual disk that a hypervisor or a RAID controller presents.

A container's own layer is not a disk. It is stored on one of the host's disks, which the container
cannot identify, so it is assumed to share the disk of another directory.

Source: sysfs-rules.rst and ABI/stable/sysfs-block of Linux, proc_pid_mountinfo(5), btrfs(5).
"""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

_ESCAPE: Final = re.compile(r"\\([0-7]{3})")
_LAYER_TYPES: Final = ("overlay", "aufs", "fuse.fuse-overlayfs")
_LAYER: Final = "container layer"
_VIRTUAL_NVME_MODELS: Final = ("MSFT NVMe Accelerator", "nvme_card")
"""The controllers with which Azure and Compute Engine present separate disks as namespaces."""


def separate_disk_keys(paths: Iterable[str]) -> dict[str, str]:
    """Returns a different disk key for each path, wherever the paths are stored."""
    return {path: path for path in paths}


def disk_keys(paths: Iterable[str]) -> dict[str, str]:
    """Returns the disk key of each path, such as `sda` or `sdb+sdc`. This call blocks.

    Keys are comparable only within one result. A path that does not exist yet gets the key of the
    file system that would contain it.
    """
    topology = DiskTopology()
    disks = {path: topology.disks_of(path) for path in paths}
    real = next((each for each in disks.values() if _LAYER not in each), frozenset({_LAYER}))
    return merge_shared({path: real if _LAYER in each else each for path, each in disks.items()})


def is_container_layer(path: str) -> bool:
    """Returns whether a path is in a container's own file system, and not on a volume."""
    return _LAYER in DiskTopology().disks_of(path)


def merge_shared(disks: Mapping[str, frozenset[str]]) -> dict[str, str]:
    """Returns a key for each path, which is equal for paths that are connected by shared disks."""
    groups: list[frozenset[str]] = []
    for own in disks.values():
        shared = [group for group in groups if group & own]
        groups = [*(group for group in groups if not group & own), own.union(*shared)]
    return {
        path: "+".join(sorted(next(group for group in groups if group & own)))
        for path, own in disks.items()
    }


class DiskTopology:
    """Reads from the kernel which disks a file system uses."""

    def __init__(self, sysfs: str = "/sys", mountinfo: str = "/proc/self/mountinfo") -> None:
        self._sysfs = Path(sysfs)
        self._mountinfo = Path(mountinfo)

    def disks_of(self, path: str) -> frozenset[str]:
        """Returns the names of the disks that store a path. The result is never empty."""
        resolved = Path(os.path.realpath(path))
        for each in (resolved, *resolved.parents):
            try:
                number = each.stat().st_dev
            except FileNotFoundError, NotADirectoryError, PermissionError:
                continue
            except OSError:
                break
            return self.disks_of_file_system(number, each)
        return frozenset({f"unreadable {path}"})

    def disks_of_file_system(self, number: int, path: Path) -> frozenset[str]:
        """Returns the disks of the file system that reports the device `number` for `path`."""
        name = f"{os.major(number)}:{os.minor(number)}"
        block = self._sysfs / "dev" / "block" / name
        if block.exists():
            return self._whole_disks(block)
        # Each btrfs subvolume and each ZFS dataset reports a number of its own.
        kind, source = self._mount_of(path)
        if kind == "btrfs":
            return self._btrfs_disks(source) or frozenset({source})
        if kind in _LAYER_TYPES:
            return frozenset({_LAYER})
        if kind == "zfs":
            return frozenset({f"zfs {source.partition('/')[0]}"})
        return frozenset({f"{kind} {name}".strip()})

    def space_of(self, number: int, path: str) -> str | None:
        """Returns a key for the free space of a file system, or None for a container's layer.

        Partitions have separate space. The subvolumes of btrfs and the datasets of ZFS share space.
        """
        kind, source = self._mount_of(Path(path))
        if kind == "btrfs":
            return f"btrfs {source}"
        if kind == "zfs":
            return f"zfs {source.partition('/')[0]}"
        return None if kind in _LAYER_TYPES else f"{os.major(number)}:{os.minor(number)}"

    def _whole_disks(self, block: Path) -> frozenset[str]:
        block = block.resolve()
        if (block / "partition").exists():
            block = block.parent
        if lower := list(block.glob("slaves/*")):
            return frozenset().union(*map(self._whole_disks, lower))
        # The namespaces of an NVMe drive are listed below its controller or subsystem.
        return frozenset({block.parent.name if _is_nvme_drive(block.parent) else block.name})

    def _btrfs_disks(self, source: str) -> frozenset[str]:
        # A container has no device nodes, so the source is matched by name.
        name = Path(os.path.realpath(source)).name
        for devices in self._sysfs.glob("fs/btrfs/*/devices"):
            members = list(devices.glob("*"))
            if any(name in (each.name, _read(each / "dm" / "name").strip()) for each in members):
                return frozenset().union(*map(self._whole_disks, members))
        return frozenset()

    def _mount_of(self, path: Path) -> tuple[str, str]:
        """Returns the type and the source of the mount that contains a path."""
        mounts = {}
        for line in filter(None, _read(self._mountinfo).split("\n")):
            fields = line.split(" ")
            kind, source, *_ = fields[fields.index("-") + 1 :]
            point = _ESCAPE.sub(lambda found: chr(int(found[1], 8)), fields[4])
            mounts[Path(point)] = (kind, source)
        return next((mounts[each] for each in (path, *path.parents) if each in mounts), ("", ""))


def _is_nvme_drive(directory: Path) -> bool:
    is_nvme = re.fullmatch(r"nvme(-subsys)?\d+", directory.name) is not None
    return is_nvme and not _read(directory / "model").startswith(_VIRTUAL_NVME_MODELS)


def _read(path: Path) -> str:
    try:
        return path.read_text(errors="surrogateescape")
    except OSError:
        return ""
