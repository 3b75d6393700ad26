"""The `Database` port in memory. Contract tests compare it with PostgreSQL."""

from contextlib import contextmanager
from copy import copy
from itertools import islice

from rucket.database.batches import outline_of
from rucket.ports.database import Database, Head, Mark, Status, stored_key
from rucket.ports.index import Table
from tests.simulator.index import SimulatedIndexFile, _Value, first_of_groups
from tests.simulator.scheduler import Scheduler
from tests.simulator.trace import Trace


class MemoryDatabase(Database):
    """A database without faults.

    Attributes:
        file: the rows, in the form that the simulator's checkers read.
        on_append: called with each accepted batch before its rows are written.
    """

    def __init__(self, scheduler=None):
        self._scheduler = scheduler or Scheduler(0, Trace())
        self.on_append = lambda _: None
        self.drop()

    def drop(self):
        self.file = SimulatedIndexFile(self._scheduler, "database")
        self.head, self.log, self.terms = None, (), {}

    def backup(self):
        """Returns an independent copy of the database."""
        other = MemoryDatabase(self._scheduler)
        other.restore(self)
        return other

    def restore(self, backup):
        backup.file.copy_onto(self.file)
        self.head, self.log, self.terms = backup.head, backup.log, backup.terms

    @contextmanager
    def snapshot(self):
        frozen = copy(self)
        frozen.file = copy(self.file)
        frozen.file.tables = dict(self.file.tables)
        for rows in frozen.file.tables.values():
            rows.reader_count += 1
        try:
            yield frozen
        finally:
            for rows in frozen.file.tables.values():
                rows.reader_count -= 1

    def fetch(self, keys):
        rows = {key: self.file.tables[key[0]].by_key.get(key[1:]) for key in keys}
        return self.head, {key: tuple(row) for key, row in rows.items() if row is not None}

    def _rows(self, start, stop):
        for table, rows in sorted(self.file.tables.items()):
            prefix = stored_key(table, b"")
            if start[:1] <= prefix <= stop[:1]:
                first = start[1:] if start[:1] == prefix else b""
                for key in rows.range(first, stop[1:] if stop[:1] == prefix else None):
                    yield prefix + key, *rows.by_key[key]

    def scan(self, ranges, *, with_attachments=False):
        pages = (islice(self._rows(start, stop), limit) for start, stop, limit in ranges)
        return self.head, [
            [(key, value, rest if with_attachments else b"") for key, value, rest in page]
            for page in pages
        ]

    def scan_groups(self, keys, grouping):
        values = {key: value for key, value, _ in self._rows(keys.start, keys.stop)}
        firsts = first_of_groups(list(values), grouping)[: keys.limit]
        return self.head, [(key, values[key]) for key in firsts]

    def end_of_term(self, term):
        end = self.terms.get(term)
        return self.head, end and end._replace(cluster_id=self.head.mark.cluster_id)

    def _after(self, position):
        return [(batch, start) for batch, start in self.log if batch.last > position]

    def read_log(self, after, size_bytes_max, *, outlines=False):
        found, shorten = self._after(after), outline_of if outlines else bytes
        return self.head, [
            batch._replace(entries=shorten(batch.entries), changes=b"")
            for batch, at in found
            if at <= found[0][1] + size_bytes_max
        ]

    def read_changes(self, after, limit):
        return self.head, [batch._replace(entries=b"") for batch, _ in self._after(after)[:limit]]

    def log_sizes(self, after, limit):
        return self.head, [
            (batch.first, batch.last, at) for batch, at in self._after(after)[:limit]
        ]

    def close(self):
        """There are no connections."""

    def check(self):
        return self.head

    def create(self, cluster_id, owner, status):
        self.head = self.head or Head(Mark(cluster_id, 0, b"", 0), status, owner)
        return self.head

    def migrate(self):
        """There is no schema."""

    def raise_format(self, version):
        self._update(self.head.format_version < version, format_version=version)

    def replace_owner(self, seen, owner):
        self._update(self.head.owner == seen, owner=owner)

    def start_row_count(self, _is_cancelled):
        return True

    def count_missing_rows(self):
        """A simulated restore copies all rows."""
        return 0

    def forget_row_count(self):
        """No count is stored."""

    def confirm(self):
        return self.head.mark

    def _is_current(self, term_id):
        return self.head.status is Status.ACTIVE and self.head.mark.term_id == term_id

    def _is_in_term(self, mark):
        return self._is_current(mark.term_id) and mark.cluster_id == self.head.mark.cluster_id

    def passes_fence(self, fence):
        return self._is_in_term(fence) and fence.position == self.head.mark.position

    def _update(self, is_accepted, **changes):
        if is_accepted:
            self.head = self.head._replace(**changes)
        return is_accepted

    def _write(self, rows):
        self.file.commit(
            {(Table(key[0]), key[1:]): row and _Value(*row) for key, row in rows.items()}
        )
        self.file.sync()

    def begin_term(self, seen, term_id, writer):
        end = self.head.mark
        is_accepted = self._is_in_term(seen) and end.position >= seen.position
        if is_accepted:
            self.terms = self.terms | {end.term: end}
        mark = end._replace(term=end.term + 1, term_id=term_id)
        return self._update(is_accepted, mark=mark, writer=writer, is_yielding=False)

    def renew(self, term_id, writer, *, is_yielding):
        is_held = self._is_current(term_id) and bool(self.head.writer)
        renewals = self.head.renewals + 1
        return self._update(is_held, renewals=renewals, writer=writer, is_yielding=is_yielding)

    def append(self, fence, batch, rows, status=Status.ACTIVE):
        is_exact = (self.head.mark, self.head.status) == (fence, status)
        if not (self.passes_fence(fence) if status is Status.ACTIVE else is_exact):
            return False
        self.on_append(batch)
        head = self.head
        self.log += ((batch, head.log_bytes),)
        log_bytes = head.log_bytes + len(batch.entries) + len(batch.changes)
        self.head = head._replace(mark=head.mark._replace(position=batch.last), log_bytes=log_bytes)
        self._write(rows)
        return True

    def trim_log(self, term_id, first, last):
        if self._is_current(term_id):
            self.log = tuple(each for each in self.log if not first <= each[0].last <= last)

    def report_rollback(self, below):
        is_behind = self._is_in_term(below) and self.head.mark.position < below.position
        return self._update(is_behind, status=Status.ROLLED_BACK)

    def load(self, cluster_id, rows):
        is_loading = self.head.status is Status.LOADING and self.head.mark.cluster_id == cluster_id
        if is_loading:
            self._write(rows)
        return self._update(is_loading, renewals=self.head.renewals + 1)

    def replace_head(self, seen, mark, status):
        is_same = (seen.mark, seen.status) == (self.head.mark, self.head.status)
        return self._update(is_same, mark=mark, status=status, writer="", is_yielding=False)
