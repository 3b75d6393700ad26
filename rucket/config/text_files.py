"""Text files of a server, read as editors save them everywhere.

They are UTF-8, UTF-16 or UTF-32, with a byte order mark or without; lines end as on any system. A
file in a code page is refused, with advice: a guess would change secrets and names. Messages name
the file and the line, and repeat nothing of it that could be a secret.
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
_PIECE_SIZE_BYTES: Final = 1024 * 1024

_ERROR_LINE: Final = re.compile(r"\(at line (\d+), ")
# Characters that word processors and web pages put in place of quotes, blanks and hyphens.
_TYPESET: Final = re.compile("[\u00a0\u200b\u2010-\u201f\ufeff]")


def read_text(path: Path, *, size_bytes_max: int = TEXT_SIZE_BYTES_MAX) -> str:
    """The text of a file, with the line ends of Unix.

    Raises:
        ConfigurationError: it can't be read, is too large, or isn't in the encoding that it is
            marked with.
    """
    content = b""
    try:
        with path.open("rb") as file:
            # In pieces: a single read allocates the maximum, however short the file is.
            while len(content) <= size_bytes_max and (piece := file.read(_PIECE_SIZE_BYTES)):
                content += piece
    except OSError as error:
        raise ConfigurationError(f"{path} can't be read: {error.strerror}") from error
    if len(content) > size_bytes_max:
        raise ConfigurationError(f"{path} has more than {size_bytes_max:,} bytes: is it this file?")
    content = content.removeprefix(codecs.BOM_UTF8)
    encoding = json.detect_encoding(content)  # by the other marks, and by NULs
    try:
        text = content.decode(encoding)
    except UnicodeDecodeError as error:
        line = content[: error.start].decode(encoding, errors="ignore").count("\n") + 1
        raise ConfigurationError(
            f"{path}, line {line}: this isn't {encoding.upper()}, but another encoding, such as "
            "Windows-1252; save the file as UTF-8"
        ) from None
    return text.replace("\r\n", "\n").replace("\r", "\n")


def parse_toml(text: str, path: Path) -> dict[str, Any]:
    """The values in the text of a TOML file.

    Raises:
        ConfigurationError: it isn't TOML.
    """
    try:
        return tomllib.loads(text)
    except (ValueError, RecursionError) as error:  # no TOML, or tables and numbers without end
        raise ConfigurationError(f"{path} is not TOML: {error}{_hint(text, str(error))}") from None


def _hint(text: str, message: str) -> str:
    """Names a character that looks right to people and is wrong for TOML."""
    place = _ERROR_LINE.search(message)
    typeset = place and _TYPESET.search(text.split("\n")[int(place[1]) - 1])
    if not typeset:
        return ""
    name = unicodedata.name(typeset[0], "BYTE ORDER MARK").lower()
    return f'; there is a {name} in this line: use plain quotes ("), blanks and hyphens'
