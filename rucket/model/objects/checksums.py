"""The algorithms and types of S3 object checksums.

A stored checksum is a ``rucket.model.records.Checksum``. This module does not compute checksums or
handle HTTP. Source: S3 User Guide, "Checking object integrity".
"""

from __future__ import annotations

from enum import StrEnum


class ChecksumAlgorithm(StrEnum):
    """An S3 checksum algorithm. The value is the name used in headers and XML documents."""

    CRC32 = "CRC32"
    CRC32C = "CRC32C"
    CRC64NVME = "CRC64NVME"
    SHA1 = "SHA1"
    SHA256 = "SHA256"
    SHA512 = "SHA512"
    MD5 = "MD5"
    XXHASH64 = "XXHASH64"
    XXHASH3 = "XXHASH3"
    XXHASH128 = "XXHASH128"

    @property
    def digest_size_bytes(self) -> int:
        """The digest size in bytes. CRC and xxHash digests are encoded as big-endian integers."""
        return _DIGEST_SIZE_BYTES[self]

    @property
    def is_crc(self) -> bool:
        """Whether the checksum of an object can be computed from the checksums of its parts."""
        return self in _CRCS


_CRCS = frozenset({ChecksumAlgorithm.CRC32, ChecksumAlgorithm.CRC32C, ChecksumAlgorithm.CRC64NVME})
_DIGEST_SIZE_BYTES = {
    ChecksumAlgorithm.CRC32: 4,
    ChecksumAlgorithm.CRC32C: 4,
    ChecksumAlgorithm.CRC64NVME: 8,
    ChecksumAlgorithm.SHA1: 20,
    ChecksumAlgorithm.SHA256: 32,
    ChecksumAlgorithm.SHA512: 64,
    ChecksumAlgorithm.MD5: 16,
    ChecksumAlgorithm.XXHASH64: 8,
    ChecksumAlgorithm.XXHASH3: 8,
    ChecksumAlgorithm.XXHASH128: 16,
}


class ChecksumType(StrEnum):
    """The scope of a checksum: every byte of the object, or the digests of its parts."""

    COMPOSITE = "COMPOSITE"
    FULL_OBJECT = "FULL_OBJECT"
