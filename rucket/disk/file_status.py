"""Tests paths without mistaking an unreadable file for a missing file.

`Path.exists`, `Path.is_file` and `Path.is_dir` return False for every error. An unreadable settings
file would be ignored, and a failing disk would look empty. These functions raise the error.
"""

from __future__ import annotations

import stat
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path


def exists(path: Path) -> bool:
    """Returns whether a path exists. Symbolic links are followed."""
    return bool(_mode(path))


def is_file(path: Path) -> bool:
    """Returns whether a path is a regular file."""
    return stat.S_ISREG(_mode(path))


def is_dir(path: Path) -> bool:
    """Returns whether a path is a directory."""
    return stat.S_ISDIR(_mode(path))


def _mode(path: Path) -> int:
    try:
        return path.stat().st_mode
    except FileNotFoundError, NotADirectoryError:
        return 0
