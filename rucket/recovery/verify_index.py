"""Verifies every row in the index of a stopped server, and the consistency between rows."""

from __future__ import annotations

import contextlib
from collections import Counter
from typing import TYPE_CHECKING, Final

from rucket.cluster.placement import nodes_hold_subset
from rucket.model.entities import Entity
from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.model.objects.encryption import SSE_S3, decode_encryption_record
from rucket.model.records import (
    AccessKey,
    AgreedPlacement,
    BucketStatistics,
    ClusterNode,
    Conflict,
    MultipartUpload,
    NodeState,
    ObjectMetadata,
    PlacementChoice,
)
from rucket.ports.index import Table
from rucket.recovery.report import Area
from rucket.service.identity.sealed_secrets import sealer_of
from rucket.service.identity.service_key_secrets import open_secret
from rucket.state.buckets.account_quotas import accounts_with_quota
from rucket.state.credentials.service_keys import SERVICE_KEY
from rucket.state.inspection.recount import recount_quota
from rucket.state.inspection.row_contents import extents_of, read_full_row, row_problems
from rucket.state.inspection.row_scan import read_rows
from rucket.state.keys.master_key_usage import key_usage
from rucket.state.quotas import account_usage, summed_usage
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from rucket.ports.index import IndexReader, Snapshot
    from rucket.recovery.report import Progress, VerifyReport
    from rucket.state.inspection.row_contents import DecodedRow
    from rucket.store.index.sqlite_index import SqliteIndexReader
    from rucket.store.wal.reader import LogCheck

_ROWS_PER_SCAN: Final = 1000


class IndexCheck:
    """Verifies an index in a single pass.

    Attributes:
        references: the number of rows that reference each blob.
        needed_size_bytes: the minimum size of each blob that the referencing rows require.
        key_ids: the number of versions, uploads and conflicts that need each master key.
        reference_rows: the count that BLOB_REFERENCES stores for each blob.
        cluster_node_count: the number of nodes in the cluster, or 0 on a standalone server.
    """

    def __init__(self, sealing_key: bytes, report: VerifyReport, progress: Progress) -> None:
        self._sealing_key = sealing_key
        self._sealer = sealer_of(sealing_key)
        self._report = report
        self._progress = progress
        self._row_count = 0
        self._counts: Counter[tuple[int, str]] = Counter()
        self._counters: dict[int, BucketStatistics] = {}
        self.references: Counter[bytes] = Counter()
        self.needed_size_bytes: dict[bytes, int] = {}
        self.key_ids: Counter[str] = Counter()
        self.reference_rows: dict[bytes, int] = {}
        self.garbage: set[bytes] = set()
        self.cluster_node_count = 0
        self._disk_count = 0
        self._placement: PlacementChoice | None = None
        self.is_intact = True

    @property
    def has_only_share(self) -> bool:
        """Whether this node stores only a subset of the cluster's blobs."""
        return nodes_hold_subset(self.cluster_node_count, self._placement, self._disk_count)

    def read(self, index: SqliteIndexReader) -> None:
        """Reads every row, then compares the totals with the stored counters.

        Raises:
            CorruptionError: the index is entirely unreadable.
        """
        for problem in index.structure_problems():
            self._report.add(Area.INDEX, "SQLite's pages", problem)
        self.read_rows(index)

    def read_rows(self, index: IndexReader) -> None:
        """Like `read`, but without checking the pages of the storage engine."""
        with index.snapshot() as snapshot:
            for table in Table:
                self._read_table(snapshot, table)
            if self.is_intact:
                self._compare_parts(snapshot)
                self._compare_account_usage(snapshot)
                self._compare_key_usage(snapshot)
        if self.is_intact:
            self._compare()
        self._report.figures["index"] = {
            "rows": self._row_count,
            "buckets": len(self._counters),
            "objects": sum(bucket.object_count for bucket in self._counters.values()),
        }

    def _read_table(self, snapshot: Snapshot, table: Table) -> None:
        position: bytes | None = b""
        while position is not None:
            read = read_rows(snapshot, table, position, None, _ROWS_PER_SCAN)
            for key, value in read.rows:
                self._read_row(snapshot, table, key, value)
            if read.damage is not None:
                self._record_damage(read.damage)
            self._row_count += len(read.rows)
            self._progress("rows", self._row_count, None)
            position = read.position

    def _record_damage(self, damage: CorruptionError) -> None:
        self.is_intact = False
        self._report.add(Area.INDEX, damage.subject, damage.detail)

    def _read_row(self, snapshot: Snapshot, table: Table, key: bytes, value: bytes) -> None:
        name = f"a row of {table.name}"
        try:
            row = read_full_row(snapshot, table, key, value)
        except CorruptionError as error:
            self._record_damage(error)
            return
        except UnknownFormatError as error:
            self._record_damage(CorruptionError(name, str(error)))
            return
        self._count(table, row)
        self._count_key(row.value)
        for problem in self._consistency_problems(snapshot, table, row):
            self._report.add(Area.INDEX, name, f"the row with key {key!r}: {problem}")

    def _consistency_problems(self, snapshot: Snapshot, table: Table, row: DecodedRow) -> list[str]:
        try:
            self._open_secret(row.value)
        except (CorruptionError, UnknownFormatError) as error:
            return [str(error)]
        try:
            return row_problems(snapshot, table, row)
        except CorruptionError, UnknownFormatError:
            return []  # a related row is corrupt and is reported when the scan reaches it

    def _open_secret(self, value: object) -> None:
        if isinstance(value, AccessKey):
            self._sealer.open(value)
        elif isinstance(value, Entity) and value.key.kind == SERVICE_KEY.number and value.value:
            sealed = SERVICE_KEY.codec.decode(value.value).secret
            open_secret(sealed, value.key.owner, self._sealing_key)

    def _count(self, table: Table, row: DecodedRow) -> None:
        for extent in extents_of(row):
            end = extent.offset + extent.size_bytes
            self.references[extent.blob_id] += 1
            self.needed_size_bytes[extent.blob_id] = max(
                end, self.needed_size_bytes.get(extent.blob_id, 0)
            )
        blob_id, bucket_id = row.key.get("blob_id"), row.key.get("bucket_id")
        match row.value:
            case BucketStatistics() as counters if isinstance(bucket_id, int):
                self._counters[bucket_id] = counters
            case ObjectMetadata() as metadata if isinstance(bucket_id, int):
                if table is Table.OBJECTS:
                    self._counts[bucket_id, "objects"] += 1
                    self._counts[bucket_id, "bytes"] += metadata.size_bytes
                elif metadata.is_delete_marker:
                    self._counts[bucket_id, "delete markers"] += 1
                else:
                    self._counts[bucket_id, "noncurrent versions"] += 1
                    self._counts[bucket_id, "noncurrent bytes"] += metadata.size_bytes
            case MultipartUpload() if isinstance(bucket_id, int):
                self._counts[bucket_id, "uploads"] += 1
            case ClusterNode(state=state, disk_count=disk_count):
                self.cluster_node_count += state is not NodeState.GONE
                self._disk_count += 0 if state is NodeState.GONE else disk_count
            case AgreedPlacement(choice=choice):
                self._placement = choice
            case int(count) if isinstance(blob_id, bytes):
                self.reference_rows[blob_id] = count
            case _ if table is Table.GARBAGE and isinstance(blob_id, bytes):
                self.garbage.add(blob_id)

    def _count_key(self, value: object) -> None:
        """Increments the usage count of a row's master key.

        An unreadable encryption record is reported elsewhere.
        """
        metadata = value.template if isinstance(value, MultipartUpload) else value
        if isinstance(value, Conflict):
            metadata = value.metadata
        if isinstance(metadata, ObjectMetadata) and metadata.encryption is not None:
            with contextlib.suppress(CorruptionError, UnknownFormatError):
                record = decode_encryption_record(metadata.encryption)
                if record.method == SSE_S3:
                    self.key_ids[record.key_id.hex()] += 1

    def _compare_key_usage(self, snapshot: Snapshot) -> None:
        usage = key_usage(snapshot)
        stored = {key_id.hex(): count for key_id, count in usage.row_counts.items()}
        if usage.uncounted_from is None and stored != self.key_ids:
            detail = f"the counters show {stored} rows, but the index contains {dict(self.key_ids)}"
            self._report.add(Area.INDEX, "the usage of master keys", detail)

    def _compare_account_usage(self, snapshot: Snapshot) -> None:
        for owner_id in accounts_with_quota(snapshot):
            stored, actual = account_usage(snapshot, owner_id), summed_usage(snapshot, owner_id)
            if stored != actual:
                detail = (
                    f"the counters show {tuple(stored)} bytes and objects, but the buckets contain "
                    f"{tuple(actual)}. Clear the account's quota and set it again to recount"
                )
                self._report.add(Area.INDEX, f"the usage of account {owner_id}", detail)

    def _compare_parts(self, snapshot: Snapshot) -> None:
        for bucket_id, counters in self._counters.items():
            stored, actual = counters.quota, recount_quota(snapshot, bucket_id, counters.quota)
            if stored is not None and actual is not None and stored != actual:
                detail = (
                    f"the counter shows {stored.upload_bytes} bytes of multipart uploads, but "
                    f"the index contains {actual.upload_bytes}. Clear the bucket's quota and set "
                    "it again to recount"
                )
                self._report.add(Area.INDEX, f"the counters of bucket {bucket_id}", detail)

    def _compare(self) -> None:
        for bucket_id, counters in self._counters.items():
            for counter_name, counted in (
                ("objects", counters.object_count),
                ("bytes", counters.size_bytes),
                ("uploads", counters.upload_count),
                ("noncurrent versions", counters.noncurrent_count),
                ("noncurrent bytes", counters.noncurrent_size_bytes),
                ("delete markers", counters.delete_marker_count),
            ):
                actual = self._counts[bucket_id, counter_name]
                if actual != counted:
                    detail = (
                        f"the counter has {counted} {counter_name}, but the index contains {actual}"
                    )
                    self._report.add(Area.INDEX, f"the counters of bucket {bucket_id}", detail)
        for blob_id in sorted(self.references.keys() | self.reference_rows.keys()):
            referencing_rows, counted = (
                self.references[blob_id],
                self.reference_rows.get(blob_id, 0),
            )
            if referencing_rows != counted:
                detail = (
                    f"the stored reference count is {counted}, but {referencing_rows} rows "
                    "reference the blob"
                )
                self._report.add(Area.INDEX, f"blob {blob_id.hex()}", detail)


def check_position(index: SqliteIndexReader, log: LogCheck, report: VerifyReport) -> None:
    """Checks the index's applied position against the records in the log."""
    try:
        with index.snapshot() as snapshot:
            position, _ = applied_position(snapshot)
    except CorruptionError:
        return  # already reported by the row scan
    report.figures["index"]["position"] = position
    last = log.last_sequence_number
    if position > last:
        detail = (
            f"the log is readable only up to record {last}, but the index has applied the "
            f"acknowledged record {position}. Starting a server would lose the records in between"
        )
        report.add(Area.LOG, "the write-ahead log", detail)
    elif position + 1 < log.first_sequence_number:
        detail = (
            f"the index has applied record {position}, but the log begins with record "
            f"{log.first_sequence_number}"
        )
        report.add(Area.INDEX, "the index", detail)
    elif position < last:
        report.notes.append(f"the next start will replay {last - position} records of the log")
