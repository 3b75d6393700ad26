"""Reads user-edited files, which are UTF-8 with an optional byte order mark and any line ending.

Error messages give the file and line, but never quote content that could be a secret.
"""

from __future__ import annotations

import re
import tomllib
import unicodedata
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import UnreadableFile

if TYPE_CHECKING:
    from pathlib import Path

# An undecodable byte, or the NUL that UTF-16 has beside each ASCII character.
_NOT_UTF_8 = re.compile("[\0\udc80-\udcff]")
_ERROR_LINE = re.compile(r"\(at line (\d+), ")
# Typographic quotes, spaces and hyphens that word processors and web pages substitute.
_TYPOGRAPHIC_CHARACTER = re.compile("[\u00a0\u200b\u2010-\u201f\ufeff]")


def read_text(path: Path) -> str:
    """Read a text file, and convert its line endings to Unix style.

    Raises:
        UnreadableFile: The file cannot be read or decoded.
    """
    try:
        text = path.read_text("utf-8-sig", errors="surrogateescape")
    except OSError as error:
        raise UnreadableFile(f"{path} can't be read: {error.strerror}") from error
    if invalid := _NOT_UTF_8.search(text):
        line = text.count("\n", 0, invalid.start()) + 1
        raise UnreadableFile(
            f"{path}, line {line}: the file is not valid UTF-8. It may have been saved in another "
            "encoding, such as UTF-16 or Windows-1252. Save the file as UTF-8."
        )
    return text


def read_toml(path: Path) -> dict[str, Any]:
    """Parse a TOML file.

    Raises:
        UnreadableFile: The file cannot be read or decoded, or is not valid TOML.
    """
    text = read_text(path)
    try:
        return tomllib.loads(text)
    # Invalid TOML, excessive nesting or a huge number.
    except (ValueError, RecursionError) as error:
        raise UnreadableFile(
            f"{path} is not valid TOML: {error}{_hint(text, str(error))}"
        ) from None


def _hint(text: str, message: str) -> str:
    """Return a hint if the failing line contains a typographic character that TOML rejects."""
    line_match = _ERROR_LINE.search(message)
    character = line_match and _TYPOGRAPHIC_CHARACTER.search(
        text.split("\n")[int(line_match[1]) - 1]
    )
    if not character:
        return ""
    name = unicodedata.name(character[0], "BYTE ORDER MARK").lower()
    return f'. This line contains a {name}. Use plain quotes ("), spaces and hyphens.'
