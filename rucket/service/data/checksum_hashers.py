"""Computes S3's additional checksums incrementally."""

from __future__ import annotations

import hashlib
from functools import partial
from typing import TYPE_CHECKING, Protocol

import awscrt.checksums  # type: ignore[import-untyped]
import msgspec

from rucket.cluster.isa_l import crc32
from rucket.model.objects.checksums import ChecksumAlgorithm

if TYPE_CHECKING:
    from collections.abc import Callable

_COPY_CHUNK_BYTES = 64 * 1024


class Hasher(Protocol):
    """Computes a checksum incrementally."""

    def update(self, data: bytes | bytearray | memoryview, /) -> None:
        """Adds the next bytes."""

    def digest(self) -> bytes:
        """Returns the checksum of all bytes so far. A CRC is big-endian."""


class _CrcHasher(msgspec.Struct, eq=False):
    compute: Callable[[bytes | bytearray | memoryview, int], int]
    size_bytes: int
    value: int = 0

    def update(self, data: bytes | bytearray | memoryview, /) -> None:
        self.value = self.compute(data, self.value)

    def digest(self) -> bytes:
        return self.value.to_bytes(self.size_bytes, "big")


class _XxHasher:
    """An xxHash hasher. awscrt accepts only ``bytes``, so data is copied in cache-sized chunks."""

    __slots__ = ("_hash",)

    def __init__(self, new_hash: Callable[[], awscrt.checksums.XXHash]) -> None:
        self._hash = new_hash()

    def update(self, data: bytes | bytearray | memoryview, /) -> None:
        view = memoryview(data)
        for start in range(0, len(view), _COPY_CHUNK_BYTES):
            self._hash.update(bytes(view[start : start + _COPY_CHUNK_BYTES]))

    def digest(self) -> bytes:
        return bytes(self._hash.finalize())


_NEW_HASHERS: dict[ChecksumAlgorithm, Callable[[], Hasher]] = {
    ChecksumAlgorithm.CRC32: partial(_CrcHasher, crc32, 4),
    ChecksumAlgorithm.CRC32C: partial(_CrcHasher, awscrt.checksums.crc32c, 4),
    ChecksumAlgorithm.CRC64NVME: partial(_CrcHasher, awscrt.checksums.crc64nvme, 8),
    ChecksumAlgorithm.SHA1: partial(hashlib.sha1, usedforsecurity=False),
    ChecksumAlgorithm.SHA256: hashlib.sha256,
    ChecksumAlgorithm.SHA512: hashlib.sha512,
    ChecksumAlgorithm.MD5: partial(hashlib.md5, usedforsecurity=False),
    ChecksumAlgorithm.XXHASH64: partial(_XxHasher, awscrt.checksums.XXHash.new_xxhash64),
    ChecksumAlgorithm.XXHASH3: partial(_XxHasher, awscrt.checksums.XXHash.new_xxhash3_64),
    ChecksumAlgorithm.XXHASH128: partial(_XxHasher, awscrt.checksums.XXHash.new_xxhash3_128),
}


def new_hasher(algorithm: ChecksumAlgorithm) -> Hasher:
    """Creates a hasher for `algorithm`."""
    return _NEW_HASHERS[algorithm]()
