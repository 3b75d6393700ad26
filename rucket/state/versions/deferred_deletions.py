"""Deferred deletions, for removals that would take too long within a single command.

Examples are the parts of a large upload, the uploads of a bucket, and the blobs of a very large
object. A command records such work in LEFTOVERS. `ClearLeftovers` then processes it in small steps,
so that the node can serve other requests in between.

Requests cannot reach these rows, because the parent bucket, upload or object row is already gone.
The rows still count as references to their blobs.

The same mechanism finishes counting the parts of a bucket that has just been given a quota
(`rucket.state.buckets.quota_counters`).
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from rucket.model.records import Content
from rucket.ports.index import Table
from rucket.state.buckets.quota_counters import count_uploads
from rucket.state.rows import (
    CONTENT,
    deferred_content_key,
    deferred_rows_key,
    key_of_upload_row,
    parts_range,
    prefix_end,
    split_deferred_key,
)
from rucket.state.versions.references import release

if TYPE_CHECKING:
    from rucket.ports.index import Transaction

REMOVAL_LIMITS = {1: sys.maxsize, 2: 100}
"""Approximate number of rows and references that a command removes, by `format_version`.

Format 1 commands defer nothing, and replaying them must always produce the same rows. Removing 100
rows takes a few milliseconds, during which the node serves no other request.
"""

_CONTENTS_PER_LIMIT = 10
"""An object gets only a tenth of the removal limit, because a request can delete 1,000 objects."""

_ROWS_PER_SCAN = 1000
_EXTENTS_PER_ROW = 100


class Removal:
    """Removes rows and blob references for one command, deferring any work beyond the limit.

    Args:
        limit: See `REMOVAL_LIMITS`.
    """

    def __init__(self, hlc: int, transaction: Transaction, limit: int) -> None:
        self.hlc = hlc
        self._transaction = transaction
        self._limit = limit
        self._remaining_budget = limit

    def release_content(self, content: Content, row_id: bytes) -> None:
        """Releases a deleted row's blobs. If there are too many, they are all released later.

        `row_id` must be unique among the rows that the same command releases.
        """
        extents = content.extents
        if not extents:
            self._remaining_budget -= 1
            return
        if len(extents) <= max(1, self._limit // _CONTENTS_PER_LIMIT):
            release(content, self.hlc, self._transaction)
            self._remaining_budget -= len(extents)
            return
        for number, start in enumerate(range(0, len(extents), _EXTENTS_PER_ROW)):
            chunk = Content(extents=extents[start : start + _EXTENTS_PER_ROW])
            key = deferred_content_key(self.hlc, row_id, number)
            self._transaction.put(Table.LEFTOVERS, key, CONTENT.encode(chunk))
            self._remaining_budget -= 1

    def remove_parts(self, upload_id: bytes) -> None:
        """Removes the parts of a completed or aborted upload."""
        start, stop = parts_range(upload_id)
        while self._remaining_budget > 0:
            scan_limit = min(self._remaining_budget, _ROWS_PER_SCAN)
            # A scan with attachments has no end key, and would go on into other uploads.
            count = len(self._transaction.scan(Table.PARTS, start, stop, scan_limit))
            parts = (
                self._transaction.scan_with_attachments(Table.PARTS, start, count) if count else []
            )
            removed = 0
            while removed < len(parts) and self._remaining_budget > 0:
                row_key, _, attachment = parts[removed]
                self.release_content(CONTENT.decode(attachment), row_key)
                removed += 1
            if removed:
                self._transaction.delete_range(Table.PARTS, start, parts[removed - 1][0] + b"\0")
            if removed == len(parts) < scan_limit:
                return
        self._transaction.put(Table.LEFTOVERS, deferred_rows_key(Table.PARTS, upload_id), b"")

    def remove_uploads(self, prefix: bytes) -> None:
        """Removes a deleted bucket's uploads. `prefix` is the bucket's key prefix in UPLOADS."""
        while self._remaining_budget > 0:
            uploads = self._transaction.scan(Table.UPLOADS, prefix, prefix_end(prefix), 1)
            if not uploads:
                return
            row_key = uploads[0][0]
            self._transaction.delete(Table.UPLOADS, row_key)
            self._remaining_budget -= 1
            self.remove_parts(key_of_upload_row(row_key)[1])
        self._transaction.put(Table.LEFTOVERS, deferred_rows_key(Table.UPLOADS, prefix), b"")

    def process_deferred(self) -> bool:
        """Processes a batch of deferred deletions. Returns whether there were any."""
        found = False
        while self._remaining_budget > 0:
            deferred_rows = self._transaction.scan(Table.LEFTOVERS, b"", None, 1)
            if not deferred_rows:
                break
            found = True
            row_key, value = deferred_rows[0]
            self._transaction.delete(Table.LEFTOVERS, row_key)
            table, prefix = split_deferred_key(row_key)
            if table is Table.UPLOADS:
                self.remove_uploads(prefix)
            elif table is Table.PARTS:
                self.remove_parts(prefix)
            elif table is Table.BUCKET_STATISTICS:
                self._remaining_budget -= 1 + count_uploads(
                    int.from_bytes(prefix), self._transaction
                )
            else:
                content = CONTENT.decode(value)
                release(content, self.hlc, self._transaction)
                self._remaining_budget -= len(content.extents)
        return found
