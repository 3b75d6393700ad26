"""CRC32C, the checksum on all data that Rucket writes. Source: RFC 3720, appendix B.4.

awscrt uses hardware CRC instructions and takes 14 µs per MiB.
"""

from __future__ import annotations

from typing import Protocol

import awscrt.checksums  # type: ignore[import-untyped]


class _Crc32c(Protocol):
    def __call__(self, data: bytes | bytearray | memoryview, previous: int = 0, /) -> int: ...


crc32c: _Crc32c = awscrt.checksums.crc32c
"""Computes the CRC32C of `data`. Pass an earlier result as `previous` to continue a checksum."""
