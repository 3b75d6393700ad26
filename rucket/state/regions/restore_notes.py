"""Reads the notes that record whether this store was restored from a region's backup. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.ports.index import Table
from rucket.state.rows import JOINED_REGION_NAME, REJOIN_DEADLINE, REJOIN_STREAM, ordered

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot

REGION_KEY: Final = b"region"


def restore_note(snapshot: Snapshot, key: bytes) -> bytes | None:
    """Returns a note of the stream `REJOIN_STREAM`, if the note exists."""
    return snapshot.get(Table.STREAMS, ordered(REJOIN_STREAM) + key)


def is_restored_region(snapshot: Snapshot) -> bool:
    """Returns whether this store was restored from a backup with signs of replication."""
    return restore_note(snapshot, REJOIN_DEADLINE) is not None


def is_recorded_restore(snapshot: Snapshot) -> bool:
    """Returns whether this store is a restored region whose changes have all been recorded."""
    return restore_note(snapshot, REGION_KEY) is not None


def may_have_unrecorded_changes(snapshot: Snapshot) -> bool:
    """Returns whether an earlier release may have restored this region and then changed it."""
    return is_restored_region(snapshot) and not is_recorded_restore(snapshot)


def may_rejoin(snapshot: Snapshot, now_ms: int) -> bool:
    """Returns whether a region's backup was restored, and the store is still expected to rejoin."""
    deadline = restore_note(snapshot, REJOIN_DEADLINE)
    is_expected = deadline is not None and now_ms < int.from_bytes(deadline)
    return is_expected and not snapshot.get(Table.META, JOINED_REGION_NAME)
