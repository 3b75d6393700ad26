"""Observes the buckets and versions of a region at every commit, without sending requests."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import lru_cache

from rucket.model.hlc import physical_ms_of
from rucket.model.identifiers.version_ids import NULL_VERSION_ID, version_id_of
from rucket.ports.index import Table
from rucket.state.regions.causality import version_vector_of
from rucket.state.rows import (
    BUCKET,
    CONFLICT,
    CONTENT,
    OBJECT,
    applied_position,
    bucket_prefix,
    decode_ordered,
)
from rucket.state.rules.bucket_merging import joined_region_name
from rucket.state.rules.overtaking_deletions import overtaking_deletion
from rucket.state.versions.tombstones import decode_history_key
from tests.simulation.product.features.lock_model import LEGAL_HOLD, Lock
from tests.simulator.index import SimulatedSnapshot
from tests.simulator.process import WALL_CLOCK_START_MS

_TABLES = (Table.BUCKETS, Table.OBJECTS, Table.OBJECT_VERSIONS, Table.CONFLICTS)
_PREFIX_LENGTH = len(bucket_prefix(0))


@dataclass(frozen=True, slots=True, order=True)
class Version:
    """An object version or a delete marker. The versions of a key sort from oldest to newest.

    Attributes:
        write_id: identifies the request that wrote the data. It is empty for a delete marker.
    """

    bucket: str
    key: str
    hlc: int
    version_id: str
    write_id: str
    created_s: float = field(compare=False)
    is_cold: bool = field(compare=False)

    @property
    def path(self):
        """The path of requests for the key."""
        return f"/{self.bucket}/{self.key}"

    @property
    def is_null(self):
        """Whether the next write of the key may replace this version."""
        return self.version_id == NULL_VERSION_ID

    def __repr__(self):
        return f"{self.path} ({self.write_id or 'delete marker'} from {self.created_s:.3f} s)"


def _version(bucket, key, metadata):
    created_s = (physical_ms_of(metadata.hlc) - WALL_CLOCK_START_MS) / 1000
    write_id = metadata.user_metadata.get("write-id", "")
    is_cold = metadata.storage_class != "STANDARD"
    return Version(bucket, key, metadata.hlc, version_id_of(metadata), write_id, created_s, is_cold)


@lru_cache(maxsize=2048)
def _decode_version(bucket, table, row_key, value):
    if table is Table.OBJECTS:
        key = row_key[_PREFIX_LENGTH:].decode()
    else:
        key, _ = decode_ordered(row_key, _PREFIX_LENGTH)
    metadata = OBJECT.decode(value)
    return _version(bucket, key, metadata), _locks(metadata)


def _locks(metadata):
    locks = [Lock(LEGAL_HOLD)] if metadata.legal_hold else []
    if retention := metadata.retention:
        locks.append(Lock(retention.mode, (retention.retain_until_ms - WALL_CLOCK_START_MS) / 1000))
    return locks


class Contents:
    """What the most advanced index of a region holds. A refilled region gets a new instance.

    Attributes:
        versions: the versions that clients can list.
        hidden: the versions that exist only as conflicts.
        locks: the retention and the legal hold of each version in `versions`.
        added, removed: the versions that have ever entered and left `versions`.
        inherited: the versions with which the region has returned from a snapshot or a backup.
        missed_deletions: the versions that each peer had deleted when the region returned.
        inherited_position: the end of the log in that snapshot.
        is_restored: whether the region was restored from a backup.
        expired_alone: the versions that lifecycle rules removed before the region rejoined.
        past_blobs: the IDs of all blobs that the region has ever referenced.
        has_transitioned: whether the last change moved a version to another storage class.
        is_lost: whether the region has been destroyed, along with any unreplicated changes.
    """

    def __init__(self, name, observer, on_change):
        self.name = name
        self.buckets, self.versions, self.hidden = set(), set(), set()
        self.locks = {}
        self.added, self.removed, self.inherited = set(), set(), set()
        self.is_restored, self.expired_alone = False, set()
        self.missed_deletions = {}
        self.past_blobs = set()
        self.removed_buckets = set()
        self.position = self.inherited_position = 0
        self.is_lost = self.has_transitioned = False
        self.snapshot = self.inherited_snapshot = None
        self._observer = observer
        self._on_change = on_change
        self._rows = self._tables = None
        self._history = []
        self._bucket_names = {}

    @property
    def awaits_rejoin(self):
        """Whether the region was restored from a backup, and has not joined its peers since."""
        return self.is_restored and joined_region_name(self.snapshot) != self.name

    @property
    def deletions(self):
        """The removals that peers must receive. Rejoining undoes those in `expired_alone`."""
        return self.removed - self.expired_alone - self.versions

    def watch(self, index_file):
        """Starts to observe the index of one of the region's nodes."""
        notify_others = index_file.on_commit

        def on_commit():
            notify_others()
            self._update(index_file.tables)
            if 0 < self.position <= self.inherited_position:
                self.inherit(index_file)

        index_file.on_commit = on_commit

    def versions_at(self, position):
        """Returns the versions that the region held at a log position."""
        return next((it for since, it in reversed(self._history) if since <= position), set())

    def inherit(self, index_file):
        """Records the old state with which the region returns."""
        self._update(index_file.tables)
        self.inherited |= self.versions
        tables = {table: rows.copy() for table, rows in index_file.tables.items()}
        self.inherited_snapshot = SimulatedSnapshot(tables, self._observer)

    def detach(self):
        """Stops reporting changes, because the region is no longer part of the deployment."""
        self.is_lost = True
        self._on_change = lambda *_: None

    def tombstones(self):
        """Returns the rows that record deletions."""
        return set(self._tables[Table.TOMBSTONES].by_key.items())

    def referenced_blobs(self):
        """Returns the IDs of the blobs that any row references."""
        return set(self._tables[Table.BLOB_REFERENCES].by_key)

    def forget_garbage(self):
        """Records a fault that may leave deleted blobs to the orphan scan, which waits an hour."""
        if self.snapshot:
            self.past_blobs &= self.referenced_blobs()

    def blob_ids(self):
        """Returns the IDs of the blobs of each version."""
        return {
            version: {each.blob_id for each in CONTENT.decode(row.attachment).extents}
            for row, (version, _) in self._version_rows(self._rows or {})
        }

    def hidden_blob_ids(self, *, with_kept_data=True):
        """Returns the IDs of the blobs of each hidden version.

        Args:
            with_kept_data: Whether to include the data of overtaking deletions. It has a name that
                no client has written, and no other region can fetch it.
        """
        return {
            _version(*decode_history_key(key)[:2], conflict.metadata): {
                each.blob_id for each in conflict.content.extents
            }
            for key, row in (self._rows or {}).get(Table.CONFLICTS, {}).items()
            if (conflict := CONFLICT.decode(row.value)).is_hidden
            and (with_kept_data or overtaking_deletion(conflict.metadata) is None)
        }

    def has_overwritten(self, version, origin):
        """Whether a local write has replaced a null version from the region `origin`.

        If one transaction stores and replaces a version, the version never appears in `added`.
        """
        return version.is_null and any(
            version_vector_of(OBJECT.decode(row.value)).get(origin) == version.hlc
            for row, (stored, _) in self._version_rows(self._rows or {})
            if stored.path == version.path and stored.is_null
        )

    def _update(self, tables):
        snapshot = SimulatedSnapshot(tables, self._observer)
        position, _ = applied_position(snapshot)
        if position <= self.position:
            return
        self.position, self.snapshot, self._tables = position, snapshot, tables
        self.past_blobs |= self.referenced_blobs()
        rows = {table: dict(tables[table].by_key) for table in _TABLES}
        if rows == self._rows:
            return
        self._rows, before = rows, self.versions
        self._decode(rows)
        warm = {version for version in before if not version.is_cold}
        self.has_transitioned = any(it.is_cold and it in warm for it in self.versions)
        added, removed = sorted(self.versions - before), sorted(before - self.versions)
        self.added.update(added)
        self.removed.update(removed)
        self._history.append((position, self.versions))
        self._on_change(self, added, removed)

    def _version_rows(self, rows):
        for table in (Table.OBJECTS, Table.OBJECT_VERSIONS):
            for key, row in rows.get(table, {}).items():
                if bucket := self._bucket_names.get(key[:_PREFIX_LENGTH]):
                    yield row, _decode_version(bucket, table, key, row.value)

    def _decode(self, rows):
        buckets = [BUCKET.decode(row.value) for row in rows[Table.BUCKETS].values()]
        names = self._bucket_names = {bucket_prefix(it.bucket_id): it.name for it in buckets}
        self.removed_buckets |= self.buckets.difference(names.values())
        self.buckets = set(names.values())
        self.locks = dict(decoded for _, decoded in self._version_rows(rows))
        self.versions = set(self.locks)
        self.hidden = set(self.hidden_blob_ids(with_kept_data=False))
