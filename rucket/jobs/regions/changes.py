"""Reads the log and finds the changed rows that a region stream must send."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from rucket.model.errors import LogPositionLostError
from rucket.model.records import StreamPosition
from rucket.ports.index import read_ahead
from rucket.service.geo.receiving.renames import combine_renames
from rucket.state.changes import (
    BucketChange,
    changes_of,
    find_changed_bucket,
    has_renamed_bucket,
    idle_changes,
    returned_changes,
    should_replicate,
)
from rucket.state.commands import decode_command
from rucket.state.outcomes import NOOP_COUNT_MIN, noops_between, oldest_retained
from rucket.state.rows import applied_position
from rucket.state.rules.stream_rules import is_stream_command

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.index import IndexReader, Snapshot
    from rucket.ports.log import LogEntry, LogReader
    from rucket.state.changes import Change


class ChangedRows(NamedTuple):
    """The rows changed by a batch of log records.

    Attributes:
        before: The position before the batch.
        position: The position after the batch.
        applied: The sequence number of the last applied record.
        has_records: Whether the batch contains any records.
        needs_commit: Whether the batch contains anything besides progress records. A progress
            record must not trigger another progress record, or the stream would never become idle.
        needs_full_sync: Whether `changes` cannot express everything that changed, so a full sync is
            needed.
        by_record: The timestamp and the changes of each record, without deduplication.
    """

    changes: list[Change]
    before: StreamPosition
    position: StreamPosition
    applied: int
    has_records: bool = False
    needs_commit: bool = False
    needs_full_sync: bool = False
    by_record: Sequence[tuple[int, Sequence[Change]]] = ()


def read_changes(
    index: IndexReader, log: LogReader, position: StreamPosition, size_bytes_max: int
) -> ChangedRows:
    """Reads the log records after `position` and returns their deduplicated changes.

    Raises:
        LogPositionLostError: The records are no longer in the log.
    """
    after = position.sequence_number
    with index.snapshot() as snapshot:
        applied, _ = applied_position(snapshot)
    if applied < after:
        raise LogPositionLostError(after, applied + 1)
    if applied == after:
        return ChangedRows([], position, position, applied)
    first_known = oldest_retained(applied, NOOP_COUNT_MIN)
    if after + 1 < first_known:
        raise LogPositionLostError(after, first_known)
    entries = log.read(after, applied, size_bytes_max)
    # Nothing was written between the position and the next record, however long that gap was.
    before = StreamPosition(after, max(position.hlc, entries[0].hlc - 1))
    by_record: list[tuple[int, Sequence[Change]]] = []
    needs_full_sync = needs_commit = False
    last = entries[-1]
    with index.snapshot() as snapshot:
        idle = noops_between(snapshot, entries[0].sequence_number, last.sequence_number)
        for entry in read_ahead(snapshot, entries, _rehearse):
            command = decode_command(entry.payload)
            if is_stream_command(command):
                continue
            needs_commit = True
            if returned := returned_changes(snapshot, command):
                by_record.append((entry.hlc, returned))
            if entry.sequence_number in idle:
                if blind := idle_changes(snapshot, command, entry.hlc):
                    by_record.append((entry.hlc, blind))
                continue
            if should_replicate(snapshot, command):
                by_record.append((entry.hlc, changes_of(command, entry.hlc)))
            needs_full_sync |= has_renamed_bucket(snapshot, command, entry.hlc)
    next_position = StreamPosition(last.sequence_number, last.hlc)
    return ChangedRows(
        combine_renames(dict.fromkeys(change for _, changes in by_record for change in changes)),
        before,
        next_position,
        applied,
        has_records=True,
        needs_commit=needs_commit,
        needs_full_sync=needs_full_sync,
        by_record=by_record,
    )


def _rehearse(snapshot: Snapshot, entry: LogEntry) -> None:
    command = decode_command(entry.payload)
    returned_changes(snapshot, command)
    should_replicate(snapshot, command)


def has_later_bucket_deletion(index: IndexReader, changes: Sequence[Change], hlc: int) -> bool:
    """Returns whether any bucket in `changes` was deleted after a timestamp. This call blocks."""
    with index.snapshot() as snapshot:
        return any(
            find_changed_bucket(snapshot, BucketChange(change.name, hlc)) is None
            and find_changed_bucket(snapshot, change) is not None
            for change in changes
            if isinstance(change, BucketChange)
        )
