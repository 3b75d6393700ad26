"""CRC32C, the checksum on all data that Rucket writes. Source: RFC 3720, appendix B.4.

awscrt uses hardware CRC instructions and takes 14 µs per MiB.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

import awscrt.checksums  # type: ignore[import-untyped]

if TYPE_CHECKING:
    from collections.abc import Callable


class _Crc32c(Protocol):
    def __call__(self, data: bytes | bytearray | memoryview, previous: int = 0, /) -> int: ...


crc32c: _Crc32c = awscrt.checksums.crc32c
"""Computes the CRC32C of `data`. Pass an earlier result as `previous` to continue a checksum."""

continue_crc32c: Callable[[bytes | memoryview, int], int] = getattr(
    getattr(awscrt.checksums, "_awscrt", None), "checksums_crc32c", crc32c
)
"""Like `crc32c` with both arguments, but skips awscrt's Python wrapper if it can.

Index rows are so short that the wrapper is a notable part of their cost.
"""
