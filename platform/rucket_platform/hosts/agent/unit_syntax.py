"""Quoting for systemd unit files, whose rules differ from a shell's."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable

_PLAIN_PATH = re.compile(r"[\w@+=,./-]+", re.ASCII)
_PLAIN_ARGUMENT = re.compile(r"[\w@+=:,./-]+", re.ASCII)
_CONTROL_CHARACTER = re.compile(r"[\x00-\x1f\x7f]")


def quote_path(path: str) -> str:
    """Quote one element of a list of paths, such as `ReadWritePaths=`.

    Raises:
        ValueError: The path contains a control character, which these lists cannot express.
    """
    if _CONTROL_CHARACTER.search(path):
        raise ValueError(f"the path {path!r} contains a control character")
    return path if _PLAIN_PATH.fullmatch(path) else f'"{_escape(path)}"'


def quote_command(words: Iterable[str]) -> str:
    """Quote a command for `ExecStart=`, which also expands variables and C escapes."""
    return " ".join(map(_quote_argument, words))


def _quote_argument(word: str) -> str:
    if _PLAIN_ARGUMENT.fullmatch(word):
        return word
    escaped = _escape(word).replace("$", "$$")
    return '"' + _CONTROL_CHARACTER.sub(lambda found: f"\\x{ord(found[0]):02x}", escaped) + '"'


def _escape(text: str) -> str:
    return text.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%")
