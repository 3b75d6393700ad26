"""Counts the objects and bytes under a prefix, one bounded step at a time."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.service.s3.prefix_scan import read_entries
from rucket.state.rows import find_statistics

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.records import ObjectMetadata
    from rucket.service.context import ServiceContext
    from rucket.service.s3.prefix_scan import Cursor, Selection

ENTRIES_PER_SLICE: Final = 1000
SLICES_PER_STEP: Final = 10


class Usage(msgspec.Struct):
    """The usage counted in one scan step. The client sums the results of all steps."""

    object_count: int = 0
    size_bytes: int = 0
    noncurrent_count: int = 0
    noncurrent_size_bytes: int = 0
    delete_marker_count: int = 0


async def count_step(
    context: ServiceContext,
    selection: Selection,
    cursor: Cursor,
    visit: Callable[[str, ObjectMetadata], None] | None = None,
) -> tuple[Usage, Cursor | None]:
    """Returns the usage for the next batch of entries, and a cursor (None after the last batch).

    Args:
        visit: Receives the key and the metadata of each current object.
    """
    if not selection.prefix and not cursor.key and visit is None:
        return _whole_bucket(context, selection), None
    usage = Usage()
    for _ in range(SLICES_PER_STEP):
        entries, has_more = await read_entries(context, selection, cursor, ENTRIES_PER_SLICE)
        for key, metadata, is_latest in entries:
            if metadata.is_delete_marker:
                usage.delete_marker_count += 1
            elif is_latest:
                usage.object_count += 1
                usage.size_bytes += metadata.size_bytes
                if visit is not None:
                    visit(key, metadata)
            else:
                usage.noncurrent_count += 1
                usage.noncurrent_size_bytes += metadata.size_bytes
        if not has_more:
            return usage, None
        cursor = cursor.after(entries[-1])
        await context.tasks.sleep(0)
    return usage, cursor


def _whole_bucket(context: ServiceContext, selection: Selection) -> Usage:
    """Reads the bucket's counters, which are exact and need no scan."""
    with context.index.snapshot() as snapshot:
        found = find_statistics(snapshot, selection.bucket.bucket_id)
    if found is None:
        return Usage()
    if not selection.all_versions:
        return Usage(found.object_count, found.size_bytes)
    return Usage(
        found.object_count,
        found.size_bytes,
        found.noncurrent_count,
        found.noncurrent_size_bytes,
        found.delete_marker_count,
    )
