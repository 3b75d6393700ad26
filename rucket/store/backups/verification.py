"""Verifies a cluster backup by reading all of its data."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.store.backups.blob_pieces import verify_backed_up_blob
from rucket.store.backups.referenced_blobs import blobs_referenced_by
from rucket.store.backups.row_chunks import read_chunk

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.ports.backup_target import BackupTarget
    from rucket.store.backups.manifest import ClusterBackup


def find_backup_damage(
    target: BackupTarget, backup: ClusterBackup, progress: Callable[[str, int, int | None], None]
) -> Iterator[tuple[str, str]]:
    """Yields each missing or corrupt file of a backup, with the reason. This call blocks."""
    is_intact = True
    for done, chunk in enumerate(backup.chunks, start=1):
        try:
            read_chunk(target, chunk)
        except (CorruptionError, UnknownFormatError) as error:
            is_intact = False
            yield f"rows/{chunk.digest}", str(error)
        progress("rows", done, len(backup.chunks))
    if not is_intact:
        return  # Without all rows, the referenced blobs are unknown.
    for done, blob_id in enumerate(blobs_referenced_by(target, backup), start=1):
        try:
            verify_backed_up_blob(target, blob_id)
        except (CorruptionError, UnknownFormatError) as error:
            yield f"blob {blob_id.hex()}", str(error)
        progress("blobs", done, None)
