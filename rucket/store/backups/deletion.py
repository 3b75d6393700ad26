"""Deletes backup data from a target. No other module may do so.

`tests/unit/store/backups/test_backup_removal.py` enforces this.
"""

from __future__ import annotations

import posixpath
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rucket.model.errors import BackupTargetError
from rucket.ports.backup_target import BLOBS
from rucket.store.backups.blob_pieces import blob_id_of_file
from rucket.store.backups.blob_table import BlobTable

if TYPE_CHECKING:
    from rucket.ports.backup_target import BackupTarget


@dataclass(slots=True)
class References:
    """The files referenced by the manifests and index rows of one or more backups.

    Attributes:
        files: the names of all files other than blobs, including the manifests.
    """

    files: set[str] = field(default_factory=set)
    blobs: BlobTable = field(default_factory=BlobTable)

    def __contains__(self, name: str) -> bool:
        if name.startswith(f"{BLOBS}/"):
            blob_id = blob_id_of_file(posixpath.basename(name))
            return blob_id is not None and blob_id in self.blobs
        return name in self.files


def remove_from_target(
    target: BackupTarget, name: str, *, retained: References, retired: References
) -> None:
    """Deletes a backup file that is no longer needed. This call blocks.

    The removal is safe because all of the following hold:

    1. The caller holds the target's lock, so no running backup relies on the file. If the lock
       can be lost, the target checks that it is still held before every attempt to delete.
    2. At least one backup is retained, and the caller has read all references in every such backup.
    3. No retained backup references the file.
    4. The file is known to belong to a retired backup. Absence from a listing is not enough.

    Raises:
        BackupTargetError: a condition does not hold, or the target refuses the removal.
    """
    if not retained.files:
        reason = "no backup would remain"
    elif name in retained:
        reason = "a retained backup references it"
    elif name not in retired:
        reason = "the file is not known to belong to an expired backup"
    else:
        target.remove(name)
        return
    raise BackupTargetError(f"{name} was not removed from the backup target, because {reason}")
