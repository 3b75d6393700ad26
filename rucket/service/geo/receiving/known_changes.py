"""Recognizes changes from other regions that have already been merged. No I/O.

A full sync repeats every user, access key and tombstone. Committing them all could push this
region's own streams out of the log, and so start a full sync in the other direction.

The index may be stale. A change therefore counts only if it is stored, and not if a merge would
drop it for another reason.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, override

from rucket.ports.index import Transaction
from rucket.state.changes import returned_changes
from rucket.state.commands import MergeAccessKey, MergeRemoval, MergeUser
from rucket.state.outcomes import Committed
from rucket.state.rows import applied_position
from rucket.state.rules.user_commands import merge_user
from rucket.state.users.user_merging import access_key_changed_hlc
from rucket.state.versions.tombstones import deletion_in_bucket, find_any_tombstone, is_known

if TYPE_CHECKING:
    from rucket.ports.index import FullRow, Row, Snapshot, Table


def is_merged(snapshot: Snapshot, command: MergeAccessKey | MergeRemoval | MergeUser) -> bool:
    """Returns whether a command would neither change a row nor make a stream send anything."""
    match command:
        case MergeAccessKey():
            return command.changed_hlc <= access_key_changed_hlc(snapshot, command.access_key_id)
        case MergeRemoval():
            return _has_tombstone(snapshot, command) and not returned_changes(snapshot, command)
        case MergeUser():
            return _has_user(snapshot, command)


def _has_tombstone(snapshot: Snapshot, command: MergeRemoval) -> bool:
    stored = find_any_tombstone(snapshot, command.bucket_name, command.key, command.version)
    return (
        stored is not None
        and stored.owner_id == command.tombstone.owner_id
        and is_known(snapshot, stored, command.tombstone)
        # Another owner's tombstone may also have a deletion in the local bucket.
        and deletion_in_bucket(snapshot, command.bucket_name, stored) in (None, stored)
    )


def _has_user(snapshot: Snapshot, command: MergeUser) -> bool:
    _, applied_hlc = applied_position(snapshot)
    try:
        outcome = merge_user(command, applied_hlc + 1, _ReadOnlyRows(snapshot))
    except _WriteError:
        return False
    return isinstance(outcome, Committed) and outcome.existed


class _WriteError(Exception):
    """A merge has tried to write a row."""


class _ReadOnlyRows(Transaction):
    """A transaction that stops a merge at its first write."""

    def __init__(self, snapshot: Snapshot) -> None:
        self._snapshot = snapshot

    @override
    def get_with_attachment(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        return self._snapshot.get_with_attachment(table, key)

    @override
    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        return self._snapshot.scan(table, start, stop, limit)

    @override
    def scan_with_attachments(self, table: Table, start: bytes, limit: int) -> list[FullRow]:
        return self._snapshot.scan_with_attachments(table, start, limit)

    @override
    def put(self, table: Table, key: bytes, value: bytes, attachment: bytes = b"") -> None:
        raise _WriteError

    @override
    def delete(self, table: Table, key: bytes) -> None:
        raise _WriteError

    @override
    def delete_range(self, table: Table, start: bytes, stop: bytes) -> None:
        raise _WriteError
