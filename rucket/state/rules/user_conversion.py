"""Converts whole user records from earlier cluster versions to individual attributes. No I/O.

Users are converted in batches. The command that raises the cluster version converts the first
batch. A row in META tracks the position until all users are converted. An unconverted user works as
before, and is converted early if modified. The upgrade to cluster version 5 makes another pass over
the users to write their rows in IAM_LINKS.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.feature_versions import BOUND_GRANTS_VERSION
from rucket.ports.index import Table
from rucket.state.buckets.account_quotas import accounts_with_quota, sync_account_quota
from rucket.state.buckets.import_access import sync_all_import_flags
from rucket.state.buckets.quota_counters import sync_all_quota_counters
from rucket.state.cluster_version import cluster_version, raise_cluster_version
from rucket.state.iam.indexing import supports_iam_records
from rucket.state.iam.legacy_grants import record_upgrade
from rucket.state.outcomes import Committed
from rucket.state.regions.entities import supports_entities
from rucket.state.replay_versions import IMPORTS_VERSION, QUOTAS_VERSION, TENANT_LIMITS_VERSION
from rucket.state.rows import USER
from rucket.state.users.user_names import index_user
from rucket.state.users.user_view import convert_user

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import RaiseClusterVersion
    from rucket.state.outcomes import Outcome

USERS_PER_BATCH: Final = 200
"""The batch size is part of the state machine, because all nodes must convert the same users."""

_POSITION: Final = b"next_user_to_convert"


def raise_version_and_convert(
    command: RaiseClusterVersion, hlc: int, transaction: Transaction
) -> Outcome:
    """Raises the cluster version, and starts the conversions that the new version requires."""
    before = supports_entities(transaction), supports_iam_records(transaction)
    old_version = cluster_version(transaction)
    outcome = raise_cluster_version(command, hlc, transaction)
    if old_version < QUOTAS_VERSION <= command.version:
        sync_all_quota_counters(transaction)
    if old_version < IMPORTS_VERSION <= command.version:
        sync_all_import_flags(transaction)
    if old_version < TENANT_LIMITS_VERSION <= command.version:
        for owner_id in accounts_with_quota(transaction):
            sync_account_quota(owner_id, transaction)
    if old_version < BOUND_GRANTS_VERSION <= command.version:
        record_upgrade(hlc, transaction)
    if (supports_entities(transaction), supports_iam_records(transaction)) != before:
        _convert_from(b"", transaction)
    return outcome


def convert_users(hlc: int, transaction: Transaction) -> Outcome:
    """Converts the next batch of users to the current format, if any remain."""
    start = transaction.get(Table.META, _POSITION)
    if start is not None:
        _convert_from(start, transaction)
    return Committed(hlc, existed=start is None)


def has_users_to_convert(snapshot: Snapshot) -> bool:
    """Returns whether a conversion is in progress."""
    return snapshot.get(Table.META, _POSITION) is not None


def _convert_from(start: bytes, transaction: Transaction) -> None:
    rows = transaction.scan(Table.USERS, start, None, USERS_PER_BATCH + 1)
    for _, value in rows[:USERS_PER_BATCH]:
        user_id = USER.decode(value).canonical_id
        convert_user(user_id, transaction)
        index_user(user_id, transaction)
    if len(rows) > USERS_PER_BATCH:
        transaction.put(Table.META, _POSITION, rows[-1][0])
    elif start:
        transaction.delete(Table.META, _POSITION)
