"""Finds the accounts of configured users who were removed under an earlier release.

That release kept no record, but grants and IAM records still name these accounts. Most of them have
only the account ID, so the account ID is the key of the new record (`namesakes`).
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rucket.model.buckets.configurations import ACL
from rucket.model.hlc import physical_ms_of
from rucket.ports.index import Table
from rucket.service.identity.stored_grants import ROWS_PER_PAGE, START, read_policies
from rucket.service.identity.users import derived_account_id, is_derived_account_id
from rucket.state.iam.configured_accounts import CONFIGURED_ACCOUNT, ConfiguredAccount
from rucket.state.iam.legacy_grants import legacy_until_hlc
from rucket.state.iam.links import linked_accounts
from rucket.state.rows import BUCKET

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.entities import EntityWrite
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceSettings
    from rucket.service.identity.stored_grants import Position

_RESTART_MS: Final = 60_000
"""A server that crashes right after the upgrade searches again at its next start."""

_ACCOUNT: Final = re.compile(rb'(?:"|arn:aws:iam::)([0-9]{12})[":]')
_CANONICAL_ID: Final = re.compile(rb"[0-9a-f]{64}")


def lost_account_writes(settings: ServiceSettings, snapshot: Snapshot) -> list[EntityWrite]:
    """Returns the missing records, but only during the upgrade.

    A later search would let any account's policy reserve the name of a future user.
    """
    upgraded_hlc = legacy_until_hlc(snapshot)
    if upgraded_hlc is not None and (
        physical_ms_of(upgraded_hlc) < settings.started_at_ms - _RESTART_MS
    ):
        return []
    named = set(linked_accounts(snapshot))
    for document in _grants(snapshot):
        named.update(each.decode() for each in _ACCOUNT.findall(document))
        named.update(derived_account_id(each.decode()) for each in _CANONICAL_ID.findall(document))
    named -= {derived_account_id(user.canonical_id) for user in settings.users}
    return [
        CONFIGURED_ACCOUNT.write(each, ConfiguredAccount(b"", is_removed=True), settings.region)
        for each in sorted(filter(is_derived_account_id, named))
        if CONFIGURED_ACCOUNT.get(snapshot, each, settings.region) is None
    ]


def _grants(snapshot: Snapshot) -> Iterator[bytes]:
    """Yields all policies and bucket ACLs. A condition can name an account too."""
    position: Position | None = START
    while position is not None:
        policies, position = read_policies(snapshot, position)
        yield from (each.document for each in policies)
    start = b""
    while rows := snapshot.scan(Table.BUCKETS, start, None, ROWS_PER_PAGE):
        yield from (BUCKET.decode(value).configurations.get(ACL, b"") for _, value in rows)
        start = rows[-1][0] + b"\0"
