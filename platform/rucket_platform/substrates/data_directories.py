"""Inspects, retires and erases the data directories of a node.

A retired directory holds data that the cluster no longer needs. A disk change erases only retired
directories. Only entries that Rucket creates are ever deleted. The host agent runs this module too,
so it imports only the standard library and the layout, which is sent with it.
"""

from __future__ import annotations

import contextlib
import json
import re
from fnmatch import fnmatchcase
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rucket.disk import file_status
from rucket.model import layout

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

EMPTY, USED, RETIRED, UNREADABLE = "empty", "used", "retired", "unreadable"

CLAIM = "rucket-deployment.json"
"""The file that names the deployment that owns a directory."""

_IDENTITY = "rucket.json"
_DEVICE_IDENTITY = "device.json"
_MACHINE_IDENTITY = "machine.json"
_MARKER = "RETIRED-BY-RUCKET"
_IDENTITIES = (_IDENTITY, _DEVICE_IDENTITY, _MACHINE_IDENTITY, _MARKER)
_MARKER_TEXT = "The node that used this directory keeps its data elsewhere now.\n"
_CLAIMS = layout.Layout(rf"{re.escape(CLAIM)}(?:\.new)?")
_STORE_LAYOUTS = (layout.DATA_DIRECTORY, layout.DEVICE, layout.MACHINE_DISK)
# A server whose data directory is removed writes these entries again in its last seconds.
_STATUS_FILE = re.compile(r"(?:reserve|consensus\.json)(?:\.new)?")
_STATUS = layout.Layout(
    _STATUS_FILE.pattern,
    {name: layout.DATA_DIRECTORY.directories[name] for name in ("run", "state")},
)


def machine_disks(settings: Mapping[str, Any]) -> list[str]:
    """Return the disks in the settings of one machine with parity. Empty for any other node."""
    return list(settings.get("machine", {}).get("disks", ()))


def configured_data_dir(settings: Mapping[str, Any]) -> str | None:
    """Return the data directory in a node's settings. With parity, the first disk stands for it."""
    data_dir: str | None = settings.get("storage", {}).get("data_dir")
    return next(iter(machine_disks(settings)), data_dir)


def content_of(path: str) -> str:
    """Classify a directory as EMPTY, USED, RETIRED or UNREADABLE.

    A directory that does not exist counts as EMPTY.
    """
    try:
        names = _content(Path(path)) - {CLAIM}
    except FileNotFoundError:
        return EMPTY
    except OSError:
        return UNREADABLE
    if _MARKER in names:
        return RETIRED
    return USED if names else EMPTY


def has_content(path: Path) -> bool:
    """Whether `path` is a directory with more than the housekeeping files of other programs."""
    return file_status.is_dir(path) and bool(_content(path))


def _content(directory: Path, *layouts: layout.Layout) -> set[str]:
    """Return the names in a directory, except housekeeping files and what an erasure leaves."""
    names = set()
    for entry in directory.iterdir():
        if layout.HOUSEKEEPING.fullmatch(entry.name):
            continue
        inner = _subdirectory(entry, layouts or _STORE_LAYOUTS)
        with contextlib.suppress(OSError):
            if inner is not None and any(entry.iterdir()) and not _content(entry, inner):
                continue
        names.add(entry.name)
    return names


def holds_store(path: str) -> bool:
    """Whether a server has initialized this data directory, and the directory is not retired."""
    try:
        names = {entry.name for entry in Path(path).iterdir()}
    except OSError:
        return False
    identities = names & {_IDENTITY, _MACHINE_IDENTITY}
    return _MARKER not in names and any(file_status.exists(Path(path, it)) for it in identities)


def is_identified(directory: Path) -> bool:
    """Whether a file shows that a server has used this directory for its data or as a device."""
    names = (*_IDENTITIES, CLAIM)
    return any(file_status.exists(directory / name) for name in names)


def ambiguous_files(directory: Path) -> list[Path]:
    """Return the files that `delete` keeps, because only their common names point to Rucket."""
    if not file_status.is_dir(directory) or is_identified(directory):
        return []
    return sorted(entry for entry in directory.iterdir() if _STATUS_FILE.fullmatch(entry.name))


def is_device_of(device: Path, data_dir: Path) -> bool:
    """Whether the identity files show that a blob device belongs to a data directory."""
    try:
        owner = json.loads((device / _DEVICE_IDENTITY).read_bytes())["content"]["node_id"]
        return bool(owner == json.loads((data_dir / _IDENTITY).read_bytes())["node_id"])
    except OSError, ValueError, KeyError, TypeError:
        return False


def store_of(disk: Path) -> str | None:
    """Return the ID of the store with parity that a disk belongs to, if the disk is readable."""
    try:
        return str(json.loads((disk / _MACHINE_IDENTITY).read_bytes())["disk"]["store"]["store_id"])
    except OSError, ValueError, KeyError, TypeError:
        return None


def linked_entries(directory: Path) -> list[Path]:
    """Return the symbolic links behind which `delete` would leave Rucket's files."""
    layouts = _layouts_of(directory)
    entries = sorted(directory.iterdir()) if file_status.is_dir(directory) else []
    return [
        entry
        for entry in entries
        if entry.is_symlink()
        and any(each.owns(entry.name, layout.EntryKind.OTHER) for each in layouts)
    ]


def unrelated_file(data_dir: Path) -> Path | None:
    """Return a file below a new data directory that no Rucket server has written, if any."""
    for file in _files_outside_stores(data_dir):
        inner = _STATUS
        for name in file.parent.relative_to(data_dir).parts:
            inner = inner.subdirectory(name) or layout.Layout()
        if not inner.has_file(file.name):
            return file
    return None


def _files_outside_stores(directory: Path) -> Iterator[Path]:
    """Yield the files below `directory`, except those in a node's data directory or device."""
    with contextlib.suppress(OSError):
        if any(file_status.exists(directory / name) for name in _IDENTITIES):
            return
        for entry in directory.iterdir():
            if entry.name == CLAIM or layout.HOUSEKEEPING.fullmatch(entry.name):
                continue
            if file_status.is_dir(entry) and not entry.is_symlink():
                yield from _files_outside_stores(entry)
            else:
                yield entry


def retire(path: str) -> None:
    """Mark a directory as no longer needed. A directory on a failed disk stays unmarked."""
    if content_of(path) == USED:
        marker = Path(path) / _MARKER
        # On a full disk the empty file is enough.
        with contextlib.suppress(OSError):
            marker.write_text(_MARKER_TEXT, encoding="utf-8")


def erase(path: str, keep: Sequence[str]) -> None:
    """Delete Rucket's files in a retired directory, unless it contains a path listed in `keep`.

    The directory itself stays, because it may be a mount point.
    """
    directory = Path(path).resolve()
    if content_of(path) != RETIRED or any(
        directory in Path(kept_path).resolve().parents for kept_path in keep
    ):
        return
    _remove_own(directory, _layouts_of(directory))
    # The marker is removed last, so that an interrupted erasure can be repeated.
    (directory / _MARKER).unlink()


def delete(directory: Path) -> None:
    """Delete Rucket's files in a data directory or device, and the directory if it is then empty.

    Raises:
        OSError: A file could not be deleted.
    """
    if file_status.is_dir(directory):
        _remove_own(directory, _layouts_of(directory), keep=ambiguous_files(directory))
        (directory / _MARKER).unlink(missing_ok=True)
        with contextlib.suppress(OSError):  # It may be a mount point, or hold other files.
            directory.rmdir()


def remove_entries(directory: Path, patterns: Sequence[str]) -> None:
    """Delete the entries that match the patterns, and their temporary `.new` files.

    A pattern may name one subdirectory, which is removed once it is empty. Symbolic links in
    `directory` are not followed.
    """
    for pattern in patterns:
        subdirectory, _, name = pattern.rpartition("/")
        parent = directory / subdirectory
        if not file_status.is_dir(parent) or (subdirectory and parent.is_symlink()):
            continue
        for entry in parent.iterdir():
            if fnmatchcase(entry.name, name) or (
                fnmatchcase(entry.name, f"{name}.new") and not file_status.is_dir(entry)
            ):
                _remove(entry)
        if subdirectory:
            with contextlib.suppress(OSError):
                parent.rmdir()


def _layouts_of(directory: Path) -> tuple[layout.Layout, ...]:
    data = (layout.DATA_DIRECTORY, _CLAIMS)
    if file_status.exists(directory / _MACHINE_IDENTITY):
        return (layout.MACHINE_DISK, _CLAIMS)
    if not file_status.exists(directory / _DEVICE_IDENTITY):
        return data
    return (layout.DEVICE, *(data if file_status.exists(directory / _IDENTITY) else ()))


def _subdirectory(entry: Path, layouts: Sequence[layout.Layout]) -> layout.Layout | None:
    """Return the layout of one of Rucket's subdirectories, or None for any other entry."""
    inner = next(filter(None, (each.subdirectory(entry.name) for each in layouts)), None)
    return (
        inner
        if inner is not None and not entry.is_symlink() and file_status.is_dir(entry)
        else None
    )


def _remove_own(
    directory: Path, layouts: Sequence[layout.Layout], keep: Sequence[Path] = ()
) -> None:
    """Delete Rucket's files below a directory, and the subdirectories that are then empty.

    The identity files are deleted last, so that an interrupted deletion can be repeated.
    """
    last = {_DEVICE_IDENTITY: 1, CLAIM: 2, _IDENTITY: 3, _MACHINE_IDENTITY: 3}
    for entry in sorted(directory.iterdir(), key=lambda each: last.get(each.name, 0)):
        inner = _subdirectory(entry, layouts)
        if inner is None:
            is_own = any(each.has_file(entry.name) for each in (*layouts, layout.TEMPORARY_FILES))
            if (
                is_own
                and entry not in keep
                and (entry.is_symlink() or not file_status.is_dir(entry))
            ):
                entry.unlink(missing_ok=True)
        elif layout.MACHINE_DISK in layouts or not _is_live_store(entry):
            _remove_own(entry, (inner,))
            with contextlib.suppress(OSError):  # It holds other files.
                entry.rmdir()


def _is_live_store(directory: Path) -> bool:
    return file_status.exists(directory / _IDENTITY) and not file_status.exists(directory / _MARKER)


def _remove(entry: Path) -> bool:
    """Delete a file or a directory tree, except for other nodes' data directories.

    Returns True if the path was deleted completely.
    """
    if entry.is_symlink() or not file_status.is_dir(entry):
        entry.unlink()
        return True
    if _is_live_store(entry):
        return False
    spared = [child for child in entry.iterdir() if not _remove(child)]
    if not spared:
        entry.rmdir()
    return not spared
