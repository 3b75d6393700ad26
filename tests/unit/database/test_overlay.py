"""The writer's transaction behaves like a transaction of the embedded index."""

import random
import sys
from contextlib import closing

import pytest

from rucket.database.overlay import Overlay, RemoteRows
from rucket.disk.os_disk import OsDisk
from rucket.ports.database import Status, stored_key
from rucket.ports.index import Table
from rucket.store.index.sqlite_index import SqliteIndex, SqliteIndexReader
from tests.simulator.database import MemoryDatabase


@pytest.mark.parametrize("table", [Table.ENTITIES, Table.OBJECTS])
def test_random_operations_give_the_same_results_as_sqlite(tmp_path, table):
    source, path, database = random.Random(0), str(tmp_path / "index.db"), MemoryDatabase()
    keys = [bytes([number]) for number in range(200)]
    mark = database.create(b"id", b"owner", Status.LOADING).mark
    database.load(b"id", {stored_key(table, key): (key, key) for key in keys[::2]})

    with closing(SqliteIndex(path, OsDisk())) as index, closing(SqliteIndexReader(path)) as reader:
        with index.transaction() as transaction:
            transaction.put_all(table, [(key, key, key) for key in keys[::2]])
        with reader.snapshot() as local, index.transaction() as expected:
            overlay = Overlay(local, RemoteRows(database, mark))
            for _ in range(400):
                key, limit = source.choice(keys), source.choice((1, 5, sys.maxsize))
                stop = bytes([key[0] + source.randint(0, 9)])
                operations = {
                    "put": (key, source.randbytes(2), source.randbytes(2)),
                    "delete": (key,),
                    "delete_range": (key, stop),
                    "get_with_attachment": (key,),
                    "scan": (key, source.choice((stop, None)), limit),
                    "scan_with_attachments": (key, limit),
                }
                name, arguments = source.choice(list(operations.items()))
                result = getattr(overlay, name)(table, *arguments)
                assert result == getattr(expected, name)(table, *arguments), (name, arguments)
