"""Stores the audit records of changes until they are delivered. This module performs no I/O.

::

    STREAMS   ordered("audit/" sink), hlc (u64), commit ID   the record as a JSON object

`apply` copies a record from its log entry in the same transaction as the change, so a record is
stored if and only if the change is applied. The rows stay until a sink has acknowledged them.
Unlike a position in the log, they outlast log truncation, so an outage of any length loses nothing.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.state.commands import NoteStream
from rucket.state.notes import RAW, Note

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import Audited


_STREAM: Final = "audit/"
_RECORDS: Final = Note(_STREAM + "*", b"", RAW, None)
_HLC_BYTES: Final = 8


class PendingAuditRecord(NamedTuple):
    """An undelivered record, and the timestamp at which its change was committed."""

    key: bytes
    hlc: int
    record: bytes


def store_record(audited: Audited, hlc: int, transaction: Transaction) -> None:
    """Queues the record of a command that has taken effect, once for each sink."""
    key = hlc.to_bytes(_HLC_BYTES, "big") + audited.commit_id
    for sink in audited.sinks:
        _RECORDS[key].store(transaction, audited.record, _STREAM + sink)


def pending_audit_records(snapshot: Snapshot, sink: str, limit: int) -> list[PendingAuditRecord]:
    """Returns the oldest undelivered records of a sink, in log order."""
    return [
        PendingAuditRecord(key, int.from_bytes(key[:_HLC_BYTES], "big"), record)
        for key, record in _RECORDS.scan(snapshot, limit, stream=_STREAM + sink).items()
    ]


def acknowledge(commit_id: bytes, sink: str, records: Sequence[PendingAuditRecord]) -> NoteStream:
    """Builds the command that removes delivered records."""
    notes = tuple(_RECORDS[record.key].deletion() for record in records)
    return NoteStream(commit_id, _STREAM + sink, None, notes)
