"""The bodies of objects, with their digests."""

from __future__ import annotations

import base64
import hashlib
import random
import zlib
from typing import TYPE_CHECKING, NamedTuple, Self

from awscrt import checksums  # type: ignore[import-untyped]

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

ALGORITHMS: dict[str, Callable[[bytes], bytes]] = {
    "CRC32": lambda body: zlib.crc32(body).to_bytes(4),
    "CRC32C": lambda body: checksums.crc32c(body).to_bytes(4),
    "CRC64NVME": lambda body: checksums.crc64nvme(body).to_bytes(8),
    "SHA1": lambda body: hashlib.sha1(body, usedforsecurity=False).digest(),
    "SHA256": lambda body: hashlib.sha256(body).digest(),
}


def data(seed: int, size: int) -> bytes:
    """Return reproducible bytes in which no block repeats."""
    generator = random.Random(seed)
    block = generator.randbytes(min(size, 2**18))
    # Substituting the bytes of one block is several times faster than generating more blocks.
    tables = (bytes(generator.sample(range(256), 256)) for _ in range((size - 1) // 2**18))
    return b"".join([block, *map(block.translate, tables)])[:size]


class Content(NamedTuple):
    """Bytes, and the Python expression that produces them in a script."""

    body: bytes = b""
    source: str = 'b""'

    @classmethod
    def generate(cls, seed: int, size: int) -> Self:
        """Return the result of `data`."""
        return cls(data(seed, size), f"data({seed}, {size})")

    @classmethod
    def join(cls, parts: Sequence[Content]) -> Self:
        """Concatenate parts."""
        source = " + ".join(part.source for part in parts) or 'b""'
        return cls(b"".join(part.body for part in parts), source)

    def cut(self, start: int, stop: int) -> Content:
        """Return a slice."""
        if (start, stop) == (0, len(self.body)):
            return self
        return Content(self.body[start:stop], f"({self.source})[{start}:{stop}]")


def md5(body: bytes) -> bytes:
    """Return the MD5 digest."""
    return hashlib.md5(body, usedforsecurity=False).digest()


def etag_of(body: bytes) -> str:
    """Return the ETag of a part, or of an object that was written in one request."""
    return f'"{md5(body).hex()}"'


def checksum_of(algorithm: str, body: bytes) -> str:
    """Return the value of a checksum header. The algorithm MD5 is for Content-MD5."""
    return base64.b64encode(ALGORITHMS.get(algorithm, md5)(body)).decode()


def composite_checksum(algorithm: str, parts: Sequence[bytes]) -> str:
    """Return the checksum of the parts' checksums, followed by the number of parts."""
    digests = b"".join(map(ALGORITHMS[algorithm], parts))
    return f"{checksum_of(algorithm, digests)}-{len(parts)}"
