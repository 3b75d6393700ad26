"""Verifies a cluster backup by reading all of its data."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.store.backups.blob_pieces import verify_backed_up_blob
from rucket.store.backups.referenced_blobs import blobs_referenced_by
from rucket.store.backups.row_chunks import read_chunk

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.model.names import BlobId
    from rucket.ports.backup_target import BackupTarget
    from rucket.store.backups.manifest import ClusterBackup

_BLOBS_AT_ONCE: Final = 16
_BLOBS_PER_STEP: Final = 256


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
    damage: list[tuple[str, str]] = []

    def verify(blob_id: BlobId) -> None:
        try:
            verify_backed_up_blob(target, blob_id)
        except (CorruptionError, UnknownFormatError) as error:
            damage.append((f"blob {blob_id.hex()}", str(error)))

    blob_ids, done = blobs_referenced_by(target, backup), 0
    while batch := list(islice(blob_ids, _BLOBS_PER_STEP)):
        target.for_each(batch, verify, _BLOBS_AT_ONCE)
        yield from sorted(damage)
        damage.clear()
        done += len(batch)
        progress("blobs", done, None)
