"""The model of multipart uploads."""

from __future__ import annotations

from copy import deepcopy
from dataclasses import replace
from typing import TYPE_CHECKING

from rucket_platform.s3model.model import reads, writes
from rucket_platform.s3model.model.content import (
    Content,
    checksum_of,
    composite_checksum,
    etag_of,
    md5,
)
from rucket_platform.s3model.model.exchange import UnknownState
from rucket_platform.s3model.model.state import Cursor, Part, Upload, Version

if TYPE_CHECKING:
    from rucket_platform.s3model.model.exchange import Exchange
    from rucket_platform.s3model.model.state import Bucket

PART_BYTES_MIN = 5 * 1024 * 1024


def create_upload(bucket: Bucket, exchange: Exchange) -> None:
    """Model CreateMultipartUpload."""
    given, properties = exchange.given, writes.requested_properties(exchange)
    if "ChecksumType" in given and "ChecksumAlgorithm" not in given:
        exchange.may_refuse(400)
    if not exchange.succeeded(200):
        return
    upload_id = exchange.found("UploadId")
    if not upload_id or any(upload.id == upload_id for upload in bucket.uploads):
        exchange.report("upload-id", f"the upload ID is {upload_id!r}, not a new ID")
        raise UnknownState
    _check_names(bucket, exchange)
    algorithm = given.get("ChecksumAlgorithm", "")
    is_composite = algorithm != "CRC64NVME" and given.get("ChecksumType") != "FULL_OBJECT"
    bucket.uploads.append(
        Upload(given["Key"], upload_id, exchange.timing(), properties, algorithm, is_composite)
    )


def _check_names(bucket: Bucket, exchange: Exchange) -> None:
    exchange.expect("upload-id", "Bucket", bucket.name)
    exchange.expect("upload-id", "Key", exchange.given["Key"])


def _named_upload(bucket: Bucket, exchange: Exchange) -> Upload | None:
    wanted = exchange.given["Key"], exchange.given["UploadId"]
    return next((one for one in bucket.uploads if (one.key, one.id) == wanted), None)


def _open_upload(bucket: Bucket, exchange: Exchange) -> Upload | None:
    upload = _named_upload(bucket, exchange)
    if not 1 <= exchange.given.get("PartNumber", 1) <= 10_000:
        exchange.must_refuse("part-number", 400)
    if upload and upload.is_open:
        return upload
    exchange.must_refuse("missing-upload", 404, "NoSuchUpload")
    return None


def upload_part(bucket: Bucket, exchange: Exchange) -> None:
    """Model UploadPart, which replaces an earlier part with the same number."""
    upload, content = _open_upload(bucket, exchange), exchange.given["Body"]
    checksums = writes.check_digests(exchange, content.body)
    if upload and upload.algorithm and upload.algorithm not in checksums:
        exchange.may_refuse(400)
    if not exchange.succeeded(200):
        return
    if upload is None or exchange.call.flaw in {"other-body", "short-stream"}:
        raise UnknownState
    for algorithm, value in checksums.items():
        exchange.expect("checksum", f"Checksum{algorithm}", value)
    etag = writes.new_etag(exchange, ("ETag",), etag_of(content.body))
    upload.set_part(exchange.given["PartNumber"], Part(content, etag))


def copy_part(bucket: Bucket, exchange: Exchange) -> None:
    """Model UploadPartCopy."""
    given = exchange.given
    upload, source = _open_upload(bucket, exchange), writes.copy_source(bucket, exchange)
    content = source.content if source else None
    if content and "CopySourceRange" in given:
        first, last = map(int, given["CopySourceRange"].removeprefix("bytes=").split("-"))
        if len(content.body) <= PART_BYTES_MIN:
            # "You can copy a range only if the source object is greater than 5 MB."
            exchange.may_refuse(400, "InvalidRequest")
        is_valid = first <= last < len(content.body)
        content = content.cut(first, last + 1) if is_valid else None
        if not is_valid:
            exchange.must_refuse("copy-range", (400, 416))
    if not exchange.succeeded(200):
        return
    if upload is None or source is None or content is None:
        raise UnknownState
    reads.check_version_id(exchange, "CopySourceVersionId", source)
    etag = writes.new_etag(exchange, ("CopyPartResult", "ETag"), etag_of(content.body))
    upload.set_part(given["PartNumber"], Part(content, etag))


def list_parts(bucket: Bucket, exchange: Exchange) -> None:
    """Model ListParts."""
    given, upload, bucket.cursor = exchange.given, _open_upload(bucket, exchange), None
    if not exchange.succeeded(200) or upload is None:
        return
    remaining = [one for one in sorted(upload.parts) if one > given.get("PartNumberMarker", 0)]
    page = remaining[: given.get("MaxParts", 1000)]
    if exchange.found("IsTruncated"):  # A page may be shorter than its limit.
        page = page[: len(exchange.found("Parts") or ()) or 1]
    if not exchange.expect_column("list-parts", ("Parts",), "PartNumber", page):
        return
    parts = [upload.parts[number] for number in page]
    sizes = [len(part.content.body) for part in parts]
    exchange.expect_column("list-parts", ("Parts",), "Size", sizes)
    exchange.expect_column("list-parts", ("Parts",), "ETag", [part.etag for part in parts])
    if upload.algorithm and upload.is_composite:
        values = [checksum_of(upload.algorithm, part.content.body) for part in parts]
        exchange.expect_column("checksum", ("Parts",), f"Checksum{upload.algorithm}", values)
    _check_names(bucket, exchange)
    if page != remaining:
        exchange.expect("list-paging", "IsTruncated", True)  # noqa: FBT003 -- a value
    if exchange.found("IsTruncated"):
        if not page:
            exchange.expect("list-paging", "IsTruncated", False)  # noqa: FBT003 -- a value
        elif exchange.expect("list-paging", "NextPartNumberMarker", page[-1]):
            bucket.cursor = Cursor("ListParts", {"PartNumberMarker": page[-1]})


def _chosen_parts(exchange: Exchange, upload: Upload) -> dict[int, Part]:
    """Validate the list of parts, and return those that exist."""
    entries = exchange.given["MultipartUpload"]["Parts"]
    numbers = [entry["PartNumber"] for entry in entries]
    if numbers != sorted(numbers):
        exchange.must_refuse("part-order", 400, "InvalidPartOrder")
    if len(set(numbers)) < len(numbers):  # AWS does not document a part that is listed twice.
        exchange.may_refuse(400)
    if upload.algorithm and numbers != list(range(1, len(numbers) + 1)):
        exchange.may_refuse(400)
    parts = {number: upload.parts[number] for number in numbers if number in upload.parts}
    for entry in entries:
        part, checksum = parts.get(entry["PartNumber"]), entry.get(f"Checksum{upload.algorithm}")
        if part is None or not reads.matches(entry["ETag"], part.etag):
            exchange.must_refuse("invalid-part", 400, "InvalidPart")
        elif checksum and checksum != checksum_of(upload.algorithm, part.content.body):
            exchange.must_refuse("wrong-checksum", 400)
    if any(len(part.content.body) < PART_BYTES_MIN for part in list(parts.values())[:-1]):
        exchange.must_refuse("part-size", 400, "EntityTooSmall")
    return parts


def complete_upload(bucket: Bucket, exchange: Exchange) -> None:
    """Model CompleteMultipartUpload."""
    given, upload = exchange.given, _named_upload(bucket, exchange)
    if upload and upload.is_completed:
        # AWS lets a client repeat the request for a while, without any further effect.
        exchange.may_refuse((400, 404, 412))
        exchange.succeeded(200)
        return
    upload = _open_upload(bucket, exchange)
    if not given["MultipartUpload"]["Parts"]:
        exchange.must_refuse("part-order", 400)
    parts = _chosen_parts(exchange, upload) if upload else {}
    content = Content.join([part.content for part in parts.values()])
    writes.check_digests(exchange, content.body)
    if given.get("MpuObjectSize", len(content.body)) != len(content.body):
        exchange.must_refuse("object-size", 400)
    writes.check_write_conditions(bucket, exchange)
    is_conditional = "IfMatch" in given or "IfNoneMatch" in given
    if upload and is_conditional and bucket.changed_s.get(upload.key, 0) >= upload.timing.started_s:
        exchange.may_refuse(409)
    if not exchange.succeeded(200):
        if exchange.response.status == 409:  # The client must start the upload again.
            raise UnknownState
        return
    if upload is None or {one.rule for one in exchange.differences} & {
        "invalid-part",
        "part-order",
    }:
        raise UnknownState
    upload.is_open, upload.is_completed = False, True
    # The object's timestamp may be the start of the upload.
    timing = replace(exchange.timing(), started_s=upload.timing.started_s)
    version = Version(upload.key, "CompleteMultipartUpload", timing, content=content)
    version.properties = upload.properties
    version.parts = {number: len(part.content.body) for number, part in parts.items()}
    bodies = [part.content.body for part in parts.values()]
    etag = f'"{md5(b"".join(map(md5, bodies))).hex()}-{len(bodies)}"'
    version.etag = writes.new_etag(exchange, ("ETag",), etag)
    if upload.algorithm and upload.is_composite:
        version.checksums = {upload.algorithm: composite_checksum(upload.algorithm, bodies)}
    elif upload.algorithm:
        version.checksums = {upload.algorithm: checksum_of(upload.algorithm, content.body)}
    reads.check_checksums(exchange, (), version, is_asked=True)
    _check_names(bucket, exchange)
    is_overtaken = bucket.changed_s.get(upload.key, 0) > upload.timing.started_s
    history = list(bucket.versions.get(upload.key, ()))
    writes.add_version(bucket, exchange, version, ("VersionId",))
    if is_overtaken:
        _allow_order_of_start(bucket, version, history)


def _allow_order_of_start(bucket: Bucket, version: Version, before: list[Version]) -> None:
    """Allow that the writes which started after an upload prevail, as Amazon documents.

    Args:
        before: The versions of the key before the upload was completed.
    """
    after = bucket.versions[version.key]
    later = [one for one in before if one.timing.started_s > version.timing.started_s]
    if bucket.versioning and all(one in after for one in later):
        history = [*(one for one in after if one not in later), *later]
    else:
        history = before
    if history != after:
        versions = bucket.versions | {version.key: history}
        bucket.alternatives.append(deepcopy(replace(bucket, versions=versions, alternatives=[])))


def abort_upload(bucket: Bucket, exchange: Exchange) -> None:
    """Model AbortMultipartUpload, which AWS lets a client repeat for a while."""
    upload = _named_upload(bucket, exchange)
    if upload is None:
        exchange.must_refuse("missing-upload", 404, "NoSuchUpload")
    elif not upload.is_open:
        exchange.may_refuse(404, "NoSuchUpload")
    if exchange.succeeded(204):
        if upload is None:
            raise UnknownState
        upload.is_open = False
