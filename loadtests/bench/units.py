"""The units and the numeric options that benchmarks share."""

import argparse
from collections.abc import Callable

KIB = 1024
MIB = 1024 * KIB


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
