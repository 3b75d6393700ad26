"""Self-verifying object bodies, which let every read be compared with the original write.

A body is a section of an endlessly repeated random pool, at an offset derived from the key and the
write number. A body of any size can therefore be sent and verified without a copy in memory.

Manifests of earlier releases rely on the bodies and the labels, so they must never change.
"""

from __future__ import annotations

import random
import sys
import zlib
from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

PIECE_BYTES_MAX = 1024 * 1024
CONTENT_TYPE, LABEL_NAME = "application/x-rucket-test", "rucket-write"
"""The content type of every object, and the name of the user metadata that has its label."""
_IDENTIFYING_BYTES_MIN = 8
_EARLIER_WRITES_MAX = 1000
_PERIOD_BYTES = 16_777_259
"""A prime number, so that swapped parts, stripes or blocks have different contents."""


@cache
def _pool() -> bytes:
    period = random.Random(20260101).randbytes(_PERIOD_BYTES)
    return period + period[:PIECE_BYTES_MAX]


@dataclass(frozen=True, slots=True)
class ObjectContent:
    """Identifies the content of a key by its write number and size."""

    write: int
    size_bytes: int

    def body(self, key: str) -> bytes:
        """Generate the body of this write for `key`."""
        return b"".join(self.pieces(key, 0, self.size_bytes))

    def pieces(self, key: str, start: int, end: int) -> Iterator[memoryview]:
        """Yield the bytes in [start, end), or up to the end of the body if that comes first."""
        end = min(end, self.size_bytes)
        for offset in range(start, end, PIECE_BYTES_MAX):
            position = self._position(key, offset)
            yield memoryview(_pool())[position : position + min(PIECE_BYTES_MAX, end - offset)]

    def contains(self, key: str, offset: int, piece: bytes) -> bool:
        """Return whether the body has `piece`, of at most `PIECE_BYTES_MAX` bytes, at `offset`."""
        return offset + len(piece) <= self.size_bytes and _pool().startswith(
            piece, self._position(key, offset)
        )

    def label(self, key: str) -> str:
        """Return the value of the user metadata, which differs between keys and writes."""
        return f"{self.write}-{zlib.crc32(key.encode()):08x}"

    def headers(self, key: str) -> dict[str, str]:
        """Return the headers that store the metadata."""
        return {"content-type": CONTENT_TYPE, f"x-amz-meta-{LABEL_NAME}": self.label(key)}

    def describe_mismatch(self, key: str, offset: int, piece: bytes) -> str:
        """Explain why the body does not have `piece` at `offset`."""
        if len(piece) >= _IDENTIFYING_BYTES_MIN:
            for write in range(self.write - 1, 0, -1)[:_EARLIER_WRITES_MAX]:
                if ObjectContent(write, sys.maxsize).contains(key, offset, piece):
                    return (
                        f"stale read or dropped write: the server returns write {write} instead "
                        f"of write {self.write}"
                    )
        written = b"".join(self.pieces(key, offset, offset + len(piece)))
        index = next((n for n, byte in enumerate(written) if byte != piece[n]), len(written))
        return f"corrupt body: the first difference is at byte {offset + index}"

    def _position(self, key: str, offset: int) -> int:
        return (zlib.crc32(f"{key} {self.write}".encode()) + offset) % _PERIOD_BYTES


def plain_etag(etag: str) -> str:
    """Remove an ETag's quotes, which some stores omit in listings."""
    return etag.removeprefix("W/").strip('"')
