"""GetImport, ControlImport, ListImportVersions, CreateImportUpload and ImportChanges."""

from __future__ import annotations

from contextlib import closing
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from rucket.model.encoding.decoders import json_decoder
from rucket.model.errors import InvalidStorageClass, NoSuchUpload, RequestTimeout, S3Error
from rucket.model.objects.encryption import hides_content
from rucket.model.objects.imports import (
    ChangeResult,
    ImportControl,
    RemoveVersion,
    UpdateVersion,
    import_of,
)
from rucket.model.objects.storage_classes import DEFAULT_STORAGE_CLASS
from rucket.model.records import Content, Stream
from rucket.ports.tasks import for_each_concurrently
from rucket.service.authorization.admin_actions import IMPORT_OBJECTS, authorize_admin_action
from rucket.service.authorization.decision import ChangedKey
from rucket.service.imports.control import control_import
from rucket.service.imports.listing import stored_versions
from rucket.service.imports.passes import ImportPass
from rucket.service.imports.uploads import find_pieces, upload_template
from rucket.service.s3.buckets import existing_bucket
from rucket.service.s3.compressing import wants_compression
from rucket.service.s3.ingest import ingest
from rucket.service.s3.multipart import create_upload
from rucket.wire.s3.extensions.imports.batch_body import BatchBody, VersionPayload
from rucket.wire.s3.extensions.imports.validation import (
    check_change,
    decode_document,
    stored_headers,
)
from rucket.wire.s3.extensions.imports.verification import Section, verify_sections
from rucket.wire.s3.extensions.responses import json_response
from rucket.wire.s3.objects.object_request import key_of
from rucket.wire.s3.protocol.body import read_small_body
from rucket.wire.s3.protocol.checksums import parse_algorithm
from rucket.wire.s3.protocol.error_document import message_of, status_of
from rucket.wire.s3.protocol.request_conditions import access_of
from rucket.wire.s3.protocol.server_side_encryption import encryption_of_write

if TYPE_CHECKING:
    from rucket.model.objects.imports import Change, PutVersion
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.service.context import ServiceContext
    from rucket.service.encryption.object_encryption import ObjectEncryption
    from rucket.wire.s3.protocol.operation import Body, S3Request, S3Response

_CONTROL: Final = json_decoder(ImportControl)
_CONTROL_BYTES_MAX: Final = 16 * 1024
_CHANGES_IN_FLIGHT_MAX: Final = 64
_AUDITED_LENGTH_MAX: Final = 1024


async def get_import(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the state of the import into a bucket."""
    return json_response(import_of(_authorized_bucket(request, context)))


async def post_import(request: S3Request, context: ServiceContext) -> S3Response:
    """Begins a pass, or finishes or abandons the import."""
    bucket = _authorized_bucket(request, context)
    control = decode_document(_CONTROL, await read_small_body(request.body, _CONTROL_BYTES_MAX))
    return json_response(await control_import(context, bucket, control))


async def list_import_versions(request: S3Request, context: ServiceContext) -> S3Response:
    """Lists a page of versions with their order, tags and locks."""
    bucket, after = _authorized_bucket(request, context), request.query.single("after") or ""
    return json_response(await stored_versions(context, bucket, after))


async def create_import_upload(request: S3Request, context: ServiceContext) -> S3Response:
    """Starts an upload for the pieces of a large version."""
    bucket = _current_pass(request, context).bucket
    storage_class = request.query.single("storage-class") or DEFAULT_STORAGE_CLASS
    _check_storage_class(context, storage_class)
    algorithm = request.query.single("checksum-algorithm")
    upload_id = await create_upload(
        context,
        bucket,
        key_of(request),
        upload_template(bucket, storage_class),
        request.requester.canonical_id,
        (parse_algorithm(algorithm, "checksum-algorithm").value, "") if algorithm else None,
        await encryption_of_write(request, context, bucket),
    )
    return json_response({"upload_id": upload_id.hex()})


async def import_changes(request: S3Request, context: ServiceContext) -> S3Response:
    """Applies a batch of independent changes concurrently, so that they share WAL syncs."""
    current = _current_pass(request, context)
    encryption = await encryption_of_write(request, context, current.bucket)
    results: dict[int, ChangeResult] = {}
    with closing(BatchBody(request.body)) as body:
        changes = await body.read()

        async def apply(index: int) -> None:
            try:
                results[index] = await _apply(current, encryption, *changes[index], body.unread)
            except S3Error as error:
                is_transient = status_of(error) >= HTTPStatus.INTERNAL_SERVER_ERROR
                if is_transient or isinstance(error, RequestTimeout):
                    raise
                results[index] = ChangeResult("failed", code=error.code, message=message_of(error))
            _audit(request, changes[index][0], results[index])

        indexes = range(len(changes))
        await for_each_concurrently(context.tasks, indexes, apply, _CHANGES_IN_FLIGHT_MAX)
    current.check_current()
    return json_response([results[index] for index in indexes])


def _audit(request: S3Request, change: Change, result: ChangeResult) -> None:
    """Records a change at once, so that it is audited even if the rest of its batch fails."""
    if request.trail is not None and result.status != "unchanged":
        action = str(change.__struct_config__.tag)
        # A change that failed validation can have names of any length.
        key, version_id = change.key[:_AUDITED_LENGTH_MAX], change.version_id[:_AUDITED_LENGTH_MAX]
        request.trail.changed.append(ChangedKey(action, key, version_id, result.code))


async def _apply(
    current: ImportPass,
    encryption: ObjectEncryption,
    change: Change,
    data: bytearray,
    unread: Body | None,
) -> ChangeResult:
    context = current.context
    check_change(current.bucket, change)
    if isinstance(change, RemoveVersion):
        return _result(has_changed=await current.remove(change))
    if isinstance(change, UpdateVersion):
        return _result(has_changed=await current.update(change))
    _check_storage_class(context, change.storage_class)
    new = current.new_metadata(change, *stored_headers(change))
    if change.is_delete_marker:
        return _result(has_changed=await current.put(change, new, Content()))
    if change.upload_id:
        return await _put_uploaded(current, change, new)
    record, sealer = encryption.new_object(context.random)
    payload = VersionPayload(change, data, unread)
    compresses = wants_compression(context, current.bucket, change.key, new, record)
    stored = await ingest(context, payload, new.storage_class, sealer=sealer, compresses=compresses)
    content = stored.content
    checksum, parts, streams, has_match = payload.verified
    new = replace(new, checksum=checksum, parts=parts, streams=streams, encryption=record)
    return _result(has_changed=await current.put(change, new, content), is_verified=has_match)


async def _put_uploaded(
    current: ImportPass, change: PutVersion, new: ObjectMetadata
) -> ChangeResult:
    name = current.upload_of(change)
    try:
        template, pieces, content = await find_pieces(current.context, name, change.piece_etags)
    except NoSuchUpload:
        if not await current.has(change, new):
            raise
        return _result(has_changed=await current.update(change))
    has_md5 = not hides_content(template.encryption)
    sections = [
        Section(each.size_bytes, bytes.fromhex(each.etag) if has_md5 else b"", each.checksum)
        for each in pieces
    ]
    checksum, parts, streams, has_match = verify_sections(change, sections)
    if template.encryption is not None:
        streams = tuple(Stream(each.stream_id, each.size_bytes) for each in pieces)
    new = replace(
        new,
        checksum=checksum,
        parts=parts,
        storage_class=template.storage_class,
        encryption=template.encryption,
        streams=streams,
    )
    return _result(has_changed=await current.put(change, new, content), is_verified=has_match)


def _result(*, has_changed: bool, is_verified: bool = False) -> ChangeResult:
    return ChangeResult("changed" if has_changed else "unchanged", is_verified)


def _check_storage_class(context: ServiceContext, name: str) -> None:
    if not context.settings.offers_storage_class(name):
        raise InvalidStorageClass(f"This server does not offer the storage class {name[:100]!r}.")


def _authorized_bucket(request: S3Request, context: ServiceContext) -> BucketInfo:
    authorize_admin_action(
        context.settings, access_of(request, IMPORT_OBJECTS), request.bucket or ""
    )
    return context.index.read(lambda snapshot: existing_bucket(snapshot, request.bucket or ""))


def _current_pass(request: S3Request, context: ServiceContext) -> ImportPass:
    bucket = _authorized_bucket(request, context)
    current = ImportPass(context, bucket, request.query.single("pass") or "")
    current.check_current()
    return current
