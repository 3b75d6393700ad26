"""Finds the objects that reference given blobs.

A row can move behind the cursor of a scan. The references that a pass finds are therefore compared
with the blobs' reference counts, and the pass is repeated for blobs with missing references.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.model.identifiers.version_ids import NULL_VERSION_ID, version_id_of
from rucket.model.names import BlobId
from rucket.model.records import Conflict, ObjectMetadata
from rucket.ports.index import Table, preload
from rucket.state.inspection.row_contents import extents_of, read_full_row
from rucket.state.inspection.row_scan import read_rows
from rucket.state.rows import BUCKET, reference_count

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.ports.index import IndexReader, Snapshot
    from rucket.state.inspection.row_contents import DecodedRow

_ROWS_PER_SNAPSHOT = 500
_PASSES_MAX = 3
USERS_PER_BLOB_MAX = 100

REFERENCING_TABLES = (
    Table.OBJECTS,
    Table.OBJECT_VERSIONS,
    Table.PARTS,
    Table.CONFLICTS,
    Table.LEFTOVERS,
)
"""The tables that hold blob references. The content in LEFTOVERS has already been deleted."""

IN_CONFLICT = "in conflict"
"""Shown in place of the version ID of a hidden version that lost a conflict between regions."""


@dataclass(frozen=True, slots=True)
class BlobUser:
    """An object version, or a part of an incomplete upload, that references a blob.

    Attributes:
        version_id: The version ID, which is empty for the null version.
    """

    bucket: str = ""
    key: str = ""
    upload_id: str = ""
    part_number: int = 0
    version_id: str = ""

    def __str__(self) -> str:
        if self.upload_id:
            return f"part {self.part_number} of upload {self.upload_id}"
        version = f" (version {self.version_id})" if self.version_id else ""
        return f"{self.bucket}/{self.key}{version}"


UNIDENTIFIED = BlobUser("(unknown)", "(objects that changed during the search or are unreadable)")
"""Represents references that exist but that no scan has found."""


class BlobUserSearch:
    """An incremental search, for callers that use the index from a single thread.

    Args:
        users_per_blob_max: Maximum number of results per blob, or None for no limit.

    Attributes:
        users: The references found so far, by blob. Unreferenced blobs have no entry.
        has_unreadable_rows: Whether any rows were unreadable. Such rows may also reference the
            blobs.
    """

    def __init__(
        self,
        index: IndexReader,
        blob_ids: Collection[BlobId],
        users_per_blob_max: int | None = USERS_PER_BLOB_MAX,
    ) -> None:
        self._users_per_blob_max = users_per_blob_max
        self._index = index
        self._blob_ids = frozenset(blob_ids)
        self.users: dict[BlobId, list[BlobUser]] = {}
        self.has_unreadable_rows = False
        self._tables = list(REFERENCING_TABLES)
        self._found_counts: Counter[BlobId] = Counter()
        self._pass_count = 0
        self._position = b""

    @property
    def is_complete(self) -> bool:
        """Whether every row has been scanned."""
        return not self._tables

    def scan_next(self) -> None:
        """Scans the next batch of rows. This is a blocking call."""
        table = self._tables[0]
        with self._index.snapshot() as snapshot:
            read = read_rows(snapshot, table, self._position, None, _ROWS_PER_SNAPSHOT)
            for key, value in read.rows:
                self._examine(snapshot, table, key, value)
        self.has_unreadable_rows = self.has_unreadable_rows or read.damage is not None
        self._position = read.position or b""
        if read.position is None:
            del self._tables[0]
        if not self._tables:
            self._finish_pass()

    def _finish_pass(self) -> None:
        self._pass_count += 1
        with self._index.snapshot() as snapshot:
            preload(snapshot, [Table.BLOB_REFERENCES], self._blob_ids)
            missed = sorted(each for each in self._blob_ids if self._was_missed(snapshot, each))
        if self._pass_count == _PASSES_MAX or self.has_unreadable_rows:
            for blob_id in missed:
                self.users.setdefault(blob_id, []).append(UNIDENTIFIED)
        elif missed:
            self._blob_ids, self._tables = frozenset(missed), list(REFERENCING_TABLES)
            self._found_counts.clear()
            for blob_id in missed:
                self.users.pop(blob_id, None)

    def _was_missed(self, snapshot: Snapshot, blob_id: BlobId) -> bool:
        try:
            return self._found_counts[blob_id] < reference_count(snapshot, blob_id)
        except CorruptionError:
            self.has_unreadable_rows = True
            return False

    def _examine(self, snapshot: Snapshot, table: Table, key: bytes, value: bytes) -> None:
        try:
            row = read_full_row(snapshot, table, key, value)
        except CorruptionError, UnknownFormatError:
            self.has_unreadable_rows = True
            return
        user: BlobUser | None = None
        found = [BlobId(each.blob_id) for each in extents_of(row) if each.blob_id in self._blob_ids]
        if not found:
            return
        self._found_counts.update(found)
        if table is Table.LEFTOVERS:
            return
        for blob_id in dict.fromkeys(found):
            users = self.users.setdefault(blob_id, [])
            if self._users_per_blob_max is None or len(users) < self._users_per_blob_max:
                user = user or _user(snapshot, row)
                users.append(user)


def _user(snapshot: Snapshot, row: DecodedRow) -> BlobUser:
    if isinstance(row.value, Conflict):
        return BlobUser(str(row.key["bucket"]), str(row.key["key"]), version_id=IN_CONFLICT)
    upload_id = row.key.get("upload_id")
    if isinstance(upload_id, bytes):
        return BlobUser(upload_id=upload_id.hex(), part_number=int(row.key["part_number"]))
    name = _bucket_name(snapshot, int(row.key["bucket_id"]))
    version_id = version_id_of(row.value) if isinstance(row.value, ObjectMetadata) else ""
    return BlobUser(
        name, str(row.key["key"]), version_id="" if version_id == NULL_VERSION_ID else version_id
    )


def _bucket_name(snapshot: Snapshot, bucket_id: int) -> str:
    position = b""
    try:
        while rows := snapshot.scan(Table.BUCKETS, position, None, _ROWS_PER_SNAPSHOT):
            for _, value in rows:
                bucket = BUCKET.decode(value)
                if bucket.bucket_id == bucket_id:
                    return bucket.name
            position = rows[-1][0] + b"\0"
    except CorruptionError, UnknownFormatError:
        pass
    return f"(bucket {bucket_id})"
