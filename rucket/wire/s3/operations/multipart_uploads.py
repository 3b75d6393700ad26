"""The operations on multipart uploads. Source: S3 API Reference."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import InvalidArgument, NoSuchUpload
from rucket.model.hlc import physical_ms_of
from rucket.service.data.reading import ByteSpan
from rucket.service.s3 import upload_listing
from rucket.service.s3.copying import PartPlan, copy_part
from rucket.service.s3.multipart import (
    RequestedPart,
    UploadName,
    abort_upload,
    complete_upload,
    create_upload,
    parse_upload_id,
    pending_upload,
    put_part,
)
from rucket.service.s3.new_objects import new_metadata
from rucket.service.s3.upload_listing import UploadQuery, list_uploads
from rucket.wire.s3.objects.copy_request import CopySourceRequest
from rucket.wire.s3.objects.object_reading import checksum_headers, version_headers
from rucket.wire.s3.objects.object_request import (
    bucket_for_upload_write,
    bucket_of,
    describe_object,
    key_of,
    requested_count,
    requested_part_number,
    requested_upload,
    upload_bucket,
    write_condition,
)
from rucket.wire.s3.objects.pending_actions import abort_headers, expiration_headers
from rucket.wire.s3.protocol.addresses import address_of
from rucket.wire.s3.protocol.body import ChecksummedBody, read_small_body
from rucket.wire.s3.protocol.byte_ranges import check_copy_source_range, parse_copy_source_range
from rucket.wire.s3.protocol.checksums import ComputedChecksum, parse_multipart_checksum
from rucket.wire.s3.protocol.listings import owners_of, parse_url_encoding
from rucket.wire.s3.protocol.multipart_checksums import CompletionHeaders, stored_algorithm
from rucket.wire.s3.protocol.operation import S3Response, xml_response
from rucket.wire.s3.protocol.request_contents import check_contents
from rucket.wire.s3.protocol.server_side_encryption import (
    check_customer_key,
    encryption_headers,
    encryption_of_read,
    encryption_of_write,
)
from rucket.wire.xml.reader import COMPLETE_SIZE_BYTES_MAX, read_complete_multipart_upload
from rucket.wire.xml.writer import (
    write_complete_multipart_upload,
    write_copy,
    write_initiate_multipart_upload,
    write_list_multipart_uploads,
    write_list_parts,
)

if TYPE_CHECKING:
    from rucket.model.records import MultipartUpload, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request

_PARTS_MAX = 1000
_UPLOADS_MAX = 1000
_NO_CONTENT = 204


async def create_multipart_upload(request: S3Request, context: ServiceContext) -> S3Response:
    """Starts an upload and records the metadata for the resulting object."""
    bucket = bucket_of(context, request, "CreateMultipartUpload")
    encryption = await encryption_of_write(request, context, bucket)
    key = key_of(request)
    requester_id = request.requester.canonical_id
    template = new_metadata(context, bucket, request.requester, describe_object(request, context))
    requested = parse_multipart_checksum(request.headers)
    checksum = None if requested is None else (requested[0].value, requested[1].value)
    upload_id = await create_upload(
        context, bucket, key, template, requester_id, checksum, encryption
    )
    upload = await context.index.look_up(pending_upload, UploadName(bucket, key, upload_id))
    headers = []
    if checksum is not None:
        headers.append(("x-amz-checksum-algorithm", checksum[0]))
        headers.append(("x-amz-checksum-type", checksum[1]))
    headers += encryption_headers(upload.template.encryption, request, context.settings)
    headers += abort_headers(bucket, key, physical_ms_of(upload.initiated_hlc))
    return xml_response(write_initiate_multipart_upload(bucket.name, key, upload_id.hex()), headers)


def _find_part_target(
    snapshot: Snapshot, request: S3Request, operation: str
) -> tuple[UploadName, int, MultipartUpload]:
    """Authorizes writing a part. Returns the upload's name, the part number and the upload."""
    bucket = bucket_for_upload_write(snapshot, request, operation)
    part_number = requested_part_number(request)
    name = requested_upload(request, bucket)
    return name, part_number, pending_upload(snapshot, name)


async def upload_part(request: S3Request, context: ServiceContext) -> S3Response:
    """Adds the request's body as a part of an upload."""
    name, part_number, upload = await context.index.look_up(
        _find_part_target, request, "UploadPart"
    )
    template = upload.template
    is_locked = template.retention is not None or template.legal_hold
    await check_contents(
        request,
        "UploadPart",
        is_locked=is_locked and context.settings.api.require_lock_checksums,
        upload=upload,
    )
    check_customer_key(request, context.settings, template.encryption)
    body = ChecksummedBody(request.body, stored_algorithm(upload))
    encryption = encryption_of_read(request, context)
    stored = await put_part(context, name, part_number, body, encryption)
    # A part has no checksum type of its own.
    checksum = checksum_headers(body.response_checksum())[:1]
    headers = [
        ("etag", f'"{stored.etag}"'),
        *checksum,
        *encryption_headers(stored.encryption, request, context.settings),
    ]
    return S3Response(headers=headers)


async def upload_part_copy(request: S3Request, context: ServiceContext) -> S3Response:
    """Copies an object, or a range of it, as a part of an upload."""
    name, part_number, upload = await context.index.look_up(
        _find_part_target, request, "UploadPartCopy"
    )
    await check_contents(request, "UploadPartCopy")
    algorithm = stored_algorithm(upload)
    check_customer_key(request, context.settings, upload.template.encryption)
    source_request = CopySourceRequest(request, context.settings)
    byte_range = parse_copy_source_range(request.headers.get("x-amz-copy-source-range"))

    def select(source: ObjectMetadata) -> ByteSpan:
        if byte_range is not None:
            check_copy_source_range(byte_range, source.size_bytes)
            span = ByteSpan(byte_range.first, byte_range.size_bytes)
        else:
            span = ByteSpan(0, source.size_bytes)
        source_request.check(source, span.size_bytes)
        return span

    source_name = source_request.source.bucket, source_request.source.key
    plan = PartPlan(name, part_number, select, lambda: ComputedChecksum(algorithm), source_name)
    encryption = encryption_of_read(request, context)
    stored = await copy_part(context, source_request.find, plan, encryption, source_request.pace)
    headers = [
        *source_request.headers,
        *encryption_headers(stored.encryption, request, context.settings),
    ]
    document = write_copy("CopyPartResult", stored.etag, stored.modified_ms, stored.checksum)
    return xml_response(document, headers)


async def list_parts(request: S3Request, context: ServiceContext) -> S3Response:
    """Lists the parts that have been uploaded so far."""

    def find(
        snapshot: Snapshot,
    ) -> tuple[UploadName, MultipartUpload, upload_listing.PartPage, int, int]:
        bucket = upload_bucket(snapshot, request, "ListParts")
        name = requested_upload(request, bucket)
        limit = min(requested_count(request, "max-parts", _PARTS_MAX), _PARTS_MAX)
        after = requested_count(request, "part-number-marker", 0)
        upload, page = upload_listing.list_parts(snapshot, name, after=after, limit=limit)
        return name, upload, page, after, limit

    name, upload, page, after, limit = await context.index.look_up(find)
    bucket = name.bucket
    owner_id, initiator_id = upload.template.owner_id, upload.initiator_id
    owners = owners_of(context, request.requester, {owner_id, initiator_id})
    document = write_list_parts(
        bucket.name, name.key, upload, page, owners, after=after, limit=limit
    )
    initiated_ms = physical_ms_of(upload.initiated_hlc)
    return xml_response(document, abort_headers(bucket, name.key, initiated_ms))


async def list_multipart_uploads(request: S3Request, context: ServiceContext) -> S3Response:
    """Lists a bucket's pending multipart uploads."""
    bucket = bucket_of(context, request, "ListMultipartUploads")
    query = UploadQuery(
        bucket_id=bucket.bucket_id,
        prefix=request.query.get("prefix") or "",
        delimiter=request.query.get("delimiter") or "",
        key_marker=request.query.get("key-marker") or "",
        upload_id_marker=_upload_id_marker(request),
        limit=min(requested_count(request, "max-uploads", _UPLOADS_MAX), _UPLOADS_MAX),
    )
    page = await list_uploads(context, query)
    found = [listed.upload for listed in page.uploads]
    ids = {upload.template.owner_id for upload in found} | {each.initiator_id for each in found}
    owners = owners_of(context, request.requester, ids)
    marker = request.query.get("upload-id-marker") or ""
    url_encoded = parse_url_encoding(request.query)
    return xml_response(
        write_list_multipart_uploads(
            bucket.name, query, page, owners, marker, url_encoded=url_encoded
        )
    )


def _upload_id_marker(request: S3Request) -> bytes | None:
    """Returns the upload ID marker, which applies only together with a key marker."""
    text = request.query.get("upload-id-marker")
    if not text or not request.query.get("key-marker"):
        return None
    try:
        return parse_upload_id(text)
    except NoSuchUpload as error:
        raise InvalidArgument(
            "Invalid uploadId marker", ArgumentName="upload-id-marker", ArgumentValue=text
        ) from error


async def complete_multipart_upload(request: S3Request, context: ServiceContext) -> S3Response:
    """Assembles an object from the listed parts. The request is idempotent."""
    bucket = await context.index.look_up(
        lambda snapshot: bucket_for_upload_write(snapshot, request, "CompleteMultipartUpload")
    )
    name = requested_upload(request, bucket)
    body = await read_small_body(request.body, COMPLETE_SIZE_BYTES_MAX)
    requested = [
        RequestedPart(
            part.part_number,
            part.etag,
            tuple((algorithm.value, value) for algorithm, value in part.checksums),
        )
        for part in read_complete_multipart_upload(body).parts
    ]
    stored = await complete_upload(
        context,
        name,
        requested,
        write_condition(request.headers),
        CompletionHeaders(request.headers),
    )
    location = address_of(request, context.settings)
    document = write_complete_multipart_upload(
        location, bucket.name, name.key, stored.etag, stored.checksum
    )
    headers = [
        *version_headers(stored),
        *encryption_headers(stored.encryption, request, context.settings),
        *expiration_headers(bucket, name.key, stored.metadata),
    ]
    return xml_response(document, headers)


async def abort_multipart_upload(request: S3Request, context: ServiceContext) -> S3Response:
    """Aborts an upload and discards its parts."""
    bucket = await context.index.look_up(upload_bucket, request, "AbortMultipartUpload")
    try:
        await abort_upload(context, requested_upload(request, bucket))
    except NoSuchUpload:
        if not context.settings.api.idempotent_aborts:
            raise
    return S3Response(_NO_CONTENT)
