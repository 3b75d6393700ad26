"""Server-side copies: CopyObject and UploadPartCopy.

A copy shares the blobs of its source, so no data moves, and the source can be deleted afterwards.
Until the copy is committed, only the source references those blobs. If the source is replaced in
the meantime, `apply` returns `Conflicted` and the copy is retried. Inline data is duplicated.

The data is read, verified and rewritten in these cases:

- The copy is encrypted, but the source is not.
- The copy is an encrypted part, which needs its own encryption stream.
- The copy's storage class uses different devices.
- The source is encrypted and compressed, but the copy may not be.
- The copy is a part that starts or ends within a compressed extent.
- The copy is a part that is much smaller than the blobs that it would keep
  (`rucket.service.s3.shared_ranges`).

A copy behaves like a single-part upload. It has no parts, its checksum covers all data, and its
ETag is the MD5 of the data unless the encryption method hides the MD5. These values are already
known for a single-part source. A source that is multipart or hides its MD5 must be read and
verified. The source of a copied part must be read too, unless the part is an entire single-part
object.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Protocol

import msgspec

from rucket.model.errors import ConditionalRequestConflict, CorruptionError, MissingBlobError
from rucket.model.hlc import HlcTimestamp
from rucket.model.names import BlobId
from rucket.model.objects.content_sizes import check_not_truncated
from rucket.model.objects.encryption import has_md5_etag, hides_content, streams_of
from rucket.model.records import Checksum, Content, CopiedVersion, ObjectMetadata, Part, VersionName
from rucket.service.commits import committed_or_conflicted, new_commit_id
from rucket.service.data.reading import (
    ByteSpan,
    ContentStream,
    Piece,
    blobs_to_read,
    open_content,
    scan_content,
)
from rucket.service.index_prefetch import prefetch
from rucket.service.s3.compressing import wants_compression
from rucket.service.s3.copy_encryption import encrypt_upload, encryption_of_copy
from rucket.service.s3.ingest import commit_new_blobs, entity_tag, ingest
from rucket.service.s3.multipart import ingest_part, pending_upload, put_part_command
from rucket.service.s3.objects import StoredObject, metadata_for_rules
from rucket.service.s3.quota_checks import check_object_fits, check_part_fits
from rucket.service.s3.shared_ranges import fills_its_blobs, slice_content
from rucket.service.s3.stored_payload import StoredPayload
from rucket.service.s3.versions import commit_to_bucket, written_version_id
from rucket.service.suspect_blobs import report_unreadable
from rucket.state.commands import PutObject, WriteCondition
from rucket.state.outcomes import Committed
from rucket.state.versions.object_versions import name_of
from rucket.state.versions.placement import placement_group

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo, Record
    from rucket.ports.blobs import Blobs
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.data.open_readers import LongRead
    from rucket.service.encryption.object_encryption import ObjectEncryption
    from rucket.service.s3.ingest import Hasher, Ingested
    from rucket.service.s3.multipart import UploadName

COPY_ATTEMPTS_MAX = 5
_DATA_FIELDS = ("etag", "encryption", "streams", "storage_class")

FindSource = Callable[["Snapshot"], tuple[ObjectMetadata, Content]]
"""Looks up the source. Raises S3Error if the source is missing or access is denied."""


class ChecksumComputation(Protocol):
    """Computes a checksum that is stored with the object."""

    @property
    def algorithm(self) -> str:
        """The S3 name of the algorithm."""
        ...

    def update(self, data: bytes | bytearray | memoryview, /) -> None:
        """Adds the next chunk of data."""
        ...

    def checksum(self) -> Checksum:
        """Returns the checksum of all data so far."""
        ...


class CopyPace(Protocol):
    """Applies rate limits to the data that a copy moves."""

    async def __call__(self, size_bytes: int, *, is_written: bool) -> None:
        """Waits until the copy may continue after it has read this much more data."""
        ...


NewChecksum = Callable[[], ChecksumComputation]


@dataclass(frozen=True, slots=True)
class CopyPlan:
    """Describes the destination of a copy, once the source is known.

    Attributes:
        metadata: The metadata of the copy. This module fills in the fields that depend on the data.
        new_checksum: Computes a new checksum by reading the data. None keeps the source's
            full-object checksum.
    """

    metadata: ObjectMetadata
    new_checksum: NewChecksum | None = None


@dataclass(frozen=True, slots=True)
class PartPlan:
    """Describes the source range and the destination part of an UploadPartCopy.

    Attributes:
        select: Returns the range to copy, given the source. Raises S3Error to reject the request.
        source_name: See `copy_object`.
    """

    name: UploadName
    part_number: int
    select: Callable[[ObjectMetadata], ByteSpan]
    new_checksum: NewChecksum
    source_name: tuple[str, str] | None = None


async def copy_object(
    context: ServiceContext,
    find_source: FindSource,
    bucket: BucketInfo,
    key: str,
    plan_copy: Callable[[ObjectMetadata], CopyPlan],
    condition: WriteCondition,
    encryption: ObjectEncryption | None = None,
    *,
    source_name: tuple[str, str] | None = None,
    pace: CopyPace | None = None,
) -> StoredObject:
    """Creates an object from the data of another object. Durable on return.

    `plan_copy` is called with the source's metadata, possibly more than once, and raises S3Error to
    reject the request. If `encryption` is None, the server's default encryption applies.
    `source_name` has the bucket name and key of the source, whose deletion then follows the copy
    to other regions.

    Raises:
        S3Error: Raised by `find_source` or `plan_copy`, or because `condition` failed.
        ConditionalRequestConflict: The source changed during every attempt.
        CorruptionError: The source had to be read and is corrupt.
    """
    reader = _SourceReader(context, encryption or context.encryption, pace)
    await prefetch(context, find_source)
    for _ in range(COPY_ATTEMPTS_MAX):
        with context.readers.begin_long() as read:
            source, content = await context.index.look_up(find_source)
            reader.pin(read, source, [BlobId(extent.blob_id) for extent in content.extents])
            plan = plan_copy(source)
            check_not_truncated(source, content)
            await context.index.resolve(
                check_object_fits, context, bucket, key, condition, source.size_bytes
            )
            reader.encryption = await encryption_of_copy(context, reader.encryption, source)
            compresses = partial(wants_compression, context, bucket, key, plan.metadata)
            copied = await _copy_content(reader, source, content, plan, compresses)
            if copied is None:
                continue
            command = PutObject(
                commit_id=new_commit_id(context),
                bucket_id=bucket.bucket_id,
                key=key,
                metadata=msgspec.structs.replace(
                    copied.metadata,
                    placement_group=placement_group(bucket.bucket_id, key),
                    home_region=context.settings.region,
                ),
                content=copied.content,
                condition=condition,
                shares_blobs=copied.ingested is None and bool(copied.content.extents),
                bucket_name=bucket.name,
                is_copy=True,
                versioning=bucket.versioning,
                copied_from=source_name and CopiedVersion(*source_name, name_of(source)),
            )
            outcome = committed_or_conflicted(await _commit(context, command, copied.ingested))
            if isinstance(outcome, Committed):
                new = copied.metadata
                is_same = copied.ingested is None and all(
                    getattr(new, name) == getattr(source, name) for name in _DATA_FIELDS
                )
                return StoredObject(
                    copied.metadata.etag,
                    HlcTimestamp(outcome.hlc).physical_ms,
                    copied.metadata.checksum,
                    encryption=copied.metadata.encryption,
                    version_id=written_version_id(outcome),
                    metadata=metadata_for_rules(bucket, command.metadata, outcome.hlc),
                    name=VersionName(outcome.hlc, outcome.version_id),
                    same_data_as=VersionName(source.hlc, source.version_id) if is_same else None,
                )
    raise ConditionalRequestConflict


@dataclass(frozen=True, slots=True)
class _Copied:
    """The content of a copy.

    Attributes:
        ingested: The rewritten data, or None if the copy shares the source's data.
    """

    metadata: ObjectMetadata
    content: Content
    ingested: Ingested | None = None


async def _copy_content(
    reader: _SourceReader,
    source: ObjectMetadata,
    content: Content,
    plan: CopyPlan,
    compresses: Callable[[bytes | None], bool],
) -> _Copied | None:
    """Shares or rewrites the source's data. Returns None if the source has changed.

    The data is rewritten if encryption is added, or if the storage class uses other
    devices. `compresses` receives the copy's encryption record.
    """
    context = reader.context
    computation = None if plan.new_checksum is None else plan.new_checksum()
    hashers: list[Hasher] = [] if computation is None else [computation]
    full_span = ByteSpan(0, source.size_bytes)
    etag, streams = source.etag, source.streams
    ingested: Ingested | None = None
    is_shared = is_placed_for(context.blobs, content, plan.metadata.storage_class)
    is_shared &= (source.encryption is not None) == reader.encryption.is_enabled
    encryption = None
    if is_shared and source.encryption is not None:
        encryption = reader.encryption.for_copy(source.encryption, context.random)
        is_shared = not content.is_compressed or compresses(encryption)
    if is_shared:
        md5 = hashlib.md5(usedforsecurity=False)
        is_hidden = hides_content(encryption)
        is_md5_known = has_md5_etag(source)
        if not is_md5_known and not is_hidden:
            hashers.append(md5)
        if hashers and not await reader.scan(source, content, full_span, hashers):
            return None
        if is_hidden or not is_md5_known:
            etag = entity_tag(md5.digest(), encryption, context.random)
        if source.parts and source.parts[0].stream_id:
            streams = streams_of(source)
    else:
        encryption, sealer = reader.encryption.new_object(context.random)
        payload = await reader.payload(source, content, full_span, hashers)
        if payload is None:
            return None
        async with payload:
            ingested = await ingest(
                context,
                payload,
                plan.metadata.storage_class,
                sealer=sealer,
                compresses=compresses(encryption),
            )
        etag = entity_tag(ingested.md5, encryption, context.random)
        content, streams = ingested.content, ()
    metadata = msgspec.structs.replace(
        plan.metadata,
        size_bytes=source.size_bytes,
        etag=etag,
        checksum=source.checksum if computation is None else computation.checksum(),
        encryption=encryption,
        streams=streams,
    )
    return _Copied(metadata, content, ingested)


def is_placed_for(blobs: Blobs, content: Content, storage_class: str) -> bool:
    """Returns whether every blob in `content` is on the right devices for the storage class."""
    return all(
        blobs.is_placed_for(BlobId(extent.blob_id), storage_class) for extent in content.extents
    )


async def _commit(context: ServiceContext, command: Record, ingested: Ingested | None) -> Record:
    if ingested is None:
        return await commit_to_bucket(context, command)
    return await commit_new_blobs(context, command, ingested.content)


async def copy_part(
    context: ServiceContext,
    find_source: FindSource,
    plan: PartPlan,
    encryption: ObjectEncryption | None = None,
    pace: CopyPace | None = None,
) -> StoredObject:
    """Copies a range of an object into a part, replacing any part with the same number.

    Raises:
        NoSuchUpload: The upload does not exist or has ended.
        S3Error: Raised by `find_source` or the plan.
        ConditionalRequestConflict: The source changed during every attempt.
        CorruptionError: The source is corrupt.
    """
    reader = _SourceReader(context, encryption or context.encryption, pace)
    await prefetch(context, find_source)
    for _ in range(COPY_ATTEMPTS_MAX):
        with context.readers.begin_long() as read:
            (source, content), template = await context.index.look_up(
                lambda rows: (find_source(rows), pending_upload(rows, plan.name).template)
            )
            span = plan.select(source)
            check_not_truncated(source, content)
            name = plan.name
            await context.index.resolve(
                check_part_fits,
                context,
                name.bucket,
                name.upload_id,
                plan.part_number,
                span.size_bytes,
            )
            if source.encryption is not None and template.encryption is None:
                await encrypt_upload(context, name, source)
                continue
            for record in (source.encryption, template.encryption):
                await reader.encryption.load_key(record, context.tasks)
            reader.pin(read, source, blobs_to_read(content, span, reader.encryption.opener(source)))
            copied = await _copy_part_content(reader, (source, content), span, plan, template)
            if copied is None:
                continue
            part, content, ingested = copied
            copied_from = plan.source_name and CopiedVersion(*plan.source_name, name_of(source))
            part = msgspec.structs.replace(part, copied_from=copied_from)
            command = msgspec.structs.replace(
                put_part_command(context, plan.name, plan.part_number, part, content),
                shares_blobs=ingested is None and bool(content.extents),
            )
            outcome = committed_or_conflicted(await _commit(context, command, ingested))
            if isinstance(outcome, Committed):
                return StoredObject(
                    part.etag,
                    HlcTimestamp(outcome.hlc).physical_ms,
                    part.checksum,
                    encryption=template.encryption,
                )
    raise ConditionalRequestConflict


async def _copy_part_content(
    reader: _SourceReader,
    found: tuple[ObjectMetadata, Content],
    span: ByteSpan,
    plan: PartPlan,
    template: ObjectMetadata,
) -> tuple[Part, Content, Ingested | None] | None:
    """Shares or rewrites the data of a part. Returns None if the source has changed.

    A part is never inline, and must be on the devices for its storage class. An encrypted part also
    needs its own encryption stream.
    """
    context, (source, content) = reader.context, found
    computation = plan.new_checksum()
    shared = None
    if content.inline is None and source.encryption is None and template.encryption is None:
        shared = slice_content(content, span)
    if (
        shared is not None
        and is_placed_for(context.blobs, shared, template.storage_class)
        and (span.size_bytes == source.size_bytes or await fills_its_blobs(context, shared))
    ):
        shared_part = _part_from_source(source, span, computation.algorithm)
        if shared_part is None:
            md5 = hashlib.md5(usedforsecurity=False)
            if not await reader.scan(source, content, span, [md5, computation]):
                return None
            shared_part = Part(0, span.size_bytes, md5.hexdigest(), computation.checksum())
        return shared_part, shared, None
    payload = await reader.payload(source, content, span, [computation])
    if payload is None:
        return None
    async with payload:
        stream_id, ingested = await ingest_part(
            context, plan.name, template, payload, reader.encryption
        )
    etag = entity_tag(ingested.md5, template.encryption, context.random)
    part = Part(0, span.size_bytes, etag, computation.checksum(), stream_id=stream_id)
    return part, ingested.content, ingested


def _part_from_source(source: ObjectMetadata, span: ByteSpan, algorithm: str) -> Part | None:
    """Reuses the source's ETag and checksum if the part is an entire single-part object."""
    is_whole = span == ByteSpan(0, source.size_bytes) and has_md5_etag(source)
    checksum = source.checksum
    if is_whole and checksum is not None and checksum.algorithm == algorithm:
        return Part(0, source.size_bytes, source.etag, checksum)
    return None


class _SourceReader:
    """Reads the source of a copy.

    A blob that is still missing on a retry is reported as corruption.
    """

    def __init__(
        self, context: ServiceContext, encryption: ObjectEncryption, pace: CopyPace | None
    ) -> None:
        self._pace = pace
        self.context = context
        self.encryption = encryption
        self._missing_blob_ids: set[bytes] = set()
        self._abort_errors: list[Exception] = []

    def pin(self, read: LongRead, source: ObjectMetadata, blob_ids: Sequence[BlobId]) -> None:
        """Protects the blobs of an attempt. If the read is aborted, the next piece fails."""
        read.pin(source, blob_ids)
        read.on_abort = self._abort_errors.append

    async def _after_piece(self, size_bytes: int, *, is_written: bool) -> None:
        if self._pace is not None:
            await self._pace(size_bytes, is_written=is_written)
        if self._abort_errors:
            raise self._abort_errors[0]

    async def scan(
        self,
        source: ObjectMetadata,
        content: Content,
        span: ByteSpan,
        hashers: Sequence[Hasher],
    ) -> bool:
        """Feeds the data to `hashers`. Returns False if a blob is missing because the snapshot is
        stale.
        """
        piece_bytes = 0

        async def pace() -> None:
            await self._after_piece(piece_bytes, is_written=False)

        def update_hashers(piece: Piece) -> None:
            nonlocal piece_bytes
            piece_bytes = len(piece)
            for hasher in hashers:
                hasher.update(piece)

        context = self.context
        opener = self.encryption.opener(source)
        try:
            await scan_content(
                context.blobs, context.tasks, content, span, update_hashers, opener, pace
            )
        except FileNotFoundError as error:
            self._record_missing(content, error)
            return False
        except CorruptionError:
            report_unreadable(context, content)
            raise
        return True

    async def payload(
        self,
        source: ObjectMetadata,
        content: Content,
        span: ByteSpan,
        hashers: Sequence[Hasher],
    ) -> StoredPayload | None:
        """Opens the data in `span` for rewriting. Returns None if a blob is missing."""
        context = self.context
        opener = self.encryption.opener(source)
        try:
            body = await open_content(
                context.blobs, context.tasks, content, span, opener, context.blob_streams
            )
        except FileNotFoundError as error:
            self._record_missing(content, error)
            return None
        except CorruptionError:
            report_unreadable(context, content)
            raise
        if isinstance(body, ContentStream):
            body.on_damage(partial(report_unreadable, context, content))
        pace = partial(self._after_piece, is_written=True)
        return StoredPayload(body, span.size_bytes, hashers, pace)

    def _record_missing(self, content: Content, error: FileNotFoundError) -> None:
        blob_ids = {extent.blob_id for extent in content.extents}
        if blob_ids & self._missing_blob_ids:
            report_unreadable(self.context, content)
            raise MissingBlobError("the copy source", error) from error
        self._missing_blob_ids |= blob_ids
