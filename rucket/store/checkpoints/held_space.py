"""Keeps other programs from taking the space that a single server holds for its next checkpoint.

The space is allocated as *placeholders*, which have the names of unfinished checkpoints. The budget
therefore counts them as space for a checkpoint, and every release removes them before it writes a
checkpoint. An index that fits into the reserve for deletes needs no placeholders. All calls block.
"""

from __future__ import annotations

import posixpath
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final

from rucket.model import layout
from rucket.model.errors import DeviceError, StorageFullError
from rucket.store.checkpoints.files import TEMPORARY_SUFFIX, checkpoint_path, no_pace
from rucket.store.small_documents import list_directory_or_empty
from rucket.store.space_budget import Purpose, SpaceBudget

if TYPE_CHECKING:
    from rucket.ports.disk import Disk
    from rucket.store.checkpoints.files import Pace
    from rucket.store.checkpoints.metadata_space import MetadataSpace

_FIRST_NUMBER: Final = 99 * 10**18
"""No log reaches this position."""


def _path_of(directory: str, place: int) -> str:
    return checkpoint_path(directory, _FIRST_NUMBER + place) + TEMPORARY_SUFFIX


def _placeholders(disk: Disk, directory: str) -> dict[str, int]:
    """Returns the size of each placeholder by path."""
    sizes = {}
    for name in list_directory_or_empty(disk, directory, layout.UNFINISHED_CHECKPOINTS):
        if (path := posixpath.join(directory, name)) >= _path_of(directory, 0):
            with suppress(FileNotFoundError), closing(disk.open(path)) as file:
                sizes[path] = file.size_bytes()
    return sizes


def placeholder_bytes(disk: Disk, directory: str) -> int:
    """Returns the space that `release_placeholders` would free in a checkpoint directory."""
    return sum(_placeholders(disk, directory).values())


def release_placeholders(disk: Disk, directory: str) -> None:
    """Frees the held space for a recovery. The checkpoint job allocates the space again."""
    paths = _placeholders(disk, directory)
    for path in paths:
        with suppress(FileNotFoundError):
            disk.remove(path)
    if paths:
        disk.sync_directory(directory)  # Some file systems free the blocks only now.


def release_placeholders_for_start(disk: Disk, directory: str) -> None:
    """Releases the placeholders if a recovery at startup could need their space."""
    with suppress(DeviceError, StorageFullError, FileNotFoundError):
        size_bytes = placeholder_bytes(disk, directory)
        if not SpaceBudget.measure(disk, directory).allows(Purpose.METADATA, size_bytes):
            release_placeholders(disk, directory)


def adjust_placeholders(space: MetadataSpace, pace: Pace = no_pace) -> None:
    """Adds or removes placeholders until they amount to the held space, as far as that is free.

    Only the checkpoint job may call this function, between two checkpoints.

    Args:
        pace: Called before each allocation. May raise to abort.
    """
    disk, directory, usage = space.disk, space.checkpoints, space.measure()
    sizes, budget = _placeholders(disk, directory), usage.budget
    lacking_bytes = usage.checkpoint_bytes - usage.replaceable_bytes
    while sizes and lacking_bytes < 0:
        path, size_bytes = sizes.popitem()
        with suppress(FileNotFoundError):
            disk.remove(path)
        lacking_bytes += size_bytes
    size_bytes = max(budget.reserve_bytes // 4, usage.rows_bytes // 16, 1)
    # Deletes keep their reserve.
    lacking_bytes = min(lacking_bytes, budget.free_bytes - budget.reserve_bytes)
    count = lacking_bytes // size_bytes
    paths = (_path_of(directory, place) for place in range(len(sizes) + count))
    with suppress(StorageFullError):
        for path in [each for each in paths if each not in sizes][: max(0, count)]:
            pace(0)
            disk.make_directory(directory)
            with closing(disk.create_unnamed(directory)) as file:
                file.occupy(size_bytes)
                file.link(path)
