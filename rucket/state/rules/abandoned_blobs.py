"""Tracks abandoned blobs, which no later command may reference.

A blob is written before the command that references it, so an unreferenced blob may belong to a
request that is merely slow. No clock can distinguish a slow request from a dead request. A node
therefore commits `AbandonBlobs` before it deletes orphans. A command that introduces such a blob
either comes earlier in the log, so that the node sees the reference, or comes later and is
rejected.

Each `AbandonBlobs` command stores a list of blobs. A command with new blobs carries
`blobs_begun_hlc`, a log timestamp from before those blobs existed. Only lists with a later
timestamp can contain the blobs, so a typical commit reads a single row. Lists expire after
`RETENTION_MS`. A command that is older than an expired list is rejected as well, so a wrong clock
can fail a write but cannot cause data loss.

::

    META  abandoned          timestamps of the newest list and of the newest expired list (2 x u64)
    META  abandoned/HLC      the ids of one list, concatenated; HLC has 16 hexadecimal digits
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from rucket.model.errors import ServiceUnavailable
from rucket.model.hlc import LOGICAL_BITS
from rucket.model.names import ID_SIZE_BYTES
from rucket.ports.index import Table
from rucket.state.commands import MergeVersion, MoveContent, MoveExtent, PutObject, PutPart
from rucket.state.outcomes import Committed, Rejected
from rucket.state.rows import prefix_end, reference_count

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import AbandonBlobs, Command


RETENTION_MS: Final = 7 * 24 * 60 * 60 * 1000

COMMANDS_WITH_NEW_BLOBS: Final = (PutObject, PutPart, MoveContent, MoveExtent, MergeVersion)
"""The commands that can add the first reference to a blob."""

UPLOAD_EXPIRED: Final = Rejected(
    ServiceUnavailable.code, "The upload expired before it could be committed. Please try again."
)

_SUMMARY_KEY: Final = b"abandoned"
_SUMMARY: Final = struct.Struct(">QQ")
_LIST_PREFIX: Final = b"abandoned/"
_LISTS_PER_SCAN: Final = 64
_EXPIRED_PER_COMMAND: Final = 64


def abandon_blobs(command: AbandonBlobs, hlc: int, transaction: Transaction) -> Committed:
    """Stores the command's list of abandoned blobs, and deletes some expired lists."""
    _, expired_hlc = _summary(transaction)
    stop = _list_key(max(0, hlc - (RETENTION_MS << LOGICAL_BITS)))
    for key, _ in transaction.scan(Table.META, _LIST_PREFIX, stop, _EXPIRED_PER_COMMAND):
        transaction.delete(Table.META, key)
        expired_hlc = int(key.removeprefix(_LIST_PREFIX), 16)
    transaction.put(Table.META, _list_key(hlc), b"".join(command.blob_ids))
    transaction.put(Table.META, _SUMMARY_KEY, _SUMMARY.pack(hlc, expired_hlc))
    return Committed(hlc)


def abandoned_at(snapshot: Snapshot, hlc: int) -> set[bytes]:
    """Returns the blobs listed by the `AbandonBlobs` command applied at this timestamp, if any."""
    return _ids_in(snapshot.get(Table.META, _list_key(hlc)) or b"")


def late_commit_refusal(command: Command, snapshot: Snapshot) -> Rejected | None:
    """Returns `UPLOAD_EXPIRED` if a node may have deleted any of the command's new blobs."""
    if not isinstance(command, COMMANDS_WITH_NEW_BLOBS) or not command.blobs_begun_hlc:
        return None
    newest_hlc, expired_hlc = _summary(snapshot)
    if command.blobs_begun_hlc >= newest_hlc:
        return None
    if command.blobs_begun_hlc < expired_hlc:
        return UPLOAD_EXPIRED
    extents = (command.moved,) if isinstance(command, MoveExtent) else command.content.extents
    new = {each.blob_id for each in extents if not reference_count(snapshot, each.blob_id)}
    start, stop = _list_key(command.blobs_begun_hlc + 1), prefix_end(_LIST_PREFIX)
    while lists := snapshot.scan(Table.META, start, stop, _LISTS_PER_SCAN):
        if any(blob_id in value for _, value in lists for blob_id in new):
            return UPLOAD_EXPIRED
        start = lists[-1][0] + b"\0"
    return None


def _summary(snapshot: Snapshot) -> tuple[int, int]:
    value = snapshot.get(Table.META, _SUMMARY_KEY)
    return (0, 0) if value is None else _SUMMARY.unpack(value)


def _list_key(hlc: int) -> bytes:
    return b"%s%016x" % (_LIST_PREFIX, hlc)


def _ids_in(value: bytes) -> set[bytes]:
    return {
        value[offset : offset + ID_SIZE_BYTES] for offset in range(0, len(value), ID_SIZE_BYTES)
    }
