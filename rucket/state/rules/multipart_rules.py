"""Applies multipart upload commands.

Source: S3 API, CreateMultipartUpload, UploadPart, CompleteMultipartUpload and AbortMultipartUpload.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import InvalidPart, NoSuchUpload
from rucket.model.feature_versions import DELETION_ORDER_VERSION
from rucket.model.hlc import HlcTimestamp
from rucket.model.records import BucketStatistics, CompletedUpload, Content, Part
from rucket.ports.index import Table
from rucket.state.buckets.import_access import IMPORT_RUNNING, IMPORT_UPLOAD, NO_IMPORT
from rucket.state.buckets.quota_counters import part_sizes, with_upload_bytes
from rucket.state.cluster_version import cluster_version
from rucket.state.outcomes import Committed, Conflicted, Outcome, Rejected
from rucket.state.quotas import Usage, part_growth, quota_refusal
from rucket.state.regions.removals import record_replacement
from rucket.state.rows import (
    COMPLETED_UPLOAD,
    CONTENT,
    PART,
    UPLOAD,
    find_completed_upload,
    find_object_with_content,
    find_statistics,
    find_upload,
    part_number_of_row,
    part_row_key,
    parts_range,
    put_statistics,
    upload_row_key,
)
from rucket.state.rules.object_rules import (
    add_causal_history,
    new_version,
    no_such_bucket,
    write_refusal,
)
from rucket.state.versions.copies import link_sources
from rucket.state.versions.expirations import STALE_DECISION, rules_hold
from rucket.state.versions.references import acquire, all_in_use, may_be_referenced
from rucket.state.versions.version_removal import write_newest

if TYPE_CHECKING:
    from rucket.ports.index import Transaction
    from rucket.state.commands import (
        AbortMultipartUpload,
        CompleteMultipartUpload,
        CreateMultipartUpload,
        PutPart,
    )
    from rucket.state.versions.deferred_deletions import Removal

COMPLETED_UPLOAD_RETENTION_MS = 24 * 60 * 60 * 1000
"""How long the result of a completed upload is kept for clients that retry the request."""

_COMPLETED_UPLOADS_SCANNED = 4
_PARTS_PER_SCAN = 1000


def create_upload(command: CreateMultipartUpload, hlc: int, transaction: Transaction) -> Outcome:
    """Starts an upload."""
    statistics = find_statistics(transaction, command.bucket_id)
    if statistics is None:
        return no_such_bucket()
    if statistics.is_importing != (command.upload.template.version_id == IMPORT_UPLOAD):
        return IMPORT_RUNNING if statistics.is_importing else NO_IMPORT
    # A template with parts stands in for a finished upload that another region has already
    # admitted (`rucket.service.geo.requests.home_decisions`).
    is_admitted = bool(command.upload.template.parts)
    refusal = None if is_admitted else quota_refusal(transaction, statistics, Usage(0, 1))
    if refusal is not None:
        return refusal
    upload = msgspec.structs.replace(command.upload, upload_id=command.commit_id, initiated_hlc=hlc)
    row_key = upload_row_key(command.bucket_id, command.key, command.commit_id)
    transaction.put(Table.UPLOADS, row_key, UPLOAD.encode(upload))
    _count_upload(transaction, command.bucket_id, statistics, 1)
    return Committed(hlc, version_id=command.commit_id)


def put_part(command: PutPart, hlc: int, transaction: Transaction, removal: Removal) -> Outcome:
    """Adds a part, replacing any part with the same number."""
    if find_upload(transaction, command.bucket_id, command.key, command.upload_id) is None:
        return _no_such_upload(command.upload_id)
    statistics = find_statistics(transaction, command.bucket_id)
    if statistics is None:
        return no_such_bucket()  # The deleted bucket's uploads are still being removed.
    if not may_be_referenced(command.content, transaction, is_shared=command.shares_blobs):
        return Conflicted()
    row_key = part_row_key(command.upload_id, command.part_number)
    replaced = transaction.get_with_attachment(Table.PARTS, row_key)
    if command.replaces and (
        not replaced or PART.decode(replaced[0]).version_id != command.replaces
    ):
        return Conflicted()
    if statistics.quota is not None:
        size_bytes = command.part.size_bytes
        growth = part_growth(transaction, command.upload_id, command.part_number, size_bytes)
        if (refusal := quota_refusal(transaction, statistics, growth)) is not None:
            return refusal
        upload_key = upload_row_key(command.bucket_id, command.key, command.upload_id)
        statistics = with_upload_bytes(statistics, upload_key, growth.size_bytes)
        put_statistics(transaction, command.bucket_id, statistics)
    acquire(command.content, transaction)
    if replaced is not None:
        removal.release_content(CONTENT.decode(replaced[1]), row_key)
    part = msgspec.structs.replace(command.part, hlc=hlc, version_id=command.commit_id)
    if part.copied_from is not None and cluster_version(transaction) < DELETION_ORDER_VERSION:
        part = msgspec.structs.replace(part, copied_from=None)
    transaction.put(Table.PARTS, row_key, PART.encode(part), CONTENT.encode(command.content))
    return Committed(hlc, version_id=command.commit_id, etag=part.etag)


def complete_upload(
    command: CompleteMultipartUpload, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Creates the object if the parts are unchanged since the gateway read them.

    Unused parts are released. The quota is not checked, because the upload and its parts were
    counted when they were created.
    """
    statistics = find_statistics(transaction, command.bucket_id)
    if statistics is None:
        return no_such_bucket()
    if find_upload(transaction, command.bucket_id, command.key, command.upload_id) is None:
        return _repeated_completion_outcome(command, transaction)
    if statistics.is_importing:
        return IMPORT_RUNNING
    if command.versioning != statistics.versioning:
        return Conflicted()
    parts = _parts(transaction, command.upload_id, len(command.parts))
    stale = _check_selected_parts(command, parts)
    if stale is not None:
        return stale
    to_acquire, to_release = _reference_changes(command, parts)
    if not all_in_use(to_acquire, transaction):
        return Conflicted()
    current = find_object_with_content(transaction, command.bucket_id, command.key)
    refusal = write_refusal(command.condition, current[0] if current else None, command.key)
    if refusal is not None:
        return refusal
    metadata = new_version(command.metadata, command.commit_id, hlc, statistics)
    metadata = add_causal_history(command, metadata, current, statistics, transaction)
    # The object acquires its references before the parts release theirs.
    place, new = (command.bucket_id, command.key), (metadata, command.content)
    if refusal := write_newest(transaction, place, current, new, to_acquire, statistics, removal):
        return refusal
    record_replacement(transaction, command.bucket_name, metadata)
    if command.region:
        sources = (parts[each.part_number][0].copied_from for each in command.parts)
        link_sources(transaction, sources, (command.bucket_name, command.key), metadata)
    transaction.delete_range(Table.PARTS, *parts_range(command.upload_id))
    removal.release_content(to_release, command.upload_id)
    parts_bytes = sum(part.size_bytes for part, _ in parts.values())
    remove_upload(transaction, command.bucket_id, command.key, command.upload_id, parts_bytes)
    completed = CompletedUpload(
        command.bucket_id,
        command.key,
        command.parts_digest,
        command.commit_id,
        metadata.etag,
        hlc,
        metadata.checksum,
        metadata.encryption is not None,
        metadata.is_null_version,
        metadata.encryption,
    )
    _expire_completed_uploads(transaction, hlc)
    transaction.put(Table.COMPLETED_UPLOADS, command.upload_id, COMPLETED_UPLOAD.encode(completed))
    return _response_for(completed)


_Parts = dict[int, tuple[Part, Content]]


def _parts(transaction: Transaction, upload_id: bytes, expected_count: int) -> _Parts:
    """Returns all parts of an upload, by part number.

    There can be 10,000 parts, so they are read in batches. `expected_count` sizes the scans so that
    few unrelated rows are read.
    """
    parts: _Parts = {}
    position, stop = parts_range(upload_id)
    while True:
        # If the upload has more parts than expected, the size of each further scan doubles.
        limit = min(abs(expected_count - len(parts)) + 1, _PARTS_PER_SCAN)
        rows = transaction.scan_with_attachments(Table.PARTS, position, limit)
        for row_key, value, attachment in rows:
            if row_key >= stop:
                return parts
            number = part_number_of_row(row_key)
            parts[number] = PART.decode(value), CONTENT.decode(attachment)
        if len(rows) < limit:
            return parts
        position = rows[-1][0] + b"\0"


def _check_selected_parts(command: CompleteMultipartUpload, parts: _Parts) -> Outcome | None:
    """Returns a failure result if a selected part is missing or was replaced, otherwise None."""
    for chosen in command.parts:
        found = parts.get(chosen.part_number)
        if found is None:
            return Rejected(InvalidPart.code, details={"PartNumber": str(chosen.part_number)})
        if found[0].version_id != chosen.version_id:
            return Conflicted()
    return None


def _reference_changes(command: CompleteMultipartUpload, parts: _Parts) -> tuple[Content, Content]:
    """Returns the extents used only by the object, and those used only by the parts.

    For all other extents, the object takes over the parts' references, so no counts change.
    """
    unmatched_counts = Counter(extent.blob_id for extent in command.content.extents)
    to_release = []
    for _, content in parts.values():
        for extent in content.extents:
            if unmatched_counts[extent.blob_id] > 0:
                unmatched_counts[extent.blob_id] -= 1
            else:
                to_release.append(extent)
    to_acquire = []
    for extent in command.content.extents:
        if unmatched_counts[extent.blob_id] > 0:
            unmatched_counts[extent.blob_id] -= 1
            to_acquire.append(extent)
    return Content(extents=tuple(to_acquire)), Content(extents=tuple(to_release))


def abort_upload(
    command: AbortMultipartUpload, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Aborts an upload and releases its parts."""
    if command.rules is not None and not rules_hold(transaction, command.rules, hlc):
        return STALE_DECISION
    if find_upload(transaction, command.bucket_id, command.key, command.upload_id) is None:
        return _no_such_upload(command.upload_id)
    statistics = find_statistics(transaction, command.bucket_id)
    if statistics is None:
        return no_such_bucket()  # See `put_part`.
    parts_bytes = sum(part_sizes(transaction, command.upload_id)) if statistics.quota else 0
    removal.remove_parts(command.upload_id)
    remove_upload(transaction, command.bucket_id, command.key, command.upload_id, parts_bytes)
    return Committed(hlc)


def remove_upload(
    transaction: Transaction, bucket_id: int, key: str, upload_id: bytes, parts_bytes: int = 0
) -> None:
    """Removes the row of a finished upload. The caller is responsible for the parts.

    Args:
        parts_bytes: The size of the upload's parts. Needed only if the bucket has a quota.
    """
    row_key = upload_row_key(bucket_id, key, upload_id)
    transaction.delete(Table.UPLOADS, row_key)
    statistics = find_statistics(transaction, bucket_id)
    assert statistics is not None, "the caller has checked that the bucket exists"
    _count_upload(transaction, bucket_id, with_upload_bytes(statistics, row_key, -parts_bytes), -1)


def _count_upload(
    transaction: Transaction, bucket_id: int, statistics: BucketStatistics, delta: int
) -> None:
    count = statistics.upload_count + delta
    put_statistics(transaction, bucket_id, msgspec.structs.replace(statistics, upload_count=count))


def _repeated_completion_outcome(
    command: CompleteMultipartUpload, transaction: Transaction
) -> Outcome:
    completed = find_completed_upload(transaction, command.upload_id)
    if (
        completed is not None
        and completed.bucket_id == command.bucket_id
        and completed.key == command.key
        and completed.parts_digest == command.parts_digest
    ):
        return _response_for(completed)
    return _no_such_upload(command.upload_id)


def _response_for(completed: CompletedUpload) -> Committed:
    return Committed(
        completed.hlc,
        version_id=completed.version_id,
        etag=completed.etag,
        checksum=completed.checksum,
        is_null_version=completed.is_null_version,
    )


def _no_such_upload(upload_id: bytes) -> Rejected:
    return Rejected(NoSuchUpload.code, details={"UploadId": upload_id.hex()})


def _expire_completed_uploads(transaction: Transaction, hlc: int) -> None:
    """Removes a few expired records of completed uploads.

    Upload IDs start with their creation time, so the first rows are the oldest. Checking a few rows
    per completion is enough to keep up with new rows.
    """
    oldest = transaction.scan(Table.COMPLETED_UPLOADS, b"", None, _COMPLETED_UPLOADS_SCANNED)
    for upload_id, value in oldest:
        completed_ms = HlcTimestamp(COMPLETED_UPLOAD.decode(value).hlc).physical_ms
        if HlcTimestamp(hlc).physical_ms - completed_ms > COMPLETED_UPLOAD_RETENTION_MS:
            transaction.delete(Table.COMPLETED_UPLOADS, upload_id)
