"""Rejects headers that request unsupported features, instead of ignoring them.

A client that requests encryption, a lock or a grant and gets a 200 assumes that it took effect.
Values that have no effect are accepted. Like S3, Rucket rejects If-None-Match with a specific ETag
on a write. Clients use this behavior to identify the server. Rucket also rejects partial writes,
and writes or deletes that use If-Modified-Since or If-Unmodified-Since (except RenameObject).

Source: S3 API Reference, "PutObject" and "CreateBucket", and S3 User Guide, "Access control list
(ACL) overview" and "How to prevent object overwrites with conditional writes".
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from rucket.model.errors import InvalidRequest, OperationNotImplemented
from rucket.wire.s3.protocol import server_side_encryption
from rucket.wire.s3.protocol.access_control import GRANT_HEADERS
from rucket.wire.s3.protocol.checksums import HEADER_PREFIX, check_header_name
from rucket.wire.s3.protocol.common_headers import COMMON_HEADERS
from rucket.wire.s3.protocol.user_metadata import EXTRACT_ARCHIVE

if TYPE_CHECKING:
    from collections.abc import Mapping

_PREFIX = "x-amz-"
_UNSUPPORTED_HEADERS = frozenset(
    {
        "x-amz-if-match-initiated-time",
        "x-amz-write-offset-bytes",
    }
)
_SECURITY_PREFIXES = ("x-amz-grant-", "x-amz-object-lock-", server_side_encryption.HEADER)
_SUPPORTED_SECURITY_HEADERS = frozenset(
    {
        *GRANT_HEADERS,
        "x-amz-object-lock-legal-hold",
        "x-amz-object-lock-mode",
        "x-amz-object-lock-retain-until-date",
        server_side_encryption.HEADER,
        f"{server_side_encryption.HEADER}-aws-kms-key-id",
        f"{server_side_encryption.HEADER}-bucket-key-enabled",
        f"{server_side_encryption.HEADER}-context",
        f"{server_side_encryption.CUSTOMER_PREFIX}algorithm",
        f"{server_side_encryption.CUSTOMER_PREFIX}key",
        f"{server_side_encryption.CUSTOMER_PREFIX}key-md5",
    }
)
"""The supported grant, lock and encryption headers. Other headers with the same prefixes are
rejected, because S3 adds new headers and a client that sends them relies on their effect.
"""
_RENAME_SOURCE, _RENAME_OPERATION = "x-amz-rename-source", "RenameObject"
_COPY_SOURCE_RANGE = "x-amz-copy-source-range"
_CONTENT_RANGE = re.compile(r"bytes 0-([0-9]{1,19})/([0-9]{1,19})")

_READ_METHODS = frozenset({"GET", "HEAD"})
_CONDITIONAL_WRITES = frozenset(
    {"CompleteMultipartUpload", "CopyObject", "PutObject", _RENAME_OPERATION}
)
_DELETE_OPERATION = "DeleteObject"
_FORCE_DELETE = "x-minio-force-delete"
_MINIO_PREFIX = "x-minio-"
_HANDLED_MINIO_HEADERS = frozenset({_FORCE_DELETE, "x-minio-force-create"})
_CONDITIONS_ON_READS = {
    "if-modified-since": "If-Modified-Since",
    "if-unmodified-since": "If-Unmodified-Since",
}


def requests_extraction(headers: Mapping[str, str]) -> bool:
    """Whether an upload is an archive to extract. A replica of a stored archive stays intact."""
    return (
        headers.get(EXTRACT_ARCHIVE, "").lower() == "true"
        and headers.get("x-amz-replication-status", "").upper() != "REPLICA"
    )


def refuse_unsupported_headers(method: str, operation: str, headers: Mapping[str, str]) -> None:
    """Checks that no header requests an unsupported feature.

    Raises:
        OperationNotImplemented: Rucket lacks the S3 feature. ``Header`` names the header.
        InvalidArgument: the encryption method is unknown, or the operation does not accept it.
        InvalidRequest: a read has an encryption header that applies only to writes, or the checksum
            algorithm is unknown to S3.
    """
    if headers.keys() <= COMMON_HEADERS:
        return
    if operation in _CONDITIONAL_WRITES or operation == _DELETE_OPERATION:
        _refuse_unsupported_conditions(operation, headers)
    _refuse_minio_headers(operation, headers)
    if _RENAME_SOURCE in headers and operation != _RENAME_OPERATION:
        raise _not_implemented(_RENAME_SOURCE)
    if operation == "CopyObject" and _COPY_SOURCE_RANGE in headers:
        raise _not_implemented(_COPY_SOURCE_RANGE)
    if operation == "PutObject" and not _is_full_object(headers.get("content-range")):
        raise _not_implemented("Content-Range")
    for name, value in headers.items():
        if not name.startswith(_PREFIX):
            continue
        if name == server_side_encryption.HEADER:
            server_side_encryption.check_encryption_header(method, operation, value)
        else:
            _check(method, name)


def _refuse_minio_headers(operation: str, headers: Mapping[str, str]) -> None:
    if operation == _DELETE_OPERATION and headers.get(_FORCE_DELETE) == "true":
        raise OperationNotImplemented(
            "Rucket does not support `mc rm --purge`. Use `mc rm --recursive --versions --force`.",
            Header=_FORCE_DELETE,
        )
    if operation in {"CreateMultipartUpload", "PostObject"} and requests_extraction(headers):
        raise OperationNotImplemented(
            "Rucket extracts an archive only if you upload it in a single PutObject request.",
            Header=EXTRACT_ARCHIVE,
        )
    if _MINIO_PREFIX not in "\n".join(headers):  # a single search, because most requests have none
        return
    for name in sorted(headers.keys() - _HANDLED_MINIO_HEADERS):
        if name.startswith(_MINIO_PREFIX) and headers[name] != "false":
            raise OperationNotImplemented(
                f"Rucket does not support MinIO's extension {name[:100]}.", Header=name
            )


def _refuse_unsupported_conditions(operation: str, headers: Mapping[str, str]) -> None:
    for name, display_name in _CONDITIONS_ON_READS.items():
        if name in headers and operation != _RENAME_OPERATION:
            raise _not_implemented(display_name)
    if "if-none-match" in headers:
        if headers["if-none-match"] != "*" or operation == _DELETE_OPERATION:
            raise _not_implemented("If-None-Match")
        if "if-match" in headers:
            raise _not_implemented("If-Match,If-None-Match")


def _is_full_object(content_range: str | None) -> bool:
    """Whether the body is a whole object instead of a partial update (RFC 9110 §14.5)."""
    if content_range is None:
        return True
    found = _CONTENT_RANGE.fullmatch(content_range)
    return found is not None and int(found[1]) + 1 == int(found[2])


def _check(method: str, name: str) -> None:
    is_unknown = name.startswith(_SECURITY_PREFIXES) and name not in _SUPPORTED_SECURITY_HEADERS
    if is_unknown or name in _UNSUPPORTED_HEADERS:
        raise _not_implemented(name)
    if name.startswith(HEADER_PREFIX):
        check_header_name(name)
    is_write_only_header = name.startswith(server_side_encryption.HEADER) and not name.startswith(
        server_side_encryption.CUSTOMER_PREFIX
    )
    if method in _READ_METHODS and is_write_only_header:
        raise InvalidRequest("The encryption parameters are not applicable to this object.")


def _not_implemented(name: str) -> OperationNotImplemented:
    return OperationNotImplemented(Header=name)
