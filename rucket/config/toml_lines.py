"""The lines of settings in a TOML file, for messages.

The parser doesn't tell. But the first lines of a file can be parsed alone, so the line of a setting
follows the longest such beginning that lacks it.
"""

from __future__ import annotations

import tomllib
from collections.abc import Mapping, Sequence
from typing import Any, Final

LINES_MAX: Final = 2000
"""Of longer files nothing is said: the time it takes grows with the square of the lines."""


def line_of(text: str, path: Sequence[str]) -> int | None:
    """The line, counted from 1, where the value at `path` begins; None if it can't be found.

    Args:
        text: of the whole file.
        path: names of keys, and indexes of lists. Where an index is left out, any item will do.
    """
    lines = text.split("\n")
    if len(lines) > LINES_MAX:
        return None
    begin = 0
    for count in range(1, len(lines) + 1):
        try:
            values = tomllib.loads("\n".join(lines[:count]))
        except (ValueError, RecursionError):
            continue  # in the middle of a value
        if says(values, path):
            return begin + 1
        begin = count
    return None


def says(values: Any, path: Sequence[str]) -> bool:
    """Whether there is something at `path`; a table of which all is None says nothing."""
    if not path:
        return _is_said(values)
    name, *below = path
    if isinstance(values, Mapping):
        return name in values and says(values[name], below)
    if isinstance(values, Sequence) and not isinstance(values, str | bytes):
        if name.isdecimal():
            return int(name) < len(values) and says(values[int(name)], below)
        return any(says(value, path) for value in values)
    return False


def _is_said(value: Any) -> bool:
    if isinstance(value, Mapping):
        return not value or any(map(_is_said, value.values()))
    return value is not None
