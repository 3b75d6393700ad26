"""Creates, completes and aborts multipart uploads, and uploads their parts.

The final object references the blobs of its parts in order, so completion copies no data. The
result of a completion is kept for a day, so that a repeated request gets the same response. An
upload ID starts with a timestamp, so the uploads of a key sort by creation time.

Source: S3 API Reference, the page of each operation, and "Checking object integrity".
"""

from __future__ import annotations

import hashlib
import itertools
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import (
    BadDigest,
    ConditionalRequestConflict,
    EntityTooSmall,
    InvalidPart,
    InvalidPartOrder,
    InvalidRequest,
    NoSuchUpload,
)
from rucket.model.hlc import HlcTimestamp
from rucket.model.identifiers.upload_ids import tag_upload_id
from rucket.model.identifiers.version_ids import format_version_id
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.objects.checksums import ChecksumType
from rucket.model.records import Content, Extent, MultipartUpload, Part, PartSummary
from rucket.ports.index import Table, preload
from rucket.service.commits import committed, committed_or_conflicted, new_commit_id
from rucket.service.data.reading import ByteSpan, open_content
from rucket.service.index_prefetch import read_index
from rucket.service.s3.compressing import wants_compression
from rucket.service.s3.ingest import commit_new_blobs, entity_tag, ingest
from rucket.service.s3.objects import StoredObject, find_existing_replica, metadata_for_rules
from rucket.service.s3.quota_checks import check_part_fits
from rucket.service.s3.stored_payload import StoredPayload
from rucket.service.s3.versions import commit_to_bucket, written_version_id
from rucket.state.commands import (
    AbortMultipartUpload,
    ChosenPart,
    CompleteMultipartUpload,
    CreateMultipartUpload,
    PutPart,
    WriteCondition,
)
from rucket.state.outcomes import Committed
from rucket.state.rows import (
    CONTENT,
    PART,
    find_completed_upload,
    find_upload,
    part_row_key,
)
from rucket.state.versions.placement import placement_group

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo, Checksum, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.encryption.object_encryption import ObjectEncryption
    from rucket.service.s3.ingest import ChecksummedPayload, Ingested, Payload

PART_NUMBER_MAX = 10_000
PART_SIZE_BYTES_MIN = 5 * 1024 * 1024
COMPLETE_ATTEMPTS_MAX = 5
_PARTS_PER_SNAPSHOT = 500
_TIME_SIZE_BYTES = 6
_TIME_MASK = (1 << 8 * _TIME_SIZE_BYTES) - 1


@dataclass(frozen=True, slots=True)
class UploadName:
    """Identifies an upload. An upload ID is valid only together with its bucket and key."""

    bucket: BucketInfo
    key: str
    upload_id: bytes


@dataclass(frozen=True, slots=True)
class RequestedPart:
    """A part as listed in a CompleteMultipartUpload request.

    Attributes:
        etag: The unquoted ETag.
        checksums: Pairs of an algorithm name and a checksum value.
    """

    part_number: int
    etag: str
    checksums: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, slots=True)
class CompletedParts:
    """The part summaries, total size and ETag of an assembled object."""

    summaries: tuple[PartSummary, ...]
    size_bytes: int
    etag: str


CheckCompletion = Callable[[MultipartUpload, CompletedParts], "Checksum | None"]
"""Validates a CompleteMultipartUpload request and returns the object's checksum.

Raises S3Error if the checksum or the size differs from the value that the client sent.
"""


def parse_upload_id(text: str) -> bytes:
    """Parses an upload ID from a request.

    Raises:
        NoSuchUpload: The ID is malformed.
    """
    try:
        upload_id = bytes.fromhex(text)
    except ValueError:
        upload_id = b""
    if len(upload_id) != ID_SIZE_BYTES:
        raise NoSuchUpload(UploadId=text)
    return upload_id


async def create_upload(
    context: ServiceContext,
    bucket: BucketInfo,
    key: str,
    template: ObjectMetadata,
    initiator_id: str,
    checksum: tuple[str, str] | None,
    encryption: ObjectEncryption | None = None,
) -> bytes:
    """Starts an upload.

    Args:
        bucket: The bucket, for which the caller has authorized the request.
        template: The object's metadata, from `rucket.service.s3.new_objects.new_metadata`.
        initiator_id: The canonical ID of the requester.
        checksum: The checksum algorithm and type that the client requests.
        encryption: The request's encryption, or None for the server default.

    Returns:
        The upload ID.
    """
    time = (context.clock.wall_ms() & _TIME_MASK).to_bytes(_TIME_SIZE_BYTES, "big")
    upload_id = time + context.random.token_bytes(ID_SIZE_BYTES - _TIME_SIZE_BYTES)
    if context.settings.other_regions:
        upload_id = tag_upload_id(upload_id, context.settings.region)
    algorithm, checksum_type = checksum or ("", "")
    upload = MultipartUpload(
        upload_id=upload_id,
        initiated_hlc=0,
        initiator_id=initiator_id,
        template=msgspec.structs.replace(
            template,
            placement_group=placement_group(bucket.bucket_id, key),
            home_region=context.settings.region,
            encryption=(encryption or context.encryption).new_record(context.random),
        ),
        checksum_algorithm=algorithm,
        checksum_type=checksum_type,
    )
    command = CreateMultipartUpload(upload_id, bucket.bucket_id, key, upload)
    committed(await context.commits.commit(command))
    return upload_id


def pending_upload(snapshot: Snapshot, name: UploadName) -> MultipartUpload:
    """Looks up an incomplete upload.

    Raises:
        NoSuchUpload: The upload does not exist or has ended.
    """
    upload = find_upload(snapshot, name.bucket.bucket_id, name.key, name.upload_id)
    if upload is None:
        raise NoSuchUpload(UploadId=name.upload_id.hex())
    return upload


async def put_part(
    context: ServiceContext,
    name: UploadName,
    part_number: int,
    payload: ChecksummedPayload,
    encryption: ObjectEncryption | None = None,
) -> StoredObject:
    """Uploads a part, replacing any part with the same number. Durable on return.

    Args:
        payload: The body, which must not have been read yet.
        encryption: The request's encryption, or None for the server default.

    Raises:
        NoSuchUpload: The upload does not exist or has ended.
        S3Error: The body does not match its checksum or size.
        OperatingError: The write failed or has an unknown outcome (`CommitUnknownError`).
    """
    template = (await context.index.look_up(pending_upload, name)).template
    await context.index.resolve(
        check_part_fits, context, name.bucket, name.upload_id, part_number, payload.size_bytes or 0
    )
    encryption = encryption or context.encryption
    await encryption.load_key(template.encryption, context.tasks)
    stream_id, ingested = await ingest_part(context, name, template, payload, encryption)
    checksum = payload.checksum()
    etag = entity_tag(ingested.md5, template.encryption, context.random)
    part = Part(0, ingested.size_bytes, etag, checksum=checksum, stream_id=stream_id)
    command = put_part_command(context, name, part_number, part, ingested.content)
    outcome = committed(await commit_new_blobs(context, command, ingested.content))
    modified_ms = HlcTimestamp(outcome.hlc).physical_ms
    return StoredObject(part.etag, modified_ms, checksum, encryption=template.encryption)


async def ingest_part(
    context: ServiceContext,
    name: UploadName,
    template: ObjectMetadata,
    payload: Payload,
    encryption: ObjectEncryption,
) -> tuple[bytes, Ingested]:
    """Stores the data of a part as its upload requires. Also returns the part's stream ID."""
    stream_id, sealer = encryption.new_part(template.encryption, context.random)
    return stream_id, await ingest(
        context,
        payload,
        template.storage_class,
        may_be_inline=False,
        sealer=sealer,
        compresses=wants_compression(context, name.bucket, name.key, template, template.encryption),
    )


def put_part_command(
    context: ServiceContext, name: UploadName, part_number: int, part: Part, content: Content
) -> PutPart:
    """Builds the command that adds a part."""
    return PutPart(
        commit_id=new_commit_id(context),
        bucket_id=name.bucket.bucket_id,
        key=name.key,
        upload_id=name.upload_id,
        part_number=part_number,
        part=part,
        content=content,
    )


async def abort_upload(context: ServiceContext, name: UploadName) -> None:
    """Aborts an upload and releases its parts.

    Raises:
        NoSuchUpload: The upload does not exist or has ended.
    """
    command = AbortMultipartUpload(
        commit_id=new_commit_id(context),
        bucket_id=name.bucket.bucket_id,
        key=name.key,
        upload_id=name.upload_id,
    )
    committed(await context.commits.commit(command))


async def complete_upload(
    context: ServiceContext,
    name: UploadName,
    requested: Sequence[RequestedPart],
    condition: WriteCondition,
    check: CheckCompletion,
) -> StoredObject:
    """Assembles an object from the parts of an upload. Durable on return.

    A repeated request gets the same response, even while the first request is still running. If
    parts change between the read and the commit, the completion is retried.

    Raises:
        NoSuchUpload: The upload does not exist, was aborted, or was completed with other parts.
        InvalidPartOrder, InvalidPart, EntityTooSmall: The part list is invalid.
        NoSuchKey, PreconditionFailed: The condition failed.
        ConditionalRequestConflict: The parts changed during every attempt.
        S3Error: Raised by `check`.
    """
    parts_digest = _digest(requested)
    requested = _deduplicate_parts(requested)
    for _ in range(COMPLETE_ATTEMPTS_MAX):
        upload = await context.index.look_up(
            find_upload, name.bucket.bucket_id, name.key, name.upload_id
        )
        if upload is None:
            return await context.index.look_up(_previous_completion, name, parts_digest)
        origin = upload.template.replication_status
        existing = await context.index.resolve(
            find_existing_replica, context, name.bucket, name.key, origin
        )
        if existing is not None:
            await abort_upload(context, name)
            return existing
        encryption = context.encryption.rewrap_with_active_key(
            upload.template.encryption, context.random
        )
        try:
            found = await _find_parts(context, name, requested, upload)
        except InvalidPart:
            if await context.index.look_up(partial(_is_pending, name)):
                raise
            continue  # The upload has just ended, which removed its parts.
        if any(bool(part.stream_id) == (encryption is None) for part, _ in found):
            await _encrypt_parts(context, name, upload, requested, found)
            continue
        parts = _summarize_parts(requested, [part for part, _ in found])
        command = CompleteMultipartUpload(
            commit_id=new_commit_id(context),
            bucket_id=name.bucket.bucket_id,
            key=name.key,
            upload_id=name.upload_id,
            parts=tuple(
                ChosenPart(requested_part.part_number, part.version_id)
                for requested_part, (part, _) in zip(requested, found, strict=True)
            ),
            parts_digest=parts_digest,
            metadata=msgspec.structs.replace(
                upload.template,
                size_bytes=parts.size_bytes,
                etag=parts.etag,
                checksum=check(upload, parts),
                encryption=encryption,
                parts=parts.summaries,
            ),
            content=Content(extents=tuple(extent for _, extents in found for extent in extents)),
            condition=condition,
            bucket_name=name.bucket.name,
            versioning=name.bucket.versioning,
        )
        outcome = committed_or_conflicted(await commit_to_bucket(context, command))
        if isinstance(outcome, Committed):
            modified_ms = HlcTimestamp(outcome.hlc).physical_ms
            return StoredObject(
                outcome.etag,
                modified_ms,
                outcome.checksum,
                encryption=encryption,
                version_id=written_version_id(outcome),
                metadata=metadata_for_rules(name.bucket, command.metadata, outcome.hlc),
            )
    raise ConditionalRequestConflict


async def _encrypt_parts(
    context: ServiceContext,
    name: UploadName,
    upload: MultipartUpload,
    requested: Sequence[RequestedPart],
    found: Sequence[tuple[Part, tuple[Extent, ...]]],
) -> None:
    """Encrypts the parts that were stored before a part copy encrypted the upload."""
    if upload.template.encryption is None:
        return  # That part copy is newer than `upload`.
    # A concurrent request can replace a part or end the upload, which the next attempt notices.
    with suppress(FileNotFoundError, NoSuchUpload):
        for each, (part, extents) in zip(requested, found, strict=True):
            if not part.stream_id:
                stored = part, Content(extents=extents)
                await _encrypt_part(context, name, upload.template, each.part_number, stored)


async def _encrypt_part(
    context: ServiceContext,
    name: UploadName,
    template: ObjectMetadata,
    part_number: int,
    stored: tuple[Part, Content],
) -> None:
    """The part keeps its ETag and its checksum. A part that has changed meanwhile is left alone."""
    part, content = stored
    span = ByteSpan(0, part.size_bytes)
    body = await open_content(
        context.blobs, context.tasks, content, span, None, context.blob_streams
    )
    payload = StoredPayload(body, part.size_bytes, ())
    async with payload:
        await context.encryption.load_key(template.encryption, context.tasks)
        stream_id, ingested = await ingest_part(
            context, name, template, payload, context.encryption
        )
    encrypted = msgspec.structs.replace(part, stream_id=stream_id)
    command = put_part_command(context, name, part_number, encrypted, ingested.content)
    command = msgspec.structs.replace(command, replaces=part.version_id)
    committed_or_conflicted(await commit_new_blobs(context, command, ingested.content))


def _is_pending(name: UploadName, snapshot: Snapshot) -> bool:
    return find_upload(snapshot, name.bucket.bucket_id, name.key, name.upload_id) is not None


def _digest(requested: Sequence[RequestedPart]) -> bytes:
    lines = "".join(f"{part.part_number} {part.etag}\n" for part in requested)
    return hashlib.sha256(lines.encode("utf-8", "surrogatepass")).digest()


def _previous_completion(snapshot: Snapshot, name: UploadName, parts_digest: bytes) -> StoredObject:
    completed = find_completed_upload(snapshot, name.upload_id)
    if (
        completed is None
        or completed.bucket_id != name.bucket.bucket_id
        or completed.key != name.key
        or completed.parts_digest != parts_digest
    ):
        raise NoSuchUpload(UploadId=name.upload_id.hex())
    modified_ms = HlcTimestamp(completed.hlc).physical_ms
    version_id = None
    if not completed.is_null_version:
        version_id = format_version_id(completed.hlc, completed.version_id, is_null_version=False)
    return StoredObject(
        completed.etag,
        modified_ms,
        completed.checksum,
        encryption=completed.encryption,
        version_id=version_id,
    )


def _deduplicate_parts(requested: Sequence[RequestedPart]) -> list[RequestedPart]:
    """Validates the order of the parts and removes duplicates.

    A client that uploaded a part twice may list it twice. The last entry wins, just as the last
    upload of the part does.
    """
    for part, following in itertools.pairwise(requested):
        if part.part_number > following.part_number:
            raise InvalidPartOrder
    return list({part.part_number: part for part in requested}.values())


async def _find_parts(
    context: ServiceContext,
    name: UploadName,
    requested: Sequence[RequestedPart],
    upload: MultipartUpload,
) -> list[tuple[Part, tuple[Extent, ...]]]:
    """Reads the requested parts and their extents in batches.

    `apply` later checks that the parts have not changed.
    """
    found: list[tuple[Part, tuple[Extent, ...]]] = []
    for start in range(0, len(requested), _PARTS_PER_SNAPSHOT):
        if start:
            await context.tasks.sleep(0)
        batch = requested[start : start + _PARTS_PER_SNAPSHOT]
        found += await read_index(context, partial(_find_batch, name, batch, upload))
    last = len(found) - 1
    for position, (part, _) in enumerate(found):
        if part.size_bytes < PART_SIZE_BYTES_MIN and position != last:
            raise EntityTooSmall(
                ProposedSize=str(part.size_bytes),
                MinSizeAllowed=str(PART_SIZE_BYTES_MIN),
                PartNumber=str(requested[position].part_number),
                ETag=part.etag,
            )
    return found


def _find_batch(
    name: UploadName,
    requested: Sequence[RequestedPart],
    upload: MultipartUpload,
    snapshot: Snapshot,
) -> list[tuple[Part, tuple[Extent, ...]]]:
    keys = (part_row_key(name.upload_id, each.part_number) for each in requested)
    preload(snapshot, [Table.PARTS], keys)
    return [_find_part(snapshot, name, requested_part, upload) for requested_part in requested]


def _find_part(
    snapshot: Snapshot, name: UploadName, requested_part: RequestedPart, upload: MultipartUpload
) -> tuple[Part, tuple[Extent, ...]]:
    row_key = part_row_key(name.upload_id, requested_part.part_number)
    row = snapshot.get_with_attachment(Table.PARTS, row_key)
    if row is not None:
        part = PART.decode(row[0])
        if part.etag == requested_part.etag and _checksum_matches(part, requested_part, upload):
            return part, CONTENT.decode(row[1]).extents
    raise InvalidPart(
        UploadId=name.upload_id.hex(),
        PartNumber=str(requested_part.part_number),
        ETag=requested_part.etag,
    )


def _checksum_matches(part: Part, requested_part: RequestedPart, upload: MultipartUpload) -> bool:
    """Returns whether the request's checksum for a part, if any, matches the stored checksum.

    Raises:
        InvalidRequest: The upload has a composite checksum, but the request has none for this part.
        BadDigest: The request uses a different algorithm than the upload.
    """
    algorithm, stored = upload.checksum_algorithm, part.checksum
    if not requested_part.checksums and upload.checksum_type == ChecksumType.COMPOSITE.value:
        raise InvalidRequest(
            f"The upload was created using a {algorithm.lower()} checksum. The "
            "CompleteMultipartUpload request must include the checksum for each part. It was "
            f"missing for part {requested_part.part_number} in the request."
        )
    for name, value in requested_part.checksums:
        if algorithm and name != algorithm:
            raise BadDigest(
                f"The {name.lower()} you specified for part {requested_part.part_number} did not "
                "match what we received."
            )
        if stored is None or (name, value) != (stored.algorithm, stored.value):
            return False
    return True


def _summarize_parts(requested: Sequence[RequestedPart], parts: Sequence[Part]) -> CompletedParts:
    """Computes the object's total size and ETag.

    The ETag is the MD5 of the part ETags, followed by a hyphen and the number of parts.
    """
    md5 = hashlib.md5(b"".join(bytes.fromhex(part.etag) for part in parts), usedforsecurity=False)
    return CompletedParts(
        summaries=tuple(
            PartSummary(requested_part.part_number, part.size_bytes, part.checksum, part.stream_id)
            for requested_part, part in zip(requested, parts, strict=True)
        ),
        size_bytes=sum(part.size_bytes for part in parts),
        etag=f"{md5.hexdigest()}-{len(parts)}",
    )
