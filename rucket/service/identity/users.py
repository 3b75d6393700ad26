"""Resolves access keys to requesters, and canonical IDs to users.

Users come from the configuration or from the index, where the admin API creates them. The
configuration takes precedence. Each user is the root of an account, which may have IAM users
(`rucket.service.identity.iam`). Every request checks the authorization epoch, so changes take
effect immediately in all workers.

A key only proves who its user is. While a grant from another region is pending, the current key is
therefore combined with each earlier state of its user. An application that has rotated its key
keeps working, and the new key has no permission that the old key would have lacked. A user's first
key replaces nothing, so that key is itself a grant.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, field, replace
from functools import lru_cache
from typing import TYPE_CHECKING

from rucket.model.records import User
from rucket.policy.requester import NamedPolicy, Requester, Session, SessionKind
from rucket.service.identity.earlier_identities import in_earlier_states, with_earlier
from rucket.service.identity.identities import identity_of_user
from rucket.service.identity.sealed_secrets import sealer_of
from rucket.service.identity.service_key_secrets import open_secret
from rucket.service.settings_standing import standing_of
from rucket.state.access.access_effects import key_grant_hlcs
from rucket.state.credentials.service_keys import ServiceKey, find_service_key
from rucket.state.grants.dependencies import first_key_hlcs
from rucket.state.grants.earlier_rows import EarlierRows, current_rows
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.links import type_count
from rucket.state.iam.lookups import tags_of_user
from rucket.state.rows import find_access_key, find_user, find_user_name
from rucket.state.users.user_view import find_user_by_id

if TYPE_CHECKING:
    from rucket.model.records import AccessKey
    from rucket.ports.index import Snapshot
    from rucket.service.context import ConfiguredUser, ServiceContext, ServiceSettings

ACCOUNT_ID_LENGTH = 12
_ACCOUNTS_PER_HALF = 10**12 // 2

SERVICE_KEY_POLICY = "service-key/"
"""The prefix of the name of a service key's policy. The key's ID follows it."""


@dataclass(frozen=True, slots=True)
class Credentials:
    """An access key's owner, and the secret for verifying signatures.

    Attributes:
        expires_ms: The time from which the credentials are refused, or 0 if they do not expire.
        is_local_only: See `ConfiguredUser`. A session inherits this from the key that started it.
    """

    requester: Requester
    secret_access_key: str = field(repr=False)
    expires_ms: int = 0
    is_local_only: bool = False


def find_credentials(context: ServiceContext, access_key_id: str) -> Credentials | None:
    """Returns the credentials of an access key, or None if the key is unknown or inactive.

    Raises:
        CorruptionError: The secret cannot be decrypted.
        ServiceUnavailable: The key belongs to a configured user whom only other nodes can verify.
    """
    settings = context.settings
    if settings.shared_values:
        standing = context.index.read(lambda snapshot: standing_of(settings, snapshot))
        if standing.differing and not standing.accepts_access_key(access_key_id):
            return None
    configured = _configured_credentials(settings).get(access_key_id)
    if configured is not None:
        return configured

    def find(snapshot: Snapshot) -> Credentials | None:
        current = _stored_credentials(context, snapshot, access_key_id)
        if current is None:
            return None
        found = in_earlier_states(
            context, snapshot, lambda earlier: find_credentials(earlier, access_key_id)
        )
        states = [(each, hlc) for each, hlc in found if each is not None]
        if len(states) < len(found):
            return None
        requester = with_earlier(current.requester, ((each.requester, hlc) for each, hlc in states))
        limits = filter(None, [current.expires_ms, *(each.expires_ms for each, _ in states)])
        return Credentials(requester, current.secret_access_key, min(limits, default=0))

    key = "access-key", access_key_id
    found = context.index.read(lambda snapshot: context.identities.get(snapshot, key, find))
    if found is not None and found.expires_ms and found.expires_ms <= context.clock.wall_ms():
        return None
    return found


def _stored_credentials(
    context: ServiceContext, snapshot: Snapshot, access_key_id: str
) -> Credentials | None:
    access_key = find_access_key(current_rows(snapshot), access_key_id)
    if access_key is None:
        return _service_key_credentials(context, snapshot, access_key_id)
    if isinstance(snapshot, EarlierRows) and snapshot.is_any_pending(
        first_key_hlcs(snapshot.current, access_key)
    ):
        return None
    user = _owner_of(snapshot, access_key)
    if user is None or user.is_disabled:
        return None
    if user.iam is not None and access_key_id in user.iam.inactive_access_key_ids:
        return None
    requester = _stored_requester(context, snapshot, user)
    if requester is None:
        return None
    return Credentials(requester, sealer_of(context.settings.sealing_key).open(access_key))


def _owner_of(snapshot: Snapshot, access_key: AccessKey) -> User | None:
    """Returns the user of a current key. In an earlier state, the user may have another name."""
    current = current_rows(snapshot)
    user = find_user(current, access_key.user_name)
    if user is None or current is snapshot:
        return user
    earlier = find_user_by_id(snapshot, user.canonical_id)
    # A deleted user may have had the same ID.
    return earlier if earlier and earlier.created_hlc >= access_key.user_created_hlc else None


def _service_key(snapshot: Snapshot, access_key_id: str) -> ServiceKey | None:
    """Returns a current service key, with the restrictions that it had in the given state."""
    current = current_rows(snapshot)
    key = find_service_key(current, access_key_id)
    if key is None or not isinstance(snapshot, EarlierRows):
        return key
    earlier = find_service_key(snapshot, access_key_id)
    if earlier is None or earlier.record.instance != key.record.instance:
        # The key may have been widened before it arrived, and its original limits are then unknown.
        grant_hlcs = key_grant_hlcs(current, access_key_id, key.record.instance)
        return None if snapshot.is_any_pending(grant_hlcs) else key
    return earlier._replace(record=key.record)


def _service_key_credentials(
    context: ServiceContext, snapshot: Snapshot, access_key_id: str
) -> Credentials | None:
    key = _service_key(snapshot, access_key_id)
    if key is None or key.is_disabled or not has_owner(context.settings, snapshot, key):
        return None
    requester = requester_by_id(context, snapshot, key.record.user_id)
    if requester is None:
        return None
    if key.policy:
        requester = requester.narrowed(NamedPolicy(SERVICE_KEY_POLICY + access_key_id, key.policy))
    session = Session(SessionKind.SERVICE_KEY, key.name, key.record.created_ms)
    secret = open_secret(key.record.secret, access_key_id, context.settings.sealing_key)
    return Credentials(replace(requester, session=session), secret, expires_ms=key.expires_ms)


def user_created_hlc(settings: ServiceSettings, snapshot: Snapshot, user_id: str) -> int | None:
    """Returns a user's creation time, 0 for a configured user, or None for an unknown user."""
    user = _find_by_id(settings, snapshot, user_id)
    if isinstance(user, User):
        return user.created_hlc
    return None if user is None else 0


def has_owner(settings: ServiceSettings, snapshot: Snapshot, key: ServiceKey) -> bool:
    """Returns whether a service key's owner still exists.

    A user who was created later with the same ID is not the owner.
    """
    return user_created_hlc(settings, snapshot, key.record.user_id) == key.record.user_created_hlc


@lru_cache(maxsize=16)
def _configured_credentials(settings: ServiceSettings) -> dict[str, Credentials]:
    """Returns the configured credentials by access key ID. For duplicates, the first user wins."""
    return {
        user.access_key_id: Credentials(
            _configured_requester(user), user.secret_access_key, is_local_only=user.is_local_only
        )
        for user in reversed(settings.users)
        if user.secret_access_key  # The root user of a scratch store has no key.
    }


def find_requester(context: ServiceContext, name: str) -> Requester | None:
    """Returns the named user as a requester, or None. IAM users are named ``123456789012/name``."""
    for configured in context.settings.users:
        if configured.name == name:
            return _configured_requester(configured)
    with context.index.snapshot() as snapshot:
        user = find_user(snapshot, name.lower() if "/" in name else name)
        return None if user is None else _stored_requester(context, snapshot, user)


def requester_by_id(context: ServiceContext, snapshot: Snapshot, user_id: str) -> Requester | None:
    """Returns the requester for a canonical ID, or None if the user is deleted or disabled."""
    user = _find_by_id(context.settings, snapshot, user_id)
    if isinstance(user, User):
        return None if user.is_disabled else _stored_requester(context, snapshot, user)
    return None if user is None else _configured_requester(user)


def enabled_root(
    settings: ServiceSettings, snapshot: Snapshot, root_id: str
) -> ConfiguredUser | User | None:
    """Returns the root user of an account, or None if the account is deleted or disabled."""
    root = _find_by_id(settings, snapshot, root_id)
    return None if isinstance(root, User) and root.is_disabled else root


def _find_by_id(
    settings: ServiceSettings, snapshot: Snapshot, canonical_id: str
) -> ConfiguredUser | User | None:
    """Returns the user with this canonical ID, or None if the user no longer exists."""
    for configured in settings.users:
        if configured.canonical_id == canonical_id:
            if settings.shared_values and not standing_of(settings, snapshot).accepts_user(
                configured
            ):
                break
            return configured
    name = find_user_name(snapshot, "canonical_id", canonical_id)
    return None if name is None else find_user(snapshot, name)


def display_name_of(settings: ServiceSettings, snapshot: Snapshot, canonical_id: str) -> str:
    """Returns the display name for a canonical ID, or an empty string if the user no longer
    exists.
    """
    user = _find_by_id(settings, snapshot, canonical_id)
    return "" if user is None else user.display_name


def user_name_of(settings: ServiceSettings, snapshot: Snapshot, canonical_id: str) -> str:
    """Returns the user name for a canonical ID, or an empty string if the user no longer exists."""
    user = _find_by_id(settings, snapshot, canonical_id)
    return "" if user is None else user.name


def find_canonical_id(settings: ServiceSettings, snapshot: Snapshot, email: str) -> str | None:
    """Returns the canonical ID of the user with this email address, or None."""
    for configured in settings.users:
        if configured.email and configured.email.lower() == email.lower():
            return configured.canonical_id
    name = find_user_name(snapshot, "email", email.lower())
    user = None if name is None else find_user(snapshot, name)
    return None if user is None else user.canonical_id


def is_user(settings: ServiceSettings, snapshot: Snapshot, canonical_id: str) -> bool:
    """Returns whether an account has this canonical ID."""
    user = _find_by_id(settings, snapshot, canonical_id)
    return user is not None and "/" not in user.name


def account_id_of(settings: ServiceSettings, snapshot: Snapshot, canonical_id: str) -> str:
    """Returns the 12-digit ID of the account whose root user has this canonical ID."""
    user = _find_by_id(settings, snapshot, canonical_id)
    if isinstance(user, User) and user.account_id:
        return user.account_id
    return derived_account_id(canonical_id)


def is_known_account(settings: ServiceSettings, snapshot: Snapshot, account_id: str) -> bool:
    """Returns whether an account exists.

    An account from an early release has no stored ID, so it is found only if it has a role.
    """
    if not (len(account_id) == ACCOUNT_ID_LENGTH and account_id.isascii() and account_id.isdigit()):
        return False
    return (
        any(derived_account_id(user.canonical_id) == account_id for user in settings.users)
        or find_user_name(snapshot, "account_id", account_id) is not None
        or type_count(snapshot, account_id, RecordType.ROLE) > 0
    )


def derived_account_id(canonical_id: str) -> str:
    """Derives the account ID of a user who has no stored account ID.

    This applies to configured users and users created by early releases. Derived IDs are in the
    lower half of the ID range, and stored IDs are in the upper half.
    """
    return f"{_number_of(canonical_id):012}"


def is_derived_account_id(text: str) -> bool:
    """Returns whether `derived_account_id` can return this string."""
    return text.isdecimal() and int(text) < _ACCOUNTS_PER_HALF


def new_account_id(snapshot: Snapshot, canonical_id: str) -> str:
    """Returns an unused account ID for a new user.

    The ID is derived from the canonical ID, so a user who is recreated with the same canonical ID
    keeps the account ID.
    """
    text = canonical_id
    while True:
        account_id = f"{_ACCOUNTS_PER_HALF + _number_of(text):012}"
        if find_user_name(snapshot, "account_id", account_id) is None:
            return account_id
        text += "+"


def _number_of(text: str) -> int:
    digest = hashlib.blake2b(text.encode(), digest_size=8).digest()
    return int.from_bytes(digest, "big") % _ACCOUNTS_PER_HALF


def _configured_requester(user: ConfiguredUser) -> Requester:
    return Requester(
        user.canonical_id,
        user.name,
        user.display_name,
        is_root=user.is_root,
        account_id=derived_account_id(user.canonical_id),
    )


def _stored_requester(context: ServiceContext, snapshot: Snapshot, user: User) -> Requester | None:
    """Returns a user as a requester, or None for an IAM user of a deleted or disabled account."""
    if user.iam is None:
        return _requester(user)
    root = enabled_root(context.settings, snapshot, user.iam.root_id)
    if root is None:
        return None
    account_id = user.name.partition("/")[0]
    return Requester(
        user.iam.root_id,
        user.iam.name,
        root.display_name,
        account_id=account_id,
        identity=identity_of_user(
            context.identities, snapshot, user.canonical_id, user.iam, account_id
        ),
        tags=tuple(tags_of_user(snapshot, user.canonical_id).items()),
    )


def _requester(user: User) -> Requester:
    account_id = user.account_id or derived_account_id(user.canonical_id)
    return Requester(user.canonical_id, user.name, user.display_name, account_id=account_id)
