"""The template filters that format numbers, times and keys."""

from __future__ import annotations

import re
from datetime import UTC, datetime
from typing import Final

_UNKNOWN: Final = "\N{EN DASH}"
_SIZE_UNITS: Final = ("B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB")
_TIME_UNITS: Final = ((86400, "d"), (3600, "h"), (60, "min"), (1, "s"))
_KIB: Final = 1024
_CONTROL_PICTURES: Final = {code: 0x2400 + code for code in range(32)} | {0x7F: 0x2421}
_DIRECTION_CONTROLS: Final = re.compile("[\u202a-\u202e\u2066-\u2069]")


def format_bytes(size_bytes: float | str | None) -> str:
    """Formats a size, as in ``1.5 MiB``."""
    if size_bytes is None:
        return _UNKNOWN
    size, exponent = float(size_bytes), 0
    while round(abs(size), 1) >= _KIB and exponent < len(_SIZE_UNITS) - 1:
        size, exponent = size / _KIB, exponent + 1
    return f"{size:.{min(exponent, 1)}f}".removesuffix(".0") + f" {_SIZE_UNITS[exponent]}"


def format_number(number: float | str | None) -> str:
    """Formats a number with thousands separators and at most one decimal."""
    return _UNKNOWN if number is None else f"{float(number):,.1f}".removesuffix(".0")


def format_duration(duration_s: float | None) -> str:
    """Formats a duration with its two largest units, as in ``3 h 20 min``."""
    if duration_s is None:
        return _UNKNOWN
    if 0 < duration_s < 1:
        return f"{format_number(duration_s * 1000)} ms"
    remaining_s = max(0, round(duration_s))
    parts: list[str] = []
    for unit_s, name in _TIME_UNITS:
        count, remaining_s = divmod(remaining_s, unit_s)
        if count or parts:
            parts.append(f"{count} {name}" if count else "")
    return " ".join(parts[:2]).strip() or "0 s"


def format_plural(count: int, singular: str, plural: str = "") -> str:
    """Formats a count with its noun, as in ``1,200 objects``."""
    return f"{format_number(count)} {singular if count == 1 else plural or singular + 's'}"


def format_key(name: str) -> str:
    """Makes control characters and empty names visible."""
    return _DIRECTION_CONTROLS.sub("\ufffd", name.translate(_CONTROL_PICTURES)) or "/"


def to_datetime(timestamp: str | float | datetime) -> datetime:
    """Converts an ISO 8601 timestamp, or milliseconds since the epoch, to UTC."""
    if isinstance(timestamp, str):
        timestamp = datetime.fromisoformat(timestamp)
    if isinstance(timestamp, datetime):
        return timestamp.astimezone(UTC)
    return datetime.fromtimestamp(timestamp / 1000, UTC)
