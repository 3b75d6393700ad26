"""Checks of the body of a request that writes bytes, by operation. They come once its sender is
authorised, and before the body is read.

::

                     body     without a length   undeclared framing   without a checksum
    PutObject        object   411                400                  400 where it is locked
    UploadPart       part     411                400                  400 where it is locked, or
                                                                      the upload's is COMPOSITE
    CopyObject       400
    UploadPartCopy   400
    RenameObject     400

A checksum of another algorithm than the upload's is refused as well. All of these would store other
bytes than the client means, or bytes that can't be verified. Source: S3 API Reference, PutObject,
UploadPart; S3 User Guide, "Checking object integrity for multipart uploads".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.checksums import ChecksumType
from rucket.model.errors import InvalidArgument, InvalidRequest, MissingContentLength
from rucket.wire.http.headers import is_aws_chunked
from rucket.wire.s3.protocol.multipart_checksums import mismatch
from rucket.wire.sigv4.payload_hash import PayloadKind, parse_payload_hash

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import MultipartUpload
    from rucket.wire.s3.protocol.operation import S3Request

_PAYLOAD: Final = "x-amz-content-sha256"
_DECODED_LENGTH: Final = "x-amz-decoded-content-length"


_WRITING: Final = {"PutObject": "Put Object", "UploadPart": "Put Part"}
"""The operations that have a body, with their names in S3's messages."""


async def check_contents(
    request: S3Request,
    operation: str,
    *,
    is_locked: bool = False,
    upload: MultipartUpload | None = None,
) -> None:
    """Returns if a request meets the requirements of its operation.

    Args:
        request: with an authorised sender.
        operation: one of the table above.
        is_locked: whether the new object has a retention or a legal hold.

    Raises:
        MissingContentLength: the length of the body isn't known, or whether there is one.
        InvalidArgument: it has a framing that would become part of the object.
        InvalidRequest: there is a body where none belongs, or no checksum where one does, or one of
            another algorithm than the upload's.
    """
    if operation not in _WRITING:
        body = request.body
        if body.size_bytes or (body.size_bytes is None and await body.read()):
            raise InvalidRequest(
                "The request included a body. Requests of this type must not include a non-empty "
                "body."
            )
        return
    headers = request.headers
    if "content-length" not in headers and "transfer-encoding" not in headers:
        # RFC 9112 §6.3 takes such a request for one without a body: where a client or a proxy has
        # lost the header, that would empty the object.
        raise MissingContentLength
    if "content-encoding" in headers and is_aws_chunked(headers):
        _check_framing(headers)
    declared = request.body.declared_checksum
    if is_locked and declared is None and request.body.md5 is None:
        raise InvalidRequest(
            "Content-MD5 OR x-amz-checksum- HTTP header is required for "
            f"{_WRITING[operation]} requests with Object Lock parameters"
        )
    if upload is not None and upload.checksum_algorithm:
        actual = "null" if declared is None else declared.algorithm.value
        is_missing = declared is None and upload.checksum_type == ChecksumType.COMPOSITE.value
        if is_missing or (declared is not None and actual != upload.checksum_algorithm):
            raise mismatch(upload.checksum_algorithm, actual)


def _check_framing(headers: Mapping[str, str]) -> None:
    """Returns if a body that says it is ``aws-chunked`` is that by its signature as well, or is the
    object's own encoding: some clients say it of plain bodies.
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
