"""Stores a node's small files in a backup: its identity, key registry and device registry.

::

    devices.json      the device registry, if any. Device numbers never change, so a registry
                      that is newer than the manifest is harmless.
    files/NAME        a copy of NAME in the data directory
    files/NAME-CRC    new content for NAME, while the previous backup still needs the old
                      content. CRC is the new checksum as eight hexadecimal digits.

The manifest records the CRC of each file, and the old content keeps its name until the new manifest
is in place. As a result, an interruption never damages a file listed in the current manifest.

The files with sealing keys are encrypted and stored in the manifest itself.
"""

from __future__ import annotations

import json
import posixpath
from typing import TYPE_CHECKING, Final

from rucket.backup.key_wrapping import unwrap, wrap
from rucket.model import layout
from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import CorruptionError
from rucket.store.small_documents import (
    list_directory_or_empty,
    read_small_file,
    replace_small_file,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.backup.key_wrapping import OperatorSecrets
    from rucket.ports.disk import Disk
    from rucket.store.wrapped_keys import WrappedKeys

FILES: Final = "files"
IDENTITY: Final = "rucket.json"
DEVICES: Final = "devices.json"
KEYS: Final = "keys"
SEALING_KEY: Final = "keys/sealing.key"

_PUBLIC_FILES: Final = (IDENTITY, "keys/encryption.json")
"""The files without secrets. Any other file reaches a backup only through `protect_key_files`."""


def read_node_files(disk: Disk, data_dir: str) -> dict[str, bytes]:
    """Returns a node's identity file and key files, by path relative to the data directory."""
    keys = list_directory_or_empty(disk, f"{data_dir}/{KEYS}", layout.KEYS)
    names = [IDENTITY, *(posixpath.join(KEYS, key) for key in keys)]
    return {name: read_small_file(disk, posixpath.join(data_dir, name)) for name in names}


def protect_key_files(
    files: Mapping[str, bytes], secrets: OperatorSecrets
) -> tuple[Mapping[str, bytes], WrappedKeys | None]:
    """Splits the result of `read_node_files` into the files to copy and the encrypted rest."""
    public = {name: data for name, data in files.items() if name in _PUBLIC_FILES}
    # A leftover key file can equal the configured key, which the operator keeps out of backups.
    if secrets.sealing_key is not None or SEALING_KEY not in files:
        return public, None
    if secrets.allows_plain_key:
        return files, None
    private = {name: data.hex() for name, data in files.items() if name not in public}
    return public, wrap(json.dumps(private).encode(), [files[SEALING_KEY]], secrets)


def recover_key_files(wrapped: WrappedKeys | None, secrets: OperatorSecrets) -> dict[str, bytes]:
    """Returns the files that `protect_key_files` has encrypted, or none without the secret."""
    if wrapped is None or (content := unwrap(wrapped, secrets)) is None:
        return {}
    return {name: bytes.fromhex(data) for name, data in json.loads(content).items()}


def read_devices(disk: Disk, directory: str) -> bytes | None:
    """Reads the device registry of a data directory or backup. Returns None if it is absent."""
    return _read(disk, posixpath.join(directory, DEVICES))


def write_devices(disk: Disk, directory: str, registry: bytes) -> None:
    """Writes the device registry to a backup. The file is durable on return."""
    if read_devices(disk, directory) != registry:
        replace_small_file(disk, posixpath.join(directory, DEVICES), registry)


def read_backup_file(disk: Disk, directory: str, name: str, checksum: int) -> bytes:
    """Reads a small file from a backup and verifies it against `checksum`.

    Raises:
        CorruptionError: the file is missing or corrupt.
    """
    path = posixpath.join(directory, FILES, name)
    found = _read(disk, path)
    if found is not None and crc32c(found) == checksum:
        return found
    staged = _read(disk, _staged_path(path, checksum))
    if staged is not None and crc32c(staged) == checksum:
        return staged
    raise CorruptionError(path, "the file is missing" if found is None else "checksum mismatch")


def write_small_files(disk: Disk, directory: str, files: Mapping[str, bytes]) -> dict[str, int]:
    """Durably writes the files for a new manifest without replacing the files of the old manifest.

    Returns:
        The CRC of each file, by path.
    """
    checksums = {name: crc32c(data) for name, data in files.items()}
    for name, data in files.items():
        path = posixpath.join(directory, FILES, name)
        disk.make_directory(posixpath.dirname(path))
        found = _read(disk, path)
        if found is None:
            replace_small_file(disk, path, data)
        elif found != data:
            replace_small_file(disk, _staged_path(path, checksums[name]), data)
        else:
            # An earlier backup may have been killed before it synced the directory entry.
            disk.sync_directory(posixpath.dirname(path))
    return checksums


def commit_small_files(disk: Disk, directory: str, files: Mapping[str, bytes]) -> None:
    """Overwrites ``files/NAME`` with the new content of each file that has changed.

    Call this only after the new manifest is in place.
    """
    for name, data in files.items():
        path = posixpath.join(directory, FILES, name)
        if _read(disk, path) != data:
            replace_small_file(disk, path, data)


def list_small_files(disk: Disk, directory: str) -> list[str]:
    """Lists the small files of all backups in a directory, as paths relative to the directory."""
    return [
        posixpath.join(folder, entry)
        for folder in (FILES, posixpath.join(FILES, KEYS))
        for entry in list_directory_or_empty(
            disk, posixpath.join(directory, folder), layout.BACKUP_SMALL_FILES
        )
    ]


def _staged_path(path: str, checksum: int) -> str:
    return f"{path}-{checksum:08x}"


def _read(disk: Disk, path: str) -> bytes | None:
    try:
        return read_small_file(disk, path)
    except FileNotFoundError:
        return None
