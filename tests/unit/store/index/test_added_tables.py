"""Tables come to an index in place; a Rucket that doesn't know a row's table refuses the index."""

from __future__ import annotations

import sqlite3
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.ports.index import Table
from rucket.store.index.sqlite_index import SqliteIndex, SqliteIndexReader
from tests.unit.store.index.newer_rucket import NEW_TABLE

if TYPE_CHECKING:
    from pathlib import Path

_OLD_ROW = "OBJECTS (b'old', b'value', b'attachment')"
_NEW_ROW = "TABLE_OF_THE_FUTURE (b'new', b'value', b'attachment')"


def _newer_rucket(path: Path, mode: str) -> list[str]:
    command = [sys.executable, "-m", "tests.unit.store.index.newer_rucket", str(path), mode]
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout.splitlines()


@pytest.fixture
def path(tmp_path: Path) -> Path:
    """An index of today with a row."""
    path = tmp_path / "index.db"
    index = SqliteIndex(str(path), OsDisk())
    with index.transaction() as transaction:
        transaction.put(Table.OBJECTS, b"old", b"value", b"attachment")
    index.close()
    return path


def test_an_index_gets_the_tables_that_it_lacks(path: Path) -> None:
    """Its rows stay, and the next start finds all of it."""
    for _ in range(2):
        assert _newer_rucket(path, "write") == [_OLD_ROW, _NEW_ROW]


def test_who_only_reads_takes_a_missing_table_for_an_empty_one(path: Path) -> None:
    """No byte of the index changes."""
    before = path.read_bytes()

    assert _newer_rucket(path, "read") == [_OLD_ROW]
    assert path.read_bytes() == before


def test_a_newer_rucket_may_go_away_again_before_it_has_used_its_table(path: Path) -> None:
    """Until its upgrade is finished it doesn't."""
    assert _newer_rucket(path, "open") == [_OLD_ROW]

    index = SqliteIndex(str(path), OsDisk())
    with index.snapshot() as snapshot:
        assert snapshot.get(Table.OBJECTS, b"old") == b"value"
    index.close()
    assert _newer_rucket(path, "write") == [_OLD_ROW, _NEW_ROW]


def test_an_index_with_rows_of_a_newer_rucket_is_refused(path: Path) -> None:
    """It isn't taken for a damaged one."""
    _newer_rucket(path, "write")

    with pytest.raises(
        UnknownFormatError, match=f"a newer Rucket wrote it. It has table {NEW_TABLE}"
    ):
        SqliteIndex(str(path), OsDisk())
    with pytest.raises(UnknownFormatError, match="a newer Rucket wrote it"):
        SqliteIndexReader(str(path))


@pytest.mark.parametrize(
    "damage",
    [
        f"UPDATE sqlite_schema SET rootpage = 5 WHERE name = 't{NEW_TABLE}'",
        f"UPDATE sqlite_schema SET rootpage = rootpage + 1 WHERE name = 't{NEW_TABLE}'",
        "UPDATE sqlite_schema SET rootpage = rootpage + 1 WHERE name = 't5'",
        "DELETE FROM sqlite_schema WHERE type = 'view'",
        f"DELETE FROM sqlite_schema WHERE name = 't{NEW_TABLE}'",
    ],
)
def test_a_table_that_begins_elsewhere_than_it_was_made_is_damage(path: Path, damage: str) -> None:
    """It would show none of its rows."""
    _newer_rucket(path, "write")
    database = sqlite3.connect(path)
    database.execute("PRAGMA writable_schema = ON")
    database.execute(damage)
    database.commit()
    database.close()

    with pytest.raises(CorruptionError):
        SqliteIndex(str(path), OsDisk())
