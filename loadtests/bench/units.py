"""Parses and formats the sizes and numbers that benchmarks accept."""

import argparse
from collections.abc import Callable

KIB = 1024
MIB = 1024 * KIB
SIZE_UNITS = {"": 1, "B": 1, "KiB": KIB, "MiB": MIB}


def format_size(size_bytes: int) -> str:
    """Format a size, using the largest unit that divides it evenly."""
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
