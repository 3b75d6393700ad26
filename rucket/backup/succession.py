"""Keeps a store that may have lost its data from displacing the backups that can restore it.

The store ID cannot tell a lost deployment from its replacement, because both may be configured with
the same sealing key. The creation timestamps of the buckets can, because a restore preserves them.
"""

from __future__ import annotations

import sys
from contextlib import suppress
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
    """The newest backup that has buckets, and the creation timestamps of those buckets."""

    backup: ClusterBackup
    bucket_hlcs: frozenset[int]


def find_predecessor(target: BackupTarget, names: Sequence[str]) -> Predecessor | None:
    """Skips damaged backups, because they must not prevent new backups. This call blocks."""
    for name in reversed(names):
        with suppress(CorruptionError, FileNotFoundError):
            backup = read_backup(target, name)
            bucket_hlcs = frozenset(
                BUCKET.decode(value).created_hlc
                for chunk in backup.chunks_of(Table.BUCKETS)
                for _, _, value, _ in read_chunk(target, chunk)
            )
            if bucket_hlcs:
                return Predecessor(backup, bucket_hlcs)
    return None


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
    # The original store may have replaced all of its buckets since the backup.
    if node_created_ms > backup.created_ms or applied_position(snapshot)[0] < backup.position:
        raise BackupTargetError(
            "no backup was created, because the backup target seems to belong to a different "
            f"Rucket deployment: this store has none of the buckets in backup {backup.name}. If "
            "this store replaces a lost deployment, restore that backup. Otherwise, choose another "
            "directory or prefix"
        )
