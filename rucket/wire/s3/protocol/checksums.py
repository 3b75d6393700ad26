"""Parses, computes and combines S3's additional checksums.

::

    x-amz-checksum-<algorithm>: base64        the value, known before the body
    x-amz-trailer: x-amz-checksum-<algorithm> the value follows the body
    x-amz-sdk-checksum-algorithm: CRC32       the algorithm of that header or trailer

    multipart    COMPOSITE                    FULL_OBJECT
    CRC32(C)     CRC of the parts' CRCs       CRC of the object, derived from the parts' CRCs
    CRC64NVME    not possible                 the same
    others       hash of the parts' hashes    not possible

A value that is not a valid digest for its algorithm gets ``BadDigest``, whereas AWS returns
``InvalidRequest``. Both are status 400. CRC32 comes from zlib, which was twice as fast as awscrt in
benchmarks. The other CRCs and xxHash come from awscrt. All of them release the GIL or take
microseconds.

A declared checksum is verified and stored with the object. If none is declared, `DEFAULT_ALGORITHM`
is computed, as in S3. It costs a hundredth as much as MD5, covers the whole object and can be
combined across parts. Source: S3 User Guide, "Checking object integrity".
"""

from __future__ import annotations

import binascii
from typing import TYPE_CHECKING

import awscrt.checksums  # type: ignore[import-untyped]
import msgspec

from rucket.model.errors import BadDigest, InvalidRequest
from rucket.model.objects.checksums import ChecksumAlgorithm, ChecksumType
from rucket.model.records import Checksum
from rucket.service.data.checksum_hashers import new_hasher

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

HEADER_PREFIX = "x-amz-checksum-"
DEFAULT_ALGORITHM = ChecksumAlgorithm.CRC64NVME
_ALGORITHM_OF_HEADER = {
    f"{HEADER_PREFIX}{algorithm.value.lower()}": algorithm for algorithm in ChecksumAlgorithm
}
_HEADER_OF_ALGORITHM = {algorithm: name for name, algorithm in _ALGORITHM_OF_HEADER.items()}
_TRAILER = "x-amz-trailer"
_SDK_ALGORITHM = "x-amz-sdk-checksum-algorithm"
_DECLARING_HEADERS = frozenset({*_ALGORITHM_OF_HEADER, _TRAILER, _SDK_ALGORITHM})
_OTHER_HEADERS = frozenset({"algorithm", "mode", "type"})
_CRC_COMBINATIONS: dict[ChecksumAlgorithm, Callable[[int, int, int], int]] = {
    ChecksumAlgorithm.CRC32: awscrt.checksums.combine_crc32,
    ChecksumAlgorithm.CRC32C: awscrt.checksums.combine_crc32c,
    ChecksumAlgorithm.CRC64NVME: awscrt.checksums.combine_crc64nvme,
}


class DeclaredChecksum(msgspec.Struct, frozen=True):
    """The checksum that a request declares for its body.

    Args:
        digest: the expected digest, or None if it will arrive in a trailer.
        trailer_name: the trailer that carries the digest, or None if a header carried it.
    """

    algorithm: ChecksumAlgorithm
    digest: bytes | None
    trailer_name: str | None = None

    def expected_digest(self, trailers: Mapping[str, str]) -> bytes:
        """Returns the declared digest. Call this after the body and its trailers have arrived.

        Raises:
            BadDigest: the trailer's value is not a valid digest.
            InvalidRequest: the trailer is missing.
        """
        if self.digest is not None:
            return self.digest
        value = trailers.get(self.trailer_name or "")
        if value is None:
            raise InvalidRequest(
                f"The trailer {self.trailer_name} is declared in x-amz-trailer, but is missing "
                "from the body."
            )
        return parse_digest(self.algorithm, value)


def header_name(algorithm: ChecksumAlgorithm) -> str:
    """Returns the lowercase header name for an algorithm, such as ``x-amz-checksum-crc32``."""
    return _HEADER_OF_ALGORITHM[algorithm]


def check_header_name(name: str) -> None:
    """Checks that a header starting with `HEADER_PREFIX` is a known S3 header.

    Raises:
        InvalidRequest: the header is unknown, so its value would not be verified.
    """
    if name not in _ALGORITHM_OF_HEADER and name[len(HEADER_PREFIX) :] not in _OTHER_HEADERS:
        raise InvalidRequest(
            "The algorithm type you specified in x-amz-checksum- header is invalid."
        )


def parse_digest(algorithm: ChecksumAlgorithm, value: str) -> bytes:
    """Decodes a base64 digest.

    Raises:
        BadDigest: the value is not a valid digest for ``algorithm``.
    """
    try:
        digest = binascii.a2b_base64(value.encode("ascii", "replace"), strict_mode=True)
    except binascii.Error:
        digest = b""
    if len(digest) != algorithm.digest_size_bytes:
        raise BadDigest(f"Value for {header_name(algorithm)} header is invalid.")
    return digest


def check_digest(algorithm: ChecksumAlgorithm, expected: bytes, computed: bytes) -> None:
    """Compares the declared checksum with the computed checksum.

    Raises:
        BadDigest: the checksums differ.
    """
    if expected != computed:
        raise BadDigest(
            f"The {algorithm.value} you specified did not match the calculated checksum."
        )


def parse_trailer_names(headers: Mapping[str, str]) -> frozenset[str]:
    """Returns the trailer names in ``x-amz-trailer``, for the body decoder.

    Raises:
        InvalidRequest: a name is not a checksum header.
    """
    header = headers.get(_TRAILER)
    if header is None:
        return frozenset()
    names = frozenset(name.strip().lower() for name in header.split(",") if name.strip())
    if not names <= _ALGORITHM_OF_HEADER.keys():
        raise InvalidRequest("The value specified in the x-amz-trailer header is not supported")
    return names


def parse_declared_checksum(headers: Mapping[str, str]) -> DeclaredChecksum | None:
    """Returns the checksum that a request declares for its body, or None.

    Raises:
        InvalidRequest: there are several checksums, an unknown algorithm, or a missing value.
        BadDigest: the value is not a valid digest for its algorithm.
    """
    if headers.keys().isdisjoint(_DECLARING_HEADERS):
        return None
    header_names = headers.keys() & _ALGORITHM_OF_HEADER.keys()
    trailer_names = parse_trailer_names(headers)
    if len(header_names) + len(trailer_names) > 1:
        raise InvalidRequest(
            "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed."
        )
    declared: DeclaredChecksum | None = None
    for name in header_names:
        algorithm = _ALGORITHM_OF_HEADER[name]
        declared = DeclaredChecksum(algorithm, parse_digest(algorithm, headers[name]))
    for name in trailer_names:
        declared = DeclaredChecksum(_ALGORITHM_OF_HEADER[name], None, name)
    _check_sdk_algorithm(headers, declared)
    return declared


def _check_sdk_algorithm(headers: Mapping[str, str], declared: DeclaredChecksum | None) -> None:
    text = headers.get(_SDK_ALGORITHM)
    if text is None:
        return
    algorithm = parse_algorithm(text, _SDK_ALGORITHM)
    if declared is None:
        raise InvalidRequest(
            f"{_SDK_ALGORITHM} specified, but no corresponding x-amz-checksum-* or "
            "x-amz-trailer headers were found."
        )
    if declared.algorithm is not algorithm:
        raise InvalidRequest(f"Value for {_SDK_ALGORITHM} header is invalid.")


def parse_algorithm(text: str, name: str) -> ChecksumAlgorithm:
    """Parses an algorithm name, ignoring case.

    Raises:
        InvalidRequest: the algorithm is unknown.
    """
    try:
        return ChecksumAlgorithm(text.upper())
    except ValueError as error:
        raise InvalidRequest(f"Value for {name} header is invalid.") from error


def parse_multipart_checksum(
    headers: Mapping[str, str],
) -> tuple[ChecksumAlgorithm, ChecksumType] | None:
    """Returns the checksum algorithm and type that CreateMultipartUpload requests, or None.

    Raises:
        InvalidRequest: a name is unknown, the algorithm is missing, or the combination is invalid.
    """
    algorithm_text = headers.get("x-amz-checksum-algorithm")
    type_text = headers.get("x-amz-checksum-type")
    if algorithm_text is None:
        if type_text is not None:
            raise InvalidRequest(
                "The x-amz-checksum-type header can only be used with the "
                "x-amz-checksum-algorithm header."
            )
        return None
    algorithm = parse_algorithm(algorithm_text, "x-amz-checksum-algorithm")
    if type_text is None:
        is_full_object_only = algorithm is ChecksumAlgorithm.CRC64NVME
        return (
            algorithm,
            ChecksumType.FULL_OBJECT if is_full_object_only else ChecksumType.COMPOSITE,
        )
    return algorithm, _checksum_type(algorithm, type_text)


def _checksum_type(algorithm: ChecksumAlgorithm, text: str) -> ChecksumType:
    try:
        checksum_type = ChecksumType(text.upper())
    except ValueError as error:
        raise InvalidRequest("Value for x-amz-checksum-type header is invalid.") from error
    is_supported = (
        algorithm.is_crc
        if checksum_type is ChecksumType.FULL_OBJECT
        else algorithm is not ChecksumAlgorithm.CRC64NVME
    )
    if not is_supported:
        raise InvalidRequest(
            f"The {checksum_type.value} checksum type cannot be used with the "
            f"{algorithm.value.lower()} checksum algorithm."
        )
    return checksum_type


def full_object_checksum(algorithm: ChecksumAlgorithm, digest: bytes) -> Checksum:
    """Builds the stored form of a checksum over all bytes of an object or part."""
    return Checksum(algorithm.value, encode_digest(digest))


def composite_checksum(algorithm: ChecksumAlgorithm, digests: Sequence[bytes]) -> Checksum:
    """Builds a COMPOSITE checksum by hashing the concatenated part digests.

    The value has the form ``base64-N``, where N is the number of parts.
    """
    hasher = new_hasher(algorithm)
    hasher.update(b"".join(digests))
    value = f"{encode_digest(hasher.digest())}-{len(digests)}"
    return Checksum(algorithm.value, value, ChecksumType.COMPOSITE.value)


def combined_checksum(algorithm: ChecksumAlgorithm, parts: Sequence[tuple[bytes, int]]) -> Checksum:
    """Builds a FULL_OBJECT checksum by combining the checksums of the parts.

    Args:
        algorithm: a CRC algorithm.
        parts: the digest and size of each part, in order.
    """
    assert algorithm.is_crc, algorithm
    combine = _CRC_COMBINATIONS[algorithm]
    value = 0
    for digest, size_bytes in parts:
        value = combine(value, int.from_bytes(digest, "big"), size_bytes)
    return full_object_checksum(algorithm, value.to_bytes(algorithm.digest_size_bytes, "big"))


def encode_digest(digest: bytes) -> str:
    """Encodes a digest as base64 for headers and documents."""
    return binascii.b2a_base64(digest, newline=False).decode("ascii")


class ComputedChecksum:
    """Computes a checksum for data that has no declared checksum."""

    __slots__ = ("_algorithm", "_hasher")

    def __init__(self, algorithm: ChecksumAlgorithm) -> None:
        self._algorithm = algorithm
        self._hasher = new_hasher(algorithm)

    @property
    def algorithm(self) -> str:
        """The S3 name of the algorithm."""
        return self._algorithm.value

    def update(self, data: bytes | bytearray | memoryview, /) -> None:
        """Adds the next bytes."""
        self._hasher.update(data)

    def checksum(self) -> Checksum:
        """Returns the checksum of all bytes so far."""
        return full_object_checksum(self._algorithm, self._hasher.digest())
