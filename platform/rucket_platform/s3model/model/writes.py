"""The model of writing, copying, tagging and deleting objects."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl

from rucket_platform.s3model.model import reads, timestamps
from rucket_platform.s3model.model.content import ALGORITHMS, checksum_of, etag_of
from rucket_platform.s3model.model.exchange import UnknownState
from rucket_platform.s3model.model.state import CONTENT_HEADERS, Properties, Version

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket_platform.s3model.model.exchange import Exchange, Path
    from rucket_platform.s3model.model.state import Bucket


def requested_properties(exchange: Exchange) -> Properties:
    """Validate the key, metadata and tags of a new object, and return its properties."""
    given = exchange.given
    if len(given["Key"].encode()) > 1024:
        exchange.must_refuse("key-length", 400, "KeyTooLongError", "KeyTooLong")
    metadata = {name.lower(): value for name, value in given.get("Metadata", {}).items()}
    if sum(len(name) + len(value) for name, value in metadata.items()) > 2048:
        exchange.must_refuse("metadata-size", 400, "MetadataTooLarge")
    if "StorageClass" in given:
        exchange.may_refuse(400, "InvalidStorageClass", "InvalidArgument")
    tags = parse_qsl(given.get("Tagging", ""), keep_blank_values=True)
    _check_tags(exchange, tags)
    headers = {name: given[name] for name in CONTENT_HEADERS if name in given}
    return Properties(headers, metadata, dict(tags), given.get("StorageClass", "STANDARD"))


def _check_tags(exchange: Exchange, tags: Sequence[tuple[str, str]]) -> None:
    is_too_long = any(len(name) > 128 or len(value) > 256 for name, value in tags)
    if len(tags) > 10 or len(dict(tags)) < len(tags) or is_too_long:
        exchange.must_refuse("tag-limits", 400)


def check_digests(exchange: Exchange, body: bytes) -> dict[str, str]:
    """Validate the digests of an upload, and return its correct checksums by algorithm."""
    given, checksums = exchange.given, {}
    if "ContentMD5" in given and given["ContentMD5"] != checksum_of("MD5", body):
        exchange.must_refuse("content-md5", 400, "BadDigest", "InvalidDigest")
    for algorithm in ALGORITHMS:
        if value := given.get(f"Checksum{algorithm}"):
            if value == checksum_of(algorithm, body):
                checksums[algorithm] = value
            else:
                exchange.must_refuse("wrong-checksum", 400, "BadDigest", "InvalidRequest")
    return checksums


def check_write_conditions(bucket: Bucket, exchange: Exchange) -> None:
    """Evaluate If-None-Match and If-Match against the current version."""
    given, current = exchange.given, bucket.current(exchange.given["Key"])
    if "IfNoneMatch" in given and current:
        exchange.must_refuse("if-none-match", 412, "PreconditionFailed")
    if "IfMatch" in given and current is None:
        exchange.must_refuse("if-match-missing-key", (404, 412))
    elif "IfMatch" in given and current and not reads.matches(given["IfMatch"], current.etag):
        exchange.must_refuse("if-match", 412, "PreconditionFailed")


def new_etag(exchange: Exchange, path: Path, *allowed: str) -> str:
    """Check the ETag of a write, and return the ETag that reads must report."""
    is_opaque = (exchange.found("ServerSideEncryption") or "").startswith("aws:kms")
    if not ((is_opaque or exchange.has_opaque_etag) and exchange.found(*path)):
        exchange.expect("etag", path, *allowed)
    digest = (exchange.found(*path) or allowed[0]).strip('"')
    return f'"{digest}"'


def add_version(bucket: Bucket, exchange: Exchange, version: Version, path: Path | None) -> None:
    """Make a version current. `path` leads to its ID, unless the response does not name one."""
    key = version.key
    bucket.note_change(key, version.timing.started_s)
    if previous := bucket.find(key):
        timestamps.follow(previous.timing, version.timing)
    if bucket.versioning != "Enabled":
        bucket.remove(key, "null")
        if path:
            exchange.expect("null-version", path, None, "null")
    else:
        version.id = exchange.found(*path) if path else None
        is_used = version.id and (
            bucket.find(key, version.id) or (key, version.id) in bucket.removed
        )
        if path and (is_used or version.id in {None, "null"}):
            exchange.report("version-id", f"the version ID is {version.id!r}, not a new ID")
            version.id = None
    bucket.versions.setdefault(key, []).append(version)


def put_object(bucket: Bucket, exchange: Exchange) -> None:
    """Model PutObject and a form upload."""
    key, content, is_form = (
        exchange.given["Key"],
        exchange.given["Body"],
        exchange.call.via == "form",
    )
    properties, checksums = requested_properties(exchange), check_digests(exchange, content.body)
    check_write_conditions(bucket, exchange)
    form_status = {"status-200": 200, "status-201": 201}.get(exchange.call.flaw, 204)
    if not exchange.succeeded(form_status if is_form else 200):
        return
    if exchange.call.flaw in {"other-body", "short-stream", "other-header", "unsigned-header"}:
        raise UnknownState
    version = Version(key, "PostObject" if is_form else "PutObject", exchange.timing())
    version.content, version.properties, version.checksums = content, properties, checksums
    version.etag = new_etag(exchange, ("ETag",), etag_of(content.body))
    if not exchange.differences:
        reads.check_checksums(exchange, (), version, is_asked=True)
    add_version(bucket, exchange, version, ("VersionId",))


def copy_source(bucket: Bucket, exchange: Exchange) -> Version | None:
    """Return the source of a copy, or add the reason to refuse the copy."""
    named = exchange.given["CopySource"]
    source = reads.find_version(bucket.named(named), exchange, named["Key"], named.get("VersionId"))
    if source:
        reads.check_conditions(exchange, source, "CopySource")
    return source


def copy_object(bucket: Bucket, exchange: Exchange) -> None:
    """Model CopyObject."""
    given, source = exchange.given, copy_source(bucket, exchange)
    requested, replaces = (
        requested_properties(exchange),
        given.get("MetadataDirective") == "REPLACE",
    )
    check_write_conditions(bucket, exchange)
    is_local = bucket.named(given["CopySource"]) is bucket
    if is_local and given["CopySource"]["Key"] == given["Key"] and not replaces:
        # A bucket's encryption settings or a new version can make the copy a change.
        is_plain = given.keys() == {"Key", "CopySource"} and "VersionId" not in given["CopySource"]
        if is_plain and bucket.is_own and not (bucket.versioning or bucket.is_protected):
            exchange.must_refuse("self-copy", 400, "InvalidRequest")
        elif "VersionId" not in given["CopySource"] or source is bucket.find(given["Key"]):
            exchange.may_refuse(400, "InvalidRequest")
    if not exchange.succeeded(200):
        return
    if source is None:
        raise UnknownState
    version = Version(given["Key"], "CopyObject", exchange.timing(), content=source.content)
    headers = dict((requested if replaces else source.properties).headers)
    if not replaces:  # AWS documents that a redirect is never copied.
        headers.pop("WebsiteRedirectLocation", None)
        headers |= {name: given[name] for name in given.keys() & {"WebsiteRedirectLocation"}}
    version.properties = replace(
        requested if replaces else source.properties,
        headers=headers,
        tags=(requested if given.get("TaggingDirective") == "REPLACE" else source.properties).tags,
        storage_class=requested.storage_class,
    )
    plain = etag_of(source.content.body)
    version.etag = new_etag(exchange, ("CopyObjectResult", "ETag"), plain, source.etag)
    if source.parts != {}:
        version.parts = None
    algorithms = [given["ChecksumAlgorithm"]] if "ChecksumAlgorithm" in given else source.checksums
    if "ChecksumAlgorithm" in given or source.parts == {}:
        version.checksums = {one: checksum_of(one, source.content.body) for one in algorithms}
    reads.check_checksums(exchange, ("CopyObjectResult",), version, is_asked=False)
    reads.check_version_id(exchange, "CopySourceVersionId", source)
    timestamps.check(exchange, ("CopyObjectResult", "LastModified"), version.timing, "")
    add_version(bucket, exchange, version, ("VersionId",))


def set_tags(bucket: Bucket, exchange: Exchange) -> None:
    """Model PutObjectTagging and DeleteObjectTagging, which create no version."""
    given = exchange.given
    version = reads.find_version(bucket, exchange, given["Key"], given.get("VersionId"))
    tags = [(tag["Key"], tag["Value"]) for tag in given.get("Tagging", {}).get("TagSet", ())]
    _check_tags(exchange, tags)
    if exchange.succeeded(*((200, 204) if "Tagging" in given else (204,))) and version:
        version.properties = replace(version.properties, tags=dict(tags))
        if "VersionId" in given:
            reads.check_version_id(exchange, "VersionId", version)


def _delete(bucket: Bucket, exchange: Exchange, named: dict[str, Any], result: Path | None) -> None:
    """Delete one key or version. `result` leads to the report about it, if there is one."""
    key, version_id = named["Key"], named.get("VersionId")
    bucket.note_change(key, exchange.response.sent_s)
    flag = (*(result or ()), "DeleteMarker")
    if version_id or not bucket.versioning:
        version = bucket.find(key, version_id)
        bucket.remove(key, version_id or "null")
        if result is not None and version:
            exchange.expect(
                "delete-marker", flag, *([True] if version.is_marker else [None, False])
            )
            reads.check_version_id(exchange, (*result, "VersionId"), version)
        return
    field, newest = "DeleteMarkerVersionId" if result else "VersionId", bucket.find(key)
    if result is not None:
        is_reused = newest and newest.id != "null" and newest.id == exchange.found(*result, field)
        if newest and newest.is_marker and is_reused:
            exchange.report("repeated-delete-marker", "the existing marker is reported as new")
            return
        rule = "delete-marker" if bucket.current(key) else "repeated-delete-marker"
        if not exchange.expect(rule, flag, True) and not bucket.current(key):  # noqa: FBT003
            return
    marker = Version(key, exchange.call.operation, exchange.timing(), is_marker=True)
    add_version(bucket, exchange, marker, None if result is None else (*result, field))


def delete_object(bucket: Bucket, exchange: Exchange) -> None:
    """Model DeleteObject. Deleting something that does not exist succeeds."""
    given, current = exchange.given, bucket.current(exchange.given["Key"])
    if "VersionId" in given and not bucket.find(given["Key"], given["VersionId"]):
        exchange.may_refuse(404)
        reads.allow_foreign_version(bucket, exchange, given["VersionId"])
    if "IfMatch" in given and current is None:
        exchange.may_refuse((404, 412))
    elif "IfMatch" in given and current and not reads.matches(given["IfMatch"], current.etag):
        exchange.must_refuse("delete-if-match", 412, "PreconditionFailed")
    if exchange.succeeded(204):
        _delete(bucket, exchange, given, ())


def delete_objects(bucket: Bucket, exchange: Exchange) -> None:
    """Model DeleteObjects for distinct entries. The results may be in any order."""
    entries, is_quiet = exchange.given["Delete"]["Objects"], exchange.given["Delete"].get("Quiet")
    if len(entries) > 1000:
        exchange.must_refuse("batch-size", 400)
    is_refused_per_key = len(exchange.found("Errors") or ()) == len(entries)
    if (exchange.is_unauthorized and is_refused_per_key) or not exchange.succeeded(200):
        return
    errors = exchange.found("Errors") or ()
    # Amazon documents success for a missing version, but its recorded response has an error.
    missing = {
        (one.get("Key"), one.get("VersionId"))
        for one in errors
        if one.get("Code") == "NoSuchVersion"
        and one.get("VersionId")
        and not bucket.find(one.get("Key"), one["VersionId"])
    }
    if len(missing) < len(errors) and not exchange.expect("batch-result", "Errors", None):
        raise UnknownState
    entries = [one for one in entries if (one["Key"], one.get("VersionId")) not in missing]
    deleted = exchange.found("Deleted") or []
    places: dict[tuple[str, str | None], int] = {}
    for index, one in enumerate(deleted):
        places[one.get("Key"), one.get("VersionId")] = index
        places.setdefault((one.get("Key"), None), index)
    count = 0 if is_quiet else len(entries)
    if len(deleted) != count:
        exchange.report("batch-result", f"{len(deleted)} keys are reported instead of {count}")
    for named in entries:
        place = places.get((named["Key"], named.get("VersionId")))
        if place is None and named.get("VersionId") == "null":
            place = places.get((named["Key"], None))
        if place is None and not is_quiet:
            exchange.report("batch-result", f"{named} is not reported as deleted")
        _delete(bucket, exchange, named, None if place is None else ("Deleted", place))
