"""Converts between little-endian bytes and arrays of numbers, without a loop in Python."""

from __future__ import annotations

import sys
from array import array
from typing import TYPE_CHECKING, Literal

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

NumberCode = Literal["I", "Q"]
"""The type code of an unsigned number with 32 or 64 bits."""


def numbers_in(data: memoryview, code: NumberCode) -> Sequence[int]:
    """Returns the numbers in `data`. On a little-endian machine, nothing is copied."""
    if sys.byteorder == "little":
        return data.cast(code)
    numbers = array(code, bytes(data))
    numbers.byteswap()
    return numbers


def encode_numbers(numbers: Iterable[int], code: NumberCode) -> bytes:
    """Encodes the input of `numbers_in`."""
    encoded = array(code, numbers)
    if sys.byteorder != "little":
        encoded.byteswap()
    return encoded.tobytes()
