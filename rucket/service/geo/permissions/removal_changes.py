"""Selects the changes that may be removals (`rucket.state.regions.removals`). Performs no I/O.

The selection includes every change that `apply` has recorded as a removal, and may include more.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.records import NULL_VERSION
from rucket.ports.index import Table, read_ahead
from rucket.service.geo.progress.pending import pending_versions
from rucket.service.geo.progress.relayed_removals import reports_deletion
from rucket.state.changes import (
    BucketChange,
    RemovalChange,
    VersionChange,
    find_changed_versions,
    find_removal,
)
from rucket.state.commands import MergeVersion
from rucket.state.regions.causality import change_timestamps, is_newer, version_vector_of
from rucket.state.regions.removals import REMOVALS_FLOOR
from rucket.state.rows import (
    find_bucket,
    find_object,
    find_statistics,
    prefix_end,
    version_row_key,
    versions_prefix,
)
from rucket.state.versions.object_versions import arrival_hlc, name_of
from rucket.state.versions.tombstones import history_key

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.state.changes import Change
    from rucket.state.commands import Command

_ACCESS_ATTRIBUTES: Final = ("acl", "tags")
_PENDING_MAX: Final = 1000


class PendingRemovals(NamedTuple):
    """The removals among the versions that a stream has passed without delivering them.

    Attributes:
        oldest_hlcs: The timestamp of each bucket's oldest pending removal.
        checked_hlc: If there are too many pending versions, the timestamp up to which they count.
    """

    oldest_hlcs: dict[str, int]
    checked_hlc: int | None = None


def logged_removals(snapshot: Snapshot, changes: Sequence[Change]) -> list[Change]:
    """Returns the removals among the changes of log records."""
    listed = read_ahead(snapshot, changes, _is_logged_removal)
    return [each for each in listed if _is_logged_removal(snapshot, each)]


def stored_removals(snapshot: Snapshot, changes: Sequence[Change], since_hlc: int) -> list[Change]:
    """Returns the rows of a full sync's page that a removal has changed after a timestamp."""
    is_removal = partial(_is_stored_removal, since_hlc=since_hlc)
    return [
        each for each in read_ahead(snapshot, changes, is_removal) if is_removal(snapshot, each)
    ]


def late_winners(snapshot: Snapshot, commands: Sequence[Command], region: str) -> list[Change]:
    """Returns the local writes that beat a version which one of the commands has merged."""
    merges = [each for each in commands if isinstance(each, MergeVersion) and not each.imported]
    find = partial(_late_winner, region=region)
    return [found for each in read_ahead(snapshot, merges, find) if (found := find(snapshot, each))]


def pending_removals(snapshot: Snapshot, stream: str) -> PendingRemovals:
    """Finds the removals among a stream's pending versions."""
    pending, oldest = pending_versions(snapshot, stream, _PENDING_MAX), dict[str, int]()
    removals = set(stored_removals(snapshot, [each.change for each in pending], 0))
    for each in pending:
        if each.is_removal or each.change in removals:
            oldest.setdefault(each.bucket_name, each.version.hlc)
    if len(pending) < _PENDING_MAX:
        return PendingRemovals(oldest)
    return PendingRemovals(oldest, max(0, pending[-1].version.hlc - 1))


def _is_logged_removal(snapshot: Snapshot, change: Change) -> bool:
    if isinstance(change, BucketChange):
        return reports_deletion(snapshot, change)
    if not isinstance(change, VersionChange):
        return isinstance(change, RemovalChange)
    versions = [metadata for metadata, _ in find_changed_versions(snapshot, change)]
    if not versions:
        return True  # The row that would show what the change did is gone.
    if change.changed_hlc:
        return any(_access_changed_hlc(each) >= change.changed_hlc for each in versions)
    return _replaces_data(snapshot, change, versions[0])


def _is_stored_removal(snapshot: Snapshot, change: Change, since_hlc: int) -> bool:
    if isinstance(change, RemovalChange):
        found = find_removal(snapshot, change)
        return found is not None and found[1].noted_hlc > since_hlc
    if not isinstance(change, VersionChange):
        return False
    versions = [metadata for metadata, _ in find_changed_versions(snapshot, change)]
    return not versions or any(
        _access_changed_hlc(each) > since_hlc
        or (arrival_hlc(each) > since_hlc and _replaces_data(snapshot, change, each))
        for each in versions
    )


def _access_changed_hlc(metadata: ObjectMetadata) -> int:
    return max(change_timestamps(metadata).get(name, 0) for name in _ACCESS_ATTRIBUTES)


def _replaces_data(snapshot: Snapshot, change: VersionChange, metadata: ObjectMetadata) -> bool:
    """Returns whether a version or delete marker may have taken the place of another version."""
    if metadata.is_delete_marker or metadata.home_region in version_vector_of(metadata):
        return True
    if arrival_hlc(metadata) <= REMOVALS_FLOOR.read(snapshot):
        return True
    # The older version may have arrived after the write, and imported versions have no mark.
    conflicts = history_key(change.bucket_name, change.key, NULL_VERSION)
    if snapshot.scan(Table.CONFLICTS, conflicts, prefix_end(conflicts), 1):
        return True
    statistics = find_statistics(snapshot, change.bucket_id)
    if statistics is None or not statistics.noncurrent_count:
        return False
    older = version_row_key(change.bucket_id, change.key, name_of(metadata)) + b"\0"
    stop = prefix_end(versions_prefix(change.bucket_id, change.key))
    return bool(snapshot.scan(Table.OBJECT_VERSIONS, older, stop, 1))


def _late_winner(snapshot: Snapshot, command: MergeVersion, region: str) -> VersionChange | None:
    bucket = find_bucket(snapshot, command.bucket_name)
    if bucket is None or (current := find_object(snapshot, bucket.bucket_id, command.key)) is None:
        return None
    if current.home_region != region or not is_newer(current, command.metadata):
        return None
    return VersionChange(bucket.bucket_id, bucket.name, command.key, name_of(current))
