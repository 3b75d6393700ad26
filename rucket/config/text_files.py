"""Reads configuration files, which are UTF-8 with an optional byte order mark and any line ending.

Error messages name the file and line but never quote content, which could be a secret.
"""

from __future__ import annotations

import re
import tomllib
import unicodedata
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from rucket.model.errors import ConfigurationError

if TYPE_CHECKING:
    from pathlib import Path

TEXT_SIZE_BYTES_MAX: Final = 16 * 1024 * 1024

# An undecodable byte, or the NUL that UTF-16 has beside each ASCII character.
_NOT_UTF_8: Final = re.compile("[\0\udc80-\udcff]")
_ERROR_LINE: Final = re.compile(r"\(at line (\d+), ")
# Characters that word processors and web pages substitute for quotes, spaces and hyphens.
_TYPOGRAPHIC_CHARACTER: Final = re.compile("[\u00a0\u200b\u2010-\u201f\ufeff]")

_CHUNK_SIZE = 64 * 1024


def read_text(path: Path, *, size_bytes_max: int = TEXT_SIZE_BYTES_MAX) -> str:
    """Reads a text file and converts its line endings to Unix style.

    Raises:
        ConfigurationError: the file is unreadable, too large, or not UTF-8.
    """
    try:
        with path.open(encoding="utf-8-sig", errors="surrogateescape") as file:
            # A single read would allocate the whole limit.
            chunks = iter(partial(file.read, _CHUNK_SIZE), "")
            text = "".join(islice(chunks, size_bytes_max // _CHUNK_SIZE + 1))
    except OSError as error:
        raise ConfigurationError(f"{path} can't be read: {error.strerror}") from error
    if len(text) > size_bytes_max:
        raise ConfigurationError(
            f"{path} is larger than {size_bytes_max:,} bytes: check that it is the right file"
        )
    if invalid := _NOT_UTF_8.search(text):
        line = text.count("\n", 0, invalid.start()) + 1
        raise ConfigurationError(
            f"{path}, line {line}: the file is not valid UTF-8. It may have been saved in another "
            "encoding, such as UTF-16 or Windows-1252. Save the file as UTF-8"
        )
    return text


def parse_toml(text: str, path: Path) -> dict[str, Any]:
    """Parses the content of a TOML file.

    Raises:
        ConfigurationError: the content is not valid TOML.
    """
    try:
        return tomllib.loads(text)
    except (ValueError, RecursionError) as error:  # also excessive nesting or huge numbers
        raise ConfigurationError(f"{path} is not TOML: {error}{_hint(text, str(error))}") from None


def _hint(text: str, message: str) -> str:
    """Returns a hint if the failing line contains a typographic character that TOML rejects."""
    line_match = _ERROR_LINE.search(message)
    character_match = line_match and _TYPOGRAPHIC_CHARACTER.search(
        text.split("\n")[int(line_match[1]) - 1]
    )
    if not character_match:
        return ""
    name = unicodedata.name(character_match[0], "BYTE ORDER MARK").lower()
    return f'. This line contains a {name}: use plain quotes ("), spaces and hyphens'
