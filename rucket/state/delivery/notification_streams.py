"""Stores past notification rules and each notification target's log position. No I/O.

::

    STREAMS   ordered("notifications/" target)                     the target's position in the log
              ordered("notifications/" target), "lost"             time of the last loss in ms (u64)
              ordered("notification-rules"), ordered(bucket), n    `BucketRules` until log record n

A target can be hours behind, but each event must be matched against the rules that were in force
when it happened. `apply` therefore saves a bucket's previous rules whenever they change. The rules
for a log record are the first rules saved after that record, or else the bucket's current rules.
Saved rules are removed once every target has passed them.

`apply` also creates a target's position as soon as a rule refers to the target, so the log
is retained from that record on, even if delivery is not running yet.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from rucket.model.buckets.configurations import decode_configuration
from rucket.model.buckets.notifications import NOTIFICATION, StoredNotifications
from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.model.records import Record, StreamPosition
from rucket.ports.index import Table
from rucket.state.buckets.bucket_scan import buckets_with
from rucket.state.cluster_version import cluster_version
from rucket.state.notes import Encoding, Note
from rucket.state.replay_versions import NOTIFICATIONS_VERSION
from rucket.state.rows import (
    BUCKET,
    STREAM_POSITION,
    Codec,
    applied_position,
    find_bucket,
    ordered,
)
from rucket.state.rules.stream_rules import (
    delete_stream,
    stream_position,
    stream_positions,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.buckets.notifications import NotificationRule
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot, Transaction
    from rucket.ports.log import LogEntry

STREAM_PREFIX: Final = "notifications/"
RULES_STREAM: Final = "notification-rules"

_U64: Final = struct.Struct(">Q")


class BucketRules(Record, frozen=True):
    """A bucket's owner and encoded `StoredNotifications`. Both are empty if there are no rules."""

    owner_id: str = ""
    document: bytes = b""

    @property
    def rules(self) -> tuple[NotificationRule, ...]:
        """The decoded rules."""
        if not self.document:
            return ()
        return decode_configuration(StoredNotifications, self.document).rules


SAVED_RULES: Final = Note(RULES_STREAM, b"", Codec(BucketRules), None)

_MILLISECONDS: Final = Encoding[int](_U64.pack, lambda value: _U64.unpack(value)[0])
LAST_LOSS_MS: Final = Note(f"events|{STREAM_PREFIX}*", b"lost", _MILLISECONDS, 0)
"""The time at which a stream last lost events, or 0 if it never has."""


def current_rules(bucket: BucketInfo | None) -> BucketRules:
    """Returns the notification rules stored in a bucket's row."""
    if bucket is None or NOTIFICATION not in bucket.configurations:
        return BucketRules()
    return BucketRules(bucket.owner_id, bucket.configurations[NOTIFICATION])


def save_replaced_rules(
    transaction: Transaction, replaced: Mapping[bytes, bytes | None], entry: LogEntry
) -> None:
    """Saves the notification rules replaced by a command, and gives new targets a log position.

    Args:
        replaced: The previous value of each bucket row that the command has written, by key.
    """
    if cluster_version(transaction) < NOTIFICATIONS_VERSION:
        return
    for key, row in replaced.items():
        name = key.decode()
        before = current_rules(None if row is None else BUCKET.decode(row))
        after = current_rules(find_bucket(transaction, name))
        if before == after:
            continue
        SAVED_RULES[ordered(name) + _U64.pack(entry.sequence_number)].store(transaction, before)
        _create_positions(transaction, after, entry)


def activate_stored_rules(transaction: Transaction, entry: LogEntry) -> None:
    """Creates any missing target positions after `entry` has raised the cluster version.

    Positions can be missing if another region sent rules before this cluster supported
    notifications.
    """
    if cluster_version(transaction) >= NOTIFICATIONS_VERSION:
        for bucket in buckets_with(transaction, NOTIFICATION):
            _create_positions(transaction, current_rules(bucket), entry)


def _create_positions(transaction: Transaction, active_rules: BucketRules, entry: LogEntry) -> None:
    try:
        targets = sorted({rule.target for rule in active_rules.rules})
    except CorruptionError, UnknownFormatError:
        return  # An unreadable document must not stop the node. Delivery reports it.
    for target in targets:
        if stream_position(transaction, STREAM_PREFIX + target) is None:
            _put_position(transaction, target, StreamPosition(entry.sequence_number, entry.hlc))


def rules_at(snapshot: Snapshot, bucket_name: str, sequence_number: int) -> BucketRules:
    """Returns the rules that were in force when a log record was applied."""
    bucket = ordered(bucket_name)
    later = SAVED_RULES[bucket].scan(snapshot, 1, after=bucket + _U64.pack(sequence_number - 1))
    return later.popitem()[1] if later else current_rules(find_bucket(snapshot, bucket_name))


def saved_rules(snapshot: Snapshot, after: bytes, limit: int) -> list[tuple[bytes, int]]:
    """Returns a page of `SAVED_RULES`, as pairs of name and sequence number."""
    names = SAVED_RULES.names(snapshot, limit, after)
    return [(name, _U64.unpack(name[-_U64.size :])[0]) for name in names]


def target_positions(snapshot: Snapshot) -> dict[str, StreamPosition]:
    """Returns the saved log positions of the notification targets, by target ID."""
    return {
        name.removeprefix(STREAM_PREFIX): position
        for name, position in stream_positions(snapshot).items()
        if name.startswith(STREAM_PREFIX)
    }


def skip_pending_notifications(transaction: Transaction) -> None:
    """Moves every target to the end of the log.

    Called during a restore, because backups do not include the log.
    """
    delete_stream(RULES_STREAM, transaction)
    for target in target_positions(transaction):
        _put_position(transaction, target, StreamPosition(*applied_position(transaction)))


def _put_position(transaction: Transaction, target: str, position: StreamPosition) -> None:
    key = ordered(STREAM_PREFIX + target)
    transaction.put(Table.STREAMS, key, STREAM_POSITION.encode(position))
