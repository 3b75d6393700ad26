"""Parses human-readable sizes and durations, such as ``64MiB``, ``7d`` and ``1h 30m``.

The name of a setting includes its unit, as in ``size_bytes`` and ``interval_s``. A plain number is
interpreted in that unit.
"""

from __future__ import annotations

import re
from decimal import Decimal
from typing import Final

_BYTES: Final[dict[str, int]] = {
    "b": 1,
    **{f"{letter}ib": 1024**power for power, letter in enumerate("kmgtp", start=1)},
    **{f"{letter}b": 1000**power for power, letter in enumerate("kmgtp", start=1)},
}
_SECONDS: Final = {
    "ms": Decimal("0.001"),
    "s": Decimal(1),
    "m": Decimal(60),
    "min": Decimal(60),
    "h": Decimal(3600),
    "d": Decimal(86_400),
    "w": Decimal(7 * 86_400),
}
_SIZE: Final = re.compile(r"\s*(\d{1,15}(?:\.\d{1,9})?)\s*([a-z]+)(/s)?\s*", re.IGNORECASE)
_SPAN: Final = re.compile(r"\s*(\d{1,15}(?:\.\d{1,9})?)\s*([a-z]+)\s*", re.IGNORECASE)
_DURATION: Final = re.compile(f"(?:{_SPAN.pattern}){{1,6}}", re.IGNORECASE)

_SIZE_ADVICE: Final = "expected a number of bytes, or a size such as 64MiB"
_DURATION_ADVICE: Final = "expected a number of {}, or a duration such as 30s, 12h or 7d"
_UNITS: Final = (
    (re.compile(r"_bytes(_per_s)?(_min|_max)?$"), "bytes", Decimal(1)),
    (re.compile(r"_requests_per_s$"), "", Decimal(1)),
    (re.compile(r"_ms$"), "milliseconds", _SECONDS["ms"]),
    (re.compile(r"_s$"), "seconds", _SECONDS["s"]),
    (re.compile(r"_days$"), "days", _SECONDS["d"]),
)


def unit_of(setting: str) -> str:
    """Returns a setting's unit: bytes, seconds, milliseconds, days, or an empty string.

    Args:
        setting: the last component of the setting's name.
    """
    return next((unit for suffix, unit, _ in _UNITS if suffix.search(setting)), "")


def syntax_hint(setting: str) -> str:
    """Returns a syntax hint for a size or duration setting, or an empty string for other
    settings.
    """
    unit = unit_of(setting)
    return _SIZE_ADVICE if unit == "bytes" else _DURATION_ADVICE.format(unit) if unit else ""


def parse_quantity(setting: str, value: object) -> object:
    """Converts a size or duration string to a number. Returns any other value unchanged."""
    unit = unit_of(setting)
    if not unit or not isinstance(value, str):
        return value
    number = _parse_bytes(value) if unit == "bytes" else _parse_seconds(value)
    if number is None:
        return value
    number /= next(size for _, name, size in _UNITS if name == unit)
    return int(number) if number == number.to_integral_value() else float(number)


def _parse_bytes(text: str) -> Decimal | None:
    found = _SIZE.fullmatch(text)
    if found is None or found[2].lower() not in _BYTES:
        return None
    number: Decimal = Decimal(found[1]) * _BYTES[found[2].lower()]
    return number


def _parse_seconds(text: str) -> Decimal | None:
    if _DURATION.fullmatch(text) is None:
        return None
    spans = [(Decimal(number), unit.lower()) for number, unit in _SPAN.findall(text)]
    if not all(unit in _SECONDS for _, unit in spans):
        return None
    return sum((number * _SECONDS[unit] for number, unit in spans), start=Decimal(0))
