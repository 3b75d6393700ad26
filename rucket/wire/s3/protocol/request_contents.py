"""Checks the body headers of write requests, after authorization and before the body is read.

::

                     body     without a length   undeclared framing   without a checksum
    PutObject        object   411                400                  400 if locked
    UploadPart       part     411                400                  400 if locked or COMPOSITE
    CopyObject       400
    UploadPartCopy   400
    RenameObject     400

A part checksum with a different algorithm from the upload's is also rejected. Each of these
requests would store bytes that the client did not intend or that cannot be verified. Source: S3 API
Reference, PutObject and UploadPart, and S3 User Guide, "Checking object integrity for multipart
uploads".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import InvalidArgument, InvalidRequest, MissingContentLength
from rucket.model.objects.checksums import ChecksumType
from rucket.wire.http.headers import is_aws_chunked
from rucket.wire.s3.protocol.multipart_checksums import algorithm_mismatch_error
from rucket.wire.sigv4.payload_hash import PayloadKind, parse_payload_hash

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import MultipartUpload
    from rucket.wire.s3.protocol.operation import S3Request

_PAYLOAD: Final = "x-amz-content-sha256"
_DECODED_LENGTH: Final = "x-amz-decoded-content-length"


_UPLOAD_OPERATIONS: Final = {"PutObject": "Put Object", "UploadPart": "Put Part"}
"""The operations that have a body, mapped to the names that S3 uses in error messages."""


async def check_contents(
    request: S3Request,
    operation: str,
    *,
    is_locked: bool = False,
    upload: MultipartUpload | None = None,
) -> None:
    """Checks that a request's body meets the requirements of its operation.

    Args:
        request: an authorized request.
        operation: an operation from the table in the module docstring.
        is_locked: whether the new object has a retention or a legal hold.

    Raises:
        MissingContentLength: the request has neither a length nor chunked encoding.
        InvalidArgument: undeclared framing would become part of the object.
        InvalidRequest: the body is not allowed, or the checksum is missing or uses the wrong
            algorithm.
    """
    if operation not in _UPLOAD_OPERATIONS:
        body = request.body
        if body.size_bytes or (body.size_bytes is None and await body.read()):
            raise InvalidRequest(
                "The request included a body, but this operation does not accept one."
            )
        return
    headers = request.headers
    if "content-length" not in headers and "transfer-encoding" not in headers:
        # RFC 9112 §6.3 treats this as an empty body. If a client or proxy dropped the header, that
        # would replace the object with an empty object.
        raise MissingContentLength
    if "content-encoding" in headers and is_aws_chunked(headers):
        _check_framing(headers)
    declared = request.body.declared_checksum
    if is_locked and declared is None and request.body.md5 is None:
        raise InvalidRequest(
            "A Content-MD5 or x-amz-checksum-* HTTP header is required for "
            f"{_UPLOAD_OPERATIONS[operation]} requests with Object Lock parameters"
        )
    if upload is not None and upload.checksum_algorithm:
        actual = "null" if declared is None else declared.algorithm.value
        is_missing = declared is None and upload.checksum_type == ChecksumType.COMPOSITE.value
        if is_missing or (declared is not None and actual != upload.checksum_algorithm):
            raise algorithm_mismatch_error(upload.checksum_algorithm, actual)


def _check_framing(headers: Mapping[str, str]) -> None:
    """Checks that a body labeled ``aws-chunked`` is either signed as chunked or not chunked at all.

    Some clients put this label on plain bodies.
    """
    declared = headers.get(_PAYLOAD)
    kind = None if declared is None else parse_payload_hash(declared).kind
    if kind is not None and kind.is_chunked:
        return
    if kind is PayloadKind.UNSIGNED or _DECODED_LENGTH in headers:
        raise InvalidArgument(
            "aws-chunked encoding is not supported when x-amz-content-sha256 "
            f"{declared or PayloadKind.UNSIGNED.value} is supplied",
            ArgumentName="Content-Encoding",
            ArgumentValue=headers["content-encoding"],
        )
