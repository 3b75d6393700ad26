"""Self-verifying object bodies, which let every read be compared with the original write.

A body consists of a header line that identifies the write, followed by bytes from a shared random
pool at an offset derived from the header. A body can therefore be generated and verified without
hashing its contents.
"""

from __future__ import annotations

import random
import zlib
from dataclasses import dataclass

_POOL = random.Random(20260101).randbytes(1024 * 1024)


@dataclass(frozen=True, slots=True)
class ObjectContent:
    """Identifies the content of a key by its write number and size."""

    write: int
    size_bytes: int

    def body(self, key: str) -> bytes:
        """Generate the body of this write for `key`."""
        header = f"{key} {self.write} {self.size_bytes}\n".encode()
        start = zlib.crc32(header) % len(_POOL)
        count = -(-(self.size_bytes + start) // len(_POOL)) + 1
        filler = memoryview(_POOL * count if count > 1 else _POOL)
        return (header + filler[start : start + self.size_bytes])[: self.size_bytes]


def difference(expected: bytes, found: bytes) -> str:
    """Describe where two bodies first differ. Returns an empty string if they are equal."""
    if expected == found:
        return ""
    offset = next(
        (
            index
            for index, (expected_byte, found_byte) in enumerate(zip(expected, found, strict=False))
            if expected_byte != found_byte
        ),
        min(len(expected), len(found)),
    )
    return (
        f"got {len(found)} bytes and expected {len(expected)}. The first difference is at "
        f"byte {offset}"
    )
