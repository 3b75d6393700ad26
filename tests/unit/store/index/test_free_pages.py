"""The index returns the space of deleted rows to the file system."""

import random
from contextlib import closing

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.model.errors import CorruptionError
from rucket.ports.index import Table
from rucket.store.index import sqlite_index
from rucket.store.index.sqlite_index import SqliteIndex, SqliteIndexReader

MIB = 1024 * 1024
KEYS = [b"%04d" % number for number in range(1000)]


@pytest.fixture
def path(tmp_path):
    return tmp_path / "index.db"


@pytest.fixture
def index(path):
    with closing(SqliteIndex(str(path), OsDisk())) as opened:
        put(opened, KEYS)
        yield opened


def body(key):
    return random.Random(key).randbytes(8000)


def put(index, keys):
    with index.transaction() as transaction:
        for key in keys:
            transaction.put(Table.OBJECTS, key, b"value", body(key))
    index.sync()


def delete(index, keys):
    with index.transaction() as transaction:
        for key in keys:
            transaction.delete(Table.OBJECTS, key)


def shrink(index):
    index.sync()
    index.count_pages()
    while index.release_free_pages():
        index.sync()


def check(path, keys):
    with closing(SqliteIndexReader(str(path))) as reader:
        with reader.snapshot() as snapshot:
            rows = snapshot.scan_with_attachments(Table.OBJECTS, b"", len(KEYS))
        assert rows == [(key, b"value", body(key)) for key in keys]
        assert reader.structure_problems() == []


def allocated_bytes(path):
    return path.stat().st_blocks * 512


def test_free_pages_become_holes_and_can_be_reused(path, index):
    for seed in range(3):
        full_bytes, deleted = allocated_bytes(path), random.Random(seed).sample(KEYS, 600)
        delete(index, deleted)
        assert index.count_pages() > 4 * MIB

        shrink(index)

        assert allocated_bytes(path) < full_bytes - 4 * MIB
        assert index.count_pages() == 0
        check(path, sorted(set(KEYS) - set(deleted)))
        put(index, deleted)
        index.count_pages()
        check(path, KEYS)


@pytest.mark.parametrize("kept_count", [0, 500])
def test_an_open_snapshot_keeps_its_rows(path, index, kept_count):
    with closing(SqliteIndexReader(str(path))) as reader, reader.snapshot() as snapshot:
        assert snapshot.get(Table.OBJECTS, KEYS[0]) == b"value"
        delete(index, KEYS[kept_count:])

        shrink(index)

        assert all(snapshot.get_with_attachment(Table.OBJECTS, it)[1] == body(it) for it in KEYS)


def test_an_almost_empty_index_is_shortened_while_readers_stay_connected(path, index):
    with closing(SqliteIndexReader(str(path))) as reader:
        delete(index, KEYS[3:])

        shrink(index)

        assert path.stat().st_size < MIB // 4
        put(index, KEYS[3:5])
        assert reader.read(lambda it: it.get(Table.OBJECTS, KEYS[4])) == b"value"
    check(path, KEYS[:5])


def test_an_index_whose_tables_were_added_by_upgrades_can_be_shortened(path, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(sqlite_index, "_missing_tables", lambda _: [])
        with closing(SqliteIndex(str(path), OsDisk())) as old:
            put(old, KEYS)
    with closing(SqliteIndex(str(path), OsDisk())) as index:
        delete(index, KEYS[1:])
        shrink(index)

    assert path.stat().st_size < MIB // 4
    check(path, KEYS[:1])


def test_a_damaged_freelist_frees_nothing(path):
    with closing(SqliteIndex(str(path), OsDisk())) as index:
        put(index, KEYS)
        delete(index, KEYS[500:])
    with path.open("r+b") as file:
        trunk = int.from_bytes(file.read(36)[32:], "big")
        file.seek((trunk - 1) * 4096 + 8)
        file.write((1).to_bytes(4, "big"))
    full_bytes = allocated_bytes(path)

    with closing(SqliteIndex(str(path), OsDisk())) as index, pytest.raises(CorruptionError):
        shrink(index)

    assert allocated_bytes(path) == full_bytes


def test_a_limit_keeps_the_sqlite_wal_small_between_flushes(path):
    with closing(SqliteIndex(str(path), OsDisk())) as index:
        index.limit_wal(MIB // 4)
        for key in KEYS[:200]:
            with index.transaction() as transaction:
                transaction.put(Table.OBJECTS, key, b"value", body(key))

        assert path.with_name("index.db-wal").stat().st_size < MIB
