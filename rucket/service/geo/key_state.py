"""Reads the replicated rows that determine the result of a request for a given key."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.identifiers.imported_ids import foreign_id_of
from rucket.model.identifiers.version_ids import format_version_id
from rucket.model.messages.key_messages import ObjectRef
from rucket.model.objects.imports import IMPORT
from rucket.model.records import NULL_VERSION
from rucket.ports.index import Table
from rucket.service.geo.progress.arrival import has_passed
from rucket.service.geo.progress.stream_notes import STREAM_PREFIX
from rucket.state.changes import RemovalChange, VersionChange
from rucket.state.rows import find_bucket, prefix_end
from rucket.state.rules.bucket_merging import bucket_state
from rucket.state.rules.stream_rules import stream_position
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.tombstones import decode_history_key, find_tombstone, history_key
from rucket.state.versions.version_aliases import resolve_version_id

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo, Tombstone, VersionName
    from rucket.ports.index import Snapshot
    from rucket.state.changes import Change

_TOMBSTONES_PER_KEY_MAX: Final = 4
_IMPORTED_TOMBSTONES_MAX: Final = 1000


def tombstones_of(
    snapshot: Snapshot, bucket_name: str, ref: ObjectRef
) -> dict[VersionName, Tombstone]:
    """Return the tombstones for an object's null version and for `ref.version`.

    If `ref.version` is None, the result includes the tombstones for the newest deleted versions.
    """
    if ref.version is None:
        start = history_key(bucket_name, ref.key)
        rows = snapshot.scan(Table.TOMBSTONES, start, prefix_end(start), _TOMBSTONES_PER_KEY_MAX)
        names = [decode_history_key(row_key)[2] for row_key, _ in rows]
    else:
        names = [NULL_VERSION, ref.version, *_deleted_imports(snapshot, bucket_name, ref)]
    found = {name: find_tombstone(snapshot, bucket_name, ref.key, name) for name in names}
    return {name: tombstone for name, tombstone in found.items() if tombstone is not None}


def possible_alias(bucket: BucketInfo | None, ref: ObjectRef) -> str:
    """Returns the client's version ID, which a region cannot resolve without the version."""
    name = ref.version or NULL_VERSION
    if bucket is None or IMPORT not in bucket.configurations or name == NULL_VERSION:
        return ""
    return format_version_id(name.hlc, name.version_id, is_null_version=False)


def _deleted_imports(snapshot: Snapshot, bucket_name: str, ref: ObjectRef) -> list[VersionName]:
    """Returns the deleted imported versions that had the requested ID."""
    if not (alias := possible_alias(find_bucket(snapshot, bucket_name), ref)):
        return []
    start = history_key(bucket_name, ref.key)
    rows = snapshot.scan(Table.TOMBSTONES, start, prefix_end(start), _IMPORTED_TOMBSTONES_MAX)
    names = (decode_history_key(row_key)[2] for row_key, _ in rows)
    return [each for each in names if foreign_id_of(each.version_id) == alias]


def removals_of(snapshot: Snapshot, bucket: BucketInfo, ref: ObjectRef) -> list[Change]:
    """Return an object's tombstones as a list of changes to send to another region."""
    names = tombstones_of(snapshot, bucket.name, ref)
    return [RemovalChange(bucket.bucket_id, bucket.name, ref.key, name) for name in names]


def state_of(snapshot: Snapshot, bucket: BucketInfo, ref: ObjectRef) -> list[Change]:
    """Return an object and its tombstones as a list of changes to send to another region."""
    changes = removals_of(snapshot, bucket, ref)
    alias = possible_alias(bucket, ref)
    name = resolve_version_id(snapshot, bucket, ref.key, alias) if alias else ref.version
    found = find_version(snapshot, bucket.bucket_id, ref.key, name)
    if found is not None:
        changes.append(VersionChange(bucket.bucket_id, bucket.name, ref.key, name_of(found[0])))
    return changes


def newest_versions(
    snapshot: Snapshot, bucket: BucketInfo, refs: Sequence[ObjectRef]
) -> list[ObjectRef]:
    """Find the newest local version for each reference that does not specify a version."""
    keys = [ref.key for ref in refs if ref.version is None]
    found = {key: find_version(snapshot, bucket.bucket_id, key, None) for key in keys}
    return [
        ObjectRef(key, name_of(version[0]))
        for key, version in found.items()
        if version is not None and not version[0].is_null_version
    ]


def may_lack_changes(snapshot: Snapshot, region: str, bucket: BucketInfo, ref: ObjectRef) -> bool:
    """Return whether `region` may lack a change to the object or to its bucket's configuration."""
    stream = STREAM_PREFIX + region
    position, state = stream_position(snapshot, stream), bucket_state(snapshot, bucket.name)
    if position is None or state is None:
        return True
    tombstones = tombstones_of(snapshot, bucket.name, ref).values()
    if len(tombstones) >= _TOMBSTONES_PER_KEY_MAX:
        return True  # The tombstone of an older version may be more recent than any of these.
    timestamps = [state.hlc, state.versioning_hlc, *state.changed.values()]
    timestamps += [tombstone.hlc for tombstone in tombstones if tombstone.region != region]
    if max(timestamps) > position.hlc:
        return True
    found = find_version(snapshot, bucket.bucket_id, ref.key, ref.version)
    if found is None:
        return False
    metadata = found[0]
    if metadata.restoration is not None:
        return True  # Each region restores its own archive, and a restore is never replicated.
    if metadata.home_region == region and not (metadata.history and metadata.history.changed):
        return False
    return not has_passed(snapshot, stream, bucket, ref.key, metadata)
