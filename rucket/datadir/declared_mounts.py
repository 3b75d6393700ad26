"""Checks that the mounts declared in fstab and systemd units are present.

::

    /etc/fstab, NAME.mount ──> declared ──┐
                                          ├──> paths under a missing mount
    /proc/self/mountinfo ────> mounted ───┘

An unmounted disk leaves an empty directory, and writes to that directory fill the parent file
system. A ``noauto`` entry is ignored because it is mounted manually, unless systemd mounts it on
demand (``x-systemd.automount``). Source: fstab(5), systemd.mount(5).
"""

from __future__ import annotations

import posixpath
import re
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.model.errors import DataDirectoryError, DeviceError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.ports.disk import Disk

FSTAB: Final = "/etc/fstab"
UNIT_DIRECTORIES: Final = ("/etc/systemd/system", "/run/systemd/system")
MOUNTED: Final = "/proc/self/mountinfo"

_UNIT_SUFFIX: Final = ".mount"
_ESCAPE: Final = re.compile(rb"\\([0-7]{3})")
_PIECE_SIZE_BYTES: Final = 64 * 1024
_SIZE_BYTES_MAX: Final = 16 * 1024 * 1024
_AUTOMOUNT: Final = "autofs"


@dataclass(frozen=True, slots=True)
class DeclaredMount:
    """A mount that the system configuration declares.

    Attributes:
        bound: the source directory of a bind mount. Empty for other mounts.
    """

    path: str
    file: str
    remedy: str
    bound: str = ""


def declared_by_fstab(text: str) -> Iterator[DeclaredMount]:
    """Yields the fstab entries that are mounted at boot or on demand."""
    for line in text.split("\n"):
        source, path, kind, options, *_ = (*line.replace("\t", " ").split(), "", "", "", "")
        path = _unescaped(path)
        if source.startswith("#") or not path.startswith("/") or kind == "swap":
            continue
        if not _has(options, "noauto") or _has(options, "x-systemd.automount"):
            bound = _unescaped(source) if _is_bind(options) else ""
            yield DeclaredMount(posixpath.normpath(path), FSTAB, f"mount {path}", bound)


def declared_by_unit(file: str, text: str) -> DeclaredMount | None:
    """Parses a systemd mount unit. Returns None for a masked unit."""
    section, values = "", {"Where": "", "What": "", "Options": ""}
    for line in map(str.strip, text.split("\n")):
        if line.startswith("["):
            section = line
        elif section == "[Mount]":
            key, _, value = line.partition("=")
            values[key.rstrip()] = value.strip().replace("%%", "%")
    if not values["Where"].startswith("/"):
        return None
    remedy = f"systemctl enable --now '{posixpath.basename(file)}'"
    bound = values["What"] if _is_bind(values["Options"]) else ""
    return DeclaredMount(posixpath.normpath(values["Where"]), file, remedy, bound)


def mount_points(text: str) -> set[str]:
    """Returns the mount points in mountinfo that change the directory visible at their path.

    This excludes pending automounts and directories that are bind-mounted onto themselves, which
    systemd does for the writable paths of a service.
    """
    entries = [line.split(" ") for line in text.split("\n") if line]
    mounts = {
        fields[0]: (fields[2], _unescaped(fields[3]), _unescaped(fields[4])) for fields in entries
    }
    points = set()
    for fields in entries:
        device, root, point = mounts[fields[0]]
        below = mounts.get(fields[1])
        if below is not None and fields[0] != fields[1]:
            below_device, below_root, below_point = below
            way = posixpath.relpath(point, below_point)
            same = (below_device, posixpath.normpath(posixpath.join(below_root, way)))
            if (device, root) == same:
                continue
        if fields[fields.index("-") + 1] != _AUTOMOUNT:
            points.add(point)
    return points


def mount_point_of(disk: Disk, path: str, resolve: Callable[[str], str]) -> str:
    """Returns the mount point of the file system that contains, or would contain, `path`."""
    mounted = mount_points(_read(disk, MOUNTED))
    return next((each for each in _and_above(resolve(path)) if each in mounted), "/")


def missing_mount(disk: Disk, path: str, resolve: Callable[[str], str]) -> DeclaredMount | None:
    """Returns the declared mount for `path` if it is not mounted, and None otherwise.

    Args:
        path: the path to be written, which need not exist.
        resolve: resolves the symbolic links in a path.
    """
    declared = list(_declared(disk))
    seen: set[str] = set()
    while path not in seen:  # a directory may be bound onto itself
        seen.add(path)
        above = set(_and_above(resolve(path)))
        # Do not resolve unrelated mounts, which could be on an unresponsive server.
        near = above.union(_and_above(path))
        points = {resolve(each.path): each for each in declared if each.path in near}
        if not points:
            return None
        point = max(points, key=len)
        nearest = points[point]
        with suppress(FileNotFoundError, DeviceError):
            disk.list_directory(point)  # triggers an automount
        mounted = mount_points(_read(disk, MOUNTED))
        is_there = any(each in mounted and len(each) >= len(point) for each in above)
        is_same = bool(nearest.bound) and resolve(nearest.bound) == point
        if mounted and not is_there and not is_same:
            return nearest
        if not nearest.bound:
            return None
        path = posixpath.join(nearest.bound, posixpath.relpath(resolve(path), point))
        path = posixpath.normpath(path)
    return None


def refuse_missing_mount(
    disk: Disk, setting: str, path: str, resolve: Callable[[str], str]
) -> None:
    """Checks that the file system declared for `path`, if any, is mounted.

    Raises:
        DataDirectoryError: the file system is not mounted.
    """
    missing = missing_mount(disk, path, resolve)
    if missing is not None:
        raise DataDirectoryError(
            f"{missing.path} is declared in {missing.file} but is not mounted. Writing to {path} "
            f"({setting}) would fill the underlying disk. Mount the file system with "
            f"`{missing.remedy}`, or remove its entry from {missing.file}"
        )


def _unescaped(field: str) -> str:
    """Decodes the octal escapes that represent whitespace in a path field."""
    raw = field.encode(errors="surrogateescape")
    raw = _ESCAPE.sub(lambda found: bytes([int(found[1], 8) & 0xFF]), raw)
    return raw.decode(errors="surrogateescape")


def _has(options: str, name: str) -> bool:
    return name in options.split(",")


def _is_bind(options: str) -> bool:
    return _has(options, "bind") or _has(options, "rbind")


def _and_above(path: str) -> Iterator[str]:
    while path != "/":
        yield path
        path = posixpath.dirname(path)
    # Skip the root, which is always mounted and proves nothing about the paths under it.


def _declared(disk: Disk) -> Iterator[DeclaredMount]:
    yield from declared_by_fstab(_read(disk, FSTAB))
    for directory in UNIT_DIRECTORIES:
        with suppress(FileNotFoundError, DeviceError):
            for name in disk.list_directory(directory):
                if name.endswith(_UNIT_SUFFIX):
                    file = posixpath.join(directory, name)
                    unit = declared_by_unit(file, _read(disk, file))
                    if unit is not None:
                        yield unit


def _read(disk: Disk, path: str) -> str:
    """Reads a file to its end, because /proc files report no size. Returns "" on failure."""
    content = b""
    with suppress(FileNotFoundError, DeviceError), closing(disk.open(path)) as file:
        while len(content) < _SIZE_BYTES_MAX and (
            piece := file.read_at(len(content), _PIECE_SIZE_BYTES)
        ):
            content += piece
    return content.decode(errors="surrogateescape")
