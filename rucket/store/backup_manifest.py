"""The JSON manifest of a backup. The manifest is written last and marks the backup as complete.

::

    {"format_version": 1, "check": CRC32C of the JSON of "backup", "backup": {…}}
"""

from __future__ import annotations

import posixpath
from dataclasses import asdict, dataclass, field, fields
from typing import TYPE_CHECKING, Any, Final

from rucket.store.small_documents import DocumentFormat
from rucket.store.wrapped_keys import WrappedKeys, parse_wrapped_keys

if TYPE_CHECKING:
    from rucket.ports.disk import Disk

BACKUP_FORMAT_VERSION: Final = 1
MANIFEST_NAME: Final = "manifest.json"


@dataclass(frozen=True, slots=True)
class BackupManifest:
    """Describes the contents of a backup.

    Attributes:
        created_ms: Start time of the backup, in milliseconds since the Unix epoch.
        position: Sequence number of the newest WAL record that the backup includes.
        checkpoint: Name of the checkpoint file that contains the index rows.
        blob_count, blob_bytes: Number and total size of the referenced blobs in the backup.
        files: CRC of each small file, keyed by path relative to the data directory.
        missing_blobs: IDs of the blobs that were unreadable when the backup was created.
        wrapped_keys: The encrypted files with sealing keys. None if those files are in `files`, or
            if the key is set in the configuration.
    """

    node_id: str
    created_ms: int
    position: int
    checkpoint: str
    blob_count: int
    blob_bytes: int
    files: dict[str, int] = field(default_factory=dict)
    missing_blobs: list[str] = field(default_factory=list)
    wrapped_keys: WrappedKeys | None = None


def _manifest_fields(manifest: BackupManifest) -> dict[str, Any]:
    return {name: value for name, value in asdict(manifest).items() if value is not None}


def _parse_manifest(content: dict[str, Any]) -> BackupManifest:
    known = {each.name for each in fields(BackupManifest)}
    content = {**content, "wrapped_keys": parse_wrapped_keys(dict(content).get("wrapped_keys"))}
    return BackupManifest(**{name: value for name, value in content.items() if name in known})


BACKUP_MANIFEST: Final = DocumentFormat(
    BACKUP_FORMAT_VERSION, "backup", _manifest_fields, _parse_manifest
)


def read_manifest(disk: Disk, directory: str) -> BackupManifest:
    """Reads the manifest of the backup in `directory`.

    Raises:
        FileNotFoundError: The directory contains no complete backup.
        CorruptionError, UnknownFormatError: The manifest is corrupt or has an unknown format.
    """
    return BACKUP_MANIFEST.read(disk, posixpath.join(directory, MANIFEST_NAME))


def write_manifest(disk: Disk, directory: str, manifest: BackupManifest) -> None:
    """Replaces the manifest, which commits the new backup. Durable on return."""
    BACKUP_MANIFEST.write(disk, posixpath.join(directory, MANIFEST_NAME), manifest)
