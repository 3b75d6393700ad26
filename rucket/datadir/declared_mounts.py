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
MOUNTINFO: Final = "/proc/self/mountinfo"

_UNIT_SUFFIX: Final = ".mount"
_ESCAPE: Final = re.compile(rb"\\([0-7]{3})")
_CHUNK_SIZE_BYTES: Final = 64 * 1024
_SIZE_BYTES_MAX: Final = 16 * 1024 * 1024
_AUTOMOUNT: Final = "autofs"


@dataclass(frozen=True, slots=True)
class DeclaredMount:
    """A mount declared in fstab or in a systemd unit.

    Attributes:
        bind_source: the source directory of a bind mount. Empty for other mounts.
    """

    path: str
    file: str
    remedy: str
    bind_source: str = ""


def parse_fstab(text: str) -> Iterator[DeclaredMount]:
    """Yields the fstab entries that are mounted at boot or on demand."""
    for line in text.split("\n"):
        source, path, kind, options, *_ = (*line.replace("\t", " ").split(), "", "", "", "")
        path = _unescaped(path)
        if source.startswith("#") or not path.startswith("/") or kind == "swap":
            continue
        if not _has_option(options, "noauto") or _has_option(options, "x-systemd.automount"):
            bind_source = _unescaped(source) if _is_bind(options) else ""
            yield DeclaredMount(posixpath.normpath(path), FSTAB, f"mount {path}", bind_source)


def parse_mount_unit(file: str, text: str) -> DeclaredMount | None:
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
    bind_source = values["What"] if _is_bind(values["Options"]) else ""
    return DeclaredMount(posixpath.normpath(values["Where"]), file, remedy, bind_source)


def mount_points(text: str) -> set[str]:
    """Parses mountinfo and returns the mount points that actually hide the underlying directory.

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
        parent = mounts.get(fields[1])
        if parent is not None and fields[0] != fields[1]:
            parent_device, parent_root, parent_point = parent
            relative_path = posixpath.relpath(point, parent_point)
            underlying = (
                parent_device,
                posixpath.normpath(posixpath.join(parent_root, relative_path)),
            )
            if (device, root) == underlying:
                continue
        if fields[fields.index("-") + 1] != _AUTOMOUNT:
            points.add(point)
    return points


def mount_point_of(disk: Disk, path: str, resolve: Callable[[str], str]) -> str:
    """Returns the mount point of the file system that contains, or would contain, `path`."""
    mounted = mount_points(_read(disk, MOUNTINFO))
    return next((each for each in _path_and_ancestors(resolve(path)) if each in mounted), "/")


def location_in_file_system(disk: Disk, resolved_path: str) -> str:
    """Returns a path relative to the root of the file system that contains, or would contain, it.

    The result looks through bind mounts. It is ``/`` if a whole file system is mounted at the path.
    """
    entries = [line.split(" ") for line in _read(disk, MOUNTINFO).split("\n") if line]
    roots = {_unescaped(fields[4]): _unescaped(fields[3]) for fields in entries}
    point = next((each for each in _path_and_ancestors(resolved_path) if each in roots), "/")
    relative_path = posixpath.relpath(resolved_path, point)
    return posixpath.normpath(posixpath.join(roots.get(point, "/"), relative_path))


def describe_mount(disk: Disk, path: str, resolve: Callable[[str], str]) -> str:
    """Returns which directory of a file system is mounted where, for the mount that contains
    `path`. An example is ``/ on /mnt/disk2``.

    The result stays the same if another disk is mounted in the same way. It changes if the disk is
    unmounted, even if a container's bind mount now shows the directory below the mount point.
    """
    text = _read(disk, MOUNTINFO)
    mounted = mount_points(text)
    point = next((each for each in _path_and_ancestors(resolve(path)) if each in mounted), "/")
    entries = (line.split(" ") for line in text.split("\n") if line)
    roots = {_unescaped(fields[4]): _unescaped(fields[3]) for fields in entries}
    return f"{roots.get(point, '/')} on {point}"


def missing_mount(disk: Disk, path: str, resolve: Callable[[str], str]) -> DeclaredMount | None:
    """Returns the declared mount for `path` if it is not mounted, and None otherwise.

    Args:
        path: the path to be written, which need not exist.
        resolve: resolves the symbolic links in a path.
    """
    declared = list(_declared_mounts(disk))
    seen: set[str] = set()
    while path not in seen:  # a directory may be bound onto itself
        seen.add(path)
        ancestors = set(_path_and_ancestors(resolve(path)))
        # Do not resolve unrelated mounts, which could be on an unresponsive server.
        candidates = ancestors.union(_path_and_ancestors(path))
        points = {resolve(each.path): each for each in declared if each.path in candidates}
        if not points:
            return None
        point = max(points, key=len)
        nearest = points[point]
        with suppress(FileNotFoundError, DeviceError):
            disk.list_directory(point)  # triggers an automount
        mounted = mount_points(_read(disk, MOUNTINFO))
        is_mounted = any(each in mounted and len(each) >= len(point) for each in ancestors)
        is_self_bind = bool(nearest.bind_source) and resolve(nearest.bind_source) == point
        if mounted and not is_mounted and not is_self_bind:
            return nearest
        if not nearest.bind_source:
            return None
        path = posixpath.join(nearest.bind_source, posixpath.relpath(resolve(path), point))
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
            f"the file system {missing.path} is declared in {missing.file} but is not mounted. "
            f"The setting {setting} points to {path}, so the server would fill the underlying "
            f"disk. Mount the file system with `{missing.remedy}`, or remove its entry from "
            f"{missing.file}"
        )


def _unescaped(field: str) -> str:
    """Decodes the octal escapes that represent whitespace in a path field."""
    raw = field.encode(errors="surrogateescape")
    raw = _ESCAPE.sub(lambda found: bytes([int(found[1], 8) & 0xFF]), raw)
    return raw.decode(errors="surrogateescape")


def _has_option(options: str, name: str) -> bool:
    return name in options.split(",")


def _is_bind(options: str) -> bool:
    return _has_option(options, "bind") or _has_option(options, "rbind")


def _path_and_ancestors(path: str) -> Iterator[str]:
    while path != "/":
        yield path
        path = posixpath.dirname(path)
    # Skip the root, which is always mounted and proves nothing about the paths under it.


def _declared_mounts(disk: Disk) -> Iterator[DeclaredMount]:
    yield from parse_fstab(_read(disk, FSTAB))
    for directory in UNIT_DIRECTORIES:
        with suppress(FileNotFoundError, DeviceError):
            for name in disk.list_directory(directory):
                if name.endswith(_UNIT_SUFFIX):
                    file = posixpath.join(directory, name)
                    unit = parse_mount_unit(file, _read(disk, file))
                    if unit is not None:
                        yield unit


def _read(disk: Disk, path: str) -> str:
    """Reads a file to its end, because /proc files report no size. Returns "" on failure."""
    content = b""
    with suppress(FileNotFoundError, DeviceError), closing(disk.open(path)) as file:
        while len(content) < _SIZE_BYTES_MAX and (
            chunk := file.read_at(len(content), _CHUNK_SIZE_BYTES)
        ):
            content += chunk
    return content.decode(errors="surrogateescape")
