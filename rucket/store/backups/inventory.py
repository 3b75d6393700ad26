"""Records which blobs a backup target holds, based on a single listing of the target."""

from __future__ import annotations

from itertools import groupby
from typing import TYPE_CHECKING

from rucket.store.backups.blob_pieces import (
    PIECE_FILE_SIZE_BYTES_MAX,
    PIECE_FILE_SIZE_BYTES_MIN,
    parse_piece_name,
)
from rucket.store.backups.blob_table import BlobTable

if TYPE_CHECKING:
    from rucket.model.names import BlobId
    from rucket.ports.backup_target import BackupTarget


class Inventory:
    """An inventory of a target's blobs. The constructor blocks while it lists the target.

    A listing can prove that a file exists, but not that a file is missing.
    """

    def __init__(self, target: BackupTarget) -> None:
        # The number of consecutive pieces from piece 0 on. It is negative if more may be needed.
        self._counts = BlobTable()
        pieces = (
            (*piece, file.size_bytes)
            for file in target.list_blob_files()
            if (piece := parse_piece_name(file.name)) is not None
            and (file.size_bytes is None or file.size_bytes >= PIECE_FILE_SIZE_BYTES_MIN)
        )
        for blob_id, group in groupby(pieces, key=lambda piece: piece[0]):
            sizes = {number: size_bytes for _, number, size_bytes in group}
            count = 0
            while count in sizes:
                count += 1
            if count:
                last = sizes[count - 1]
                is_complete = (
                    count == len(sizes) and last is not None and last < PIECE_FILE_SIZE_BYTES_MAX
                )
                self._counts.add(blob_id, count if is_complete else -count)

    def piece_count(self, blob_id: BlobId) -> int:
        """Counts a blob's pieces in the listing, from the first piece up to the first gap."""
        return abs(self._counts.get(blob_id) or 0)

    def is_complete(self, blob_id: BlobId) -> bool:
        """Returns whether the listing shows that all pieces of a blob exist.

        That is certain only if the last listed piece is smaller than the maximum piece size.
        """
        return (self._counts.get(blob_id) or 0) > 0
