"""Carries the tombstones and conflicts of a bucket over to its new name. No I/O.

These rows are stored by bucket name. If they stayed behind when a name conflict renames the bucket,
a region that lacks a deletion would send the deleted object back under the new name. Each region
carries over its own rows, because only that region knows that they belong to the renamed bucket.
The full sync that follows the renaming delivers them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from rucket.model.feature_versions import DELETION_ORDER_VERSION
from rucket.ports.index import Table
from rucket.state.cluster_version import cluster_version
from rucket.state.regions.registers import RegisterKind, recorded_changes
from rucket.state.rows import CONFLICT, TOMBSTONE, ordered, prefix_end
from rucket.state.versions.tombstone_merging import deletion_in_bucket_of
from rucket.state.versions.tombstones import (
    decode_history_key,
    find_conflict,
    history_key,
    put_local_tombstone,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.records import BucketInfo, Move
    from rucket.ports.index import Row, Snapshot, Transaction

_ROWS_PER_SCAN: Final = 1000


def carry_over_history(transaction: Transaction, bucket: BucketInfo, name: str, hlc: int) -> None:
    """Gives a bucket's new name the history of the bucket, which still has its old name.

    The tombstones also stay under the old name, for the regions that have not renamed the bucket.
    """
    if cluster_version(transaction) < DELETION_ORDER_VERSION:
        return
    for row_key, value in _rows(transaction, Table.TOMBSTONES, bucket.name):
        tombstone = deletion_in_bucket_of(transaction, TOMBSTONE.decode(value), bucket.owner_id)
        if tombstone is not None:
            _, key, version = decode_history_key(row_key)
            move = tombstone.move and _renamed(tombstone.move, bucket.name, name)
            carried = replace(tombstone, noted_hlc=hlc, owner_id=bucket.owner_id, move=move)
            put_local_tombstone(transaction, (name, key), version, carried)
    removals = recorded_changes(transaction, RegisterKind.REMOVAL, bucket.name)
    others_hlc = max((it for owner, it in removals.items() if owner != bucket.owner_id), default=0)
    for row_key, value in _rows(transaction, Table.CONFLICTS, bucket.name):
        _, key, version = decode_history_key(row_key)
        is_own = CONFLICT.decode(value).metadata.hlc > others_hlc
        if is_own and find_conflict(transaction, name, key, version) is None:
            transaction.delete(Table.CONFLICTS, row_key)
            transaction.put(Table.CONFLICTS, history_key(name, key, version), value)


def _renamed(move: Move, old_name: str, name: str) -> Move:
    return replace(
        move,
        bucket_name=name if move.bucket_name == old_name else move.bucket_name,
        earlier=tuple(_renamed(each, old_name, name) for each in move.earlier),
    )


def _rows(snapshot: Snapshot, table: Table, bucket_name: str) -> Iterator[Row]:
    start = prefix = ordered(bucket_name)
    while rows := snapshot.scan(table, start, prefix_end(prefix), _ROWS_PER_SCAN):
        yield from rows
        start = rows[-1][0] + b"\0"
