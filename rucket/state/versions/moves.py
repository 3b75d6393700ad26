"""Links the two halves of a move or rename, so that regions can apply them in order. No I/O.

The new version lists its *former name*, so that a region can reuse the data that it already has.
A former name is a key and a version. For a move between buckets, the key is ``BUCKET/KEY``. An
earlier release finds no version under that name, and requests the data instead.

The tombstone or delete marker at the source holds a `Move`, which names the new version. The
deletion of a copied object has such links too (`rucket.state.versions.copies`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.records import NULL_VERSION, Move, Tombstone, VersionName
from rucket.state.rows import find_bucket
from rucket.state.versions.object_versions import find_version
from rucket.state.versions.tombstones import find_tombstone

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.state.commands import RenameObject
    from rucket.state.versions.object_versions import Version

FormerName = tuple[str, VersionName]


def former_name(bucket_name: str, key: str, version: VersionName, new_bucket: str) -> FormerName:
    """Returns the former name of a version that has moved into `new_bucket`."""
    return key if bucket_name == new_bucket else f"{bucket_name}/{key}", version


def find_former_version(
    snapshot: Snapshot, new_bucket: str, name: FormerName
) -> tuple[tuple[str, str], Version] | None:
    """Returns the bucket name and key that a former name refers to, and the version there."""
    path, version = name
    other_bucket, _, other_key = path.partition("/")
    for bucket_name, key in ((new_bucket, path), (other_bucket, other_key)):
        bucket = find_bucket(snapshot, bucket_name) if key else None
        if bucket is not None and (found := find_version(snapshot, bucket.bucket_id, key, version)):
            return (bucket_name, key), found
    return None


def moves_in(link: Move | None) -> tuple[Move, ...]:
    """Returns the moves that a tombstone's or a delete marker's link lists."""
    return () if link is None else (link, *link.earlier)


def link_of(row: ObjectMetadata | Tombstone) -> Move | None:
    """Returns the link of a tombstone or a delete marker, and None for an object."""
    return row.move if isinstance(row, Tombstone) or row.is_delete_marker else None


def stored_move(
    snapshot: Snapshot, bucket_name: str, key: str, version: VersionName
) -> Move | None:
    """Returns the link from a removed version to its newest replacement, if one is known."""
    bucket = find_bucket(snapshot, bucket_name)
    null = bucket and find_version(snapshot, bucket.bucket_id, key, NULL_VERSION)
    rows = (
        find_tombstone(snapshot, bucket_name, key),
        null[0] if null else None,
        find_tombstone(snapshot, bucket_name, key, version),
    )
    moves = (move for row in rows if row is not None for move in moves_in(link_of(row)))
    return next((each for each in moves if each.source == version), None)


def move_of_rename(command: RenameObject, hlc: int) -> Move:
    """Returns the link for a rename that took effect at `hlc` in a replicating region."""
    version = VersionName(hlc, command.commit_id)
    return Move(command.source, command.bucket_name, command.key, version)
