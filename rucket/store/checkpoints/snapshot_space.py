"""Prevents a copy of the whole index from filling a disk.

The copy needs space at its destination. It also needs space beside the index, because SQLite's WAL
grows with every write for as long as a snapshot is open.
"""

from __future__ import annotations

import posixpath
from contextlib import closing
from typing import TYPE_CHECKING

from rucket.model.errors import StorageFullError
from rucket.store.checkpoints.files import no_pace
from rucket.store.space_budget import Purpose, SpaceBudget

if TYPE_CHECKING:
    from rucket.ports.disk import Disk
    from rucket.ports.index import IndexReader
    from rucket.store.checkpoints.files import Pace


def guard_space(
    disk: Disk,
    index: IndexReader,
    destination: str,
    pace: Pace = no_pace,
    purpose: Purpose = Purpose.DATA,
) -> Pace:
    """Checks that a copy of the index fits into an existing directory.

    Returns:
        A callback for `write_checkpoint` that calls `pace`. The callback aborts the copy before
        SQLite's WAL uses more space than the budget allows for `purpose`.

    Raises:
        StorageFullError: The destination is too small.
    """
    usage = index.disk_usage()
    if usage is None:
        return pace
    available_bytes = SpaceBudget.measure(disk, destination).available_bytes(Purpose.RECOVERY)
    if available_bytes < usage.rows_bytes:
        raise StorageFullError(
            f"a copy of the index needs about {usage.rows_bytes:,} bytes in {destination}, but "
            f"only {available_bytes:,} bytes are free. Free up or add disk space"
        )
    directory = posixpath.dirname(usage.wal_path)
    initial_wal_bytes = _size_bytes(disk, usage.wal_path)

    def check(size_bytes: int) -> None:
        # A full server that accepts no writes must still allow a backup to another disk.
        if (
            not SpaceBudget.measure(disk, directory).allows(purpose)
            and _size_bytes(disk, usage.wal_path) > initial_wal_bytes
        ):
            raise StorageFullError(
                "copying the index was stopped, because the writes during the copy have almost "
                f"filled the disk of {directory}. Add disk space, or retry when clients write less"
            )
        pace(size_bytes)

    return check


def _size_bytes(disk: Disk, path: str) -> int:
    try:
        with closing(disk.open(path)) as file:
            return file.size_bytes()
    except FileNotFoundError:
        return 0
