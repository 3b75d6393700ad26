"""Replicates a rename or a move with the data that the receiving region already has.

A rename is sent as a new version and a tombstone. If the tombstone took effect before the new
version's data arrived, the receiver would lose its replica, which may be the only readable one. The
new version therefore lists its former names, and takes over the local blobs before the tombstone
is merged.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.messages.region_messages import SentVersion
from rucket.state.buckets.incarnations import id_of, live_incarnations
from rucket.state.changes import VersionChange
from rucket.state.commands import MergeVersion
from rucket.state.regions.causality import had_seen
from rucket.state.rows import find_bucket, find_object
from rucket.state.rules.bucket_merging import bucket_state
from rucket.state.rules.bucket_revival import in_bucket
from rucket.state.rules.version_merging import MergeNeed, merge_need_of
from rucket.state.versions.moves import find_former_version

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket.model.messages.region_messages import Batch
    from rucket.model.records import BucketState, VersionName
    from rucket.ports.index import Snapshot
    from rucket.state.changes import Change

_FORMER_NAMES_MAX: Final = 8


def combine_renames(changes: Iterable[Change]) -> list[Change]:
    """Combines an object's successive renames into one change, at the place of the first rename."""
    combined: list[Change] = []
    renames: dict[tuple[str, VersionName | None], tuple[int, VersionChange]] = {}
    for change in changes:
        if not isinstance(change, VersionChange) or not change.is_rename:
            combined.append(change)
        elif (earlier := renames.pop(change.former_names[0], None)) is None:
            renames[change.key, change.version] = len(combined), change
            combined.append(change)
        else:
            index, previous = earlier
            names = previous.former_names[: _FORMER_NAMES_MAX - 1] + change.former_names
            combined[index] = latest = msgspec.structs.replace(change, former_names=names)
            renames[change.key, change.version] = index, latest
    return combined


def renames_in(batch: Batch) -> list[SentVersion]:
    """Returns the versions of a batch that result from renames."""
    return [each for each in batch.changes if isinstance(each, SentVersion) and each.former_names]


class LocalRename(msgspec.Struct, frozen=True):
    """A rename whose source version exists in this region.

    Attributes:
        source: The bucket name and key of that version.
        command: Merges the new version with the source's data. Its commit ID must be replaced.
        has_conflict: Whether the destination holds a version that the writer did not replace.
    """

    sent: SentVersion
    source: tuple[str, str]
    command: MergeVersion
    has_conflict: bool


def find_local_rename(snapshot: Snapshot, batch: Batch, sent: SentVersion) -> LocalRename | None:
    """Returns None if this region lacks the source or does not need the new version's data."""
    state = batch.buckets[sent.bucket]
    bucket = find_bucket(snapshot, state.name)
    if bucket is None or state.bucket is None or bucket.owner_id != state.bucket.owner_id:
        return None
    location = bucket.bucket_id, bucket.name, sent.key
    if merge_need_of(snapshot, location, sent.metadata) is not MergeNeed.ALL:
        return None
    if not sent.metadata.is_null_version and not bucket.versioning:
        return None  # The bucket's state is merged after the renames.
    if _needs_other_incarnation(snapshot, state):
        return None
    for name in sent.former_names:
        if (found := find_former_version(snapshot, bucket.name, name)) is None:
            continue
        source_location, (source, content) = found
        if (source.etag, source.size_bytes) != (sent.metadata.etag, sent.metadata.size_bytes):
            continue
        metadata = msgspec.structs.replace(
            sent.metadata,
            encryption=source.encryption,
            streams=source.streams,
            storage_class=source.storage_class,
            restoration=source.restoration,
        )
        # With an upload ID, every release checks that the blobs are still in use.
        command = MergeVersion(
            b"", *location, metadata, content, upload_id=metadata.version_id, winner=sent.winner
        )
        replaced = find_object(snapshot, bucket.bucket_id, sent.key)
        has_conflict = replaced is not None and not had_seen(metadata, replaced)
        command = in_bucket(command, bucket.bucket_id)
        return LocalRename(sent, source_location, command, has_conflict)
    return None


def _needs_other_incarnation(snapshot: Snapshot, state: BucketState) -> bool:
    """Returns whether a version could come under the rules of another bucket with that name."""
    local = bucket_state(snapshot, state.name)
    if local is None:
        return False
    return not {*map(id_of, live_incarnations(state))} <= {*map(id_of, live_incarnations(local))}


def split_ready(renames: Sequence[LocalRename]) -> tuple[list[LocalRename], list[LocalRename]]:
    """Returns the renames to merge now, and the renames that would overwrite another's source.

    A cycle cannot wait for its tombstones. Its renames are dropped if they would record a conflict,
    so their data is transferred instead.
    """
    sources = {each.source for each in renames}
    ready, waiting = list[LocalRename](), list[LocalRename]()
    for each in renames:
        (waiting if (each.command.bucket_name, each.sent.key) in sources else ready).append(each)
    return (ready, waiting) if ready else ([each for each in waiting if not each.has_conflict], [])
