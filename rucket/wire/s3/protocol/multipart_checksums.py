"""Checksums for multipart uploads, both for each part and for the completed object.

If an upload is created without a checksum algorithm, Rucket stores CRC64NVME checksums, even if the
client declares other checksums for the parts. The declared checksums are still verified and echoed,
and the object gets a full-object checksum. Source: S3 User Guide, "Checking object integrity for
multipart uploads".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import BadDigest, InvalidRequest
from rucket.model.objects.checksums import ChecksumAlgorithm, ChecksumType
from rucket.wire.http.headers import parse_content_length
from rucket.wire.s3.protocol.checksums import (
    DEFAULT_ALGORITHM,
    HEADER_PREFIX,
    combined_checksum,
    composite_checksum,
    parse_digest,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import Checksum, MultipartUpload
    from rucket.service.s3.multipart import CompletedParts

_VALUE_HEADERS = {f"{HEADER_PREFIX}{algorithm.value.lower()}" for algorithm in ChecksumAlgorithm}
_OBJECT_SIZE = "x-amz-mp-object-size"


def stored_algorithm(upload: MultipartUpload) -> ChecksumAlgorithm:
    """Returns the algorithm used to compute the stored checksum for each part of an upload."""
    if not upload.checksum_algorithm:
        return DEFAULT_ALGORITHM
    return ChecksumAlgorithm(upload.checksum_algorithm)


class CompletionHeaders:
    """The object size and checksum that a CompleteMultipartUpload request declares.

    Raises:
        BadDigest: a checksum is not a valid digest for its algorithm.
    """

    def __init__(self, headers: Mapping[str, str]) -> None:
        self._size_bytes = parse_content_length(headers.get(_OBJECT_SIZE), _OBJECT_SIZE)
        self._type = headers.get("x-amz-checksum-type")
        self._values = {name: value for name, value in headers.items() if name in _VALUE_HEADERS}
        for name, value in self._values.items():
            algorithm = ChecksumAlgorithm(name.removeprefix(HEADER_PREFIX).upper())
            parse_digest(algorithm, value.partition("-")[0])

    def __call__(self, upload: MultipartUpload, parts: CompletedParts) -> Checksum | None:
        """Computes the object's checksum and compares it with the declared values.

        Raises:
            InvalidRequest: the size, algorithm or checksum type does not match.
            BadDigest: the checksum does not match.
        """
        if self._size_bytes is not None and self._size_bytes != parts.size_bytes:
            raise InvalidRequest(
                f"The provided '{_OBJECT_SIZE}' header does not match what was computed."
            )
        algorithm = stored_algorithm(upload)
        checksum_type = upload.checksum_type or ChecksumType.FULL_OBJECT.value
        if self._type is not None and self._type.upper() != checksum_type:
            raise InvalidRequest(
                f"The upload was created using the {checksum_type} checksum mode. The "
                "CompleteMultipartUpload request must use the same checksum mode."
            )
        checksum = _checksum(algorithm, checksum_type, parts)
        if checksum is not None:
            self._compare(checksum)
        return checksum

    def _compare(self, checksum: Checksum) -> None:
        for name, value in self._values.items():
            if name != f"{HEADER_PREFIX}{checksum.algorithm.lower()}":
                declared = name.removeprefix(HEADER_PREFIX)
                raise algorithm_mismatch_error(checksum.algorithm, declared)
            # Some clients omit the part count from a composite checksum.
            if value not in (checksum.value, checksum.value.partition("-")[0]):
                raise BadDigest(
                    f"The {checksum.algorithm} you specified did not match the calculated checksum."
                )


def _checksum(
    algorithm: ChecksumAlgorithm, checksum_type: str, parts: CompletedParts
) -> Checksum | None:
    digests: list[tuple[bytes, int]] = []
    for part in parts.summaries:
        if part.checksum is None or part.checksum.algorithm != algorithm.value:
            return None
        digests.append((parse_digest(algorithm, part.checksum.value), part.size_bytes))
    if checksum_type == ChecksumType.COMPOSITE.value:
        return composite_checksum(algorithm, [digest for digest, _ in digests])
    return combined_checksum(algorithm, digests)


def algorithm_mismatch_error(expected: str, actual: str) -> InvalidRequest:
    """Builds the error for a checksum whose algorithm differs from the upload's."""
    return InvalidRequest(
        f"Checksum Type mismatch occurred, expected checksum Type: {expected.lower()}, actual "
        f"checksum Type: {actual.lower()}"
    )
