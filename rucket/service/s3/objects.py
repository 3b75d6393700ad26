"""Writes, reads and deletes objects. Preconditions are sent in the command and checked by
`apply`.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from rucket.model.buckets.compression import COMPRESSION
from rucket.model.buckets.configurations import LIFECYCLE
from rucket.model.errors import (
    ConditionalRequestConflict,
    CorruptionError,
    InvalidObjectState,
    MissingBlobError,
    NoSuchKey,
    OperatingError,
    PreconditionFailed,
    S3Error,
)
from rucket.model.hlc import physical_ms_of
from rucket.model.identifiers import imported_ids
from rucket.model.identifiers.version_ids import format_version_id, version_id_of
from rucket.model.objects.content_sizes import check_not_truncated
from rucket.model.objects.storage_classes import ARCHIVE_CLASSES
from rucket.model.records import NULL_VERSION, Content, ObjectMetadata, VersionName
from rucket.service.commits import committed, new_commit_id
from rucket.service.data.open_readers import LongRead
from rucket.service.data.reading import ByteSpan, ContentStream, Piece, open_content
from rucket.service.s3.compressing import wants_compression
from rucket.service.s3.ingest import commit_new_blobs, discard, entity_tag, ingest
from rucket.service.s3.kept_keys import keep_distinct
from rucket.service.s3.quota_checks import QuotaCheckedPayload, check_object_fits, has_quota
from rucket.service.s3.reauthorization import WritePlan, reauthorize
from rucket.service.s3.versions import commit_to_bucket, written_version_id
from rucket.service.suspect_blobs import report_unreadable
from rucket.state.access.authorization_epoch import STALE_AUTHORIZATION
from rucket.state.commands import DeleteCondition, DeleteObject, PutObject, WriteCondition
from rucket.state.rules.object_rules import ANY_ETAG
from rucket.state.versions.archives import is_archived
from rucket.state.versions.object_versions import find_version
from rucket.state.versions.placement import placement_group

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo, Checksum, ReplicationStatus
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.encryption.object_encryption import ObjectEncryption
    from rucket.service.s3.ingest import ChecksummedPayload
    from rucket.service.s3.reauthorization import AuthorizedState

OPEN_ATTEMPTS_MAX = 5
DELETES_IN_FLIGHT_MAX = 64
# Each batch costs a database's writer several round trips. Its queue serves the whole cluster,
# however, and must hold the batches of at least a hundred requests.
_REMOTE_DELETES_IN_FLIGHT_MAX = 150
UNCONDITIONAL_DELETE = DeleteCondition()


class StoredObject(msgspec.Struct, frozen=True):
    """The result of writing an object.

    Attributes:
        version_id: The version ID, or None for a null version.
        metadata: The object's metadata, set only if lifecycle rules may need it.
        name: The name of the new version, set only for a copy.
        same_data_as: The source of a copy that has the same stored bytes and storage class.
    """

    etag: str
    modified_ms: int
    checksum: Checksum | None = None
    encryption: bytes | None = None
    version_id: str | None = None
    metadata: ObjectMetadata | None = None
    name: VersionName | None = None
    same_data_as: VersionName | None = None


class OpenObject(msgspec.Struct, frozen=True):
    """An object that is open for reading.

    Attributes:
        span: The requested byte range, or None if only the metadata is needed.
        body: The data in `span`, or empty bytes. If this is a stream, the caller must close it.
    """

    metadata: ObjectMetadata
    span: ByteSpan | None
    body: Piece | ContentStream


class Deletion(msgspec.Struct, frozen=True):
    """A request to delete an object.

    Attributes:
        version: The version to delete permanently, if any.
        bypasses_governance: Whether the requester is allowed to bypass governance retention and has
            asked to do so.
        requester_id: The canonical ID of the requester, who owns any delete marker that is created.
    """

    key: str
    condition: DeleteCondition = UNCONDITIONAL_DELETE
    version: VersionName | None = None
    bypasses_governance: bool = False
    requester_id: str = ""
    is_replicated: bool = True


class DeletedObject(msgspec.Struct, frozen=True):
    """The result of a deletion.

    Attributes:
        version_id: The ID of the deleted version or the new delete marker. None in an unversioned
            bucket.
    """

    version_id: str | None = None
    is_delete_marker: bool = False


Selection = Callable[[ObjectMetadata], ByteSpan | None]
"""Selects the byte range to read, or returns None if only the metadata is needed.

Raises S3Error to reject the request.
"""


modified_ms = imported_ids.modified_ms


async def put_object(
    context: ServiceContext,
    bucket: BucketInfo,
    key: str,
    metadata: ObjectMetadata,
    payload: ChecksummedPayload,
    condition: WriteCondition,
    encryption: ObjectEncryption | None = None,
    authorized: AuthorizedState | None = None,
) -> StoredObject:
    """Creates a new current version of an object. Durable on return.

    Args:
        bucket: The bucket, for which the caller has authorized the request.
        metadata: Built by `rucket.service.s3.new_objects`. This function fills in the fields that
            depend on the data.
        payload: The body, which must not have been read yet.
        encryption: The request's encryption, or None for the server default.
        authorized: Lets `apply` confirm that the authorization is still current.

    Raises:
        NoSuchBucket, NoSuchKey, PreconditionFailed, QuotaExceeded: `apply` rejected the write.
        S3Error: The body does not match its checksum or size, or the requester is no longer allowed
            to write the object. Nothing was stored.
        OperatingError: The write failed or has an unknown outcome (`CommitUnknownError`).
    """
    encryption = encryption or context.encryption
    record, sealer = encryption.new_object(context.random)
    if payload.size_bytes is None and has_quota(context, bucket):
        check = partial(check_object_fits, context, bucket, key, condition)
        payload = QuotaCheckedPayload(payload, lambda size: context.index.resolve(check, size))
    compresses = False
    if (
        context.settings.compression.enabled or COMPRESSION in bucket.configurations
    ):  # Saves a call.
        compresses = wants_compression(context, bucket, key, metadata, record)
    ingested = await ingest(
        context, payload, metadata.storage_class, sealer=sealer, compresses=compresses
    )
    checksum = payload.checksum()
    has_replica_origin = bool(metadata.replication_status.regions)
    if has_replica_origin:
        newest = await context.index.resolve(_newest_version, context, bucket, key)
        existing = _matching_replica(bucket, newest, metadata.replication_status)
        if existing is not None:
            await discard(context, ingested.content)
            return existing
        condition = _unchanged_condition(newest)
    command = PutObject(
        commit_id=new_commit_id(context),
        bucket_id=bucket.bucket_id,
        key=key,
        metadata=msgspec.structs.replace(
            metadata,
            size_bytes=ingested.size_bytes,
            etag=entity_tag(ingested.md5, record, context.random),
            checksum=checksum,
            placement_group=placement_group(bucket.bucket_id, key),
            home_region=context.settings.region,
            encryption=record,
        ),
        content=ingested.content,
        condition=condition,
        bucket_name=bucket.name,
        versioning=bucket.versioning,
        authorization_epoch=0 if authorized is None else authorized.epoch,
    )
    try:
        result = await commit_new_blobs(context, command, ingested.content)
        if authorized is not None and result == STALE_AUTHORIZATION:
            plan = WritePlan(bucket, metadata, encryption)
            bucket, command = await reauthorize(context, authorized, plan, command)
            result = await commit_new_blobs(context, command, command.content)
        outcome = committed(result)
    except PreconditionFailed as error:
        if has_replica_origin:  # A duplicate of the same replica may have caused the failure.
            raise ConditionalRequestConflict from error
        raise
    return StoredObject(
        outcome.etag,
        physical_ms_of(outcome.hlc),
        checksum,
        encryption=command.metadata.encryption,
        version_id=written_version_id(outcome),
        metadata=metadata_for_rules(bucket, command.metadata, outcome.hlc),
    )


def _newest_version(context: ServiceContext, bucket: BucketInfo, key: str) -> ObjectMetadata | None:
    with context.index.snapshot() as snapshot:
        found = find_version(snapshot, bucket.bucket_id, key, None)
    return None if found is None else found[0]


def _unchanged_condition(newest: ObjectMetadata | None) -> WriteCondition:
    """Builds a precondition that holds only if the newest version still has the same ETag."""
    if newest is None or newest.is_delete_marker:
        return WriteCondition(if_none_match=(ANY_ETAG,))
    return WriteCondition(if_match=(newest.etag,))


def find_existing_replica(
    context: ServiceContext, bucket: BucketInfo, key: str, origin: ReplicationStatus
) -> StoredObject | None:
    """Returns the newest version if an earlier attempt already replicated it from `origin`."""
    if not origin.regions:
        return None
    return _matching_replica(bucket, _newest_version(context, bucket, key), origin)


def _matching_replica(
    bucket: BucketInfo, newest: ObjectMetadata | None, origin: ReplicationStatus
) -> StoredObject | None:
    if not origin.regions or newest is None or newest.replication_status != origin:
        return None
    return StoredObject(
        newest.etag,
        physical_ms_of(newest.hlc),
        newest.checksum,
        encryption=newest.encryption,
        version_id=None if newest.is_null_version else version_id_of(newest),
        metadata=metadata_for_rules(bucket, newest, newest.hlc),
    )


def metadata_for_rules(
    bucket: BucketInfo, metadata: ObjectMetadata, hlc: int
) -> ObjectMetadata | None:
    """Returns a new object's metadata with its timestamp set, for evaluating lifecycle rules.

    Returns None if the bucket has no lifecycle rules.
    """
    if LIFECYCLE not in bucket.configurations:
        return None
    return msgspec.structs.replace(metadata, hlc=hlc)


async def open_object(
    context: ServiceContext,
    find: Callable[[Snapshot], tuple[ObjectMetadata, Content]],
    select: Selection,
    encryption: ObjectEncryption | None = None,
) -> OpenObject:
    """Looks up an object and opens the byte range that `select` chooses.

    A missing blob usually means that the object changed after the snapshot was taken, so the lookup
    is retried. If the new snapshot references the same blob, the data is lost.

    Args:
        find: Looks up the object for `IndexReader.look_up`. Raises if the object is missing or
            access is denied.
        select: Called with the object's metadata, possibly more than once.
        encryption: The request's encryption, or None for the server default.

    Raises:
        S3Error: Raised by `find` or `select`.
        InvalidObjectState: The object is archived.
        CorruptionError: The data is corrupt.
        DeviceError: The data could not be read.
        EncryptionKeyError: The data cannot be decrypted.
    """
    read_epoch = context.readers.begin()
    try:
        opened = await _open_object(context, find, select, encryption or context.encryption)
    except BaseException:
        read_epoch.end()
        raise
    if isinstance(opened.body, ContentStream):
        read = LongRead(context.readers, read_epoch)
        read.pin(opened.metadata, opened.body.blob_ids)
        read.on_abort = opened.body.abort
        opened.body.on_close(read.end)
    else:
        read_epoch.end()
    return opened


async def _open_object(
    context: ServiceContext,
    find: Callable[[Snapshot], tuple[ObjectMetadata, Content]],
    select: Selection,
    encryption: ObjectEncryption,
) -> OpenObject:
    missing_blob_ids: set[bytes] = set()
    while True:
        metadata, content = await context.index.look_up(find)
        span = select(metadata)
        if span is None:
            return OpenObject(metadata, None, b"")
        if metadata.storage_class in ARCHIVE_CLASSES and is_archived(
            metadata, context.clock.wall_ms()
        ):
            raise InvalidObjectState(StorageClass=metadata.storage_class)
        opener = None
        if metadata.encryption is not None:
            await encryption.load_key(metadata.encryption, context.tasks)
            opener = encryption.opener(metadata)
        try:
            if opener is None:  # An opener checks the extents itself.
                check_not_truncated(metadata, content)
            body = await open_content(
                context.blobs,
                context.tasks,
                content,
                span,
                opener,
                context.blob_streams,
                context.upload_memory,
            )
        except FileNotFoundError as error:
            blob_ids = {extent.blob_id for extent in content.extents}
            if blob_ids & missing_blob_ids or len(missing_blob_ids) >= OPEN_ATTEMPTS_MAX:
                report_unreadable(context, content)
                raise MissingBlobError("the requested object", error) from error
            missing_blob_ids |= blob_ids
            continue
        except CorruptionError:
            report_unreadable(context, content)
            raise
        if isinstance(body, ContentStream):
            body.on_damage(partial(report_unreadable, context, content))
        return OpenObject(metadata, span, body)


async def delete_object(
    context: ServiceContext, bucket: BucketInfo, deletion: Deletion
) -> DeletedObject:
    """Deletes a specific version permanently, or deletes the current version.

    In a versioned bucket, deleting the current version adds a delete marker. Deleting a missing
    object succeeds.

    Raises:
        NoSuchBucket, PreconditionFailed, AccessDenied: `apply` rejected the delete.
        NoSuchKey: The object is missing, but the condition requires an ETag.
    """
    await keep_distinct(context, bucket, [deletion.key])
    command = DeleteObject(
        commit_id=new_commit_id(context, is_replicated=deletion.is_replicated),
        bucket_id=bucket.bucket_id,
        key=deletion.key,
        condition=deletion.condition,
        bucket_name=bucket.name,
        versioning=bucket.versioning,
        version=deletion.version,
        requester_id=deletion.requester_id,
        bypasses_governance=deletion.bypasses_governance,
        asked_at_ms=0 if deletion.version is None else context.clock.wall_ms(),
    )
    outcome = committed(await commit_to_bucket(context, command))
    if not bucket.versioning and deletion.version is None:
        return DeletedObject()
    if not outcome.existed:
        assert deletion.version is not None, "a deletion without a version creates a delete marker"
        is_null = deletion.version == NULL_VERSION
        requested = deletion.version
        return DeletedObject(
            format_version_id(requested.hlc, requested.version_id, is_null_version=is_null)
        )
    hlc = outcome.hlc if deletion.version is None else deletion.version.hlc
    version_id = format_version_id(hlc, outcome.version_id, is_null_version=outcome.is_null_version)
    return DeletedObject(version_id, is_delete_marker=outcome.is_delete_marker)


async def replicate_delete_marker(
    context: ServiceContext, bucket: BucketInfo, deletion: Deletion
) -> DeletedObject:
    """Replicates a delete marker. Repeated requests add only a single marker.

    Raises:
        ConditionalRequestConflict: The object changed concurrently, possibly through a duplicate
            request.
        S3Error, OperatingError: See `delete_object`.
    """
    newest = await context.index.resolve(_newest_version, context, bucket, deletion.key)
    if newest is not None and newest.is_delete_marker:
        return DeletedObject(version_id_of(newest), is_delete_marker=True)
    if newest is not None:
        condition = DeleteCondition(if_match=newest.etag)
        deletion = msgspec.structs.replace(deletion, condition=condition)
    try:
        return await delete_object(context, bucket, deletion)
    except (NoSuchKey, PreconditionFailed) as error:
        raise ConditionalRequestConflict from error


async def delete_objects(
    context: ServiceContext, bucket: BucketInfo, deletions: Sequence[Deletion]
) -> list[DeletedObject | S3Error]:
    """Deletes objects concurrently, so that the deletes share WAL syncs.

    Returns:
        The result or the S3 error of each deletion.

    Raises:
        OperatingError: A deletion could not be committed. Other deletions may have succeeded.
    """
    await keep_distinct(context, bucket, (each.key for each in deletions))  # One commit for all.
    results: list[DeletedObject | S3Error] = []
    count = _REMOTE_DELETES_IN_FLIGHT_MAX if context.index.is_remote() else DELETES_IN_FLIGHT_MAX
    for start in range(0, len(deletions), count):
        batch = [
            context.tasks.spawn(_deleted_or_error(context, bucket, deletion), "delete object")
            for deletion in deletions[start : start + count]
        ]
        outcomes = [await task for task in batch]
        for outcome in outcomes:
            if isinstance(outcome, OperatingError):
                raise outcome
            results.append(outcome)
    return results


async def _deleted_or_error(
    context: ServiceContext, bucket: BucketInfo, deletion: Deletion
) -> DeletedObject | S3Error | OperatingError:
    try:
        return await delete_object(context, bucket, deletion)
    except (S3Error, OperatingError) as error:
        return error
