"""A lookup that must not wait fails at a cold page, and leaves the index unharmed."""

import errno
import os
import random
import subprocess
import sys
from contextlib import closing

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.ports.index import ColdPageError, Table
from rucket.store.index.sqlite_index import SqliteIndex, SqliteIndexReader
from tests.support.page_cache import PageCache

_TRY_LOCK = "import fcntl, sys; fcntl.lockf(open(sys.argv[1], 'r+'), fcntl.LOCK_EX | fcntl.LOCK_NB)"


@pytest.fixture
def path(tmp_path):
    return str(tmp_path / "index.db")


@pytest.fixture
def index(path):
    with closing(SqliteIndex(path, OsDisk())) as index:
        yield index


@pytest.fixture
def reader(index, path):
    _put(index, b"key", b"value")
    with closing(SqliteIndexReader(path)) as reader:
        yield reader


def _put(index, key, value):
    with index.transaction() as transaction:
        transaction.put(Table.OBJECTS, key, value, value * 1000)


def test_interrupted_lookups_never_return_a_wrong_row(index, reader, monkeypatch):
    cache, generator = PageCache(monkeypatch), random.Random(1)
    resident, rows, cold_count = reader.without_waiting(), {}, 0
    cache.is_cold = lambda: generator.random() < 0.2
    for step in range(600):
        key = b"%d" % generator.randrange(40)
        if step % 2:
            rows[key] = generator.randbytes(generator.randrange(1, 12))
            _put(index, key, rows[key])
        if step % 200 == 199:
            index.sync()  # Moves the pages from SQLite's WAL to the database.
        value = rows.get(key)
        try:
            if step % 3 == 0:
                assert resident.read_row(Table.OBJECTS, key) == (value and (value, value * 1000))
            else:  # Two keys need a transaction.
                assert set(resident.get_all(Table.OBJECTS, [key] * (step % 3))) == {value}
        except ColdPageError:
            cold_count += 1

    assert 50 < cold_count < 550


def test_a_changed_schema_is_loaded_again_after_a_cold_page(index, reader, monkeypatch):
    cache = PageCache(monkeypatch)
    resident = reader.without_waiting()
    index._connection.execute(f"CREATE VIEW several_pages AS SELECT '{'x' * 9000}'")
    for warm_count in range(3):
        index._connection.execute("VACUUM")
        cache.is_cold = iter([False] * warm_count + [True] * 100).__next__
        with pytest.raises(ColdPageError):
            resident.get_all(Table.OBJECTS, [b"key"])
        cache.is_cold = lambda: False

        assert resident.get_all(Table.OBJECTS, [b"key"]) == [b"value"]


def test_closing_the_reader_keeps_the_locks_of_other_connections(reader, path, monkeypatch):
    PageCache(monkeypatch)
    assert reader.without_waiting().read_row(Table.OBJECTS, b"key")

    reader.close()

    done = subprocess.run([sys.executable, "-c", _TRY_LOCK, path], capture_output=True, check=False)
    assert b"BlockingIOError" in done.stderr


def test_the_second_connection_may_be_the_last_to_close(index, reader, monkeypatch):
    """The garbage collector closes the connections in any order."""
    cache = PageCache(monkeypatch)
    resident, unraisable = reader.without_waiting(), []
    monkeypatch.setattr(sys, "unraisablehook", unraisable.append)
    index._connection.close()
    monkeypatch.setattr(index, "close", lambda: None)
    reader._connection.close()
    cache.is_cold = lambda: True

    resident.close()

    assert not unraisable


@pytest.mark.parametrize("number", [errno.EOPNOTSUPP, errno.EAGAIN])
def test_a_file_system_without_support_has_no_such_reader(reader, monkeypatch, number):
    def refuse(*_):
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(os, "RWF_NOWAIT", 8, raising=False)
    monkeypatch.setattr(os, "preadv", refuse)

    assert reader.without_waiting() is None
