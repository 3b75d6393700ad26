"""Applies `MoveExtent`, which updates one extent in a row to refer to a different blob.

The change is invisible to readers, listings and Object Lock. Concurrent changes to the row are
preserved, as long as the row still references the same extent.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.records import Content
from rucket.ports.index import Table
from rucket.state.inspection.row_contents import TABLES_WITH_ATTACHMENT
from rucket.state.outcomes import Committed, Conflicted, Outcome
from rucket.state.rows import CONFLICT, CONTENT
from rucket.state.versions.references import acquire, may_be_referenced

if TYPE_CHECKING:
    from rucket.ports.index import Transaction
    from rucket.state.commands import MoveExtent
    from rucket.state.versions.deferred_deletions import Removal


def move_extent(
    command: MoveExtent, hlc: int, transaction: Transaction, removal: Removal
) -> Outcome:
    """Updates an index row to use an extent's new location, and releases the old blob."""
    table, row_key = command.table, command.row_key
    if table not in TABLES_WITH_ATTACHMENT and table is not Table.CONFLICTS:
        return Conflicted()
    row = transaction.get_with_attachment(table, row_key)
    if row is None:
        return Conflicted()
    value, attachment = row
    conflict = CONFLICT.decode(value) if table is Table.CONFLICTS else None
    content = CONTENT.decode(attachment) if conflict is None else conflict.content
    count = content.extents.count(command.extent)
    added = Content(extents=(command.moved,) * count)
    if not count or not may_be_referenced(added, transaction, is_shared=command.shares_blobs):
        return Conflicted()
    acquire(added, transaction)
    extents = tuple(
        command.moved if extent == command.extent else extent for extent in content.extents
    )
    content = msgspec.structs.replace(content, extents=extents)
    if conflict is None:
        attachment = CONTENT.encode(content)
    else:
        value = CONFLICT.encode(msgspec.structs.replace(conflict, content=content))
    transaction.put(table, row_key, value, attachment)
    removal.release_content(Content(extents=(command.extent,) * count), command.commit_id)
    return Committed(hlc)
