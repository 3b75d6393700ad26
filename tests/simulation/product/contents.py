"""Observes the buckets and versions of a region at every commit, without sending requests."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from functools import lru_cache

from rucket.model.hlc import physical_ms_of
from rucket.model.version_ids import NULL_VERSION_ID, version_id_of
from rucket.ports.index import Table
from rucket.state.rows import (
    BUCKET,
    CONFLICT,
    OBJECT,
    applied_position,
    bucket_prefix,
    decode_ordered,
)
from rucket.state.tombstones import decode_history_key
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
    return _version(bucket, key, OBJECT.decode(value))


class Contents:
    """What the most advanced index of a region holds. A refilled region gets a new instance.

    Attributes:
        versions: the versions that clients can list.
        hidden: the versions that exist only as conflicts.
        added, removed: the log position at which each version entered and left `versions`.
        has_transitioned: whether the last change moved a version to another storage class.
        is_lost: whether the region has been destroyed, along with any unreplicated changes.
    """

    def __init__(self, name, observer, on_change):
        self.name = name
        self.buckets, self.versions, self.hidden = set(), set(), set()
        self.added, self.removed = {}, {}
        self.removed_buckets = set()
        self.position = 0
        self.is_lost = self.has_transitioned = False
        self.snapshot = None
        self._observer = observer
        self._on_change = on_change
        self._rows = None

    def watch(self, index_file):
        """Starts to observe the index of one of the region's nodes."""
        notify_others = index_file.on_commit

        def on_commit():
            notify_others()
            self._update(index_file.tables)

        index_file.on_commit = on_commit

    def versions_at(self, position):
        """Returns the versions that the region held at a log position."""
        return {
            version
            for version, added in self.added.items()
            if added <= position < self.removed.get(version, math.inf)
        }

    def _update(self, tables):
        snapshot = SimulatedSnapshot(tables, self._observer)
        position, _ = applied_position(snapshot)
        if position <= self.position:
            return
        self.position, self.snapshot = position, snapshot
        rows = {table: dict(tables[table].by_key) for table in _TABLES}
        if rows == self._rows:
            return
        self._rows, before = rows, self.versions
        self._decode(rows)
        warm = {version for version in before if not version.is_cold}
        self.has_transitioned = any(it.is_cold and it in warm for it in self.versions)
        added, removed = sorted(self.versions - before), sorted(before - self.versions)
        self.added.update(dict.fromkeys(added, position))
        self.removed.update(dict.fromkeys(removed, position))
        self._on_change(self, added, removed)

    def _decode(self, rows):
        buckets = [BUCKET.decode(row.value) for row in rows[Table.BUCKETS].values()]
        names = {bucket_prefix(bucket.bucket_id): bucket.name for bucket in buckets}
        self.removed_buckets |= self.buckets.difference(names.values())
        self.buckets = set(names.values())
        self.versions = {
            _decode_version(names[key[:_PREFIX_LENGTH]], table, key, row.value)
            for table in (Table.OBJECTS, Table.OBJECT_VERSIONS)
            for key, row in rows[table].items()
            if key[:_PREFIX_LENGTH] in names
        }
        self.hidden = {
            _version(*decode_history_key(key)[:2], conflict.metadata)
            for key, row in rows[Table.CONFLICTS].items()
            if (conflict := CONFLICT.decode(row.value)).is_hidden
        }
