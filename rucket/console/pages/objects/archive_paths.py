"""Converts object keys to ZIP member names that are safe to extract on any system."""

from __future__ import annotations

import re
import unicodedata
from typing import Final

_FORBIDDEN: Final = re.compile(r'[\x00-\x1f\x7f\\:*?"<>|]|[. ](?=[. ]*\Z)')
_DEVICE: Final = re.compile(r"(con|prn|aux|nul|com\d|lpt\d) *(\.|\Z)", re.IGNORECASE)
_SEGMENT_BYTES_MAX: Final = 240


class ArchivePaths:
    """Gives each key its own relative path, even on a file system that ignores case.

    Attributes:
        size: The number of characters that are held in memory.
    """

    def __init__(self) -> None:
        self.size = 0
        self._folders: dict[tuple[str, str], str] = {}
        self._uses: dict[str, int] = {}

    def name_of(self, path: str) -> str:
        """Returns the member name for a relative key. A folder's name ends with a slash."""
        *segments, last = path.split("/")
        parent = ""
        for segment in segments:
            if (parent, segment) not in self._folders:
                self._folders[parent, segment] = self._unique_name(parent, segment) + "/"
            parent = self._folders[parent, segment]
        return self._unique_name(parent, last) if last else parent

    def _unique_name(self, parent: str, segment: str) -> str:
        safe = segment.encode()[:_SEGMENT_BYTES_MAX].decode(errors="ignore")
        safe = _FORBIDDEN.sub("_", safe) or "_"
        if _DEVICE.match(safe):
            safe = f"_{safe}"
        stem, dot, suffix = safe.rpartition(".") if "." in safe[1:] else (safe, "", "")
        name = parent + safe
        first = _folded(name)
        while _folded(name) in self._uses:
            self._uses[first] += 1
            name = f"{parent}{stem} ({self._uses[first]}){dot}{suffix}"
        self._uses[_folded(name)] = 1
        self.size += len(name)
        return name


def _folded(name: str) -> str:
    return unicodedata.normalize("NFC", name).casefold()
