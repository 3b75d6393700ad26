"""The results (outcomes) of commands, and the deduplication of retried commands.

`RecentOutcomes` stores the outcomes of recent commands by commit ID. A command that is retried
after a lost response therefore executes once and returns the original outcome. The outcomes are
derived from the log. They are stored as rows keyed by log position, with an in-memory dictionary
for lookups. A second kind of row in the same table marks the commands that had no effect, and is
kept longer.

New rows are appended at the end of the table, and old rows are deleted from the start in bulk, so
the cost per commit is negligible. Retention depends only on the log position, never on batching or
restarts (`oldest_retained`).
"""

from __future__ import annotations

import struct
from itertools import takewhile
from typing import TYPE_CHECKING

import msgspec

from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.errors import CorruptionError
from rucket.model.formats import unknown_format
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.records import UNDECODABLE, Checksum, Record
from rucket.ports.index import Table
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot, Transaction

OUTCOME_COUNT_MIN = 16_384
"""The minimum number of recent commands whose results are kept.

This is far more than all gateways can have in flight. If a command is retried after its result has
expired, the result is reported as unknown (`rucket.store.store`).
"""

NOOP_COUNT_MIN = 4_194_304
"""For at least this many recent commands, the index records whether each one had an effect.

Consumers that read the log later need this information (`rucket.state.delivery.events`).
"""

_EXPIRY_BATCH_SIZE = 1024
_ROWS_PER_SCAN = 4096


class Committed(Record, frozen=True, tag=1):
    """The command took effect.

    Attributes:
        hlc: The timestamp of the command. A repeated CompleteMultipartUpload has the original
            timestamp.
        version_id: The version ID of the created object.
        etag: The unquoted ETag of the created object.
        existed: Whether the owner already had the bucket (CreateBucket), the object existed
            (DeleteObject), or the object had already been restored (ChangeObject).
        checksum: The checksum of the object that a multipart upload produced.
        is_null_version: Whether the created or deleted version has the ID ``null``.
        is_delete_marker: Whether DeleteObject created or removed a delete marker.
    """

    hlc: int
    version_id: bytes = b""
    etag: str = ""
    existed: bool = False
    checksum: Checksum | None = None
    is_null_version: bool = True
    is_delete_marker: bool = False


class Rejected(Record, frozen=True, tag=2):
    """The command had no effect, for a reason that can be reported to the client.

    `code` is an S3 error code (`rucket.model.errors`).
    """

    code: str
    message: str = ""
    details: dict[str, str] = {}


class Conflicted(Record, frozen=True, tag=3):
    """The command had no effect because the gateway's snapshot was stale.

    The gateway should retry.
    """


Outcome = Committed | Rejected | Conflicted


class MalformedOutcomeError(ValueError):
    """The message is not a valid command result."""


OUTCOME_ROW_FORMAT_VERSION = 2
_PREFIX = bytes([OUTCOME_ROW_FORMAT_VERSION])
_KEY = struct.Struct(">Q")
_NOOP_PREFIX = b"\xff"
_OUTCOME_OFFSET = len(_PREFIX) + ID_SIZE_BYTES

_encoder = msgspec.msgpack.Encoder()
_outcome_decoder: msgspec.msgpack.Decoder[Outcome] = msgpack_decoder(Outcome)


def encode_outcome(outcome: Outcome) -> bytes:
    """Encodes a command's result as MessagePack."""
    return _encoder.encode(outcome)


def decode_outcome(message: bytes | memoryview) -> Outcome:
    """Decodes a message that `encode_outcome` produced.

    Raises:
        MalformedOutcomeError: The message is not a valid command result.
    """
    try:
        return _outcome_decoder.decode(message)
    except UNDECODABLE as error:
        raise MalformedOutcomeError(str(error)) from error


class OutcomeRow(msgspec.Struct, frozen=True):
    """An OUTCOMES row, which holds the result of the command at a log position."""

    sequence_number: int
    commit_id: bytes
    outcome: Outcome


def encode_outcome_row(row: OutcomeRow) -> tuple[bytes, bytes]:
    """Encodes the key and value of an OUTCOMES row."""
    value = _PREFIX + row.commit_id + _encoder.encode(row.outcome)
    return _KEY.pack(row.sequence_number), value


def decode_outcome_row(key: bytes, value: bytes) -> OutcomeRow:
    """Decodes an OUTCOMES row.

    Raises:
        UnknownFormatError: The row was written by a newer version of Rucket.
        CorruptionError: The row is not a valid OUTCOMES row.
    """
    if len(key) != _KEY.size or len(value) < _OUTCOME_OFFSET:
        raise CorruptionError(_row_name(key), "the key or the value has the wrong size")
    if value[:1] != _PREFIX:
        raise unknown_format("a stored command result", value[0], [OUTCOME_ROW_FORMAT_VERSION])
    try:
        outcome = decode_outcome(memoryview(value)[_OUTCOME_OFFSET:])
    except MalformedOutcomeError as error:
        raise CorruptionError(_row_name(key), str(error)) from error
    return OutcomeRow(_KEY.unpack(key)[0], value[len(_PREFIX) : _OUTCOME_OFFSET], outcome)


def _row_name(key: bytes) -> str:
    return f"the stored command result with key {key.hex()}"


def oldest_retained(sequence_number: int, count_min: int = OUTCOME_COUNT_MIN) -> int:
    """Returns the oldest log position whose result is still kept after a given entry is applied."""
    return max(1, _last_expiry_position(sequence_number) - count_min + 1)


def _last_expiry_position(sequence_number: int) -> int:
    return sequence_number // _EXPIRY_BATCH_SIZE * _EXPIRY_BATCH_SIZE


def noop_row(sequence_number: int) -> tuple[bytes, bytes]:
    """Returns the key and value of the row that marks a command as having had no effect."""
    return _NOOP_PREFIX + _KEY.pack(sequence_number), _PREFIX


def decode_noop_row(key: bytes, value: bytes) -> int:
    """Returns the log position from a row that `noop_row` produced.

    Raises:
        UnknownFormatError: The row was written by a newer version of Rucket.
        CorruptionError: The row is invalid.
    """
    if len(key) != len(_NOOP_PREFIX) + _KEY.size or not key.startswith(_NOOP_PREFIX) or not value:
        raise CorruptionError(_row_name(key), "the key is invalid, or the value is empty")
    if value[:1] != _PREFIX:
        raise unknown_format("a stored command result", value[0], [OUTCOME_ROW_FORMAT_VERSION])
    sequence_number: int = _KEY.unpack_from(key, len(_NOOP_PREFIX))[0]
    return sequence_number


def is_noop_key(key: bytes) -> bool:
    """Returns whether an OUTCOMES key marks a command that had no effect."""
    return key.startswith(_NOOP_PREFIX)


def noops_between(snapshot: Snapshot, first: int, last: int) -> frozenset[int]:
    """Returns the log positions, within an inclusive range, whose commands had no effect.

    Raises:
        CorruptionError, UnknownFormatError: See `decode_noop_row`.
        ValueError: Part of the range has expired or has not been applied yet.
    """
    applied, _ = applied_position(snapshot)
    if first < oldest_retained(applied, NOOP_COUNT_MIN) or last > applied:
        raise ValueError(
            f"the index does not have the results of log records {first} to {last} (the last "
            f"applied record is {applied})"
        )
    start, stop = noop_row(first)[0], noop_row(last)[0] + b"\0"
    rows = snapshot.scan(Table.OUTCOMES, start, stop, last - first + 1)
    return frozenset(decode_noop_row(*row) for row in rows)


class RecentOutcomes:
    """The results of the most recent commands, by commit ID.

    Attributes:
        oldest_retained: Results are available for all commands executed at or after this log
            position.
    """

    def __init__(self, snapshot: Snapshot) -> None:
        self._by_commit_id: dict[bytes, tuple[int, Outcome]] = {}  # In log order.
        self.oldest_retained = 1
        self._next_expiry_position = 0  # The log position at which outcomes next expire.
        start = b""
        while rows := snapshot.scan(Table.OUTCOMES, start, _NOOP_PREFIX, _ROWS_PER_SCAN):
            for key, value in rows:
                row = decode_outcome_row(key, value)
                self._by_commit_id[row.commit_id] = row.sequence_number, row.outcome
            start = rows[-1][0] + b"\0"
        self.oldest_retained = oldest_retained(applied_position(snapshot)[0])

    def get(self, commit_id: bytes) -> Outcome | None:
        """Returns the result of a recent command, or None if the command is unknown."""
        found = self._by_commit_id.get(commit_id)
        return None if found is None else found[1]

    def record(
        self, transaction: Transaction, sequence_number: int, commit_id: bytes, outcome: Outcome
    ) -> None:
        """Stores the result of a command that has just been executed."""
        row = OutcomeRow(sequence_number, commit_id, outcome)
        transaction.put(Table.OUTCOMES, *encode_outcome_row(row))
        self._by_commit_id[commit_id] = sequence_number, outcome

    def advance(self, transaction: Transaction, sequence_number: int) -> None:
        """Expires old results after a log entry is applied, even if that entry was a duplicate."""
        if sequence_number < self._next_expiry_position:
            return
        self._next_expiry_position = _last_expiry_position(sequence_number) + _EXPIRY_BATCH_SIZE
        first = oldest_retained(sequence_number)
        if first == self.oldest_retained:
            return
        transaction.delete_range(Table.OUTCOMES, b"", _KEY.pack(first))
        first_noop = oldest_retained(sequence_number, NOOP_COUNT_MIN)
        if first_noop > 1:
            transaction.delete_range(
                Table.OUTCOMES, _NOOP_PREFIX, _NOOP_PREFIX + _KEY.pack(first_noop)
            )
        items = self._by_commit_id.items()
        for commit_id, _ in list(takewhile(lambda item: item[1][0] < first, items)):
            del self._by_commit_id[commit_id]
        self.oldest_retained = first
