"""Errors for unsupported format versions. Rucket reads every version that has been released.

`docs/internals/on_disk_format.md` describes how each format evolves.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import OutdatedFormatError, UnknownFormatError

if TYPE_CHECKING:
    from collections.abc import Collection


def unknown_format(subject: str, found: int, known: Collection[int]) -> UnknownFormatError:
    """Returns the error for a format_version that is older or newer than all known versions."""
    if found < min(known):
        return OutdatedFormatError(subject, found, min(known))
    return UnknownFormatError(subject, found, max(known))
