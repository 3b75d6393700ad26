"""Verifies index rows in batches of bounded size. All calls block."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rucket.jobs.scrubbing.scrub_findings import Finding, FindingKind, ScrubStepResult
from rucket.model.errors import (
    CorruptionError,
    CorruptRowError,
    DeviceUnavailableError,
    OperatingError,
    UnknownFormatError,
)
from rucket.model.jobs.scrub_cursor import ScrubCursor, ScrubStage
from rucket.model.names import BlobId
from rucket.model.records import BucketStatistics
from rucket.ports.index import Table, read_ahead
from rucket.service.s3.multipart import PART_SIZE_BYTES_MIN
from rucket.state.inspection.recount import recount_bucket
from rucket.state.inspection.row_contents import (
    TABLES_WITH_ATTACHMENT,
    extents_of,
    read_full_row,
    row_problems,
)
from rucket.state.inspection.row_scan import read_rows
from rucket.state.rows import applied_number

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.records import Extent
    from rucket.ports.blobs import BlobSource
    from rucket.ports.index import IndexReader, Row, Snapshot

ROWS_PER_STEP: Final = 200
REMOTE_ROWS_PER_STEP: Final = 2000
"""A remote index has larger steps. Half as many rows are read if they may have inline bodies."""

ROW_COST_BYTES: Final = 8 * 1024
OPEN_COST_BYTES: Final = 64 * 1024
RECOUNTED_ROWS_MAX: Final = 500_000
"""The scrubber does not recount buckets with more rows than this, because a recount would hold a
snapshot for too long.

`rucket verify` recounts buckets of any size.
"""


def scrub_rows(
    index: IndexReader,
    blobs: BlobSource,
    cursor: ScrubCursor,
    examine: Callable[[BlobId, ScrubStepResult], None] = lambda *_: None,
) -> ScrubStepResult:
    """Verifies a batch of rows, starting at the cursor.

    Args:
        examine: Receives each blob that is too damaged to be opened, and may add a finding.
    """
    table = Table(cursor.table) if cursor.table in set(Table) else min(Table)
    step = _RowsStep(table, ScrubStepResult(cursor))
    limit = ROWS_PER_STEP
    if index.is_remote():
        limit = REMOTE_ROWS_PER_STEP // (2 if table in TABLES_WITH_ATTACHMENT else 1)

    def look_up_related(snapshot: Snapshot, row: Row) -> None:
        row_problems(snapshot, table, read_full_row(snapshot, table, *row))

    with index.snapshot() as snapshot:
        read = read_rows(snapshot, table, cursor.position, None, limit)
        if _is_being_loaded(snapshot):
            read = replace(read, rows=[], position=None)
        for key, value in read_ahead(snapshot, read.rows, look_up_related, limit):
            step.verify(snapshot, key, value)
        if read.damage is not None:
            is_row = isinstance(read.damage, CorruptRowError)
            kind = FindingKind.ROW if is_row else FindingKind.INDEX
            step.add_finding(kind, str(read.damage))
    for extent in step.extents:
        step.verify_blob_size(blobs, extent)
    result = step.result
    for blob_id in sorted(step.unopened):
        examine(blob_id, result)
    result.row_count = len(read.rows)
    result.cost_bytes += len(read.rows) * ROW_COST_BYTES
    if read.position is not None:
        result.cursor = replace(cursor, table=table, position=read.position)
    elif table == max(Table):
        result.cursor = replace(cursor, stage=ScrubStage.BLOBS, table=0, position=b"")
    else:
        next_table = min(other for other in Table if other > table)
        result.cursor = replace(cursor, table=next_table, position=b"")
    return result


def _is_being_loaded(snapshot: Snapshot) -> bool:
    """Returns whether the index may still be loading a snapshot from another node.

    This is possible as long as the index has no applied log position.
    """
    try:
        return applied_number(snapshot) == 0
    except CorruptionError:
        return False  # The scan reports this damage.


class _RowsStep:
    """Verifies a batch of rows from a single table."""

    def __init__(self, table: Table, result: ScrubStepResult) -> None:
        self._table = table
        self.result = result
        self.extents: list[Extent] = []
        self.unopened: set[BlobId] = set()

    def add_finding(self, kind: FindingKind, detail: str, blob_id: BlobId | None = None) -> None:
        subject = self._table.name if blob_id is None else blob_id.hex()
        self.result.findings.append(Finding(kind, subject, detail, blob_id))

    def verify(self, snapshot: Snapshot, key: bytes, value: bytes) -> None:
        """Verifies a row against the snapshot that it was read from."""
        try:
            row = read_full_row(snapshot, self._table, key, value)
        except (CorruptionError, UnknownFormatError) as error:
            self.add_finding(FindingKind.ROW, str(error))
            return
        self.extents.extend(extents_of(row))
        try:
            for problem in row_problems(snapshot, self._table, row):
                self.add_finding(FindingKind.REFERENCE, f"the row with key {key!r}: {problem}")
            if isinstance(row.value, BucketStatistics):
                self._recount(snapshot, int(row.key["bucket_id"]), row.value)
        except CorruptionError, UnknownFormatError:
            return  # A different row is damaged, and is reported when the scan reaches it.

    def _recount(self, snapshot: Snapshot, bucket_id: int, stored: BucketStatistics) -> None:
        if _row_count(stored) > RECOUNTED_ROWS_MAX:
            return
        actual = recount_bucket(snapshot, bucket_id)
        self.result.cost_bytes += _row_count(actual) * ROW_COST_BYTES // 8
        if actual != stored:
            detail = (
                f"the counters of bucket {bucket_id} show {_format_counts(stored)}, but the "
                f"bucket has {_format_counts(actual)}"
            )
            self.add_finding(FindingKind.COUNTER, detail)

    def verify_blob_size(self, blobs: BlobSource, extent: Extent) -> None:
        """Verifies that a blob is large enough for an extent. The blob scrub finds other damage."""
        blob_id = BlobId(extent.blob_id)
        try:
            reader = blobs.open(blob_id)
        except FileNotFoundError, DeviceUnavailableError:
            return
        except OperatingError:
            self.unopened.add(blob_id)
            return
        self.result.cost_bytes += OPEN_COST_BYTES
        size_bytes = reader.size_bytes
        reader.close()
        if size_bytes < extent.offset + extent.size_bytes:
            needed = extent.offset + extent.size_bytes
            detail = f"the blob has {size_bytes} bytes, but an object needs {needed}"
            self.add_finding(FindingKind.REFERENCE, detail, blob_id)


def _row_count(statistics: BucketStatistics) -> int:
    """Returns roughly how many rows must be read to recount a bucket.

    The number of multipart upload parts is estimated from their total size.
    """
    upload_bytes = 0 if statistics.quota is None else statistics.quota.upload_bytes
    return (
        upload_bytes // PART_SIZE_BYTES_MIN
        + statistics.object_count
        + statistics.noncurrent_count
        + statistics.delete_marker_count
        + statistics.upload_count
    )


def _format_counts(statistics: BucketStatistics) -> str:
    quota = statistics.quota
    parts = "" if quota is None else f", {quota.upload_bytes} bytes in parts"
    return (
        f"{statistics.object_count} objects, {statistics.size_bytes} bytes, "
        f"{statistics.upload_count} uploads, {statistics.noncurrent_count} noncurrent versions of "
        f"{statistics.noncurrent_size_bytes} bytes, {statistics.delete_marker_count} delete markers"
        f"{parts}"
    )
