"""Parses and formats the sizes, numbers and patterns that benchmarks accept."""

import argparse
import re
from collections.abc import Callable

KIB = 1024
MIB = 1024 * KIB
SIZE_UNITS = {"": 1, "B": 1, "KiB": KIB, "MiB": MIB}
SIZE_BYTES_MAX = 64 * MIB


def parse_size(text: str) -> int:
    """Parse a size such as `64KiB`, `1 MiB` or a plain number of bytes.

    Raises:
        ValueError: The size is malformed, zero or larger than `SIZE_BYTES_MAX`.
    """
    match = re.fullmatch(r"(\d+)\s*([A-Za-z]*)", text.strip())
    if match is None or match[2] not in SIZE_UNITS:
        raise ValueError(f"{text!r} is not a valid size. Use a value such as 1KiB or 1MiB.")
    size = int(match[1]) * SIZE_UNITS[match[2]]
    if not 0 < size <= SIZE_BYTES_MAX:
        raise ValueError(
            f"invalid size {text!r}: the size must be between 1 byte and {SIZE_BYTES_MAX} bytes"
        )
    return size


def format_size(size_bytes: int) -> str:
    """Format a size for `parse_size`, using the largest unit that divides it evenly."""
    for unit in ("MiB", "KiB"):
        if size_bytes % SIZE_UNITS[unit] == 0:
            return f"{size_bytes // SIZE_UNITS[unit]} {unit}"
    return f"{size_bytes} B"


def number_between(kind: type[int | float], low: float, high: float) -> Callable[[str], float]:
    """Return an `argparse` type for an `int` or a `float` in an inclusive range."""

    def parse(text: str) -> float:
        try:
            number = kind(text)
        except ValueError:
            expected = "a whole number" if kind is int else "a number"
            raise argparse.ArgumentTypeError(f"{text!r} is not {expected}") from None
        if not low <= number <= high:
            raise argparse.ArgumentTypeError(f"the value must be between {low:,} and {high:,}")
        return number

    return parse


def parse_pattern(text: str) -> re.Pattern[str]:
    """Parse a regular expression for `argparse`."""
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(f"invalid regular expression: {error}") from error
