"""A view of a backup target that cannot change the target."""

from __future__ import annotations

from typing import TYPE_CHECKING, NoReturn

from rucket.model.errors import BackupTargetError

if TYPE_CHECKING:
    from rucket.ports.backup_target import BackupTarget


class ReadOnlyTarget:
    """A `BackupTarget` that refuses writes, deletions and the lock."""

    def __init__(self, target: BackupTarget) -> None:
        self.read = target.read
        self.list_names = target.list_names
        self.list_blob_files = target.list_blob_files
        self.for_each = target.for_each
        self.lock = self.check_lock = self.write = self.remove = self.extend_retention = _refuse


def _refuse(*_: object, **__: object) -> NoReturn:
    raise BackupTargetError("the backup target was opened only for reading")
