"""Selects the bytes and builds the response headers for a GET or HEAD of an object.

::

    If-Match … ── failed ──> 412
        └── not modified ──> 304, with ETag, Last-Modified and cache headers
        └── partNumber ──> 206, the part           out of range ──> 416
        └── Range (If-Range holds) ──> 206         out of range ──> 416
        └── otherwise ──> 200, the whole object

Source: RFC 9110 §13 and §14, and S3 API Reference, GetObject and HeadObject.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import InvalidPartNumber, InvalidRequest, PreconditionFailed, S3Error
from rucket.model.identifiers.version_ids import version_id_of
from rucket.model.objects.part_lookup import find_part
from rucket.service.data.reading import ByteSpan
from rucket.service.s3.objects import modified_ms
from rucket.state.regions.causality import known_tags
from rucket.wire.http.headers import response_overrides
from rucket.wire.http.timestamps import format_exact_iso8601, format_http_date, parse_http_date
from rucket.wire.s3.objects.object_request import bucket_of, requested_part_number
from rucket.wire.s3.objects.permissions import permitted_headers
from rucket.wire.s3.protocol.byte_ranges import ByteRange, resolve_range
from rucket.wire.s3.protocol.checksums import HEADER_PREFIX
from rucket.wire.s3.protocol.common_headers import COMMON_HEADERS
from rucket.wire.s3.protocol.header_text import encode_text, readable_header
from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.s3.protocol.preconditions import UNCONDITIONAL, Verdict, parse_preconditions
from rucket.wire.s3.protocol.server_side_encryption import check_customer_key, encryption_headers
from rucket.wire.s3.protocol.user_metadata import PREFIX

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, Checksum, ObjectMetadata
    from rucket.service.context import ServiceContext, ServiceSettings
    from rucket.service.s3.objects import StoredObject
    from rucket.wire.s3.protocol.operation import S3Request

Headers = list[tuple[str, str]]

_DEFAULT_STORAGE_CLASS = "STANDARD"
_CACHE_HEADERS = frozenset({"cache-control", "expires"})
_STATUS_OK = 200
_STATUS_PARTIAL_CONTENT = 206
_STATUS_NOT_MODIFIED = 304


class ObjectSelection:
    """The preconditions, range, part number and header overrides of a GET or HEAD.

    Raises:
        InvalidRequest, InvalidArgument: the request is inconsistent.
    """

    def __init__(self, request: S3Request, context: ServiceContext) -> None:
        headers, query = request.headers, request.query
        self._request = request
        self._context = context
        self._has_only_common_headers = headers.keys() <= COMMON_HEADERS
        self._is_for_browser = "authorization" not in headers
        self._preconditions = UNCONDITIONAL
        if not self._has_only_common_headers:
            self._preconditions = parse_preconditions(headers, request.received_ms)
        self._range = headers.get("range")
        self._part_number: int | None = None
        if "partNumber" in query:
            self._part_number = requested_part_number(request)
            if self._range is not None:
                raise InvalidRequest(
                    "Cannot specify both Range header and partNumber query parameter"
                )
        self._has_version_id = "versionId" in query
        self._wants_checksum = headers.get("x-amz-checksum-mode", "").upper() == "ENABLED"
        self._overrides: dict[bytes, bytes] = {}
        if query:
            self._overrides = response_overrides(query, is_anonymous=request.requester.is_anonymous)

    def __call__(self, metadata: ObjectMetadata) -> ByteSpan | None:
        """Returns the requested byte span, or None if the object is not modified.

        Raises:
            PreconditionFailed, InvalidRange, InvalidPartNumber: as specified in RFC 9110.
        """
        if metadata.encryption is not None or not self._has_only_common_headers:
            check_customer_key(self._request, self._context.settings, metadata.encryption)
        if self._preconditions is not UNCONDITIONAL:
            validators = metadata.etag, modified_ms(metadata)
            verdict = self._preconditions.evaluate(*validators)
            if verdict is Verdict.FAILED:
                failed = self._preconditions.failed_condition(*validators)
                raise PreconditionFailed(Condition=failed)
            if verdict is Verdict.NOT_MODIFIED:
                return None
        if self._part_number is not None:
            return _part_span(metadata, self._part_number)
        byte_range = self._byte_range(metadata)
        if byte_range is None:
            return ByteSpan(0, metadata.size_bytes)
        return ByteSpan(byte_range.first, byte_range.size_bytes)

    def respond(
        self, metadata: ObjectMetadata, span: ByteSpan | None, bucket: BucketInfo | None
    ) -> S3Response:
        """Builds the response without its body.

        Without a span, the response is 304 Not Modified and includes the cache headers (RFC 9110
        §15.4.5).
        """
        validators = [
            ("etag", f'"{metadata.etag}"'),
            ("last-modified", format_http_date(modified_ms(metadata))),
        ]
        content_headers = self._content_headers(metadata)
        if span is None:
            cache_headers = [header for header in content_headers if header[0] in _CACHE_HEADERS]
            return S3Response(_STATUS_NOT_MODIFIED, validators + cache_headers)
        headers: Headers = [*validators, ("accept-ranges", "bytes")]
        if self._has_version_id or (bucket is not None and bucket.versioning):
            headers.append(("x-amz-version-id", version_id_of(metadata)))
        headers += content_headers
        if metadata.user_metadata:
            headers += [
                (f"{PREFIX}{name}", encode_text(value))
                for name, value in metadata.user_metadata.items()
            ]
        if metadata.encryption is not None:
            headers += encryption_headers(
                metadata.encryption, self._request, self._context.settings
            )
        if metadata.tags or metadata.retention or metadata.legal_hold or metadata.had_legal_hold:
            assert bucket is not None, "an object was found, so its bucket exists"
            headers += permitted_headers(self._request, bucket, metadata, _state_headers(metadata))
        if metadata.storage_class != _DEFAULT_STORAGE_CLASS:
            headers.append(("x-amz-storage-class", metadata.storage_class))
        if self._part_number is not None and metadata.parts:
            headers.append(("x-amz-mp-parts-count", str(len(metadata.parts))))
        if self._wants_checksum:
            headers += checksum_headers(self._covering_checksum(metadata))
        is_partial = self._part_number is not None or self._byte_range(metadata) is not None
        if not (is_partial and span.size_bytes):
            return S3Response(_STATUS_OK, headers)
        sent_range = ByteRange(span.offset, span.end - 1)
        headers.append(("content-range", sent_range.content_range(metadata.size_bytes)))
        return S3Response(_STATUS_PARTIAL_CONTENT, headers)

    def _byte_range(self, metadata: ObjectMetadata) -> ByteRange | None:
        if self._range is None or not self._if_range_matches(metadata):
            return None
        return resolve_range(self._range, metadata.size_bytes)

    def _if_range_matches(self, metadata: ObjectMetadata) -> bool:
        """Whether the object still matches the client's If-Range validator (RFC 9110 §13.1.5)."""
        if_range = self._request.headers.get("if-range")
        if if_range is None:
            return True
        validator = if_range.strip()
        if validator.strip('"') == metadata.etag:
            return True
        date_ms = parse_http_date(validator)
        return date_ms is not None and date_ms // 1000 == modified_ms(metadata) // 1000

    def _content_headers(self, metadata: ObjectMetadata) -> Headers:
        """Returns the object's content headers.

        For signed API requests, the values are returned exactly as uploaded, because tools compare
        them and copy them to other stores. Browsers, which send no Authorization header, get a
        readable encoding.
        """
        headers = metadata.content_headers
        if self._overrides:
            replaced = {
                name.decode("latin-1"): value.decode("latin-1")
                for name, value in self._overrides.items()
            }
            headers = {**headers, **replaced}
        if not self._is_for_browser:
            return list(headers.items())
        return [
            (name, value if name == "cache-control" else readable_header(name, value))
            for name, value in headers.items()
        ]

    def _covering_checksum(self, metadata: ObjectMetadata) -> Checksum | None:
        """Returns the stored checksum for exactly the bytes being sent, or None if there is none.

        Clients verify the response body against this checksum.
        """
        if self._part_number is None or not metadata.parts:
            byte_range = self._byte_range(metadata)
            is_whole = byte_range is None or byte_range.size_bytes == metadata.size_bytes
            return metadata.checksum if is_whole else None
        found = find_part(metadata.parts, self._part_number)
        if found is None or not (found[0].checksum and metadata.checksum):
            return None
        return msgspec.structs.replace(found[0].checksum, type=metadata.checksum.type)


def _state_headers(metadata: ObjectMetadata) -> Headers:
    """Returns the Object Lock and tagging headers for a version."""
    headers: Headers = []
    if metadata.retention is not None:
        until = format_exact_iso8601(metadata.retention.retain_until_ms)
        headers.append(("x-amz-object-lock-mode", metadata.retention.mode))
        headers.append(("x-amz-object-lock-retain-until-date", until))
    if metadata.legal_hold or metadata.had_legal_hold:
        status = "ON" if metadata.legal_hold else "OFF"
        headers.append(("x-amz-object-lock-legal-hold", status))
    if metadata.tags and known_tags(metadata):
        headers.append(("x-amz-tagging-count", str(len(metadata.tags))))
    return headers


def select_object(request: S3Request, context: ServiceContext, operation: str) -> ObjectSelection:
    """Parses the preconditions, range and part number of a GET or HEAD request. Authorization
    errors take precedence over parse errors.

    Raises:
        S3Error: see `bucket_in` and `ObjectSelection`.
    """
    try:
        return ObjectSelection(request, context)
    except S3Error:
        bucket_of(context, request, operation)
        raise


def checksum_headers(checksum: Checksum | None) -> Headers:
    """Returns the response headers for a checksum, or an empty list if `checksum` is None."""
    if checksum is None:
        return []
    return [
        (f"{HEADER_PREFIX}{checksum.algorithm.lower()}", checksum.value),
        ("x-amz-checksum-type", checksum.type),
    ]


def version_headers(stored: StoredObject) -> Headers:
    """Returns the version ID header for a new object, if it has a version ID."""
    return [] if stored.version_id is None else [("x-amz-version-id", stored.version_id)]


def write_response_headers(
    stored: StoredObject, request: S3Request, settings: ServiceSettings
) -> Headers:
    """Returns the response headers for a write."""
    return [
        ("etag", f'"{stored.etag}"'),
        *version_headers(stored),
        *checksum_headers(stored.checksum),
        *encryption_headers(stored.encryption, request, settings),
    ]


def _part_span(metadata: ObjectMetadata, part_number: int) -> ByteSpan:
    if not metadata.parts and part_number == 1:
        return ByteSpan(0, metadata.size_bytes)
    if (found := find_part(metadata.parts, part_number)) is not None:
        part, offset = found
        return ByteSpan(offset, part.size_bytes)
    raise InvalidPartNumber(
        PartNumberRequested=str(part_number),
        ActualPartCount=str(len(metadata.parts) or 1),
    )
