"""The read methods of the `Database` port on a `FakeIndex`."""

from contextlib import contextmanager
from copy import deepcopy

from rucket.database.local_copy import local_mark
from rucket.ports.database import Head, Mark, Status
from rucket.ports.index import KeyGrouping, Table
from rucket.state.rows import applied_position


class IndexDatabase:
    """Serves the rows of a `FakeIndex`, and passes the keys of each result to `on_statement`."""

    def __init__(self, index, on_statement):
        self._index, self._on_statement = index, on_statement

    @contextmanager
    def snapshot(self):
        yield IndexDatabase(deepcopy(self._index), self._on_statement)

    def fetch(self, keys):
        return self._respond(keys, {key: row for key in keys if (row := self._row(key))})

    def scan(self, ranges, *, with_attachments=False):
        keys = [
            [each.start[:1] + key for key, _ in self._index.scan(*_bounds(each), each.limit)]
            for each in ranges
        ]
        rows = [[(key, *self._row(key)) for key in found] for found in keys]
        if not with_attachments:
            rows = [[(key, value, b"") for key, value, _ in found] for found in rows]
        return self._respond([key for found in keys for key in found], rows)

    def scan_groups(self, keys, grouping):
        shifted = KeyGrouping(grouping.delimiter, grouping.offset - 1, grouping.terminator)
        rows = self._index.scan_groups(*_bounds(keys), shifted, keys.limit)
        return self._respond([], [(keys.start[:1] + key, value) for key, value in rows])

    def _row(self, key):
        return self._index.get_with_attachment(Table(key[0]), key[1:])

    def _respond(self, keys, result):
        head = Head(_mark_of(self._index), Status.ACTIVE, b"")
        self._on_statement(keys)
        return head, result


class IndexCopy:
    """Serves the rows of a `FakeIndex` as the local copy of an `IndexDatabase`."""

    def __init__(self, index):
        self._index, self.snapshot = index, index.snapshot

    def read(self, find):
        return _mark_of(self._index) if find is local_mark else find(self._index)


def _mark_of(index):
    return Mark(b"", 1, b"", applied_position(index)[0])


def _bounds(keys):
    stop = keys.stop[1:] if keys.stop[0] == keys.start[0] else None
    return Table(keys.start[0]), keys.start[1:], stop
