"""Formats S3 server access log lines for buckets that have logging enabled.

::

    owner bucket [06/Feb/2019:00:00:38 +0000] 192.0.2.3 requester request-id REST.GET.OBJECT key
    "GET /bucket/key HTTP/1.1" 200 - 2662992 3462992 70 10 "-" "curl/7.15.1" - host-id SigV4
    cipher-suite AuthHeader host TLSv1.2 - - us-east-1

Each request gets a line, plus a line for each additional object that it copies or deletes. Quotes
and unprintable characters are percent-encoded, so client input cannot forge a field or a line. As
in S3, keys are encoded twice, except in DeleteObjects lines. Signatures, secret keys and passwords
are redacted. Source: S3 User Guide, "Amazon S3 server access log format".
"""

from __future__ import annotations

import base64
import re
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

from rucket.model.buckets.configurations import LOGGING
from rucket.model.errors import S3Error
from rucket.observe.redaction import redact_target
from rucket.state.rows import find_bucket
from rucket.wire.http.percent_encoding import uri_encode
from rucket.wire.http.request_target import NO_PARAMETERS, parse_query, resolve_target
from rucket.wire.http.timestamps import MONTHS
from rucket.wire.s3.protocol.copy_source import parse_copy_source
from rucket.wire.s3.protocol.request_observer import WEBSITE_OPERATION, DeletedKey

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.copy_source import CopySource
    from rucket.wire.s3.protocol.request_observer import RequestReport

_NONE: Final = "-"
_TEXT_LENGTH_MAX: Final = 8 * 1024
_TO_ENCODE: Final = re.compile(r"[^!#-~ ]")
_USER_IN_URL: Final = re.compile(r"//[^/?#@]*@")
_TOTAL_IN_RANGE: Final = re.compile(r"bytes \d+-\d+/(\d+)")
_MS_PER_S: Final = 1000
_ERROR_STATUS_MIN: Final = 400
_METHODS_WITH_BODY: Final = frozenset({"POST", "PUT"})
_COPIES: Final = {
    "CloneObject": "OBJECT",
    "CopyObject": "OBJECT",
    "MoveObject": "OBJECT",
    "UploadPartCopy": "PART",
}
_RESOURCES: Final = {
    "AbortMultipartUpload": "UPLOAD",
    "CompleteMultipartUpload": "UPLOAD",
    "CreateMultipartUpload": "UPLOADS",
    "DeleteObjectTagging": "OBJECT_TAGGING",
    "DeleteObjects": "MULTI_OBJECT_DELETE",
    "GetBucketAccelerateConfiguration": "ACCELERATE",
    "GetBucketLogging": "LOGGING_STATUS",
    "GetBucketPolicy": "BUCKETPOLICY",
    "GetObjectAttributes": "OBJECT_ATTRIBUTES",
    "GetObjectLegalHold": "LEGAL_HOLD",
    "GetObjectLockConfiguration": "OBJECT_LOCK_CONFIGURATION",
    "GetObjectRetention": "RETENTION",
    "GetObjectTagging": "OBJECT_TAGGING",
    "ListMultipartUploads": "UPLOADS",
    "ListObjectVersions": "BUCKETVERSIONS",
    "ListParts": "UPLOAD",
    "PostObject": "OBJECT",
    "PreflightRequest": "PREFLIGHT",
    "PutBucketLogging": "LOGGING_STATUS",
    "PutBucketPolicy": "BUCKETPOLICY",
    "PutObjectLegalHold": "LEGAL_HOLD",
    "PutObjectLockConfiguration": "OBJECT_LOCK_CONFIGURATION",
    "PutObjectRetention": "RETENTION",
    "PutObjectTagging": "OBJECT_TAGGING",
    "DeleteBucketPolicy": "BUCKETPOLICY",
    "RestoreObject": "RESTORE",
    "UploadPart": "PART",
}
"""The resource name to log for each operation, if it cannot be derived from the operation name."""

_WORDS: Final = re.compile(r"(?<=[a-z])(?=[A-Z])")
_OBJECT_NAME: Final = re.compile(r"(?:Get|Head|Put|Post|Delete|Rename|Restore)Object(Acl)?$")
_BUCKET_NAME: Final = re.compile(r"(?:Get|Put|Delete)(?:Bucket)?(\w+?)(?:Configuration)?$")


class ServerAccessLog:
    """Formats the log lines for requests to buckets that have logging enabled."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._region = context.settings.region
        self._second, self._second_text = -1, ""
        self._host_id = base64.b64encode(context.settings.node_id.encode()).decode()

    def lines(self, reports: Sequence[RequestReport]) -> list[bytes]:
        """Returns the log lines for a batch of requests, using a single index read for the batch.

        Raises:
            OperatingError: the index cannot be read.
        """
        sources = [
            _copy_source(report) if report.operation in _COPIES else None for report in reports
        ]
        names = {report.bucket for report in reports} | {each.bucket for each in sources if each}
        names.discard("")
        if not names:
            return []

        def find(snapshot: Snapshot) -> dict[str, BucketInfo]:
            buckets = {name: find_bucket(snapshot, name) for name in names}
            return {
                name: bucket
                for name, bucket in buckets.items()
                if bucket is not None and LOGGING in bucket.configurations
            }

        logging_buckets = self._context.index.read(find)
        lines: list[str] = []
        for report, source in zip(reports, sources, strict=True) if logging_buckets else ():
            if report.bucket in logging_buckets:
                lines += self._lines(report, logging_buckets[report.bucket])
            if source is not None and source.bucket in logging_buckets:
                bucket = logging_buckets[source.bucket]
                lines.append(self._copy_source_line(report, bucket, source))
                if report.operation == "MoveObject" and report.status < _ERROR_STATUS_MIN:
                    lines.append(self._deleted_line(report, bucket, DeletedKey(source.key, "")))
        return [f"{line}\n".encode() for line in lines]

    def _lines(self, report: RequestReport, bucket: BucketInfo) -> list[str]:
        path, _, raw_query = report.target.partition("?")
        query = NO_PARAMETERS
        key: str | None = None
        try:
            query = parse_query(raw_query.encode("latin-1"))
            host, names = report.headers.get("host", ""), self._context.settings.host_names
            key = resolve_target(host, path.encode("latin-1"), names).key
        except S3Error:
            pass  # the request target is invalid, so only its raw form is logged
        key = report.form_key or key
        endpoint = "WEBSITE" if report.operation == WEBSITE_OPERATION else "REST"
        resource = _resource(report.operation, has_key=key is not None)
        operation = f"{endpoint}.{report.method}.{resource}"
        if report.operation in _COPIES:
            operation = f"REST.COPY.{_COPIES[report.operation]}"
        target = _escape_field(redact_target(report.target))
        return [
            self._line(
                report,
                bucket,
                operation,
                _NONE if key is None else _key(key).replace("%", "%25"),
                report.status,
                report.error_code,
                query.get("versionId"),
                request=f'"{report.method} {target} HTTP/1.1"',
                sent_bytes=str(report.response_bytes or _NONE),
                object_size_bytes=_object_size(report),
            ),
            *(self._deleted_line(report, bucket, deleted) for deleted in report.deleted),
        ]

    def _copy_source_line(
        self, report: RequestReport, bucket: BucketInfo, source: CopySource
    ) -> str:
        """Formats the log line for the source of a copy.

        If the copy failed, the error may have come from either the source or the destination, so
        this line reports it too.
        """
        return self._line(
            report,
            bucket,
            f"REST.COPY.{_COPIES[report.operation]}_GET",
            _key(source.key).replace("%", "%25"),
            report.status,
            report.error_code,
            source.version_id,
        )

    def _deleted_line(self, report: RequestReport, bucket: BucketInfo, deleted: DeletedKey) -> str:
        key, error_code = _key(deleted.key), deleted.error_code
        operation = "BATCH.DELETE.OBJECT"
        return self._line(
            report, bucket, operation, key, deleted.status, error_code, deleted.version_id
        )

    def _time(self, second: int) -> str:
        """Formats a request's start time. The result is cached for the current second."""
        if second != self._second:
            timestamp = datetime.fromtimestamp(second, UTC)
            day = f"{timestamp.day:02}/{MONTHS[timestamp.month - 1]}/{timestamp.year}"
            self._second = second
            self._second_text = f"[{day}:{timestamp:%H:%M:%S} +0000]"
        return self._second_text

    def _line(
        self,
        report: RequestReport,
        bucket: BucketInfo,
        operation: str,
        key: str,
        status: int,
        error_code: str,
        version_id: str | None,
        *,
        request: str = _NONE,
        sent_bytes: str = _NONE,
        object_size_bytes: str = _NONE,
    ) -> str:
        headers = report.headers
        duration_ms = round(report.duration_s * _MS_PER_S)
        # The time spent receiving an upload's body is unknown.
        has_body = report.method in _METHODS_WITH_BODY
        turnaround = _NONE if has_body else str(round(report.turnaround_s * _MS_PER_S))
        signature, authentication = _authentication(report)
        fields = (
            bucket.owner_id,
            bucket.name,
            self._time(int(report.finished_ms / _MS_PER_S - report.duration_s)),
            report.remote.rpartition(":")[0].strip("[]") or _NONE,
            report.requester_id or _NONE,
            report.request_id,
            operation,
            key,
            request,
            str(status),
            error_code or _NONE,
            sent_bytes,
            object_size_bytes,
            str(duration_ms),
            turnaround,
            f'"{_referer(headers.get("referer", ""))}"',
            f'"{_escape_field(headers.get("user-agent", "")) or _NONE}"',
            uri_encode((version_id or _NONE).encode()),
            self._host_id,
            signature,
            report.cipher_suite or _NONE,
            authentication,
            _escape_field(headers.get("host", "")).replace(" ", "%20") or _NONE,
            report.tls_version or _NONE,
            _NONE,  # access points are not supported
            _NONE,  # whether an ACL was required is not recorded
            self._region,
        )
        return " ".join(fields)


def _copy_source(report: RequestReport) -> CopySource | None:
    try:
        return parse_copy_source(report.headers.get("x-amz-copy-source", ""))
    except S3Error:
        return None


def _resource(operation: str, *, has_key: bool) -> str:
    """Returns the resource name to log, such as ``CORS`` for ``GetBucketCors``."""
    known = _RESOURCES.get(operation)
    if known is not None:
        return known
    found = _OBJECT_NAME.match(operation) if has_key else _BUCKET_NAME.match(operation)
    if found is not None and found[1]:
        return _WORDS.sub("_", found[1]).upper()
    return "OBJECT" if has_key else "BUCKET"


def _key(key: str) -> str:
    return uri_encode(key.encode(), keep_slash=True) or _NONE


def _escape_field(text: str) -> str:
    """Escapes a latin-1 string for use in a quoted field."""
    return _TO_ENCODE.sub(lambda found: f"%{ord(found[0]) & 0xFF:02X}", text[:_TEXT_LENGTH_MAX])


def _referer(url: str) -> str:
    """Formats a Referer and redacts its credentials, because it may be a presigned URL."""
    return _escape_field(redact_target(_USER_IN_URL.sub("//", url))) or _NONE


def _object_size(report: RequestReport) -> str:
    """Returns the size of the object that was read, or of the data that was uploaded."""
    if report.status >= _ERROR_STATUS_MIN:
        return _NONE
    if report.operation in ("PutObject", "UploadPart"):
        headers = report.headers
        size = headers.get("x-amz-decoded-content-length", headers.get("content-length", ""))
        return size if size.isascii() and size.isdigit() else _NONE
    if report.operation not in ("GetObject", "HeadObject", WEBSITE_OPERATION):
        return _NONE
    response = dict(report.response_headers)
    range_match = _TOTAL_IN_RANGE.fullmatch(response.get("content-range", ""))
    return (
        range_match[1]
        if range_match
        else response.get("content-length", str(report.response_bytes))
    )


def _authentication(report: RequestReport) -> tuple[str, str]:
    """Returns the signature version and whether the signature was in a header or the query."""
    if not report.requester_id or report.form_key:  # S3 defines no value for forms
        return _NONE, _NONE
    authorization = report.headers.get("authorization")
    if authorization is not None:
        return ("SigV4" if authorization.startswith("AWS4") else "SigV2"), "AuthHeader"
    return ("SigV4" if "X-Amz-Algorithm" in report.target else "SigV2"), "QueryString"
