"""File layout and manifest of a cluster backup.

::

    backups/NAME        manifest, written last to mark the backup as complete
    unfinished/NAME     manifest of a backup that is being created or removed
    rows/SHA256         index rows, chunked by `rucket.store.backups.row_chunks`
    blobs/…             blobs, split by `rucket.store.backups.blob_pieces`

Row and blob files are immutable, so consecutive backups share unchanged files. NAME is the creation
time, so names sort chronologically.
"""

from __future__ import annotations

import time
from dataclasses import asdict, dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final

from rucket.model.errors import CorruptionError
from rucket.store.small_documents import DocumentFormat
from rucket.store.wrapped_keys import WrappedKeys, parse_wrapped_keys

if TYPE_CHECKING:
    from rucket.ports.backup_target import BackupTarget
    from rucket.ports.index import Table

CLUSTER_BACKUP_FORMAT_VERSION: Final = 1
COMPLETE: Final = "backups"
UNFINISHED: Final = "unfinished"

_MS_PER_S: Final = 1000


@dataclass(frozen=True, slots=True)
class RowChunk:
    """A chunk of consecutive rows from a single table.

    Attributes:
        digest: Hexadecimal SHA-256 of the rows, which is also the name of the chunk file.
    """

    table: int
    digest: str
    row_count: int


@dataclass(frozen=True, slots=True)
class ClusterBackup:
    """The manifest of a cluster backup.

    Attributes:
        created_ms: Time of the snapshot, in milliseconds since the Unix epoch.
        store: ID of the store that was backed up (`store_id`).
        position: Sequence number of the newest command that the backup includes.
        chunks: All rows, ordered by table and key.
        sealing_key: Hexadecimal key that encrypts the secret access keys. Empty if the key is
            wrapped, or is set in the configuration.
        missing_blobs: IDs of the blobs that could not be read.
        blob_count, blob_bytes: Number and size of the blobs that this backup copied. Blobs that the
            target already had are not counted.
        other_sealing_keys: Further keys, if the cluster secret was being changed.
        wrapped_keys: All sealing keys, concatenated and encrypted.
        interval_s: The interval of the target's backup schedule, or 0 if there is none.
    """

    name: str
    created_ms: int
    store: str
    position: int
    chunks: tuple[RowChunk, ...]
    sealing_key: str = field(default="", repr=False)
    missing_blobs: tuple[str, ...] = ()
    blob_count: int = 0
    blob_bytes: int = 0
    other_sealing_keys: tuple[str, ...] = field(default=(), repr=False)
    wrapped_keys: WrappedKeys | None = None
    interval_s: float = 0.0

    def chunks_of(self, table: Table) -> tuple[RowChunk, ...]:
        """Returns the chunks that belong to `table`."""
        return tuple(chunk for chunk in self.chunks if chunk.table == table)


def backup_name_at(created_ms: int) -> str:
    """Returns the name of a backup created at the given time."""
    seconds, millis = divmod(created_ms, _MS_PER_S)
    return time.strftime("%Y%m%dT%H%M%S", time.gmtime(seconds)) + f".{millis:03}Z"


def backup_time_ms(name: str) -> int:
    """Converts a backup name to its creation time in Unix milliseconds, or 0 if it is invalid."""
    try:
        return round(datetime.strptime(name, "%Y%m%dT%H%M%S.%f%z").timestamp() * _MS_PER_S)
    except ValueError:
        return 0


def _manifest_fields(backup: ClusterBackup) -> dict[str, Any]:
    fields = asdict(backup)
    for name in ("other_sealing_keys", "wrapped_keys", "interval_s"):
        if not fields[name]:
            del fields[name]
    return fields


def _parse_manifest(content: dict[str, Any]) -> ClusterBackup:
    known = {name: content[name] for name in ClusterBackup.__dataclass_fields__ if name in content}
    known["chunks"] = tuple(
        RowChunk(int(each["table"]), str(each["digest"]), int(each["row_count"]))
        for each in content["chunks"]
    )
    known["missing_blobs"] = tuple(known.get("missing_blobs", ()))
    known["other_sealing_keys"] = tuple(known.get("other_sealing_keys", ()))
    known["wrapped_keys"] = parse_wrapped_keys(content.get("wrapped_keys"))
    return ClusterBackup(**known)


CLUSTER_BACKUP: Final = DocumentFormat(
    CLUSTER_BACKUP_FORMAT_VERSION, "cluster_backup", _manifest_fields, _parse_manifest
)


def read_backup(target: BackupTarget, name: str, folder: str = COMPLETE) -> ClusterBackup:
    """Reads the manifest of the named backup.

    Raises:
        FileNotFoundError: The backup does not exist.
        CorruptionError, UnknownFormatError: The manifest is corrupt or has an unknown format.
    """
    path = f"{folder}/{name}"
    backup = CLUSTER_BACKUP.decode(target.read(path), path)
    if backup.name != name:
        raise CorruptionError(path, f"the manifest belongs to a different backup ({backup.name})")
    return backup


def write_backup_manifest(
    target: BackupTarget, backup: ClusterBackup, folder: str = COMPLETE
) -> None:
    """Writes a manifest. Durable on return."""
    target.write(f"{folder}/{backup.name}", CLUSTER_BACKUP.encode(backup))
