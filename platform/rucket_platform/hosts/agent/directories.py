"""Creates, measures and deletes the directories that a node writes to."""

from __future__ import annotations

import contextlib
import os
import shutil
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.hosts.agent import layout, system
from rucket_platform.hosts.agent.messages import Directory, Refused
from rucket_platform.substrates import data_directories

if TYPE_CHECKING:
    import pwd

_BLOCK_BYTES = 512


def prepare(directory: Directory, account: pwd.struct_passwd) -> None:
    """Create a directory if necessary. If it is empty, make the server's user its owner.

    Raises:
        Refused: A device holds another user's files.
    """
    path = Path(directory["path"])
    if directory["role"] == "backup":
        # A file server may deny root what it allows the server's user. Backups log their failures.
        with contextlib.suppress(OSError):
            _adopt_if_empty(path, account)
    elif not _adopt_if_empty(path, account):
        raise Refused(f"{path} contains unrelated files. Specify an empty directory in `devices`.")


def used_bytes(path: Path) -> int:
    """Return the allocated size of everything below `path`."""
    total = 0
    for entry in path.rglob("*"):
        with contextlib.suppress(FileNotFoundError, PermissionError):
            total += entry.lstat().st_blocks * _BLOCK_BYTES
    return total


def free_bytes(path: Path) -> int:
    """Return the free space on the file system for `path`, which does not need to exist yet."""
    while not path.exists():
        path = path.parent
    return shutil.disk_usage(path).free


def delete(paths: list[Path]) -> None:
    """Delete Rucket's files in a node's directories.

    Raises:
        Refused: A directory holds another user's files. Nothing was deleted.
    """
    account = system.find_account()
    if account is None:
        return
    owned = [path for path in paths if path.is_dir() and path.stat().st_uid == account.pw_uid]
    for path in paths:
        if path not in owned and data_directories.has_content(path):
            raise Refused(
                f"refusing to delete {path}, because it does not belong to the user {layout.USER}"
            )
    for path in sorted(owned, reverse=True):  # A device may be inside another directory.
        data_directories.delete(path)


def _adopt_if_empty(path: Path, account: pwd.struct_passwd) -> bool:
    path.mkdir(mode=0o700, parents=True, exist_ok=True)
    if path.stat().st_uid == account.pw_uid:
        return True
    if data_directories.has_content(path):
        return False
    os.chown(path, account.pw_uid, account.pw_gid)
    path.chmod(0o700)
    return True
