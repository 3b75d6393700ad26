"""Distinguishes a new store from an upgraded store, whose clients may need an old rule. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.feature_versions import GUARANTEES_VERSION
from rucket.model.hlc import physical_ms_of
from rucket.ports.index import Table
from rucket.state.cluster_version import OLDEST_CLUSTER_VERSION, cluster_version
from rucket.state.rows import BUCKET

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot, Transaction

_FIRST_VERSION: Final = b"first_cluster_version"
_STARTUP_MS: Final = 3_600_000


def first_cluster_version(snapshot: Snapshot) -> int:
    """Returns the version with which the store began, or 0 if that was before version 9."""
    return int.from_bytes(snapshot.get(Table.META, _FIRST_VERSION) or b"")


def record_first_version(version: int, hlc: int, transaction: Transaction) -> None:
    """Records the version to which a new store is about to be raised.

    A store of the first release has never been raised either, but its buckets are old. A new
    cluster can create buckets shortly before its leader raises the version.
    """
    if version < GUARANTEES_VERSION or cluster_version(transaction) > OLDEST_CLUSTER_VERSION:
        return
    for _, row in transaction.scan(Table.BUCKETS, b"", None, 1):
        if physical_ms_of(hlc) - physical_ms_of(BUCKET.decode(row).created_hlc) > _STARTUP_MS:
            return
    transaction.put(Table.META, _FIRST_VERSION, version.to_bytes(2))
