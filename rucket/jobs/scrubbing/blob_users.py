"""Finds the objects that reference a set of blobs, without blocking the event loop."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.state.inspection.blob_users import BlobUserSearch

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.model.names import BlobId
    from rucket.ports.index import IndexReader
    from rucket.ports.tasks import Tasks
    from rucket.state.inspection.blob_users import BlobUser


async def find_blob_users(
    index: IndexReader, tasks: Tasks, blob_ids: Collection[BlobId]
) -> dict[BlobId, list[BlobUser]]:
    """Returns the objects that reference each blob. Runs `BlobUserSearch` in worker threads."""
    search = BlobUserSearch(index, blob_ids)
    while not search.is_complete:
        await tasks.run_blocking(search.scan_next)
    return {blob_id: search.users.get(blob_id, []) for blob_id in blob_ids}
