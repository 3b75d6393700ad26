"""Full sync, which compares all data with a region that is new or has fallen behind the log.

Users and entities are sent first, followed by tombstones, buckets and objects. This order ensures
that a deleted bucket is empty when its deletion arrives. The progress is stored with the stream, so
a full sync resumes after a restart.
"""

from __future__ import annotations

import enum
import sys
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.records import Record
from rucket.ports.index import Table
from rucket.state.changes import (
    AccessKeyChange,
    BucketChange,
    EntityChange,
    RemovalChange,
    UserChange,
    VersionChange,
)
from rucket.state.regions.entities import key_of_entity_row
from rucket.state.regions.registers import RegisterKind, registers_of
from rucket.state.rows import (
    BUCKET,
    OBJECT,
    bucket_prefix,
    find_bucket,
    key_of_object_row,
    name_of_version_row,
    object_row_key,
    prefix_end,
    versions_prefix,
)
from rucket.state.versions.object_versions import name_of
from rucket.state.versions.tombstones import conflicts_of, decode_history_key

if TYPE_CHECKING:
    from rucket.model.records import VersionName
    from rucket.ports.index import IndexReader, Snapshot
    from rucket.state.changes import Change

_ROWS_PER_STEP: Final = 1000


@enum.unique
class _Stage(enum.IntEnum):
    """A stage of a full sync. The values are stored on disk."""

    USERS = 0
    REMOVED_USERS = 1
    ACCESS_KEYS = 2
    REMOVED_ACCESS_KEYS = 3
    BUCKETS = 4
    REMOVED_BUCKETS = 5
    VERSIONS = 6
    CONFLICTS = 7
    TOMBSTONES = 8
    ENTITIES = 9
    ONLY_ENTITIES = 10


_NEXT_STAGE: Final = {
    _Stage.USERS: _Stage.REMOVED_USERS,
    _Stage.REMOVED_USERS: _Stage.ACCESS_KEYS,
    _Stage.ACCESS_KEYS: _Stage.REMOVED_ACCESS_KEYS,
    _Stage.REMOVED_ACCESS_KEYS: _Stage.TOMBSTONES,
    _Stage.ENTITIES: _Stage.TOMBSTONES,
    _Stage.TOMBSTONES: _Stage.BUCKETS,
    _Stage.BUCKETS: _Stage.REMOVED_BUCKETS,
    _Stage.REMOVED_BUCKETS: _Stage.VERSIONS,
    _Stage.VERSIONS: _Stage.CONFLICTS,
}


class FullSync(Record, frozen=True):
    """The progress of a full sync.

    Attributes:
        bucket: The bucket whose versions are being compared.
        after: The last row key, name or object key that was processed.
        knows_removals: Whether tombstones have been sent. A sync started by an earlier release
            sends them last.
        since_hlc: The start of the period for which the other region is missing changes. Those
            changes are no longer in the log. This is 0 if an earlier release started the sync.
        told_from_hlc: Versions newer than this timestamp are sent by the regular replication
            stream. This is also 0 if an earlier release started the sync.
    """

    stage: _Stage = _Stage.USERS
    bucket: str = ""
    after: bytes = b""
    knows_removals: bool = False
    since_hlc: int = 0
    told_from_hlc: int = 0

    @classmethod
    def entities_only(cls, since_hlc: int) -> FullSync:
        """Returns a sync that sends only entities, for a region that already has all other data."""
        return cls(_Stage.ONLY_ENTITIES, since_hlc=since_hlc)

    @classmethod
    def of_objects(cls) -> FullSync:
        """Returns a scan that skips users and entities."""
        return cls(_Stage.TOMBSTONES)

    def next(self, index: IndexReader) -> tuple[list[Change], FullSync | None]:
        """Returns the next batch of changes and the position from which to continue.

        The position is None when the sync is complete. This is a blocking call.
        """
        with index.snapshot() as snapshot:
            match self.stage:
                case _Stage.VERSIONS:
                    changes, following = self._scan_versions(snapshot)
                case _Stage.CONFLICTS | _Stage.TOMBSTONES:
                    changes, following = self._scan_history(snapshot)
                case _Stage.ENTITIES | _Stage.ONLY_ENTITIES:
                    changes, following = self._scan_entities(snapshot)
                case _:
                    changes, following = self._scan_names(snapshot)
        if following is not None:
            following = msgspec.structs.replace(
                following, since_hlc=self.since_hlc, told_from_hlc=self.told_from_hlc
            )
        return changes, following

    def has_passed(self, bucket: str, key: str, hlc: int) -> bool:
        """Returns whether a version has already been compared or needs no comparison."""
        if self.told_from_hlc and hlc > self.told_from_hlc:
            return True
        if self.stage is _Stage.VERSIONS:
            return (bucket, key) <= (self.bucket, self.after.decode())
        return self.stage in (_Stage.CONFLICTS, _Stage.ONLY_ENTITIES)

    def _advance(self, last: bytes | None) -> FullSync | None:
        """Returns the position after the row key `last`, or the next stage if `last` is None."""
        if last is not None:
            return msgspec.structs.replace(self, after=last)
        if self.stage is _Stage.ONLY_ENTITIES:
            return None
        if self.stage is _Stage.TOMBSTONES:
            return FullSync(_Stage.BUCKETS, knows_removals=True)
        if self.stage is _Stage.CONFLICTS:
            return None if self.knows_removals else FullSync(_Stage.TOMBSTONES)
        return FullSync(_NEXT_STAGE[self.stage], knows_removals=self.knows_removals)

    def _scan_names(self, snapshot: Snapshot) -> tuple[list[Change], FullSync | None]:
        sources_by_stage: dict[
            _Stage, tuple[type[UserChange | AccessKeyChange | BucketChange], Table | RegisterKind]
        ]
        sources_by_stage = {
            _Stage.USERS: (UserChange, Table.USERS),
            _Stage.REMOVED_USERS: (UserChange, RegisterKind.USER),
            _Stage.ACCESS_KEYS: (AccessKeyChange, Table.ACCESS_KEYS),
            _Stage.REMOVED_ACCESS_KEYS: (AccessKeyChange, RegisterKind.ACCESS_KEY),
            _Stage.BUCKETS: (BucketChange, Table.BUCKETS),
            _Stage.REMOVED_BUCKETS: (BucketChange, RegisterKind.BUCKET),
        }
        change_type, source = sources_by_stage[self.stage]
        if isinstance(source, RegisterKind):
            registers = registers_of(snapshot, source, self.after.decode())
            names = [name for name, register in registers if register.is_removed]
            last = registers[-1][0].encode() if registers else None
            # Without entities the stage is skipped, because the previous release cannot read it.
            is_last = last is None and self.stage is _Stage.REMOVED_ACCESS_KEYS
            if is_last and snapshot.scan(Table.ENTITIES, b"", None, 1):
                return [], msgspec.structs.replace(self, stage=_Stage.ENTITIES, after=b"")
            return [change_type(name) for name in names], self._advance(last)
        start = self.after + b"\0" if self.after else b""
        rows = snapshot.scan(source, start, None, _ROWS_PER_STEP)
        last = rows[-1][0] if len(rows) == _ROWS_PER_STEP else None
        return [change_type(key.decode()) for key, _ in rows], self._advance(last)

    def _scan_entities(self, snapshot: Snapshot) -> tuple[list[Change], FullSync | None]:
        start = self.after + b"\0" if self.after else b""
        rows = snapshot.scan(Table.ENTITIES, start, None, _ROWS_PER_STEP)
        last = rows[-1][0] if len(rows) == _ROWS_PER_STEP else None
        return [EntityChange(key_of_entity_row(key)) for key, _ in rows], self._advance(last)

    def _scan_versions(self, snapshot: Snapshot) -> tuple[list[Change], FullSync | None]:
        bucket = find_bucket(snapshot, self.bucket) if self.bucket else None
        if bucket is None:
            start = self.bucket.encode() + b"\0" if self.bucket else b""
            rows = snapshot.scan(Table.BUCKETS, start, None, 1)
            if not rows:
                return [], self._advance(None)
            bucket = BUCKET.decode(rows[0][1])
        after = self.after.decode() if bucket.name == self.bucket else ""
        names, last = _versions_after(snapshot, bucket.bucket_id, after)
        changes: list[Change] = [
            VersionChange(bucket.bucket_id, bucket.name, *name) for name in names
        ]
        if last:
            cursor = bucket.name, last.encode()
            return changes, FullSync(self.stage, *cursor, self.knows_removals)
        following = snapshot.scan(Table.BUCKETS, bucket.name.encode() + b"\0", None, 1)
        if not following:
            return changes, self._advance(None)
        name = BUCKET.decode(following[0][1]).name
        return changes, FullSync(self.stage, name, knows_removals=self.knows_removals)

    def _scan_history(self, snapshot: Snapshot) -> tuple[list[Change], FullSync | None]:
        changes: list[Change] = []
        if self.stage is _Stage.CONFLICTS:
            conflicts = conflicts_of(snapshot, self.after, _ROWS_PER_STEP)
            for row_key, conflict in conflicts:
                bucket_name, key, version = decode_history_key(row_key)
                bucket = find_bucket(snapshot, bucket_name)
                if conflict.is_hidden and bucket is not None:
                    changes.append(VersionChange(bucket.bucket_id, bucket_name, key, version))
            last = conflicts[-1][0] if len(conflicts) == _ROWS_PER_STEP else None
            return changes, self._advance(last)
        start = self.after + b"\0" if self.after else b""
        rows = snapshot.scan(Table.TOMBSTONES, start, None, _ROWS_PER_STEP)
        for row_key, _ in rows:
            bucket_name, key, version = decode_history_key(row_key)
            changes.append(RemovalChange(0, bucket_name, key, version))
        last = rows[-1][0] if len(rows) == _ROWS_PER_STEP else None
        return changes, self._advance(last)


def _versions_after(
    snapshot: Snapshot, bucket_id: int, after: str
) -> tuple[list[tuple[str, VersionName]], str]:
    """Returns all versions of the next batch of object keys, and the last key in that batch.

    The last key is empty at the end of the bucket. All versions of a key are read together, because
    versions can move between the tables before the next snapshot.
    """
    prefix = bucket_prefix(bucket_id)
    stop = prefix_end(prefix)
    start = object_row_key(bucket_id, after) + b"\0" if after else prefix
    rows = snapshot.scan(Table.OBJECTS, start, stop, _ROWS_PER_STEP)
    current = [(key_of_object_row(key), name_of(OBJECT.decode(value))) for key, value in rows]
    start = (prefix_end(versions_prefix(bucket_id, after)) or b"") if after else prefix
    rows = snapshot.scan(Table.OBJECT_VERSIONS, start, stop, _ROWS_PER_STEP)
    noncurrent = [name_of_version_row(key) for key, _ in rows]
    ends = [names[-1][0] for names in (current, noncurrent) if len(names) == _ROWS_PER_STEP]
    if not ends:
        return current + noncurrent, ""
    last = min(ends)
    if noncurrent and noncurrent[-1][0] == last:
        start, stop = rows[-1][0] + b"\0", prefix_end(versions_prefix(bucket_id, last))
        rest = snapshot.scan(Table.OBJECT_VERSIONS, start, stop, sys.maxsize)
        noncurrent += [name_of_version_row(key) for key, _ in rest]
    return [name for name in current + noncurrent if name[0] <= last], last
