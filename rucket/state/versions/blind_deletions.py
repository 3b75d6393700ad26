"""Lets a deletion take effect although its object has not arrived from another region. No I/O.

An unconditional deletion that finds nothing still leaves a tombstone. The command counts as having
no local effect, so it produces no event, but the replication streams send its tombstone. The
tombstone has seen no lock, so every lock that is in force defeats it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.records import NULL_VERSION, Tombstone
from rucket.ports.index import Table
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import DeleteCondition, DeleteObject
from rucket.state.replay_versions import GUARANTEES_VERSION
from rucket.state.rows import JOINED_REGION_NAME, find_bucket
from rucket.state.versions.lock_history import LockHistory, with_terms
from rucket.state.versions.object_lock import lock_clock_ms
from rucket.state.versions.tombstone_merging import BLIND, UNVERSIONED
from rucket.state.versions.tombstones import put_local_tombstone

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import Command

_UNCONDITIONAL: Final = DeleteCondition()


def is_unconditional_removal(command: DeleteObject) -> bool:
    """Returns whether a client's deletion removes a version, whatever that version contains."""
    is_removal = command.version is not None or not command.versioning
    return is_removal and command.condition == _UNCONDITIONAL and command.expiration is None


def may_delete_blindly(snapshot: Snapshot, command: Command) -> bool:
    """Returns whether a command leaves a tombstone even if it finds nothing.

    A store that has not joined is still separate, so its clients cannot mean the peers' objects.
    """
    return (
        isinstance(command, DeleteObject)
        and bool(command.region)
        and is_unconditional_removal(command)
        and cluster_version(snapshot) >= GUARANTEES_VERSION
        and snapshot.get(Table.META, JOINED_REGION_NAME) is not None
    )


def record_blind_deletion(command: DeleteObject, hlc: int, transaction: Transaction) -> None:
    """Writes the tombstone of a deletion that has found nothing, if the deletion needs one."""
    name = command.version or NULL_VERSION
    # A tombstone could be purged before a version from the future arrives.
    if name.hlc >= hlc or not may_delete_blindly(transaction, command):
        return
    bucket = find_bucket(transaction, command.bucket_name)
    if bucket is None or bucket.bucket_id != command.bucket_id:
        return
    marks = {BLIND: 1} if command.version is not None else {BLIND: 1, UNVERSIONED: hlc}
    tombstone = Tombstone(hlc, command.region, marks, hlc, bucket.owner_id)
    checked = with_terms(tombstone, LockHistory(), lock_clock_ms(hlc, command.asked_at_ms))
    put_local_tombstone(transaction, (bucket.name, command.key), name, checked)
