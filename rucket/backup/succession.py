"""Keeps a store that may have lost its data from displacing the backups that can restore it.

The store ID cannot tell a lost deployment from its replacement, because both may be configured with
the same sealing key. The creation timestamps of the buckets can, because a restore preserves them.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, NamedTuple

from rucket.model.errors import BackupTargetError, CorruptionError
from rucket.ports.index import Table
from rucket.state.rows import BUCKET, applied_position
from rucket.store.backups.manifest import read_backup
from rucket.store.backups.row_chunks import read_chunk

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.backup_target import BackupTarget
    from rucket.ports.index import Snapshot
    from rucket.store.backups.manifest import ClusterBackup


class Predecessor(NamedTuple):
    """The newest backup that has buckets, and the creation timestamps of those buckets.

    The backup is None if every backup that may have buckets is damaged.
    """

    backup: ClusterBackup | None
    bucket_hlcs: frozenset[int]


def find_predecessor(target: BackupTarget, names: Sequence[str]) -> Predecessor | None:
    """Returns None if none of the named backups has a bucket. This call blocks."""
    damaged = None
    for name in reversed(names):
        try:
            backup = read_backup(target, name)
            bucket_hlcs = frozenset(
                BUCKET.decode(value).created_hlc
                for chunk in backup.chunks_of(Table.BUCKETS)
                for _, _, value, _ in read_chunk(target, chunk)
            )
            if bucket_hlcs:
                return Predecessor(backup, bucket_hlcs)
        except CorruptionError, FileNotFoundError:
            damaged = Predecessor(None, frozenset())
    return damaged


def require_successor(snapshot: Snapshot, predecessor: Predecessor, node_created_ms: int) -> None:
    """Checks that a store continues the history of the backed-up store.

    Raises:
        BackupTargetError: the store is empty, or has started anew.
    """
    rows, backup = snapshot.scan(Table.BUCKETS, b"", None, sys.maxsize), predecessor.backup
    if any(BUCKET.decode(value).created_hlc in predecessor.bucket_hlcs for _, value in rows):
        return
    if not rows:
        raise BackupTargetError(
            "no backup was created, because this store has no buckets. If the store has "
            "lost its data, restore an earlier backup. If the store is meant to be empty, "
            "choose another backup target"
        )
    if backup is None:
        return  # Damage must not prevent the backup that repairs it.
    # The original store may have replaced all of its buckets since the backup.
    if node_created_ms > backup.created_ms or applied_position(snapshot)[0] < backup.position:
        raise BackupTargetError(
            "no backup was created, because the backup target seems to belong to a different "
            f"Rucket deployment: this store has none of the buckets in backup {backup.name}. If "
            "this store replaces a lost deployment, restore that backup. Otherwise, choose another "
            "directory or prefix"
        )
