"""Keeps a configured user from inheriting the account of a removed user with the same name.

Without `canonical_id`, both users would have the same ID, and so the same buckets, IAM users and
grants. A user who stays in the settings is the same user, whatever happens to its key. A removed
user who returns with its last key and secret is the same user too. In any other case, the node does
not serve until the operator has set `canonical_id`.
"""

from __future__ import annotations

import hmac
import json
import sys
from typing import TYPE_CHECKING, Final

from rucket.ports.index import Table
from rucket.service.identity.users import derived_account_id, is_user
from rucket.service.settings_standing import standing_of
from rucket.state.cluster_version import cluster_version
from rucket.state.iam.configured_accounts import CONFIGURED_ACCOUNT, ConfiguredAccount
from rucket.state.keys.shared_settings import SEALING_KEY
from rucket.state.regions.entities import key_of_entity_row, kind_prefix
from rucket.state.rows import decode_ordered, find_user_name, owner_prefix, prefix_end
from rucket.state.users.user_view import deleted_hlc_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.entities import EntityWrite
    from rucket.ports.index import Snapshot
    from rucket.service.context import ConfiguredUser, ServiceSettings

_PURPOSE: Final = "rucket configured account v1"
_FINGERPRINT_SIZE_BYTES: Final = 16
_PREFIX: Final = kind_prefix(CONFIGURED_ACCOUNT.number)


def find_namesakes(settings: ServiceSettings, snapshot: Snapshot) -> tuple[ConfiguredUser, ...]:
    """Returns the configured users who would inherit the account of a removed user."""
    return tuple(user for user in settings.users if _is_namesake(settings, snapshot, user))


def may_record_accounts(settings: ServiceSettings, snapshot: Snapshot) -> bool:
    """Returns whether this node speaks for the store. One wrong file must not remove a user."""
    if cluster_version(snapshot) < CONFIGURED_ACCOUNT.since_version:
        return False
    if SEALING_KEY not in settings.shared_values:
        return True  # A single server and a machine have only one file.
    standing = standing_of(settings, snapshot)
    return (
        standing.is_declared
        and standing.stored.is_complete
        and SEALING_KEY in standing.stored.in_force
        and not any(name.startswith("auth.") for name in standing.differing)
    )


def has_unrecorded_removal(settings: ServiceSettings, snapshot: Snapshot) -> bool:
    """Returns whether this node has yet to record that a user was removed."""
    writes = account_writes(settings, snapshot) if may_record_accounts(settings, snapshot) else []
    configured = {user.canonical_id for user in settings.users}
    return any(write.key.owner not in configured for write in writes)


def describe_namesake(user: ConfiguredUser) -> str:
    """Returns why a node with this user does not serve, and what to do."""
    return (
        f"An earlier user named {user.name} was removed from auth.users, and the new user would "
        "inherit that account's buckets and grants. To create a new account, set the user's "
        "canonical_id to the output of `openssl rand -hex 32`. To take over the earlier account, "
        f'set canonical_id = "{user.canonical_id}". Then restart.'
    )


def account_writes(settings: ServiceSettings, snapshot: Snapshot) -> list[EntityWrite]:
    """Returns the writes that bring this region's records up to date with the settings."""
    rows = snapshot.scan(Table.ENTITIES, _PREFIX, prefix_end(_PREFIX), sys.maxsize)
    recorded = {key_of_entity_row(key).owner for key, _ in rows}
    wanted = {
        user.canonical_id: ConfiguredAccount(_fingerprint(settings, user))
        for user in settings.users
        if (
            user.has_derived_id
            or {user.canonical_id, derived_account_id(user.canonical_id)} & recorded
        )
        and not _is_namesake(settings, snapshot, user)
    }
    configured = {user.canonical_id for user in settings.users}
    for canonical_id in sorted(recorded - configured):
        if (last := _own_record(settings, snapshot, canonical_id)) is not None:
            wanted[canonical_id] = ConfiguredAccount(last.fingerprint, is_removed=True)
    # An earlier release has not recorded the users that it lost, but their buckets remain.
    for owner_id in _bucket_owners(snapshot):
        if not (
            owner_id in recorded
            or is_user(settings, snapshot, owner_id)
            or deleted_hlc_of(snapshot, owner_id)
        ):
            wanted[owner_id] = ConfiguredAccount(b"", is_removed=True)
    return [
        CONFIGURED_ACCOUNT.write(canonical_id, account, settings.region)
        for canonical_id, account in wanted.items()
        if CONFIGURED_ACCOUNT.get(snapshot, canonical_id, settings.region) != account
    ]


def _is_namesake(settings: ServiceSettings, snapshot: Snapshot, user: ConfiguredUser) -> bool:
    if not user.has_derived_id:
        return False
    last = _own_record(settings, snapshot, user.canonical_id)
    if last is None and find_user_name(snapshot, "canonical_id", user.canonical_id) is None:
        last = _own_record(settings, snapshot, derived_account_id(user.canonical_id))
    if last is None or not last.is_removed or last.fingerprint == _fingerprint(settings, user):
        return False
    peers = [
        CONFIGURED_ACCOUNT.get(snapshot, user.canonical_id, it) for it in settings.other_regions
    ]
    return all(each is None or each.is_removed for each in peers)


def _own_record(
    settings: ServiceSettings, snapshot: Snapshot, canonical_id: str
) -> ConfiguredAccount | None:
    """Returns this region's record. A restored or renamed store has it under an earlier name."""
    entities = CONFIGURED_ACCOUNT.entities_of(snapshot, canonical_id)
    last = max(
        (each for each in entities if each.key.name not in settings.other_regions),
        key=lambda each: (each.key.name == settings.region, each.hlc),
        default=None,
    )
    return None if last is None else CONFIGURED_ACCOUNT.get(snapshot, canonical_id, last.key.name)


def _fingerprint(settings: ServiceSettings, user: ConfiguredUser) -> bytes:
    """A person may have chosen the secret, so a backup alone must not be enough to guess it."""
    text = json.dumps([_PURPOSE, user.access_key_id, user.secret_access_key]).encode()
    return hmac.digest(settings.sealing_key, text, "sha256")[:_FINGERPRINT_SIZE_BYTES]


def _bucket_owners(snapshot: Snapshot) -> Iterator[str]:
    start: bytes | None = b""
    while start is not None and (rows := snapshot.scan(Table.BUCKETS_BY_OWNER, start, None, 1)):
        owner_id, _ = decode_ordered(rows[0][0], 0)
        yield owner_id
        start = prefix_end(owner_prefix(owner_id))
