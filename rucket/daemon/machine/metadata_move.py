"""Copies a node's metadata from the disk that is being replaced, so that the node stays a voter.

A node with empty metadata cannot vote until a majority has admitted it. If another disk died before
that, the machine would stop although only one disk has failed.

Only the direct predecessor is copied, and only before the new disk has any metadata. The copy is
then the newest state of that voter, and the original never runs again.
"""

from __future__ import annotations

import os
import shutil
import time
from contextlib import closing
from typing import TYPE_CHECKING, Final

from rucket.datadir.access import is_in_use
from rucket.disk import file_status
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import OperatingError
from rucket.observe.log import get_logger

if TYPE_CHECKING:
    from pathlib import Path

_LEFT_BEHIND: Final = frozenset({"LOCK", "reserve", "run"})
_RELEASE_POLL_S: Final = 0.05
_RELEASE_ATTEMPTS_MAX: Final = 200

_log = get_logger(__name__)


def move_metadata(previous: Path, data_dir: Path) -> None:
    """Creates `data_dir` as a copy of `previous`. After a failure, the node starts empty."""
    if os.path.lexists(data_dir) or not os.path.lexists(previous) or not _await_release(previous):
        return
    disk, staged = OsDisk(), data_dir.with_suffix(".new")
    shutil.rmtree(staged, ignore_errors=True)
    try:
        _copy(disk, previous, staged)
        disk.rename(str(staged), str(data_dir))
        disk.sync_directory(str(data_dir.parent))
    except (OSError, OperatingError) as error:
        _log.warning("cannot copy the metadata of the old disk", reason=str(error))
        shutil.rmtree(staged, ignore_errors=True)


def _await_release(data_dir: Path) -> bool:
    """Returns whether the processes of the node, which has just been killed, have ended."""
    for _ in range(_RELEASE_ATTEMPTS_MAX):
        if not is_in_use(data_dir):
            return True
        time.sleep(_RELEASE_POLL_S)
    return False


def _copy(disk: OsDisk, source: Path, target: Path) -> None:
    disk.make_directory(str(target))
    for entry in source.iterdir():
        if entry.name in _LEFT_BEHIND:
            continue
        if file_status.is_dir(entry):
            _copy(disk, entry, target / entry.name)
        else:
            shutil.copyfile(entry, target / entry.name)
            with closing(disk.open(str(target / entry.name), writable=True)) as file:
                file.sync_data()
    disk.sync_directory(str(target))
