"""The only code that removes a version or weakens its Object Lock. No I/O.

Every caller of `revise_version` states its grounds, and the function checks them against the
version's lock. `tests/test_version_removal.py` fails if other code removes or unlocks a version.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from rucket.model.records import NULL_VERSION
from rucket.state.object_lock import NO_RETENTION, removal_refusal, retention_refusal
from rucket.state.object_versions import find_version, put_newest, remove_version, rewrite_version
from rucket.state.references import acquire
from rucket.state.rows import find_object_with_content, find_statistics

if TYPE_CHECKING:
    from rucket.model.records import BucketStatistics, Content, ObjectMetadata
    from rucket.ports.index import Transaction
    from rucket.state.deferred_deletions import Removal
    from rucket.state.object_versions import Version
    from rucket.state.outcomes import Rejected


class Request(NamedTuple):
    """A client or a lifecycle rule deletes or changes the version."""

    now_ms: int
    bypasses_governance: bool = False


class Mirror(NamedTuple):
    """An import repeats a deletion or a change of its source."""

    now_ms: int


Grounds = Request | Mirror | None


def revise_version(
    transaction: Transaction,
    place: tuple[int, str],
    old: Version,
    new: ObjectMetadata | None,
    grounds: Grounds,
) -> Rejected | None:
    """Replaces a version's metadata with `new`, or removes the version if `new` is None.

    `place` is the bucket ID and the key. The caller releases or reuses the blobs of a removed
    version. If Object Lock forbids the change, nothing is written and the rejection is returned.
    """
    refusal = lock_refusal(old[0], new, grounds)
    if refusal is not None:
        return refusal
    if new is None:
        remove_version(transaction, *place, old)
    else:
        rewrite_version(transaction, *place, new, old[1])
    return None


def lock_refusal(
    old: ObjectMetadata, new: ObjectMetadata | None, grounds: Grounds
) -> Rejected | None:
    """Returns the rejection that `revise_version` would return."""
    if grounds is None:
        return None
    if isinstance(grounds, Mirror):
        old = replace(old, legal_hold=False)
        grounds = Request(grounds.now_ms, bypasses_governance=True)
    now_ms, bypasses = grounds
    if new is None:
        return removal_refusal(old, now_ms, bypasses_governance=bypasses)
    requested = new.retention or NO_RETENTION
    return retention_refusal(old, requested, now_ms, bypasses_governance=bypasses)


def write_newest(
    transaction: Transaction,
    place: tuple[int, str],
    current: Version | None,
    new: Version,
    unreferenced: Content,
    statistics: BucketStatistics,
    removal: Removal,
) -> Rejected | None:
    """Stores a client's object or delete marker. A null version replaces the key's null version.

    `unreferenced` is the part of the new content that needs references.
    """
    replaced = current
    if statistics.versioning:
        is_null = new[0].is_null_version
        replaced = find_version(transaction, *place, NULL_VERSION) if is_null else None
    if replaced is not None and (
        refusal := revise_version(transaction, place, replaced, None, None)
    ):
        return refusal
    # Acquire first, because the new version may share blobs with the version that it replaces.
    if unreferenced.extents:
        acquire(unreferenced, transaction)
    if replaced is not None:
        removal.release_content(replaced[1], replaced[0].version_id)
        current = find_object_with_content(transaction, *place) if statistics.versioning else None
        counted = find_statistics(transaction, place[0])
        assert counted is not None, "every bucket has counters"
        statistics = counted
    put_newest(transaction, *place, current, new, statistics)
    return None
