"""The notes that record whether this store was restored from a region's backup. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.ports.index import Table
from rucket.state.notes import RAW, TEXT, Note, unsigned
from rucket.state.rows import JOINED_REGION_NAME

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot

JOINED_AS: Final = "restoring"
"""The region name of a store while a backup is being restored into it."""

REJOIN_STREAM: Final = "rejoin"

REJOIN_DEADLINE: Final = Note(REJOIN_STREAM, b"deadline", unsigned(8), 0)
"""The time in milliseconds until which a restored region is expected to rejoin."""

BACKED_UP_REGION: Final = Note(REJOIN_STREAM, b"region", TEXT, "")
"""The name of the backed-up region, which is empty if the backup did not include it."""

STANDALONE: Final = Note(REJOIN_STREAM, b"standalone", RAW, None)
"""Exists if a restore found that its backup had no peers."""

FIRST_PEERS: Final = Note(REJOIN_STREAM, b"empty", TEXT, "")
"""The comma-separated first peers of a region that joined without data."""


def is_restored_region(snapshot: Snapshot) -> bool:
    """Returns whether this store was restored from a backup with signs of replication."""
    return REJOIN_DEADLINE.exists(snapshot)


def stored_region_name(snapshot: Snapshot) -> str:
    """Returns the name under which this store has joined other regions, or an empty string."""
    name = (snapshot.get(Table.META, JOINED_REGION_NAME) or b"").decode()
    return "" if name == JOINED_AS else name


def records_changes(snapshot: Snapshot) -> bool:
    """Returns whether this store keeps timestamps and tombstones even without `[geo]`."""
    return bool(stored_region_name(snapshot)) or is_restored_region(snapshot)


def is_recorded_restore(snapshot: Snapshot) -> bool:
    """Returns whether this store is a restored region whose changes have all been recorded."""
    return BACKED_UP_REGION.exists(snapshot)


def may_have_unrecorded_changes(snapshot: Snapshot) -> bool:
    """Returns whether an earlier release may have restored this region and then changed it."""
    return is_restored_region(snapshot) and not is_recorded_restore(snapshot)


def may_rejoin(snapshot: Snapshot, now_ms: int) -> bool:
    """Returns whether a region's backup was restored, and the store is still expected to rejoin."""
    is_expected = now_ms < REJOIN_DEADLINE.read(snapshot)
    return is_expected and not snapshot.get(Table.META, JOINED_REGION_NAME)
