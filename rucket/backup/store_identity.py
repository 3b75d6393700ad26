"""Keeps a store's backups together and readable when its cluster secret changes."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from rucket.backup.cluster_keys import key_ids_of, recover_keys
from rucket.model.errors import CorruptionError
from rucket.model.rotating_key import accepted_keys, rotating_key, sealing_key_id
from rucket.service.identity.key_wrapping import count_sealed_keys
from rucket.service.identity.resealing import find_stale_secrets
from rucket.store.backups.manifest import read_backup

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from rucket.backup.key_wrapping import OperatorSecrets
    from rucket.ports.backup_target import BackupTarget
    from rucket.ports.index import Snapshot
    from rucket.ports.random import Random
    from rucket.store.backups.manifest import ClusterBackup


def store_id_in(
    target: BackupTarget, names: Sequence[str], sealing_key: bytes, earlier_ids: Collection[str]
) -> str:
    """Returns the store ID for a new backup, which continues this store's backups. Blocks.

    Args:
        earlier_ids: The IDs of the sealing keys that the store has had.
    """
    own_ids = {*map(sealing_key_id, accepted_keys(sealing_key)), *earlier_ids}
    for name in reversed(names):
        with suppress(CorruptionError, FileNotFoundError):
            newest = read_backup(target, name)
            if own_ids & {newest.store, *key_ids_of(newest)}:
                return newest.store
            break
    return sealing_key_id(sealing_key)


def sealing_key_for(
    snapshot: Snapshot,
    backup: ClusterBackup,
    secrets: OperatorSecrets,
    configured: bytes,
    random: Random,
) -> bytes | None:
    """Returns the key that decrypts the secrets in a backup's rows, or None if it is missing."""
    if contained := recover_keys(backup, secrets):
        return rotating_key(contained)
    is_usable = sealing_key_id(configured) == backup.store or (
        count_sealed_keys(snapshot)
        and not find_stale_secrets(snapshot, configured, random).unreadable
    )
    return configured if is_usable else None
