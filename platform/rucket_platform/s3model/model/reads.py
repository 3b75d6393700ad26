"""The model of GetObject, HeadObject, GetObjectAttributes and GetObjectTagging."""

from __future__ import annotations

import re
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from rucket_platform.s3model.model import timestamps
from rucket_platform.s3model.model.content import ALGORITHMS, checksum_of, composite_checksum
from rucket_platform.s3model.model.state import CONTENT_HEADERS

if TYPE_CHECKING:
    from rucket_platform.s3model.model.exchange import Exchange, Path
    from rucket_platform.s3model.model.state import Bucket, Version

_DEFAULT_TYPES = ("binary/octet-stream", "application/octet-stream", None)


def find_version(
    bucket: Bucket, exchange: Exchange, key: str, version_id: str | None
) -> Version | None:
    """Return the version that a request names, or add the reason to refuse the request."""
    version = bucket.find(key, version_id)
    if version and not version.is_marker:
        return version
    is_plain_read = exchange.call.operation in {"GetObject", "HeadObject"}
    if version_id is None:
        exchange.must_refuse("missing-key", 404, "NoSuchKey")
        if "IfMatch" in exchange.given:  # RFC 7232 has this response.
            exchange.may_refuse(412)
        if version and not is_plain_read:
            exchange.may_refuse(405, "MethodNotAllowed")
    elif version is None:
        exchange.must_refuse("missing-version", 404, "NoSuchVersion", "NoSuchKey")
        allow_foreign_version(bucket, exchange, version_id)
    else:
        # Only the error of a plain read is documented.
        exchange.must_refuse("marker-read", 405 if is_plain_read else (400, 404, 405))
    if is_plain_read and exchange.response.status in {404, 405}:
        allowed = ("true",) if version else (None, "false")
        exchange.expect("delete-marker", ("Headers", "x-amz-delete-marker"), *allowed)
    return None


def is_foreign_version(bucket: Bucket, version_id: str | None) -> bool:
    """Return whether a request names a version ID that the store has never returned."""
    existing = (one.id for versions in bucket.versions.values() for one in versions)
    return version_id not in {None, "null", *existing, *(one for _, one in bucket.removed)}


def allow_foreign_version(bucket: Bucket, exchange: Exchange, version_id: str | None) -> None:
    """Allow Amazon's recorded error for an invented version ID."""
    if is_foreign_version(bucket, version_id):
        exchange.may_refuse(400, "InvalidArgument")


def matches(condition: str, etag: str) -> bool:
    """Return whether an If-Match or If-None-Match header matches an ETag."""
    return condition == "*" or etag.strip('"') in {one.strip(' "') for one in condition.split(",")}


def check_conditions(exchange: Exchange, version: Version, prefix: str = "") -> None:
    """Evaluate the conditions of a read, or with the prefix "CopySource" those of a copy."""
    match, none_match, modified_since, unmodified_since = (
        exchange.given.get(f"{prefix}If{name}")
        for name in ("Match", "NoneMatch", "ModifiedSince", "UnmodifiedSince")
    )
    # Until a read has revealed the timestamp, programs send only dates of the distant past.
    modified = version.timing.reported.get("header", datetime.max.replace(tzinfo=UTC))

    def fails(rule: str, status: int) -> None:
        if prefix or status == 412:
            exchange.must_refuse("copy-condition" if prefix else rule, 412, "PreconditionFailed")
        else:
            exchange.must_refuse(rule, status)

    if match and not matches(match, version.etag):
        fails("read-if-match", 412)
    if not match and unmodified_since and modified > unmodified_since:
        fails("read-if-unmodified", 412)
    if none_match and matches(none_match, version.etag):
        fails("read-if-none-match", 304)
    if modified_since and modified_since > (exchange.response.server_time or modified):
        # Amazon documents a refusal, but its recorded responses ignore a date in the future.
        exchange.may_refuse(412 if prefix else 304)
    elif modified_since and modified <= modified_since:
        if none_match or (prefix and match):
            # RFC 7232 ignores the date here, but AWS does not document this combination.
            exchange.may_refuse(412 if prefix else 304)
        else:
            fails("read-if-modified", 304)


def check_version_id(exchange: Exchange, field: str | Path, version: Version) -> None:
    """Check the header that names the version that was read. Null may be omitted."""
    if version.id == "null":
        exchange.expect("null-version", field, "null", None)
    elif version.id:
        exchange.expect("version-id", field, version.id)


def check_checksums(exchange: Exchange, path: Path, version: Version, *, is_asked: bool) -> None:
    """Check the checksums of a whole object. A store may add checksums of its own choice."""
    for algorithm in ALGORITHMS:
        field = (*path, f"Checksum{algorithm}")
        stored = version.checksums.get(algorithm)
        if exchange.found(*field) is None and not (stored and is_asked):
            continue
        allowed = [stored or checksum_of(algorithm, version.content.body)]
        if not stored and version.parts is None:
            continue
        if not stored and version.parts:
            bodies = [version.content.body[slice(*span)] for span in _spans(version)]
            allowed.append(composite_checksum(algorithm, bodies))
        if path == ("Checksum",):  # GetObjectAttributes omits the number of parts.
            allowed += [value.partition("-")[0] for value in allowed]
        exchange.expect("checksum", field, *allowed, subject=version.writer)


def _spans(version: Version) -> list[tuple[int, int]]:
    spans, start = [], 0
    for size in (version.parts or {1: len(version.content.body)}).values():
        spans.append((start, start + size))
        start += size
    return spans


def _requested_span(exchange: Exchange, version: Version) -> tuple[int, int] | None:
    """Return the offsets that a range or part number selects, or None for the whole object."""
    size = len(version.content.body)
    if number := int(exchange.given.get("PartNumber", 0)):
        spans = _spans(version)
        if number > len(spans):
            exchange.must_refuse("missing-part", (416, 400))
            return None
        if spans[number - 1][0] == size:  # An empty part has no valid Content-Range.
            exchange.may_refuse(416)
            return None
        return spans[number - 1]
    if "Range" not in exchange.given:
        return None
    found = re.fullmatch(r"bytes=(\d*)-(\d*)", exchange.given["Range"])
    first, last = found.groups() if found else ("", "")
    is_invalid = not (first or last) or (first and last and int(last) < int(first))
    if is_invalid or (not first and not (size and int(last))):
        # RFC 9110 lets a server ignore or reject such a range.
        exchange.may_refuse((416, 400))
        return None
    if not first:
        return max(0, size - int(last)), size
    if int(first) >= size:
        exchange.must_refuse("unsatisfiable-range", 416, "InvalidRange")
    return int(first), min(size, int(last) + 1) if last else size


def get_object(bucket: Bucket, exchange: Exchange) -> None:
    """Model GetObject and HeadObject."""
    given, is_get = exchange.given, exchange.call.operation == "GetObject"
    version = find_version(bucket, exchange, given["Key"], given.get("VersionId"))
    if version is None:
        exchange.succeeded()
        return
    check_conditions(exchange, version)
    span = _requested_span(exchange, version)
    if not exchange.succeeded(200, 206):
        if exchange.response.status == 304 and not exchange.differences:
            exchange.expect("read-if-none-match", ("Headers", "etag"), version.etag)
        return
    size, status = len(version.content.body), exchange.response.status
    rule = "part-read" if "PartNumber" in given else "range" if "Range" in given else "content"
    content = version.content.cut(*span) if span else version.content
    if span and (status == 206 or (is_get and (rule == "range" or span != (0, size)))):
        exchange.expect(rule, "HTTPStatusCode", 206)
        exchange.expect(rule, "ContentRange", f"bytes {span[0]}-{span[1] - 1}/{size}")
    elif not span and (size or rule == "content"):
        exchange.expect(rule, "HTTPStatusCode", 200)
        exchange.expect(rule, "ContentRange", None)
    if rule == "part-read" and not span and size:
        return
    # A GET may use chunked transfer encoding instead.
    exchange.expect(rule, "ContentLength", len(content.body), *[None] * is_get)
    if is_get:
        exchange.expect(rule, "Body", content)
    if rule == "part-read":
        counts = (len(version.parts),) if version.parts else (None, 1)
        exchange.expect(rule, "PartsCount", *counts)
    if rule == "content":
        exchange.expect("range", "AcceptRanges", "bytes")
        check_checksums(exchange, (), version, is_asked="ChecksumMode" in given)
    elif is_get and len(content.body) < size:
        # SDKs compare any checksum with the bytes that they receive.
        for algorithm in ALGORITHMS:
            if "-" not in (exchange.found(f"Checksum{algorithm}") or "-"):
                actual = checksum_of(algorithm, content.body)
                exchange.expect("checksum", f"Checksum{algorithm}", None, actual)
    exchange.expect("etag", "ETag", version.etag)
    exchange.expect("delete-marker", "DeleteMarker", None, False)  # noqa: FBT003 -- a value
    check_version_id(exchange, "VersionId", version)
    timestamps.check(exchange, ("LastModified",), version.timing, "header")
    _check_properties(bucket, exchange, version)


def _check_properties(bucket: Bucket, exchange: Exchange, version: Version) -> None:
    properties, writer = version.properties, version.writer
    for parameter, header in CONTENT_HEADERS.items():
        path, stored = ("Headers", header), properties.headers.get(parameter)
        if override := exchange.given.get(f"Response{parameter}"):
            exchange.expect("response-overrides", path, override)
        elif stored or parameter != "ContentType":
            rule = "redirect" if parameter == "WebsiteRedirectLocation" else "headers"
            exchange.expect(rule, path, stored, subject=writer)
        else:
            exchange.expect("default-type", path, *_DEFAULT_TYPES)
    exchange.expect("metadata", "Metadata", properties.metadata, subject=writer)
    storage_class = properties.storage_class
    omitted = [None] * (storage_class == "STANDARD")
    exchange.expect("storage-class", "StorageClass", storage_class, *omitted, subject=writer)
    is_required = properties.tags and bucket.has_tagging and exchange.call.operation == "GetObject"
    # The header needs the permission to read tags.
    is_required = is_required and not (exchange.call.caller or bucket.settings.statements)
    exchange.expect("tag-count", "TagCount", len(properties.tags), *[None] * (not is_required))


def get_attributes(bucket: Bucket, exchange: Exchange) -> None:
    """Model GetObjectAttributes with all attributes."""
    given = exchange.given
    version = find_version(bucket, exchange, given["Key"], given.get("VersionId"))
    if not exchange.succeeded(200) or version is None:
        return
    if not exchange.expect("attributes", "ObjectSize", len(version.content.body)):
        return
    exchange.expect("attributes", "ETag", version.etag.strip('"'), version.etag)
    exchange.expect("attributes", "StorageClass", version.properties.storage_class, None)
    check_checksums(exchange, ("Checksum",), version, is_asked=True)
    check_version_id(exchange, "VersionId", version)
    timestamps.check(exchange, ("LastModified",), version.timing, "header")
    if version.parts is None:
        return
    counts = (len(version.parts),) if version.parts else (None, 0, 1)
    exchange.expect("attributes", ("ObjectParts", "TotalPartsCount"), *counts)
    table = ("ObjectParts", "Parts")
    # AWS lists the parts only if they have checksums.
    if version.parts and (exchange.found(*table) or "-" in "".join(version.checksums.values())):
        numbers = [one for one in version.parts if one > given.get("PartNumberMarker", 0)]
        page = numbers[: given.get("MaxParts", 1000)]
        exchange.expect_column("attributes", table, "PartNumber", page)
        exchange.expect_column("attributes", table, "Size", [version.parts[one] for one in page])
        flags = (True,) if page != numbers else (False, None)
        exchange.expect("attributes", ("ObjectParts", "IsTruncated"), *flags)


def get_tags(bucket: Bucket, exchange: Exchange) -> None:
    """Model GetObjectTagging."""
    given = exchange.given
    version = find_version(bucket, exchange, given["Key"], given.get("VersionId"))
    if exchange.succeeded(200) and version:
        bucket.has_tagging = True
        tags = sorted(version.properties.tags.items())
        exchange.expect("tags", "TagSet", tags, subject=version.writer)
        if "VersionId" in given:
            check_version_id(exchange, "VersionId", version)
