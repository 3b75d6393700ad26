"""Reads configuration text files, regardless of the editor or operating system that saved them.

Files may be UTF-8, UTF-16 or UTF-32, with or without a byte order mark, and may use any line
ending. A file in a legacy code page is rejected, because guessing the encoding could alter secrets
and names. Error messages name the file and line but never quote content, which could be a secret.
"""

from __future__ import annotations

import codecs
import json
import re
import tomllib
import unicodedata
from typing import TYPE_CHECKING, Any, Final

from rucket.model.errors import ConfigurationError

if TYPE_CHECKING:
    from pathlib import Path

TEXT_SIZE_BYTES_MAX: Final = 16 * 1024 * 1024
_CHUNK_SIZE_BYTES: Final = 1024 * 1024

_ERROR_LINE: Final = re.compile(r"\(at line (\d+), ")
# Characters that word processors and web pages substitute for quotes, spaces and hyphens.
_TYPOGRAPHIC_CHARACTER: Final = re.compile("[\u00a0\u200b\u2010-\u201f\ufeff]")


def read_text(path: Path, *, size_bytes_max: int = TEXT_SIZE_BYTES_MAX) -> str:
    """Reads a text file and converts its line endings to Unix style.

    Raises:
        ConfigurationError: the file is unreadable, too large, or not in the detected encoding.
    """
    content = b""
    try:
        with path.open("rb") as file:
            # Read in chunks, because a single read would allocate the maximum size.
            while len(content) <= size_bytes_max and (chunk := file.read(_CHUNK_SIZE_BYTES)):
                content += chunk
    except OSError as error:
        raise ConfigurationError(f"{path} can't be read: {error.strerror}") from error
    if len(content) > size_bytes_max:
        raise ConfigurationError(
            f"{path} is larger than {size_bytes_max:,} bytes: check that it is the right file"
        )
    content = content.removeprefix(codecs.BOM_UTF8)
    encoding = json.detect_encoding(content)  # uses the other byte order marks and NUL patterns
    try:
        text = content.decode(encoding)
    except UnicodeDecodeError as error:
        line = content[: error.start].decode(encoding, errors="ignore").count("\n") + 1
        raise ConfigurationError(
            f"{path}, line {line}: the file is not valid {encoding.upper()}. It may have been "
            "saved in another encoding, such as Windows-1252. Save the file as UTF-8"
        ) from None
    return text.replace("\r\n", "\n").replace("\r", "\n")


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
