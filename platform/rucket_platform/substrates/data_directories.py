"""Inspects, retires and erases the data directories of a node.

A retired directory holds data that the cluster no longer needs. Only a retired directory is ever
erased. The host agent runs this module too, so it imports only the standard library.
"""

from __future__ import annotations

import contextlib
import shutil
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

EMPTY, USED, RETIRED, UNREADABLE = "empty", "used", "retired", "unreadable"

_MARKER = "RETIRED-BY-RUCKET"
_MARKER_TEXT = "The node that used this directory keeps its data elsewhere now.\n"


def content_of(path: str) -> str:
    """Classify a directory as EMPTY, USED, RETIRED or UNREADABLE. A missing one is EMPTY."""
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
    """Empty a retired directory, unless one of `keep` is inside it.

    The directory itself stays, because it may be a mount point.
    """
    directory = Path(path).resolve()
    if content_of(path) != RETIRED or any(directory in Path(one).resolve().parents for one in keep):
        return
    for entry in directory.iterdir():
        if entry.name in (_MARKER, "lost+found"):
            continue
        if entry.is_dir() and not entry.is_symlink():
            shutil.rmtree(entry)
        else:
            entry.unlink()
    # The marker is removed last, so that an interrupted erasure can be repeated.
    (directory / _MARKER).unlink()
