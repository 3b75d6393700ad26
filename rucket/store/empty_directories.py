"""Decides whether a directory is empty enough for Rucket to adopt it."""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING

from rucket.model.layout import HOUSEKEEPING

if TYPE_CHECKING:
    from rucket.model.layout import Layout
    from rucket.ports.disk import Disk


def list_content(disk: Disk, directory: str, layout: Layout) -> list[str]:
    """Returns the sorted names that make a directory count as not empty. This call blocks.

    The result omits hidden and `HOUSEKEEPING` names. It also omits a subdirectory of `layout` that
    holds only such names, because erasing a node leaves such subdirectories behind.

    Raises:
        FileNotFoundError: The directory does not exist.
    """
    owned = disk.list_directory(directory, layout)

    def is_content(name: str) -> bool:
        if HOUSEKEEPING.fullmatch(name) or (name.startswith(".") and name != ".minio.sys"):
            return False
        inner = layout.subdirectory(name)
        if inner is None or name not in owned:
            return True
        path = posixpath.join(directory, name)
        try:
            return not disk.list_directory(path) or bool(list_content(disk, path, inner))
        except FileNotFoundError:
            return True  # The entry is a link to a disk that is not mounted.

    return list(filter(is_content, disk.list_directory(directory)))
