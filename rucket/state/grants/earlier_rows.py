"""Shows users and IAM records as they were just before a pending grant was made. No I/O.

The states follow the timestamps of the changes, and not the order of their merges. A full sync can
deliver the removal of an old policy before the new policy that preceded it. A state between those
merges never existed, and would refuse requests that every real state allowed.
"""

from __future__ import annotations

from bisect import bisect_right
from functools import cache
from itertools import pairwise
from typing import TYPE_CHECKING, Final, override

from rucket.ports.index import Snapshot, Table
from rucket.state.access.access_effects import deletes_record, disables_group
from rucket.state.cluster_version import cluster_version
from rucket.state.grants.pending_grants import pending_grants
from rucket.state.iam.user_facts import stored_facts, with_facts
from rucket.state.regions.entities import ENTITY
from rucket.state.replay_versions import GRANT_TIMES_VERSION
from rucket.state.rows import USER
from rucket.state.users.user_view import is_converted

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.index import FullRow, Row
    from rucket.state.grants.grant_index import GrantIndex

NOW_HLC: Final = 2**64
"""Selects the current state in `EarlierRows`."""

_OLDEST_HLC: Final = 1
"""Selects the state that lacks the whole merge of every pending grant."""


class Timeline:
    """The order of the pending changes to identities.

    Attributes:
        awaited: The timestamps of the pending changes, in ascending order.
        ends: The timestamps at which the earlier states ended, in ascending order. A state during
            which its region changed no object protects no object, and is left out.
    """

    def __init__(self, snapshot: Snapshot) -> None:
        grants = [grant for grant in pending_grants(snapshot).values() if grant.rows]
        changes = [each for grant in grants for each in grant.awaited]
        changes.sort(key=lambda each: each.hlc)
        self.awaited = [each.hlc for each in changes]
        # A merge can also contain changes that precede the first pending change.
        self.ends = [_OLDEST_HLC, self.awaited[0]] if changes else []
        self.ends += [new.hlc for old, new in pairwise(changes) if not new.directly_follows(old)]


class ReplacedRows:
    """The earlier values of the identity rows.

    Args:
        timeline: Reads all grants, so it is called only for an identity with a pending change.

    Attributes:
        is_empty: Whether no change to an identity is pending.
        restores_records: Whether a state includes the groups and policies that were deleted
            after its end. Earlier cluster versions do not keep all their values.
    """

    def __init__(
        self, snapshot: Snapshot, index: GrantIndex, timeline: Callable[[], Timeline]
    ) -> None:
        self._index = index
        self.timeline = cache(timeline)
        self.is_empty = not index.has_identity_grants
        self.restores_records = (
            not self.is_empty and cluster_version(snapshot) >= GRANT_TIMES_VERSION
        )

    def history(self, table: Table, key: bytes) -> list[tuple[set[int], bytes | None]]:
        """Returns the pending timestamps and the replaced value of each grant that changed a row.

        The list is in the order of the merges.
        """
        return [
            ({each.hlc for each in grant.awaited}, row.value)
            for grant in self._index.of_rows([(table, key)]).values()
            for row in grant.rows
            if (row.table, row.key) == (table, key)
        ]

    def is_any_pending(self, timestamps: set[int]) -> bool:
        """Returns whether a change to an identity with one of these timestamps is pending."""
        return any(each.rows for each in self._index.awaiting(timestamps).values())

    def end_before(self, hlc: int) -> int | None:
        """Returns the end of the newest state that lacks the change with this timestamp."""
        ends = self.timeline().ends if hlc else []
        count = bisect_right(ends, hlc)
        return ends[count - 1] if count else None

    def start_of(self, hlc: int) -> int:
        """Returns the start of the state in which the change with this timestamp was made.

        Only a pending change starts a state, because the time before any other change is not
        checked separately.
        """
        awaited = self.timeline().awaited
        count = bisect_right(awaited, hlc)
        return awaited[count - 1] if count else _OLDEST_HLC

    def keys_between(self, table: Table, start: bytes, stop: bytes | None) -> list[bytes]:
        """Returns the keys in a range that have earlier values."""
        return [] if self.is_empty else self._index.replaced_keys(table, start, stop)


class EarlierRows(Snapshot):
    """A snapshot without the pending changes from `end_hlc` on, in which no grant is pending.

    Attributes:
        current: The underlying snapshot.
        since_hlc: The start of the state with the newest change that the rows which have been read
            include, or 0. The states since then look the same to this reader, so they need not be
            checked.
    """

    def __init__(self, snapshot: Snapshot, replaced: ReplacedRows, end_hlc: int) -> None:
        self.current = snapshot
        self.since_hlc = 0
        self._replaced = replaced
        self._end_hlc = end_hlc

    def is_any_pending(self, timestamps: set[int]) -> bool:
        """Returns whether a change with one of these timestamps is pending in the current state."""
        return self._replaced.is_any_pending(timestamps)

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
        history = self._replaced.history(table, key)
        entities = [
            ENTITY.decode(value) if table is Table.ENTITIES and value else None
            for value in (*(value for _, value in history[1:]), current)
        ]
        for position, (pending, before) in enumerate(history):
            entity = entities[position]
            if entity is not None and disables_group(entity):
                continue  # Disabling can be repeated, so the group may have been disabled earlier.
            # One merge can contain changes that were made long apart.
            hlc = min(pending) if entity is None else entity.newest_hlc
            # A lost change waits for the later change that has replaced it.
            later = {each.newest_hlc for each in entities[position + 1 :] if each}
            if not self._includes(max([hlc, *(later & pending)])):
                return before
        if (entity := entities[-1]) is not None and self._replaced.restores_records:
            # Such a revocation is never pending, but usually follows a pending replacement.
            hlc = entity.newest_hlc
            is_recent = deletes_record(entity) and hlc >= self._replaced.timeline().awaited[0]
            if is_recent and not self._includes(hlc):
                return None
        return current

    def _includes(self, hlc: int) -> bool:
        if max(hlc, _OLDEST_HLC) >= self._end_hlc:
            return False
        self.since_hlc = max(self.since_hlc, self._replaced.start_of(hlc))
        return True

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
