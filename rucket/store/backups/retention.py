"""Keeps all files of a backup locked for as long as its manifest.

A bucket's default retention starts when a file is uploaded. A backup reuses the files of older
backups, whose retention would end first.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket.model.errors import OperatingError
from rucket.store.backups.blob_pieces import piece_names, probe_blob
from rucket.store.backups.creation import Inventory
from rucket.store.backups.manifest import COMPLETE
from rucket.store.backups.referenced_blobs import blobs_referenced_by
from rucket.store.backups.row_chunks import ROWS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.ports.backup_target import BackupTarget
    from rucket.store.backups.manifest import ClusterBackup


@dataclass(frozen=True, slots=True)
class Protection:
    """The result of extending the retention of a backup's files.

    Attributes:
        problem: why the files may not be locked for as long as the manifest, or an empty string.
        has_failed: whether the extension failed. If not, a problem means that the target has not
            revealed whether it locks files.
    """

    problem: str = ""
    has_failed: bool = False


def protect_backup(target: BackupTarget, backup: ClusterBackup) -> Protection:
    """Extends the retention of all files that a complete backup needs. This call blocks.

    A failure does not discard the backup, because an unlocked backup is better than no backup.
    """
    try:
        return Protection(
            target.extend_retention(f"{COMPLETE}/{backup.name}", _files_of(target, backup))
        )
    except OperatingError as error:
        return Protection(str(error), has_failed=True)
    except FileNotFoundError as error:
        return Protection(f"{error} has disappeared. Run the backup again", has_failed=True)


def _files_of(target: BackupTarget, backup: ClusterBackup) -> Iterator[str]:
    yield from sorted({f"{ROWS}/{chunk.digest}" for chunk in backup.chunks})
    inventory = Inventory(target)
    for blob_id in blobs_referenced_by(target, backup):
        count = inventory.piece_count(blob_id)
        if not inventory.is_complete(blob_id):
            count = probe_blob(target, blob_id, count)
        if not count:
            raise FileNotFoundError(f"blob {blob_id.hex()}")
        yield from piece_names(blob_id, count)
