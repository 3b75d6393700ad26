"""Reads the text files that people write, as editors save them everywhere.

They are UTF-8, UTF-16 or UTF-32, with a byte order mark or without; lines end as on any system. A
file in a code page is refused with what to do: a guess would change secrets and names.
Messages name the file and the line, and repeat nothing of it that could be a secret.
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
# What word processors and web pages put in the place of quotes, blanks and hyphens.
_TYPESET = re.compile("[\u00a0\u200b\u2010-\u201f\ufeff]")


def read_text(path: Path) -> str:
    """The text of a file, with the line ends of Unix.

    Raises:
        UnreadableFile: It can't be read, or isn't in the encoding that it is marked with.
    """
    try:
        content = path.read_bytes()
    except OSError as error:
        raise UnreadableFile(f"{path} can't be read: {error.strerror}") from error
    content = content.removeprefix(codecs.BOM_UTF8)
    encoding = json.detect_encoding(content)  # by the other marks, and by NULs
    try:
        text = content.decode(encoding)
    except UnicodeDecodeError as error:
        line = content[: error.start].decode(encoding, errors="ignore").count("\n") + 1
        raise UnreadableFile(
            f"{path}, line {line}: this isn't {encoding.upper()}, but another encoding, such as "
            "Windows-1252; save the file as UTF-8"
        ) from None
    return with_unix_lines(text)


def check_stack_file_encoding(path: Path) -> None:
    """Refuse a stack file that Pulumi would reject without naming the cause.

    Raises:
        UnreadableFile: The file is neither UTF-8 nor UTF-16 with a byte order mark.
    """
    read_text(path)
    encoding = json.detect_encoding(path.read_bytes())
    if encoding not in ("utf-8", "utf-8-sig", "utf-16"):
        found = "UTF-32" if "32" in encoding else "UTF-16 without a byte order mark"
        raise UnreadableFile(f"{path} is {found}, which Pulumi cannot read; save the file as UTF-8")


def with_unix_lines(text: str) -> str:
    """The text as it is read back once it is written to a file."""
    return text.replace("\r\n", "\n").replace("\r", "\n")


def read_toml(path: Path) -> dict[str, Any]:
    """What a TOML file says.

    Raises:
        UnreadableFile: As for `read_text`, or it isn't TOML.
    """
    text = read_text(path)
    try:
        return tomllib.loads(text)
    except (ValueError, RecursionError) as error:  # no TOML, or tables and numbers without end
        raise UnreadableFile(f"{path} is not TOML: {error}{_hint(text, str(error))}") from None


def _hint(text: str, message: str) -> str:
    """Names a character that looks right to people and is wrong for TOML."""
    place = _ERROR_LINE.search(message)
    typeset = place and _TYPESET.search(text.split("\n")[int(place[1]) - 1])
    if not typeset:
        return ""
    name = unicodedata.name(typeset[0], "BYTE ORDER MARK").lower()
    return f'; there is a {name} in this line: use plain quotes ("), blanks and hyphens'
