"""Finds the line number of a setting in a TOML file, for error messages.

The TOML parser does not report positions. Instead, this module parses successively longer prefixes
of the file. It finds the longest valid prefix that does not contain the setting, and the setting
starts on the next line.
"""

from __future__ import annotations

import tomllib
from collections.abc import Mapping, Sequence
from typing import Any, Final

LINES_MAX: Final = 2000
"""Line numbers are omitted for files above this limit, because the search takes quadratic time."""


def line_of(text: str, path: Sequence[str]) -> int | None:
    """Returns the 1-based line on which the value at `path` starts, or None if it is not found.

    Args:
        text: the content of the whole file.
        path: key names and list indexes. If an index is omitted, any list item matches.
    """
    lines = text.split("\n")
    if len(lines) > LINES_MAX:
        return None
    start = 0
    for count in range(1, len(lines) + 1):
        try:
            values = tomllib.loads("\n".join(lines[:count]))
        except (ValueError, RecursionError):
            continue  # in the middle of a value
        if has_value_at(values, path):
            return start + 1
        start = count
    return None


def has_value_at(values: Any, path: Sequence[str]) -> bool:
    """Whether a value is set at `path`. A table that contains only None values counts as unset."""
    if not path:
        return _is_set(values)
    name, *rest = path
    if isinstance(values, Mapping):
        return name in values and has_value_at(values[name], rest)
    if isinstance(values, Sequence) and not isinstance(values, str | bytes):
        if name.isdecimal():
            return int(name) < len(values) and has_value_at(values[int(name)], rest)
        return any(has_value_at(value, path) for value in values)
    return False


def _is_set(value: Any) -> bool:
    if isinstance(value, Mapping):
        return not value or any(map(_is_set, value.values()))
    return value is not None
