"""``keys/root.secret``, the generated secret key of a single server's root user.

The file is not part of any backup, because a backup must not let its reader sign requests.
"""

from __future__ import annotations

import re
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.disk import file_status
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import DataDirectoryError
from rucket.store.small_documents import create_small_file, read_small_file

if TYPE_CHECKING:
    from pathlib import Path

    from rucket.ports.random import Random

ROOT_SECRET_SIZE_BYTES: Final = 20

_SECRET: Final = re.compile(rb"[0-9a-f]{40}")


def root_secret_path(data_dir: Path) -> Path:
    """Returns the path of the file, which may not exist."""
    return data_dir / "keys" / "root.secret"


def read_root_secret(data_dir: Path) -> str:
    """Returns the generated secret, or an empty string if there is none.

    Raises:
        OperatingError: the file is damaged or cannot be read.
    """
    path = root_secret_path(data_dir)
    try:
        secret = read_small_file(OsDisk(), str(path)).strip()
    except FileNotFoundError:
        return ""
    if _SECRET.fullmatch(secret) is None:
        raise DataDirectoryError(
            f"the generated root key in {path} is damaged. Delete the file to get a new key at "
            "the next start, or set auth.secret_key. No data depends on this key"
        )
    return secret.decode()


def ensure_root_secret(data_dir: Path, random: Random) -> str:
    """Returns the generated secret, and creates it if necessary. The directory must be locked.

    Raises:
        OperatingError: the file is damaged, or cannot be read or written.
    """
    path, disk = root_secret_path(data_dir), OsDisk()
    if secret := read_root_secret(data_dir):
        with suppress(OSError):  # A copy of the directory may have lost the file's mode.
            path.chmod(0o600)
        return secret
    secret = random.token_bytes(ROOT_SECRET_SIZE_BYTES).hex()
    disk.make_directory(str(path.parent))
    create_small_file(disk, str(path), f"{secret}\n".encode())
    return secret


def discard_root_secret(data_dir: Path) -> None:
    """Durably deletes the generated secret, if there is one. The directory must be locked.

    Raises:
        OperatingError: the file cannot be deleted.
    """
    path, disk = root_secret_path(data_dir), OsDisk()
    if file_status.exists(path):
        disk.remove(str(path))
        disk.sync_directory(str(path.parent))
