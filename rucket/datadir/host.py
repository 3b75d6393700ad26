"""The ports through which a process uses its machine. The simulator substitutes its own."""

from __future__ import annotations

from contextlib import closing
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.datadir.data_directory import DataDirectory
from rucket.disk.guarded_disk import GuardedDisk
from rucket.disk.os_disk import OsDisk
from rucket.disk.physical_disks import disk_keys, separate_disk_keys
from rucket.runtime.activity import ACTIVITY
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.runtime.system_threads import SystemThreads
from rucket.store.index.sqlite_index import SqliteIndex, SqliteIndexReader

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from contextlib import AbstractContextManager
    from pathlib import Path

    from rucket.ports.clock import Clock
    from rucket.ports.disk import Disk
    from rucket.ports.index import Index, IndexReader
    from rucket.ports.random import Random
    from rucket.ports.threads import Threads


@dataclass(frozen=True, slots=True)
class Host:
    """The local ports of a process.

    Attributes:
        open_disk: creates a `Disk` with its own I/O buffers, so that devices do not share them.
        read_index: opens a connection to the existing index at a path.
        create_index: creates an empty index at a path.
        disk_keys: returns a key for each path, which is equal for paths that share a disk.
        awake_s: returns the time since the server was last idle.
        open_guarded_disk: see `GuardedDisk`. None if no disk can be swapped.
    """

    open_disk: Callable[[], Disk]
    clock: Clock
    random: Random
    threads: Threads
    read_index: Callable[[str], AbstractContextManager[IndexReader]]
    create_index: Callable[[str], Index]
    disk_keys: Callable[[Iterable[str]], dict[str, str]] = separate_disk_keys
    awake_s: Callable[[], float] = ACTIVITY.awake_s
    open_guarded_disk: Callable[[Callable[[], None]], Disk] | None = None

    def directory(self, data_dir: Path) -> DataDirectory:
        """Returns the data directory at a path on this host's disk."""
        return DataDirectory(str(data_dir), self.open_disk())


SYSTEM_HOST: Final = Host(
    OsDisk,
    SystemClock(),
    SystemRandom(),
    SystemThreads(),
    lambda path: closing(SqliteIndexReader(path)),
    lambda path: SqliteIndex(path, OsDisk()),
    disk_keys,
    open_guarded_disk=GuardedDisk,
)
