"""Finds the objects that reference given blobs, by scanning the object, version and part rows."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.model.names import BlobId
from rucket.model.records import ObjectMetadata
from rucket.model.version_ids import NULL_VERSION_ID, version_id_of
from rucket.ports.index import Table
from rucket.state.inspection.row_contents import TABLES_WITH_ATTACHMENT, extents_of, read_full_row
from rucket.state.inspection.row_scan import read_rows
from rucket.state.rows import BUCKET

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.ports.index import IndexReader, Snapshot
    from rucket.state.inspection.row_contents import DecodedRow

_ROWS_PER_SNAPSHOT = 500
USERS_PER_BLOB_MAX = 100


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
        self._tables = sorted(TABLES_WITH_ATTACHMENT)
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

    def _examine(self, snapshot: Snapshot, table: Table, key: bytes, value: bytes) -> None:
        try:
            row = read_full_row(snapshot, table, key, value)
        except (CorruptionError, UnknownFormatError):
            self.has_unreadable_rows = True
            return
        user: BlobUser | None = None
        for blob_id in dict.fromkeys(BlobId(extent.blob_id) for extent in extents_of(row)):
            if blob_id not in self._blob_ids:
                continue
            users = self.users.setdefault(blob_id, [])
            if self._users_per_blob_max is None or len(users) < self._users_per_blob_max:
                user = user or _user(snapshot, row)
                users.append(user)


def _user(snapshot: Snapshot, row: DecodedRow) -> BlobUser:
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
    except (CorruptionError, UnknownFormatError):
        pass
    return f"(bucket {bucket_id})"
