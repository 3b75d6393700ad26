"""Finds the deletions that must precede the deletion of a bucket, but are not sent from the log.

A region normally sends only its own changes. However, a third region may have emptied the bucket.
If the bucket's deletion overtook that region's tombstones, the receiver would find objects in the
bucket and restore it everywhere. The same applies to tombstones that a full sync has yet to send.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.ports.index import Table
from rucket.service.geo.progress.watermarks import replicated_by_all
from rucket.state.changes import BucketChange, RemovalChange, find_changed_bucket
from rucket.state.regions.causality import deletion_hlc
from rucket.state.rows import TOMBSTONE, ordered, prefix_end
from rucket.state.versions.tombstones import decode_history_key

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.ports.index import IndexReader, Snapshot
    from rucket.state.changes import Change

_ROWS_PER_PAGE: Final = 1000


def relayed_removals(
    index: IndexReader,
    changes: Sequence[Change],
    receiver: str,
    other_regions: Sequence[str],
    *,
    sends_all: bool,
) -> Iterator[list[Change]]:
    """Yields pages of removals to send before `changes`. Reading a page blocks.

    Args:
        sends_all: Whether the receiver may lack any tombstone, whichever region wrote it.
    """
    third_regions = set(other_regions) - {receiver}
    with index.snapshot() as snapshot:
        delivered_hlc = replicated_by_all(snapshot, other_regions)
        names = {
            change.name
            for change in changes
            if isinstance(change, BucketChange) and reports_deletion(snapshot, change)
        }
    for name in sorted(names):
        start, stop = ordered(name), prefix_end(ordered(name))
        while True:
            with index.snapshot() as snapshot:
                rows = snapshot.scan(Table.TOMBSTONES, start, stop, _ROWS_PER_PAGE)
            if not rows:
                break
            start = rows[-1][0] + b"\0"
            tombstones = ((row_key, TOMBSTONE.decode(value)) for row_key, value in rows)
            yield [
                RemovalChange(0, *decode_history_key(row_key))
                for row_key, tombstone in tombstones
                if sends_all
                or (tombstone.region in third_regions and deletion_hlc(tombstone) > delivered_hlc)
            ]


def reports_deletion(snapshot: Snapshot, change: BucketChange) -> bool:
    """Returns whether a change is the deletion of a bucket, or its creation after a deletion."""
    state = find_changed_bucket(snapshot, change)
    if state is None or not state.removed:
        return False
    return state.bucket is None or change.changed_hlc in (state.hlc, *state.removed.values())
