"""Inspects, retires and erases the data directories of a node.

A retired directory holds data that the cluster no longer needs. A disk change erases only retired
directories. The host agent runs this module too, so it imports only the standard library.
"""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

EMPTY, USED, RETIRED, UNREADABLE = "empty", "used", "retired", "unreadable"

_IDENTITY = "rucket.json"
_MARKER = "RETIRED-BY-RUCKET"
_MARKER_TEXT = "The node that used this directory keeps its data elsewhere now.\n"


def content_of(path: str) -> str:
    """Classify a directory as EMPTY, USED, RETIRED or UNREADABLE.

    A directory that does not exist counts as EMPTY.
    """
    try:
        names = {entry.name for entry in Path(path).iterdir()} - {"lost+found"}
    except FileNotFoundError:
        return EMPTY
    except OSError:
        return UNREADABLE
    if _MARKER in names:
        return RETIRED
    return USED if names else EMPTY


def retire(path: str) -> None:
    """Mark a directory as no longer needed. A directory on a failed disk stays unmarked."""
    if content_of(path) == USED:
        marker = Path(path) / _MARKER
        # On a full disk the empty file is enough.
        with contextlib.suppress(OSError):
            marker.write_text(_MARKER_TEXT, encoding="utf-8")


def erase(path: str, keep: Sequence[str]) -> None:
    """Delete the contents of a retired directory, unless it contains a path listed in `keep`.

    The directory itself stays, because it may be a mount point.
    """
    directory = Path(path).resolve()
    if content_of(path) != RETIRED or any(
        directory in Path(kept_path).resolve().parents for kept_path in keep
    ):
        return
    for entry in directory.iterdir():
        if entry.name not in (_MARKER, "lost+found"):
            _remove(entry)
    # The marker is removed last, so that an interrupted erasure can be repeated.
    (directory / _MARKER).unlink()


def delete(directory: Path) -> None:
    """Delete as much of a removed node's directory as possible. A symbolic link is not followed."""
    if directory.is_symlink():
        return
    with contextlib.suppress(OSError):
        for entry in directory.iterdir():
            with contextlib.suppress(OSError):
                _remove(entry)
        directory.rmdir()


def _remove(entry: Path) -> bool:
    """Delete a file or a directory tree, except for other nodes' data directories.

    Returns True if the path was deleted completely.
    """
    if entry.is_symlink() or not entry.is_dir():
        entry.unlink()
        return True
    if (entry / _IDENTITY).exists() and not (entry / _MARKER).exists():
        return False
    spared = [child for child in entry.iterdir() if not _remove(child)]
    if not spared:
        entry.rmdir()
    return not spared
