"""Links an object to its copies, so that its deletion reaches no region before them. No I/O.

Many clients rename an object by copying and deleting it. A server-side copy therefore adds a `Move`
to the row of its source. The tombstone or delete marker of the source takes over these links, and
is then delivered like the deletion that completes a move (`rucket.state.versions.moves`).

The links in the row of an object are local to the region that created the copies.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from rucket.model.feature_versions import DELETION_ORDER_VERSION
from rucket.model.records import Move
from rucket.state.cluster_version import cluster_version
from rucket.state.rows import find_bucket
from rucket.state.versions.object_versions import find_version, name_of, replace_metadata

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.records import CopiedVersion, ObjectMetadata
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.versions.object_versions import Version

LINKED_COPIES_MAX: Final = 32
"""The number of newest copies that the row of an object lists."""


def link_sources(
    transaction: Transaction,
    sources: Iterable[CopiedVersion | None],
    location: tuple[str, str],
    copy: ObjectMetadata,
) -> None:
    """Adds a new version to the links of each version that it was copied from.

    Args:
        location: The bucket name and key of the copy.
    """
    for source in dict.fromkeys(filter(None, sources)):
        bucket = find_bucket(transaction, source.bucket_name)
        if bucket is None or cluster_version(transaction) < DELETION_ORDER_VERSION:
            continue
        if (
            found := find_version(transaction, bucket.bucket_id, source.key, source.version)
        ) is None:
            continue
        known = found[0].move
        earlier = () if known is None else (replace(known, earlier=()), *known.earlier)
        link = Move(
            source.version,
            *location,
            name_of(copy),
            shares_data=False,
            earlier=earlier[: LINKED_COPIES_MAX - 1],
        )
        linked = replace(found[0], move=link)
        replace_metadata(transaction, bucket.bucket_id, source.key, linked, found[1])


def copies_of(version: ObjectMetadata) -> Move | None:
    """Returns the links that the deletion of a version takes over."""
    return None if version.is_delete_marker else version.move


def link_of_marker(
    snapshot: Snapshot, bucket_id: int, key: str, current: Version | None
) -> Move | None:
    """Returns the links of a new delete marker, which may follow an undelivered delete marker."""
    if current is None and cluster_version(snapshot) >= DELETION_ORDER_VERSION:
        current = find_version(snapshot, bucket_id, key, None)
    return None if current is None else current[0].move


def without_copies(version: ObjectMetadata) -> ObjectMetadata:
    """Returns a version as other regions store it."""
    return version if copies_of(version) is None else replace(version, move=None)
