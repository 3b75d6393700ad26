"""Reads user-edited text files in the encodings that common editors produce.

UTF-8, UTF-16 and UTF-32 are accepted, with or without a byte order mark and with any line endings.
Legacy code pages are rejected, because guessing the encoding could corrupt secrets and names. Error
messages give the file and line, but never quote content that could be a secret.
"""

from __future__ import annotations

import codecs
import json
import re
import tomllib
import unicodedata
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import UnreadableFile

if TYPE_CHECKING:
    from pathlib import Path

_ERROR_LINE = re.compile(r"\(at line (\d+), ")
# Typographic quotes, spaces and hyphens that word processors and web pages substitute.
_TYPOGRAPHIC_CHARACTER = re.compile("[\u00a0\u200b\u2010-\u201f\ufeff]")


def read_text(path: Path) -> str:
    """Read a text file, and convert its line endings to Unix style.

    Raises:
        UnreadableFile: The file cannot be read or decoded.
    """
    try:
        content = path.read_bytes()
    except OSError as error:
        raise UnreadableFile(f"{path} can't be read: {error.strerror}") from error
    content = content.removeprefix(codecs.BOM_UTF8)
    encoding = json.detect_encoding(content)  # Uses other byte order marks and NUL patterns.
    try:
        text = content.decode(encoding)
    except UnicodeDecodeError as error:
        line = content[: error.start].decode(encoding, errors="ignore").count("\n") + 1
        raise UnreadableFile(
            f"{path}, line {line}: the file is not valid {encoding.upper()}. It may have been "
            "saved in another encoding, such as Windows-1252. Save the file as UTF-8."
        ) from None
    return with_unix_lines(text)


def check_stack_file_encoding(path: Path) -> None:
    """Check a stack file's encoding, because Pulumi's own error does not explain the problem.

    Raises:
        UnreadableFile: The file is neither UTF-8 nor UTF-16 with a byte order mark.
    """
    read_text(path)
    encoding = json.detect_encoding(path.read_bytes())
    if encoding not in ("utf-8", "utf-8-sig", "utf-16"):
        found = "UTF-32" if "32" in encoding else "UTF-16 without a byte order mark"
        raise UnreadableFile(
            f"{path} is encoded as {found}, which Pulumi cannot read. Save the file as UTF-8."
        )


def with_unix_lines(text: str) -> str:
    r"""Convert all line endings to `\n`, as reading the text back from a file would."""
    return text.replace("\r\n", "\n").replace("\r", "\n")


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
