"""Shows users and IAM records as they were just before a pending grant was made. No I/O.

The states follow the timestamps of the changes, and not the order of their merges. A full sync can
deliver the removal of an old policy before the new policy that preceded it. A state between those
merges never existed, and would refuse requests that every real state allowed.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from itertools import pairwise
from typing import TYPE_CHECKING, Final

from typing_extensions import override

from rucket.model.feature_versions import GRANT_TIMES_VERSION
from rucket.ports.index import Snapshot, Table
from rucket.state.access_effects import retires_record
from rucket.state.cluster_version import cluster_version
from rucket.state.entities import ENTITY
from rucket.state.grants.pending_grants import pending_grants
from rucket.state.iam.user_facts import stored_facts, with_facts
from rucket.state.rows import USER
from rucket.state.users.user_view import is_converted

if TYPE_CHECKING:
    from rucket.ports.index import FullRow, Row

NOW_HLC: Final = 2**64
"""Selects the current state in `EarlierRows`."""


class ReplacedRows:
    """The earlier values of the identity rows.

    Attributes:
        ends: The timestamps at which the earlier states ended, in ascending order. A state during
            which its region changed no object protects no object, and is left out.
        values: For each row, the timestamp of each grant that replaced it and the replaced value,
            in the order of the merges.
        restores_records: Whether a state includes the groups and policies that were deleted or
            disabled after its end. Earlier cluster versions do not keep all their values.
    """

    def __init__(self, snapshot: Snapshot) -> None:
        grants = [grant for grant in pending_grants(snapshot).values() if grant.rows]
        changes = sorted((grant.awaited[0] for grant in grants), key=lambda each: each.hlc)
        self.ends = [each.hlc for each in changes[:1]]
        self.ends += [new.hlc for old, new in pairwise(changes) if not new.directly_follows(old)]
        self.values: dict[tuple[Table, bytes], list[tuple[int, bytes | None]]] = {}
        for grant in grants:
            for row in grant.rows:
                history = self.values.setdefault((row.table, row.key), [])
                history.append((grant.awaited[0].hlc, row.value))
        self._sorted = sorted(self.values)
        self.restores_records = cluster_version(snapshot) >= GRANT_TIMES_VERSION

    def end_before(self, hlc: int) -> int | None:
        """Returns the end of the newest state that lacks the change with this timestamp."""
        count = bisect_right(self.ends, hlc)
        return self.ends[count - 1] if count else None

    def keys_between(self, table: Table, start: bytes, stop: bytes | None) -> list[bytes]:
        """Returns the keys in a range that have earlier values."""
        first = bisect_left(self._sorted, (table, start))
        end = bisect_left(self._sorted, (table + 1, b"") if stop is None else (table, stop))
        return [key for _, key in self._sorted[first:end]]


class EarlierRows(Snapshot):
    """A snapshot without the pending changes from `end_hlc` on, in which no grant is pending.

    Attributes:
        current: The underlying snapshot.
        since_hlc: The newest pending change that the rows which have been read include, or 0. The
            states since then look the same to this reader, so they need not be checked.
    """

    def __init__(self, snapshot: Snapshot, replaced: ReplacedRows, end_hlc: int) -> None:
        self.current = snapshot
        self.since_hlc = 0
        self._replaced = replaced
        self._end_hlc = end_hlc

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
        current = self.current.get(table, key)
        history = [*self._replaced.values.get((table, key), ()), (NOW_HLC, current)]
        before: bytes | None
        for (grant_hlc, before), (_, after) in pairwise(history):
            # One merge can contain changes that were made long apart.
            own_hlc = ENTITY.decode(after).newest_hlc if table is Table.ENTITIES and after else 0
            if not self._includes(max(grant_hlc, own_hlc)):
                return before
        if table is Table.ENTITIES and current is not None and self._replaced.restores_records:
            # Such a revocation is never pending, but usually follows a pending replacement.
            entity = ENTITY.decode(current)
            if retires_record(entity) and not self._includes(entity.newest_hlc):
                return None
        return current

    def _includes(self, hlc: int) -> bool:
        if self._replaced.ends[0] <= hlc < self._end_hlc:
            self.since_hlc = max(self.since_hlc, hlc)
        return hlc < self._end_hlc

    @override
    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        if table is Table.META:
            return []
        keys = self._replaced.keys_between(table, start, stop)
        stored = self.current.scan(table, start, stop, min(limit, 2**62) + len(keys))
        rows: dict[bytes, bytes | None] = dict(stored)
        rows |= {key: self._stored(table, key) for key in keys}
        return [(key, value) for key, value in sorted(rows.items()) if value is not None][:limit]

    @override
    def get_with_attachment(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        return self.current.get_with_attachment(table, key)  # Identities have no attachments.

    @override
    def scan_with_attachments(self, table: Table, start: bytes, limit: int) -> list[FullRow]:
        return self.current.scan_with_attachments(table, start, limit)


def current_rows(snapshot: Snapshot) -> Snapshot:
    """Returns the snapshot itself, or the current state if the snapshot is an earlier state."""
    return snapshot.current if isinstance(snapshot, EarlierRows) else snapshot
