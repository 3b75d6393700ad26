"""Stores the sealing keys in the manifest of a cluster backup, and recovers them."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from rucket.backup.key_wrapping import name_secrets, unwrap, wrap
from rucket.datadir.data_directory import SEALING_KEY_SIZE_BYTES
from rucket.model.errors import CorruptionError, OperatingError, UnknownFormatError
from rucket.model.rotating_key import sealing_key_id
from rucket.store.backups.manifest import COMPLETE, UNFINISHED, read_backup, write_backup_manifest

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.backup.key_wrapping import OperatorSecrets
    from rucket.ports.backup_target import BackupTarget
    from rucket.store.backups.manifest import ClusterBackup


def with_keys(
    backup: ClusterBackup, keys: Sequence[bytes], secrets: OperatorSecrets
) -> ClusterBackup:
    """Returns the manifest of a new backup with the store's sealing keys. This call blocks."""
    if secrets.sealing_key is not None:
        return backup
    if secrets.allows_plain_key:
        first, *others = (key.hex() for key in keys)
        return replace(backup, sealing_key=first, other_sealing_keys=tuple(others))
    return _with_wrapped_keys(backup, keys, secrets)


def recover_keys(backup: ClusterBackup, secrets: OperatorSecrets) -> list[bytes]:
    """Returns the backup's sealing keys, or none if they are unavailable. This call blocks."""
    if backup.wrapped_keys is None:
        return _plain_keys(backup)
    content, size = unwrap(backup.wrapped_keys, secrets) or b"", SEALING_KEY_SIZE_BYTES
    return [content[offset : offset + size] for offset in range(0, len(content), size)]


def key_ids_of(backup: ClusterBackup) -> tuple[str, ...]:
    """Returns the public IDs of the sealing keys in a manifest."""
    if backup.wrapped_keys is None:
        return tuple(map(sealing_key_id, _plain_keys(backup)))
    return backup.wrapped_keys.key_ids


def wrap_plain_keys(target: BackupTarget, secrets: OperatorSecrets) -> str:
    """Wraps the plain keys in earlier manifests, which also decrypt the rows of newer backups.

    The caller holds the target's lock. This call blocks.

    Returns:
        The reason why a plain key may remain, or an empty string.
    """
    if secrets.allows_plain_key:
        return ""
    try:
        for folder in (COMPLETE, UNFINISHED):
            for name in target.list_names(folder):
                with suppress(CorruptionError, UnknownFormatError, FileNotFoundError):
                    if keys := _plain_keys(backup := read_backup(target, name, folder)):
                        backup = _with_wrapped_keys(backup, keys, secrets)
                        if not name_secrets(backup.wrapped_keys):
                            return "set auth.secret_key to a secret that nobody can guess"
                        target.check_lock()
                        write_backup_manifest(target, backup, folder)
    except OperatingError as error:
        return str(error)
    return ""


def _with_wrapped_keys(
    backup: ClusterBackup, keys: Sequence[bytes], secrets: OperatorSecrets
) -> ClusterBackup:
    wrapped = wrap(b"".join(keys), keys, secrets)
    return replace(backup, sealing_key="", other_sealing_keys=(), wrapped_keys=wrapped)


def _plain_keys(backup: ClusterBackup) -> list[bytes]:
    return [bytes.fromhex(key) for key in (backup.sealing_key, *backup.other_sealing_keys) if key]
