"""Maintains an object's version history as versions are added and removed.

::

    OBJECTS            key ── the current version
    OBJECT_VERSIONS    key ── delete markers and noncurrent versions, newest first
    NULL_VERSIONS      key ── the location of the null version in OBJECT_VERSIONS

The newest version of a key is current, unless it is a delete marker. In that case, the key has no
row in OBJECTS, so GET, HEAD and LIST do not see the object. A bucket that has never had versioning
uses only OBJECTS.

Source: S3 User Guide, "How S3 Versioning works".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.records import NULL_VERSION, VersionName
from rucket.ports.index import Table
from rucket.state.cluster_version import cluster_version
from rucket.state.regions.causality import is_newer
from rucket.state.replay_versions import ARRIVALS_VERSION, MOVES_VERSION
from rucket.state.rows import (
    CONTENT,
    OBJECT,
    decode_version,
    find_null_version,
    find_object_with_content,
    find_statistics,
    object_row_key,
    prefix_end,
    put_null_version,
    put_statistics,
    version_row_key,
    versions_prefix,
)
from rucket.state.versions.version_aliases import add_alias, remove_alias

if TYPE_CHECKING:
    from rucket.model.records import BucketStatistics, Content, ObjectMetadata
    from rucket.ports.index import Snapshot, Transaction

VERSIONING_ENABLED = "Enabled"
VERSIONING_SUSPENDED = "Suspended"

Version = tuple["ObjectMetadata", "Content"]


def name_of(metadata: ObjectMetadata) -> VersionName:
    """Returns the `VersionName` that identifies a version."""
    return VersionName(metadata.hlc, metadata.version_id)


def find_version(
    snapshot: Snapshot, bucket_id: int, key: str, wanted: VersionName | None
) -> Version | None:
    """Looks up a version or delete marker. Returns the newest one if no version is specified."""
    current = find_object_with_content(snapshot, bucket_id, key)
    if current is not None:
        if wanted is None or matches_version(current[0], wanted):
            return current
    elif wanted is None:
        return newest_noncurrent(snapshot, bucket_id, key)
    assert wanted is not None
    row_key = _noncurrent_row_key(snapshot, bucket_id, key, wanted)
    return None if row_key is None else _version_at(snapshot, row_key)


def has_other_null_version(
    snapshot: Snapshot, bucket_id: int, key: str, known: ObjectMetadata
) -> bool:
    """Returns whether a key has a null version that is neither `known` nor a delete marker.

    While versioning is suspended, any write or deletion of the key replaces that version.
    """
    null = find_version(snapshot, bucket_id, key, NULL_VERSION)
    return null is not None and not null[0].is_delete_marker and name_of(null[0]) != name_of(known)


def matches_version(metadata: ObjectMetadata, wanted: VersionName) -> bool:
    """Returns whether a version name refers to the version that has this metadata."""
    if wanted == NULL_VERSION:
        return metadata.is_null_version
    return name_of(metadata) == wanted


def put_newest(
    transaction: Transaction,
    bucket_id: int,
    key: str,
    current: Version | None,
    new: Version,
    statistics: BucketStatistics,
) -> None:
    """Stores an object or a delete marker as the newest version, and makes `current` noncurrent.

    The caller must have acquired references to the new version's blobs. If the new version is a
    null version, the key must not already have one
    (`rucket.state.versions.version_removal.write_newest`).
    """
    counts = _Counts(transaction, bucket_id, statistics)
    if current is not None:
        _put_noncurrent(transaction, bucket_id, key, current, counts)
        counts.remove_current(current[0])
        if new[0].is_delete_marker:
            transaction.delete(Table.OBJECTS, object_row_key(bucket_id, key))
    if new[0].is_delete_marker:
        _put_noncurrent(transaction, bucket_id, key, new, counts)
    else:
        _put_current(transaction, bucket_id, key, new, counts)
    counts.write()


def overwrite_current(
    transaction: Transaction,
    bucket_id: int,
    key: str,
    old: ObjectMetadata,
    new: Version,
    statistics: BucketStatistics,
) -> None:
    """Replaces an object in an unversioned bucket. Only `revise_version` may call this."""
    counts = _Counts(transaction, bucket_id, statistics)
    counts.remove_current(old)
    _put_current(transaction, bucket_id, key, new, counts)
    counts.write()


def newest_version(
    snapshot: Snapshot, bucket_id: int, key: str, statistics: BucketStatistics
) -> Version | None:
    """Returns the newest version or delete marker. Unversioned buckets need one lookup."""
    if not statistics.versioning:
        return find_object_with_content(snapshot, bucket_id, key)
    return find_version(snapshot, bucket_id, key, None)


def insert_version(
    transaction: Transaction, bucket_id: int, key: str, new: Version, hlc: int
) -> None:
    """Inserts a version or delete marker in timestamp order. `hlc` is the time of its arrival.

    The caller must have acquired references to the blobs. If the new version is a null version, the
    key must not already have one.
    """
    new, statistics = _with_arrival(transaction, new, hlc), _statistics(transaction, bucket_id)
    add_alias(transaction, bucket_id, key, new[0])
    newest = newest_version(transaction, bucket_id, key, statistics)
    if newest is None or is_newer(new[0], newest[0]):
        current = None if newest is None or newest[0].is_delete_marker else newest
        put_newest(transaction, bucket_id, key, current, new, statistics)
        return
    counts = _Counts(transaction, bucket_id, statistics)
    _put_noncurrent(transaction, bucket_id, key, new, counts)
    counts.write()


def arrival_hlc(metadata: ObjectMetadata) -> int:
    """Returns the timestamp of the local log entry that stored a version under its key."""
    return metadata.arrived_hlc or metadata.hlc


def _with_arrival(snapshot: Snapshot, version: Version, hlc: int) -> Version:
    """Records the arrival of a version that was written earlier, or under another key."""
    metadata, content = version
    stored_version = cluster_version(snapshot)
    move = metadata.move if stored_version >= MOVES_VERSION and metadata.is_delete_marker else None
    arrived_hlc = hlc if stored_version >= ARRIVALS_VERSION and hlc != metadata.hlc else 0
    return msgspec.structs.replace(metadata, arrived_hlc=arrived_hlc, move=move), content


def remove_version(transaction: Transaction, bucket_id: int, key: str, removed: Version) -> None:
    """Deletes the row of a version or delete marker. Only `revise_version` may call this.

    If it was the newest, the next version becomes current and keeps its original timestamp.
    """
    metadata, statistics = removed[0], _statistics(transaction, bucket_id)
    remove_alias(transaction, bucket_id, key, metadata)
    counts = _Counts(transaction, bucket_id, statistics)
    is_current = not statistics.versioning or _is_current(transaction, bucket_id, key, metadata)
    if is_current:
        transaction.delete(Table.OBJECTS, object_row_key(bucket_id, key))
        counts.remove_current(metadata)
    else:
        _remove_noncurrent(transaction, bucket_id, key, metadata, counts)
    if statistics.versioning and (is_current or metadata.is_delete_marker):
        newest = None
        if is_current or transaction.get(Table.OBJECTS, object_row_key(bucket_id, key)) is None:
            newest = newest_noncurrent(transaction, bucket_id, key)
        if newest is not None and not newest[0].is_delete_marker:
            _remove_noncurrent(transaction, bucket_id, key, newest[0], counts)
            _put_current(transaction, bucket_id, key, newest, counts)
    counts.write()


def replace_metadata(
    transaction: Transaction,
    bucket_id: int,
    key: str,
    changed: ObjectMetadata,
    content: Content,
) -> None:
    """Rewrites a version in place. Its retention and legal hold must be unchanged."""
    stored = find_version(transaction, bucket_id, key, name_of(changed))
    assert stored is not None, "the caller has found the version"
    locks = [(each.retention, each.legal_hold) for each in (stored[0], changed)]
    assert locks[0] == locks[1], "only `revise_version` may change a lock"
    rewrite_version(transaction, bucket_id, key, changed, content)


def rewrite_version(
    transaction: Transaction, bucket_id: int, key: str, changed: ObjectMetadata, content: Content
) -> None:
    """Rewrites a version in place, including its lock. Only `revise_version` may call this."""
    table, row_key = Table.OBJECTS, object_row_key(bucket_id, key)
    if not _is_current(transaction, bucket_id, key, changed):
        table, row_key = Table.OBJECT_VERSIONS, version_row_key(bucket_id, key, name_of(changed))
    transaction.put(table, row_key, OBJECT.encode(changed), CONTENT.encode(content))


def _statistics(snapshot: Snapshot, bucket_id: int) -> BucketStatistics:
    statistics = find_statistics(snapshot, bucket_id)
    assert statistics is not None, "every bucket has counters"
    return statistics


def _is_current(
    transaction: Transaction, bucket_id: int, key: str, metadata: ObjectMetadata
) -> bool:
    row = transaction.get(Table.OBJECTS, object_row_key(bucket_id, key))
    return row is not None and name_of(OBJECT.decode(row)) == name_of(metadata)


class _Counts:
    """Accumulates the changes to a bucket's counters during a command."""

    def __init__(
        self, transaction: Transaction, bucket_id: int, statistics: BucketStatistics
    ) -> None:
        self._transaction = transaction
        self._bucket_id = bucket_id
        self._before = statistics
        self.object_count = statistics.object_count
        self.size_bytes = statistics.size_bytes
        self.noncurrent_count = statistics.noncurrent_count
        self.noncurrent_size_bytes = statistics.noncurrent_size_bytes
        self.delete_marker_count = statistics.delete_marker_count

    def add_current(self, metadata: ObjectMetadata) -> None:
        self.object_count += 1
        self.size_bytes += metadata.size_bytes

    def remove_current(self, metadata: ObjectMetadata) -> None:
        self.object_count -= 1
        self.size_bytes -= metadata.size_bytes

    def add_noncurrent(self, metadata: ObjectMetadata, delta: int = 1) -> None:
        if metadata.is_delete_marker:
            self.delete_marker_count += delta
        else:
            self.noncurrent_count += delta
            self.noncurrent_size_bytes += delta * metadata.size_bytes

    def write(self) -> None:
        changed = msgspec.structs.replace(
            self._before,
            object_count=self.object_count,
            size_bytes=self.size_bytes,
            noncurrent_count=self.noncurrent_count,
            noncurrent_size_bytes=self.noncurrent_size_bytes,
            delete_marker_count=self.delete_marker_count,
        )
        put_statistics(self._transaction, self._bucket_id, changed)


def _put_current(
    transaction: Transaction, bucket_id: int, key: str, version: Version, counts: _Counts
) -> None:
    row_key = object_row_key(bucket_id, key)
    transaction.put(Table.OBJECTS, row_key, OBJECT.encode(version[0]), CONTENT.encode(version[1]))
    counts.add_current(version[0])


def _put_noncurrent(
    transaction: Transaction, bucket_id: int, key: str, version: Version, counts: _Counts
) -> None:
    metadata, content = version
    row_key = version_row_key(bucket_id, key, name_of(metadata))
    transaction.put(
        Table.OBJECT_VERSIONS, row_key, OBJECT.encode(metadata), CONTENT.encode(content)
    )
    if metadata.is_null_version:
        put_null_version(transaction, bucket_id, key, name_of(metadata))
    counts.add_noncurrent(metadata)


def _remove_noncurrent(
    transaction: Transaction, bucket_id: int, key: str, metadata: ObjectMetadata, counts: _Counts
) -> None:
    transaction.delete(Table.OBJECT_VERSIONS, version_row_key(bucket_id, key, name_of(metadata)))
    if metadata.is_null_version:
        transaction.delete(Table.NULL_VERSIONS, object_row_key(bucket_id, key))
    counts.add_noncurrent(metadata, -1)


def _noncurrent_row_key(
    snapshot: Snapshot, bucket_id: int, key: str, wanted: VersionName
) -> bytes | None:
    found = wanted if wanted != NULL_VERSION else find_null_version(snapshot, bucket_id, key)
    return None if found is None else version_row_key(bucket_id, key, found)


def _version_at(snapshot: Snapshot, row_key: bytes) -> Version | None:
    row = snapshot.get_with_attachment(Table.OBJECT_VERSIONS, row_key)
    return None if row is None else decode_version(*row)


def newest_noncurrent(snapshot: Snapshot, bucket_id: int, key: str) -> Version | None:
    """Returns the newest version or delete marker of a key that is not its current object."""
    prefix = versions_prefix(bucket_id, key)
    newest = snapshot.scan(Table.OBJECT_VERSIONS, prefix, prefix_end(prefix), 1)
    return _version_at(snapshot, newest[0][0]) if newest else None
