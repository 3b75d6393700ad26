"""Objects: put, find, read, delete. Conditions on writes travel in the command; `apply` decides."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

import msgspec

from rucket.model.configurations import LIFECYCLE
from rucket.model.errors import (
    ConditionalRequestConflict,
    CorruptionError,
    InvalidObjectState,
    NoSuchKey,
    OperatingError,
    PreconditionFailed,
    S3Error,
)
from rucket.model.hlc import physical_ms_of
from rucket.model.records import NULL_VERSION, Content, ObjectMetadata, VersionName
from rucket.model.storage_classes import ARCHIVE_CLASSES
from rucket.model.version_ids import format_version_id, version_id_of
from rucket.service.commits import committed, new_commit_id
from rucket.service.reading import ByteSpan, ContentStream, Piece, open_content
from rucket.service.s3.ingest import commit_new_blobs, discard, entity_tag, ingest
from rucket.service.s3.versions import commit_to_bucket, written_version_id
from rucket.state.archives import is_archived
from rucket.state.commands import DeleteCondition, DeleteObject, PutObject, WriteCondition
from rucket.state.object_versions import find_version
from rucket.state.placement import placement_group
from rucket.state.rules.object_rules import ANY_ETAG

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo, Checksum, ReplicationStatus
    from rucket.ports.index import Snapshot
    from rucket.service.encryption.object_encryption import ObjectEncryption
    from rucket.service.gateway import Gateway
    from rucket.service.s3.ingest import ChecksummedPayload

OPEN_ATTEMPTS_MAX = 5
DELETES_IN_FLIGHT_MAX = 64
UNCONDITIONAL_DELETE = DeleteCondition()


class StoredObject(msgspec.Struct, frozen=True):
    """An object that was made.

    Attributes:
        version_id: None where its version has none.
        metadata: of the object, where a lifecycle rule may ask for it.
    """

    etag: str
    modified_ms: int
    checksum: Checksum | None = None
    encryption: bytes | None = None
    version_id: str | None = None
    metadata: ObjectMetadata | None = None


class OpenObject(msgspec.Struct, frozen=True):
    """An object that is being read.

    Attributes:
        span: of the wanted bytes; None if the body isn't wanted.
        body: those bytes; empty without a span. The caller closes a stream.
    """

    metadata: ObjectMetadata
    span: ByteSpan | None
    body: Piece | ContentStream


class Deletion(msgspec.Struct, frozen=True):
    """An object to delete, and the condition.

    Attributes:
        version: the one that goes for good; None for none.
        bypasses_governance: whether the requester may remove versions locked in governance mode,
            and asks for it.
        requester_id: canonical id of the requester, who owns the delete marker that may be made.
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
        version_id: of the version that is gone, or of the delete marker that was made; None in a
            bucket without versions.
    """

    version_id: str | None = None
    is_delete_marker: bool = False


Selection = Callable[[ObjectMetadata], ByteSpan | None]
"""Chooses the bytes of an object that are wanted; None if only its metadata is. It raises S3Error
to refuse.
"""


def modified_ms(metadata: ObjectMetadata) -> int:
    """When the version was made, milliseconds since the Unix epoch."""
    return physical_ms_of(metadata.hlc)


async def put_object(
    gateway: Gateway,
    bucket: BucketInfo,
    key: str,
    metadata: ObjectMetadata,
    payload: ChecksummedPayload,
    condition: WriteCondition,
    encryption: ObjectEncryption | None = None,
) -> StoredObject:
    """Makes a new current version of an object. Durable when this returns.

    Args:
        bucket: the requester may do this in it.
        metadata: of `rucket.service.s3.new_objects`; fields that depend on the bytes are filled in
            here.
        payload: the bytes; not read before this is called.
        encryption: of this request; None for the server's own.

    Raises:
        NoSuchBucket, NoSuchKey, PreconditionFailed: by `apply`; nothing happened.
        S3Error: the body differs from its checksum or size; nothing happened.
        OperatingError: it could not be written, or that isn't known (`CommitUnknownError`).
    """
    record, sealer = (encryption or gateway.encryption).new_object(gateway.random)
    ingested = await ingest(gateway, payload, metadata.storage_class, sealer=sealer)
    checksum = payload.checksum()
    is_known = bool(metadata.replication_status.regions)
    if is_known:
        newest = _newest_version(gateway, bucket, key)
        there = _stored_before(bucket, newest, metadata.replication_status)
        if there is not None:
            await discard(gateway, ingested.content)
            return there
        condition = _unless_changed(newest)
    command = PutObject(
        commit_id=new_commit_id(gateway),
        bucket_id=bucket.bucket_id,
        key=key,
        metadata=msgspec.structs.replace(
            metadata,
            size_bytes=ingested.size_bytes,
            etag=entity_tag(ingested.md5, record, gateway.random),
            checksum=checksum,
            placement_group=placement_group(bucket.bucket_id, key),
            home_region=gateway.settings.region,
            encryption=record,
        ),
        content=ingested.content,
        condition=condition,
        bucket_name=bucket.name,
        versioning=bucket.versioning,
    )
    try:
        outcome = committed(await commit_new_blobs(gateway, command, ingested.content))
    except PreconditionFailed as error:
        if is_known:  # maybe by the same replica, which was sent twice
            raise ConditionalRequestConflict from error
        raise
    return StoredObject(
        outcome.etag,
        physical_ms_of(outcome.hlc),
        checksum,
        encryption=record,
        version_id=written_version_id(outcome),
        metadata=metadata_for_rules(bucket, command.metadata, outcome.hlc),
    )


def _newest_version(gateway: Gateway, bucket: BucketInfo, key: str) -> ObjectMetadata | None:
    with gateway.index.snapshot() as snapshot:
        found = find_version(snapshot, bucket.bucket_id, key, None)
    return None if found is None else found[0]


def _unless_changed(newest: ObjectMetadata | None) -> WriteCondition:
    """The condition that the newest version is still this one, as far as entity tags tell."""
    if newest is None or newest.is_delete_marker:
        return WriteCondition(if_none_match=(ANY_ETAG,))
    return WriteCondition(if_match=(newest.etag,))


def replica_there(
    gateway: Gateway, bucket: BucketInfo, key: str, origin: ReplicationStatus
) -> StoredObject | None:
    """The newest version, if it is the replica that is being sent again because its arrival isn't
    known.
    """
    return _stored_before(bucket, _newest_version(gateway, bucket, key), origin)


def _stored_before(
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
    """The metadata of an object made at `hlc`, for lifecycle rules; None without rules."""
    if LIFECYCLE not in bucket.configurations:
        return None
    return msgspec.structs.replace(metadata, hlc=hlc)


async def open_object(
    gateway: Gateway,
    find: Callable[[Snapshot], tuple[ObjectMetadata, Content]],
    select: Selection,
    encryption: ObjectEncryption | None = None,
) -> OpenObject:
    """Finds an object and opens those of its bytes that `select` chooses.

    A blob that isn't there was removed after the snapshot had been taken: then another snapshot is
    taken, which shows another version, or none. Where it names the same blob, bytes are lost.

    Args:
        find: finds the object, and raises if it isn't there or not for the requester; for
            `IndexReader.read`.
        select: called with the metadata of the object, maybe more than once.
        encryption: of this request; None for the server's own.

    Raises:
        S3Error: by `find` or `select`.
        InvalidObjectState: it is archived.
        CorruptionError: the bytes aren't what was written.
        DeviceError: they could not be read.
        EncryptionKeyError: they can't be decrypted.
    """
    reading = gateway.readers.begin()
    try:
        opened = await _open_object(gateway, find, select, encryption or gateway.encryption)
    except BaseException:
        reading.end()
        raise
    if isinstance(opened.body, ContentStream):
        opened.body.at_end(reading.end)
    else:
        reading.end()
    return opened


async def _open_object(
    gateway: Gateway,
    find: Callable[[Snapshot], tuple[ObjectMetadata, Content]],
    select: Selection,
    encryption: ObjectEncryption,
) -> OpenObject:
    names_seen: set[bytes] = set()
    while True:
        metadata, content = gateway.index.read(find)
        span = select(metadata)
        if span is None:
            return OpenObject(metadata, None, b"")
        if metadata.storage_class in ARCHIVE_CLASSES and is_archived(
            metadata, gateway.clock.wall_ms()
        ):
            raise InvalidObjectState(StorageClass=metadata.storage_class)
        opener = None
        if metadata.encryption is not None:
            await encryption.load_key(metadata.encryption, gateway.tasks)
            opener = encryption.opener(metadata)
        try:
            body = await open_content(gateway.blobs, gateway.tasks, content, span, opener)
        except FileNotFoundError as error:
            names = {extent.blob_id for extent in content.extents}
            if names & names_seen or len(names_seen) >= OPEN_ATTEMPTS_MAX:
                raise CorruptionError("an object", f"a blob of it is missing: {error}") from error
            names_seen |= names
            continue
        return OpenObject(metadata, span, body)


async def delete_object(gateway: Gateway, bucket: BucketInfo, deletion: Deletion) -> DeletedObject:
    """Deletes an object: a version for good, or the current one, which a delete marker hides where
    the bucket has versions. Deleting a missing object succeeds.

    Raises:
        NoSuchBucket, PreconditionFailed, AccessDenied: by `apply`; nothing happened.
        NoSuchKey: there is no object, but the condition names one by its entity tag.
    """
    command = DeleteObject(
        commit_id=new_commit_id(gateway, is_replicated=deletion.is_replicated),
        bucket_id=bucket.bucket_id,
        key=deletion.key,
        condition=deletion.condition,
        bucket_name=bucket.name,
        versioning=bucket.versioning,
        version=deletion.version,
        requester_id=deletion.requester_id,
        bypasses_governance=deletion.bypasses_governance,
        asked_at_ms=0 if deletion.version is None else gateway.clock.wall_ms(),
    )
    outcome = committed(await commit_to_bucket(gateway, command))
    if not bucket.versioning and deletion.version is None:
        return DeletedObject()
    if not outcome.existed:
        assert deletion.version is not None, "else a marker was made"
        is_null = deletion.version == NULL_VERSION
        named = deletion.version
        return DeletedObject(
            format_version_id(named.hlc, named.version_id, is_null_version=is_null)
        )
    hlc = outcome.hlc if deletion.version is None else deletion.version.hlc
    version_id = format_version_id(hlc, outcome.version_id, is_null_version=outcome.is_null_version)
    return DeletedObject(version_id, is_delete_marker=outcome.is_delete_marker)


async def hide_as_elsewhere(
    gateway: Gateway, bucket: BucketInfo, deletion: Deletion
) -> DeletedObject:
    """Hides an object as its original is hidden: once, however often that is asked for.

    Raises:
        ConditionalRequestConflict: it has changed meanwhile, maybe by the same request.
        S3Error, OperatingError: as `delete_object`.
    """
    newest = _newest_version(gateway, bucket, deletion.key)
    if newest is not None and newest.is_delete_marker:
        return DeletedObject(version_id_of(newest), is_delete_marker=True)
    if newest is not None:
        condition = DeleteCondition(if_match=newest.etag)
        deletion = msgspec.structs.replace(deletion, condition=condition)
    try:
        return await delete_object(gateway, bucket, deletion)
    except (NoSuchKey, PreconditionFailed) as error:
        raise ConditionalRequestConflict from error


async def delete_objects(
    gateway: Gateway, bucket: BucketInfo, deletions: Sequence[Deletion]
) -> list[DeletedObject | S3Error]:
    """Deletes objects, several at a time, so that they share a sync of the log.

    Returns:
        For each deletion its result, or the error it was refused with.

    Raises:
        OperatingError: one of them could not be committed; others may have been.
    """
    results: list[DeletedObject | S3Error] = []
    for start in range(0, len(deletions), DELETES_IN_FLIGHT_MAX):
        batch = [
            gateway.tasks.spawn(_deleted_or_error(gateway, bucket, deletion), "delete object")
            for deletion in deletions[start : start + DELETES_IN_FLIGHT_MAX]
        ]
        outcomes = [await task for task in batch]
        for outcome in outcomes:
            if isinstance(outcome, OperatingError):
                raise outcome
            results.append(outcome)
    return results


async def _deleted_or_error(
    gateway: Gateway, bucket: BucketInfo, deletion: Deletion
) -> DeletedObject | S3Error | OperatingError:
    try:
        return await delete_object(gateway, bucket, deletion)
    except (S3Error, OperatingError) as error:
        return error
