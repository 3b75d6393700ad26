"""Recognizes a store that was created when the command took precedence over MinIO's variables."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import unquote, urlsplit

from rucket.datadir.data_directory import DataDirectory
from rucket.datadir.machine_disks import inspect_disk
from rucket.datadir.machine_records import RECORD_NAME
from rucket.datadir.member_registry import MemberRegistry
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import OperatingError
from rucket.store.blobs.devices.device_preparation import read_registry

if TYPE_CHECKING:
    from collections.abc import Sequence


def holds_command_store(old: Sequence[str], new: Sequence[str]) -> bool:
    """Returns whether the drives `old` hold a store that the drives `new` cannot have created."""
    old_paths, new_paths = ({_path_of(each) for each in drives} for drives in (old, new))
    found = next((path for path in map(_path_of, old) if _holds_store(path)), None)
    if found is None:
        return False
    if not any(map(_holds_store, new_paths)):
        return True
    if found not in new_paths:
        # Earlier releases opened `found`. Only a start in MinIO's order records a node's name.
        return not any("://" in each and _has_node_name(_path_of(each)) for each in new)
    directory = DataDirectory(str(found), OsDisk())
    if (record := inspect_disk(found).record) is not None:
        is_cluster = any("://" in each for each in new)
        return is_cluster or len(record.store.disks) == len(old_paths) != len(new_paths)
    if os.path.lexists(directory.members) != any("://" in each for each in new):
        return True
    with suppress(OperatingError):  # The server reports an unreadable registry.
        devices = [Path(each.path) for each in read_registry(directory.disk, directory.devices)]
        paths = old_paths | new_paths
        used = {found} | {path for path in paths if any(it.is_relative_to(path) for it in devices)}
        return used == old_paths != new_paths and not os.path.lexists(directory.members)
    return False


def other_store(old: Sequence[str], new: Sequence[str]) -> Path | None:
    """Returns a drive that only `new` names, and that also holds a store."""
    paths = (each for each in map(_path_of, new) if each not in map(_path_of, old))
    return next(filter(_holds_store, paths), None)


def _path_of(drive: str) -> Path:
    return Path(unquote(urlsplit(drive).path) if "://" in drive else drive).absolute()


def _has_node_name(path: Path) -> bool:
    directory = DataDirectory(str(path), OsDisk())
    with suppress(OperatingError):
        return bool(MemberRegistry(directory.disk, directory.members).read_own_name())
    return False


def _holds_store(path: Path) -> bool:
    index = DataDirectory(str(path), OsDisk()).index
    return os.path.lexists(path / RECORD_NAME) or os.path.lexists(index)
