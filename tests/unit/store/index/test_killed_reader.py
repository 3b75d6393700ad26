"""A reader that dies in the middle of a snapshot: the kernel drops its locks, and SQLite's WAL
begins anew.
"""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import closing
from typing import TYPE_CHECKING

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.model.errors import PinnedIndexError
from rucket.ports.index import Table
from rucket.store.index.sqlite_index import SqliteIndex, SqliteIndexReader

if TYPE_CHECKING:
    from pathlib import Path

MIB = 1024 * 1024
_READER = """
import sys
from rucket.ports.index import Table
from rucket.store.index.sqlite_index import SqliteIndexReader
with SqliteIndexReader(sys.argv[1]).snapshot() as snapshot:
    snapshot.get(Table.META, b"key")
    print("reading", flush=True)
    sys.stdin.read()
"""


def test_a_killed_reader_pins_nothing(tmp_path: Path) -> None:
    """While it reads, the WAL grows with every commit; once it is dead, no more."""
    path = tmp_path / "index.db"
    index = SqliteIndex(str(path), OsDisk())

    def sizes(count: int) -> list[int]:
        found = []
        for number in range(count):
            with index.transaction() as transaction:
                transaction.put(Table.META, b"key", b"%d" % number * 20_000)
            index.sync()
            found.append((tmp_path / "index.db-wal").stat().st_size)
        return found

    sizes(2)
    with subprocess.Popen(
        [sys.executable, "-c", _READER, str(path)], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as reader:
        assert reader.stdout is not None
        assert reader.stdout.readline() == b"reading\n"
        pinned = sizes(8)
        reader.kill()
        reader.wait()
    freed = sizes(4)
    index.close()

    assert pinned[-1] > pinned[-2] > pinned[-3]
    assert len(set(freed[1:])) == 1


def test_a_pinned_wal_stops_writes_at_its_limit_until_the_reader_ends(tmp_path):
    """A killed process keeps its snapshot for as long as one of its threads waits for a disk."""
    path, wal = str(tmp_path / "index.db"), tmp_path / "index.db-wal"

    def write(index, commit_count):
        for _ in range(commit_count):
            with index.transaction() as transaction:
                transaction.put(Table.META, b"key", os.urandom(MIB // 10))
            index.sync()

    class Disk(OsDisk):
        free = 1 << 40

        def free_bytes(self, _path):
            return self.free

    disk = Disk()
    index = SqliteIndex(path, disk, wal_kept_bytes=MIB // 2)
    write(index, 40)
    with closing(SqliteIndexReader(path)) as reader:
        with reader.snapshot() as snapshot:
            snapshot.get(Table.META, b"key")
            write(index, 40)
            disk.free = 60 * MIB
            with closing(index), pytest.raises(PinnedIndexError, match="reboot the machine"):
                write(index, 40)
            size_bytes = wal.stat().st_size
            restarted = SqliteIndex(path, disk, wal_kept_bytes=MIB // 2)
            with pytest.raises(PinnedIndexError):
                write(restarted, 1)
            assert wal.stat().st_size == size_bytes

        with closing(restarted):
            restarted.sync()
            write(restarted, 40)
