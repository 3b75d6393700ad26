"""Rows that are kept in memory are never older than the index."""

from __future__ import annotations

import tempfile
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rucket.disk.os_disk import OsDisk
from rucket.ports.index import Table
from rucket.store.index.caching_reader import CachingIndexReader
from rucket.store.index.change_tracking import ChangeTrackingIndex
from rucket.store.index.row_versions import SIZE_BYTES, RowVersions
from rucket.store.index.sqlite_index import SqliteIndex, SqliteIndexReader

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.ports.index import Snapshot

    Found = tuple[bytes | None, tuple[bytes, bytes] | None]

_TABLES = [Table.OBJECTS, Table.META, Table.GARBAGE]


class _Node:
    """The process that writes, and gateways."""

    def __init__(self, directory: Path) -> None:
        self.path = str(directory / "index.db")
        self.memory = bytearray(SIZE_BYTES)
        self.sqlite = SqliteIndex(self.path, OsDisk())
        self.index = ChangeTrackingIndex(self.sqlite, RowVersions(self.memory))
        self.opened: list[SqliteIndexReader] = []

    def gateway(self, size_bytes_max: int = 1 << 20) -> CachingIndexReader:
        self.opened.append(SqliteIndexReader(self.path))
        return CachingIndexReader(self.opened[-1], RowVersions(self.memory), size_bytes_max)

    def put(self, key: bytes, value: bytes, attachment: bytes = b"") -> None:
        with self.index.transaction() as transaction:
            transaction.put(Table.OBJECTS, key, value, attachment)

    def close(self) -> None:
        for reader in self.opened:
            reader.close()
        self.sqlite.close()


@pytest.fixture
def node(tmp_path: Path) -> Iterator[_Node]:
    node = _Node(tmp_path)
    yield node
    node.close()


def _value(table: Table, key: bytes) -> Callable[[Snapshot], bytes | None]:
    return lambda snapshot: snapshot.get(table, key)


def _both(table: Table, key: bytes) -> Callable[[Snapshot], Found]:
    return lambda snapshot: (
        snapshot.get(table, key),
        snapshot.get_with_attachment(table, key),
    )


_CHANGES = st.lists(
    st.tuples(
        st.sampled_from(["put", "put all", "delete", "delete range", "roll back", "restart"]),
        st.sampled_from(_TABLES),
        st.sampled_from([b"a", b"b", b"c"]),
        st.binary(max_size=3),
    ),
    max_size=25,
)


class _GivenUpError(Exception):
    """A transaction that is rolled back."""


def _change(node: _Node, what: str, table: Table, key: bytes, value: bytes) -> None:
    if what == "restart":
        node.index = ChangeTrackingIndex(node.sqlite, RowVersions(node.memory))
        return
    with suppress(_GivenUpError), node.index.transaction() as transaction:
        if what == "delete":
            transaction.delete(table, key)
        elif what == "delete range":
            transaction.delete_range(table, b"", key)
        elif what == "put all":
            transaction.put_all(table, [(key, value, value * 2), (key + b"b", value, b"")])
        else:
            transaction.put(table, key, value, value * 2)
        if what == "roll back":
            raise _GivenUpError


@settings(max_examples=60)
@given(changes=_CHANGES, size_bytes_max=st.sampled_from([0, 1000, 1 << 20]))
def test_who_remembers_reads_what_the_index_has(
    changes: list[tuple[str, Table, bytes, bytes]], size_bytes_max: int
) -> None:
    """After each change, whatever was read before, and however little is kept."""
    with tempfile.TemporaryDirectory() as directory:
        node = _Node(Path(directory))
        gateway = node.gateway(size_bytes_max)
        for change in changes:
            _change(node, *change)
            for table in _TABLES:
                for key in (b"a", b"b", b"c"):
                    for find in (_value(table, key), _both(table, key)):
                        assert gateway.read(find) == node.sqlite.read(find)
        node.close()


def test_the_absence_of_a_meta_row_is_cached(node: _Node) -> None:
    gateway = node.gateway()
    assert gateway.read(_value(Table.META, b"a")) is None
    node.opened.pop().close()

    assert gateway.read(_value(Table.META, b"a")) is None


def test_what_is_remembered_is_not_looked_for_again(node: _Node) -> None:
    """The index may be closed meanwhile; a change of another row doesn't matter."""
    node.put(b"a", b"value", b"attachment")
    gateway = node.gateway()
    found = gateway.read(_both(Table.OBJECTS, b"a"))
    node.put(b"b", b"other")
    node.opened[0].close()

    assert (
        gateway.read(_both(Table.OBJECTS, b"a")) == found == (b"value", (b"value", b"attachment"))
    )


def test_nobody_trusts_a_row_whose_change_may_be_seen(node: _Node) -> None:
    """Others may read the new one from the moment of the commit on, so it is told before."""
    node.put(b"a", b"old")
    gateway = node.gateway()
    assert gateway.read(_both(Table.OBJECTS, b"a"))[0] == b"old"

    with node.index.transaction() as transaction:
        transaction.put(Table.OBJECTS, b"a", b"new")
        node.opened[0].close()
        with pytest.raises(Exception, match="closed"):
            gateway.read(_both(Table.OBJECTS, b"a"))


def test_all_rows_of_a_read_are_of_one_moment(node: _Node) -> None:
    """Where one has changed since the first was taken from memory, all are read again."""
    node.put(b"a", b"1")
    node.put(b"b", b"1")
    gateway = node.gateway()
    changes = [b"2"]

    def find(snapshot: Snapshot) -> tuple[bytes | None, bytes | None]:
        first = snapshot.get(Table.OBJECTS, b"a")
        if changes and was_read:
            value = changes.pop()
            node.put(b"a", value)
            node.put(b"b", value)
        return first, snapshot.get(Table.OBJECTS, b"b")

    was_read = False
    assert gateway.read(find) == (b"1", b"1")
    was_read = True
    assert gateway.read(find) == (b"2", b"2")


@pytest.mark.parametrize("table", [Table.OBJECTS, Table.OBJECT_VERSIONS])
def test_the_row_of_an_object_with_many_parts_is_cached_until_it_changes(node, table):
    gateway = node.gateway(16 << 20)

    def read():
        return gateway.read(lambda rows: rows.get_with_attachment(table, b"key"))

    for fill in (b"a", b"b"):
        with node.index.transaction() as transaction:
            transaction.put(table, b"key", fill * 600_000, fill * 300_000)

        assert read() == (fill * 600_000, fill * 300_000)
        assert read()[0] is read()[0]
