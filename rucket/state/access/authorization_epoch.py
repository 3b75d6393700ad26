"""The authorization epoch, which shows whether a permission check is still current. No I/O.

Whether a write is accepted can depend on users, access keys, entities, buckets, the cluster's
membership and the cluster version. The epoch is the timestamp of the last log entry that changed
any of these. A gateway reads the epoch before it authorizes a PUT, and `apply` rejects the PUT if
the epoch has changed since. The gateway therefore needs no read barrier before the PUT.

::

    META   "authorization_epoch"   the epoch (u64), the last membership change (u64)
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from rucket.model.errors import ServiceUnavailable
from rucket.ports.index import Table
from rucket.state.cluster_version import CLUSTER_VERSION, cluster_version
from rucket.state.outcomes import Rejected
from rucket.state.regions.entities import key_of_entity_row
from rucket.state.replay_versions import EPOCH_VERSION
from rucket.state.rows import PLACEMENT

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from typing import Any

    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.regions.entities import EntityKind


AUTHORIZATION_EPOCH: Final = b"authorization_epoch"
SHARED_SETTINGS: Final = b"shared_settings"
PENDING_GRANT_PREFIX: Final = b"held-grant/"
GRANT_INDEX_PREFIX: Final = b"held-grant-index/"
SETTING_CONFLICT_PREFIX: Final = b"setting-conflict/"

WATCHED_TABLES: Final = frozenset(
    {
        *(Table.USERS, Table.USER_ATTRIBUTES, Table.ACCESS_KEYS, Table.ENTITIES),
        *(Table.BUCKETS, Table.REGION_NODES, Table.META),
    }
)
"""The tables in which a write may advance the epoch."""

STALE_AUTHORIZATION: Final = Rejected(
    ServiceUnavailable.code, "Permissions changed during this request. Please try again."
)
"""The result of a command whose epoch is stale. The gateway then authorizes the request again."""

_ROW = struct.Struct(">QQ")


def authorization_epoch(snapshot: Snapshot) -> int:
    """Returns the epoch, or 0 if the cluster version does not store it."""
    return decode_epoch_row(snapshot.get(Table.META, AUTHORIZATION_EPOCH))[0]


def membership_changed_since(snapshot: Snapshot, epoch: int) -> bool:
    """Returns whether the cluster's membership or placement has changed since the given epoch."""
    return decode_epoch_row(snapshot.get(Table.META, AUTHORIZATION_EPOCH))[1] > epoch


def decode_epoch_row(value: bytes | None) -> tuple[int, int]:
    """Returns the epoch and the timestamp of the last membership change."""
    return (0, 0) if value is None else _ROW.unpack(value)


def advance_epoch(
    transaction: Transaction,
    written: Sequence[tuple[Table, bytes]],
    hlc: int,
    kinds: Mapping[int, EntityKind[Any]],
) -> None:
    """Advances the epoch if any of the written rows can affect whether a write is accepted.

    Args:
        written: The rows of `WATCHED_TABLES` that one log entry has written or deleted.
        kinds: The entity kinds, by number.
    """
    changes_membership = any(_describes_membership(table, key) for table, key in written)
    if not changes_membership and not any(_affects_authorization(*row, kinds) for row in written):
        return
    if cluster_version(transaction) < EPOCH_VERSION:
        return
    membership_hlc = decode_epoch_row(transaction.get(Table.META, AUTHORIZATION_EPOCH))[1]
    value = _ROW.pack(hlc, hlc if changes_membership else membership_hlc)
    transaction.put(Table.META, AUTHORIZATION_EPOCH, value)


def is_covered_by_epoch(table: Table, key: bytes, kinds: Mapping[int, EntityKind[Any]]) -> bool:
    """Returns whether a row is the same in all snapshots that have the same nonzero epoch."""
    if table is Table.META and key == AUTHORIZATION_EPOCH:
        return True
    return table in WATCHED_TABLES and _affects_authorization(table, key, kinds)


def _describes_membership(table: Table, key: bytes) -> bool:
    return table is Table.REGION_NODES or (table is Table.META and key == PLACEMENT)


def _affects_authorization(table: Table, key: bytes, kinds: Mapping[int, EntityKind[Any]]) -> bool:
    if table is Table.META:
        return key in (CLUSTER_VERSION, SHARED_SETTINGS) or key.startswith(
            (PENDING_GRANT_PREFIX, GRANT_INDEX_PREFIX, SETTING_CONFLICT_PREFIX)
        )
    if table is Table.ENTITIES and key:
        return kinds[key_of_entity_row(key).kind].affects_authorization
    return True
