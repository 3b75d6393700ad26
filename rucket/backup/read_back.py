"""Reads every version of a backup from the store into which the backup was restored.

The backup's own rows determine what must exist, so a version that the restore has overlooked is
reported. The reads use a GET's decryption and block verification, but not its authorization.
"""

from __future__ import annotations

import sys
from collections import Counter
from dataclasses import dataclass, field
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import CorruptionError, EncryptionKeyError, KMSNotFoundException, S3Error
from rucket.model.identifiers.version_ids import version_id_of
from rucket.model.objects.encryption import SSE_C, decode_encryption_record
from rucket.ports.index import Table
from rucket.ports.tasks import for_each_concurrently
from rucket.service.data.reading import ByteSpan, scan_content
from rucket.service.geo.refetch.digests import VersionDigests
from rucket.state.changes import VersionChange, find_changed_versions
from rucket.state.rows import (
    BUCKET,
    OBJECT,
    bucket_prefix,
    find_bucket,
    key_of_object_row,
    name_of_version_row,
    prefix_end,
)
from rucket.state.versions.object_versions import name_of
from rucket.state.versions.tombstones import conflicts_of, decode_history_key

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.records import Content, ObjectMetadata
    from rucket.ports.index import IndexReader, Row, Snapshot
    from rucket.recovery.report import Progress
    from rucket.service.context import ServiceContext

PROBLEMS_MAX: Final = 100

_ROWS_PER_STEP: Final = 1000
_CONCURRENCY: Final = 8
_COMPARED_FIELDS: Final = (
    *("is_delete_marker", "size_bytes", "etag", "owner_id", "content_headers", "user_metadata"),
    *("tags", "retention", "legal_hold"),
)


@dataclass(slots=True)
class ReadBack:
    """The outcome for all versions. Each version is counted once.

    Attributes:
        not_checked: the number of versions whose content cannot be verified, by reason.
        problems: descriptions of the first failed versions.
    """

    verified_count: int = 0
    verified_bytes: int = 0
    delete_marker_count: int = 0
    failed_count: int = 0
    not_checked: Counter[str] = field(default_factory=Counter)
    problems: list[str] = field(default_factory=list)


class _Expected(NamedTuple):
    bucket_name: str
    key: str
    metadata: ObjectMetadata
    is_hidden: bool = False

    def find(self, snapshot: Snapshot) -> list[tuple[ObjectMetadata, Content]]:
        bucket = find_bucket(snapshot, self.bucket_name)
        if bucket is None:
            return []
        change = VersionChange(bucket.bucket_id, bucket.name, self.key, name_of(self.metadata))
        return find_changed_versions(snapshot, change)


async def read_back(context: ServiceContext, backup: IndexReader, progress: Progress) -> ReadBack:
    """Compares a store that nothing else uses with the rows of its backup.

    Raises:
        OperatingError: the store's disk or the KMS has failed.
    """
    result, done_count = ReadBack(), 0

    async def check(expected: _Expected) -> None:
        try:
            problem = await _check(context, expected, result)
        except KMSNotFoundException as error:
            problem = f"{error}: add the KMS key to storage.encryption"
        except (CorruptionError, EncryptionKeyError, FileNotFoundError, S3Error) as error:
            problem = str(error)
        if problem:
            result.failed_count += 1
            if len(result.problems) < PROBLEMS_MAX:
                bucket, key, metadata, _ = expected
                version = version_id_of(metadata)
                result.problems.append(f"{bucket}/{key}, version {version}: {problem}")

    with backup.snapshot() as snapshot:
        versions = _versions(snapshot)
        while batch := list(islice(versions, _ROWS_PER_STEP)):
            await for_each_concurrently(context.tasks, batch, check, _CONCURRENCY)
            done_count += len(batch)
            progress("read back", done_count, None)
    return result


async def _check(context: ServiceContext, expected: _Expected, result: ReadBack) -> str:
    """Returns the problem of a version, or counts the version and returns an empty string."""
    found = context.index.read(expected.find)
    if not found and expected.is_hidden:
        # The merge rules drop such a version if its key was overwritten or deleted afterwards.
        result.not_checked["the version lost a conflict between regions, and is not restored"] += 1
        return ""
    if not found:
        return "the version is missing from the restored store"
    ((metadata, content),) = found
    for name in _COMPARED_FIELDS:
        if getattr(metadata, name) != getattr(expected.metadata, name):
            return f"the restored metadata differs in {name}"
    if metadata.is_delete_marker:
        result.delete_marker_count += 1
        return ""
    record = metadata.encryption
    if record is not None and decode_encryption_record(record).method == SSE_C:
        result.not_checked["only the client has the encryption key (SSE-C)"] += 1
        return ""
    # Decryption authenticates the data, so an encrypted version needs no digest.
    is_presumed = record is None and VersionDigests(expected.metadata).is_empty
    digests = VersionDigests(expected.metadata, presumes_etag=is_presumed)
    await context.encryption.load_key(record, context.tasks)
    span, opener = ByteSpan(0, metadata.size_bytes), context.encryption.opener(metadata)
    await scan_content(context.blobs, context.tasks, content, span, digests.update, opener)
    if not (mismatch := digests.mismatch()):
        result.verified_count += 1
        result.verified_bytes += metadata.size_bytes
    elif is_presumed:
        result.not_checked["the data is readable, but no ETag or checksum describes it"] += 1
    else:
        return f"the restored data does not match its {mismatch}"
    return ""


def _versions(backup: Snapshot) -> Iterator[_Expected]:
    for _, row in backup.scan(Table.BUCKETS, b"", None, sys.maxsize):
        bucket = BUCKET.decode(row)
        prefix = bucket_prefix(bucket.bucket_id)
        for key, value in _rows(backup, Table.OBJECTS, prefix):
            yield _Expected(bucket.name, key_of_object_row(key), OBJECT.decode(value))
        for key, value in _rows(backup, Table.OBJECT_VERSIONS, prefix):
            yield _Expected(bucket.name, name_of_version_row(key)[0], OBJECT.decode(value))
    after = b""
    while conflicts := conflicts_of(backup, after, _ROWS_PER_STEP):
        for key, conflict in conflicts:
            bucket_name, object_key, _ = decode_history_key(key)
            if conflict.is_hidden and find_bucket(backup, bucket_name) is not None:
                yield _Expected(bucket_name, object_key, conflict.metadata, is_hidden=True)
        after = conflicts[-1][0]


def _rows(snapshot: Snapshot, table: Table, prefix: bytes) -> Iterator[Row]:
    start = prefix
    while rows := snapshot.scan(table, start, prefix_end(prefix), _ROWS_PER_STEP):
        yield from rows
        start = rows[-1][0] + b"\0"
