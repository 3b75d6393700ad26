"""Shows users, keys and IAM records as they were before pending grants were merged. No I/O."""

from __future__ import annotations

from bisect import bisect_left
from typing import TYPE_CHECKING

from typing_extensions import override

from rucket.ports.index import Snapshot, Table
from rucket.state.grants.pending_grants import pending_grants
from rucket.state.iam.user_facts import stored_facts, with_facts
from rucket.state.rows import USER
from rucket.state.users.user_view import is_converted

if TYPE_CHECKING:
    from rucket.ports.index import FullRow, Row


class ReplacedRows:
    """The earlier values of the identity rows. Pending grants are numbered from 0, oldest first.

    Attributes:
        count: The number of pending grants that affect identities.
        values: For each row, the number of each grant that replaced it and the replaced value.
    """

    def __init__(self, snapshot: Snapshot) -> None:
        grants = [grant for grant in pending_grants(snapshot).values() if grant.rows]
        self.count = len(grants)
        self.values: dict[tuple[Table, bytes], list[tuple[int, bytes | None]]] = {}
        for number, grant in enumerate(grants):
            for row in grant.rows:
                self.values.setdefault((row.table, row.key), []).append((number, row.value))
        self._sorted = sorted(self.values)

    def keys_between(self, table: Table, start: bytes, stop: bytes | None) -> list[bytes]:
        """Returns the keys in a range that have earlier values."""
        first = bisect_left(self._sorted, (table, start))
        end = bisect_left(self._sorted, (table + 1, b"") if stop is None else (table, stop))
        return [key for _, key in self._sorted[first:end]]


class EarlierRows(Snapshot):
    """A snapshot without the pending grants from `number` on, in which no grant is pending.

    Attributes:
        previous: The newest earlier grant that replaced any row that has been read, or None. The
            states in between look the same to this reader, so they need not be checked.
    """

    def __init__(self, snapshot: Snapshot, replaced: ReplacedRows, number: int) -> None:
        self._snapshot = snapshot
        self._replaced = replaced
        self._number = number
        self.previous: int | None = None

    @override
    def get(self, table: Table, key: bytes) -> bytes | None:
        value = self._stored(table, key)
        if table is Table.USERS and value is not None:
            # The row is derived from the user's attributes, which a local client may have changed.
            user = USER.decode(value)
            if is_converted(self, user.canonical_id):
                return USER.encode(with_facts(user, stored_facts(self, user.canonical_id)))
        return value

    def _stored(self, table: Table, key: bytes) -> bytes | None:
        for number, value in self._replaced.values.get((table, key), ()):
            if number >= self._number:
                return value
            self.previous = max(number, self.previous or 0)
        return self._snapshot.get(table, key)

    @override
    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        if table is Table.META:
            return []
        keys = self._replaced.keys_between(table, start, stop)
        stored = self._snapshot.scan(table, start, stop, min(limit, 2**62) + len(keys))
        rows: dict[bytes, bytes | None] = dict(stored)
        rows |= {key: self._stored(table, key) for key in keys}
        return [(key, value) for key, value in sorted(rows.items()) if value is not None][:limit]

    @override
    def get_with_attachment(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        return self._snapshot.get_with_attachment(table, key)  # Identities have no attachments.

    @override
    def scan_with_attachments(self, table: Table, start: bytes, limit: int) -> list[FullRow]:
        return self._snapshot.scan_with_attachments(table, start, limit)
