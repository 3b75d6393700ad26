"""Users: from an access key to a requester, from a canonical id to a name.

Users come from the configuration or, made by the admin API, from the index; the configuration wins.
Each is the root of an account, below which there may be others (`rucket.service.identity.iam`).
Index rows are read with every request, so that a change is in force at once in every worker.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, field
from functools import lru_cache
from typing import TYPE_CHECKING

from rucket.model.records import User
from rucket.service.authorization.managed_policies import MANAGED_POLICIES
from rucket.service.authorization.requester import Identity, Requester
from rucket.service.identity.sealed_secrets import sealer_of
from rucket.state.rows import find_access_key, find_user, find_user_name

if TYPE_CHECKING:
    from rucket.model.records import AccessKey, IamUser
    from rucket.ports.index import Snapshot
    from rucket.service.gateway import ConfiguredUser, Gateway, ServiceSettings

ACCOUNT_ID_LENGTH = 12
_ACCOUNTS_PER_HALF = 10**12 // 2


@dataclass(frozen=True, slots=True)
class Credentials:
    """The user of an access key, and the secret that signatures are verified with."""

    requester: Requester
    secret_access_key: str = field(repr=False)


def find_credentials(gateway: Gateway, access_key_id: str) -> Credentials | None:
    """The credentials of an access key; None if no user has it.

    Raises:
        CorruptionError: its secret can't be opened.
    """
    configured = _configured_credentials(gateway.settings).get(access_key_id)
    if configured is not None:
        return configured

    def find(snapshot: Snapshot) -> tuple[AccessKey, Requester] | None:
        access_key = find_access_key(snapshot, access_key_id)
        user = None if access_key is None else find_user(snapshot, access_key.user_name)
        if access_key is None or user is None:
            return None
        if user.is_disabled:
            return None
        if user.iam is None:
            return access_key, _requester(user)
        requester = _requester_below(gateway.settings, snapshot, user, user.iam)
        if requester is None or access_key_id in user.iam.inactive_access_key_ids:
            return None
        return access_key, requester

    found = gateway.index.read(find)
    if found is None:
        return None
    access_key, requester = found
    secret = sealer_of(gateway.settings.sealing_key).open(access_key)
    return Credentials(requester, secret)


@lru_cache(maxsize=16)
def _configured_credentials(settings: ServiceSettings) -> dict[str, Credentials]:
    """The configuration's credentials, by access key; of two with the same one, the first."""
    return {
        user.access_key_id: Credentials(_configured_requester(user), user.secret_access_key)
        for user in reversed(settings.users)
    }


def find_requester(gateway: Gateway, name: str) -> Requester | None:
    """The user of this name, as a requester; None if there is none. Users below an account are
    named ``123456789012/name``.
    """
    for configured in gateway.settings.users:
        if configured.name == name:
            return _configured_requester(configured)
    with gateway.index.snapshot() as snapshot:
        user = find_user(snapshot, name.lower() if "/" in name else name)
        if user is None or user.iam is None:
            return None if user is None else _requester(user)
        return _requester_below(gateway.settings, snapshot, user, user.iam)


def _find_by_id(
    settings: ServiceSettings, snapshot: Snapshot, canonical_id: str
) -> ConfiguredUser | User | None:
    """The user with this canonical id; None for one who is gone."""
    for configured in settings.users:
        if configured.canonical_id == canonical_id:
            return configured
    name = find_user_name(snapshot, "canonical_id", canonical_id)
    return None if name is None else find_user(snapshot, name)


def display_name_of(settings: ServiceSettings, snapshot: Snapshot, canonical_id: str) -> str:
    """The display name of the user with this canonical id; empty for one who is gone."""
    user = _find_by_id(settings, snapshot, canonical_id)
    return "" if user is None else user.display_name


def user_name_of(settings: ServiceSettings, snapshot: Snapshot, canonical_id: str) -> str:
    """The name of the user with this canonical id; empty for one who is gone."""
    user = _find_by_id(settings, snapshot, canonical_id)
    return "" if user is None else user.name


def find_canonical_id(settings: ServiceSettings, snapshot: Snapshot, email: str) -> str | None:
    """The canonical id of the user with this e-mail address; None if there is none."""
    for configured in settings.users:
        if configured.email and configured.email.lower() == email.lower():
            return configured.canonical_id
    name = find_user_name(snapshot, "email", email.lower())
    user = None if name is None else find_user(snapshot, name)
    return None if user is None else user.canonical_id


def is_user(settings: ServiceSettings, snapshot: Snapshot, canonical_id: str) -> bool:
    """Whether an account has this canonical id."""
    user = _find_by_id(settings, snapshot, canonical_id)
    return user is not None and "/" not in user.name


def account_id_of(settings: ServiceSettings, snapshot: Snapshot, canonical_id: str) -> str:
    """The 12 digits of the account that the user with this canonical id is the root of."""
    user = _find_by_id(settings, snapshot, canonical_id)
    if isinstance(user, User) and user.account_id:
        return user.account_id
    return derived_account_id(canonical_id)


def derived_account_id(canonical_id: str) -> str:
    """The account of a user without a stored one: of the configuration, or made by an early
    release. It is in the lower half of all accounts; stored ones are in the upper half.
    """
    return f"{_number_of(canonical_id):012}"


def new_account_id(snapshot: Snapshot, canonical_id: str) -> str:
    """A new user's account, which no other user has. It follows from the canonical id, so that a
    user who is deleted and made again with the same id keeps it.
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


def _requester_below(
    settings: ServiceSettings, snapshot: Snapshot, user: User, iam: IamUser
) -> Requester | None:
    """A user below an account; None where the account is gone, or disabled."""
    root = _find_by_id(settings, snapshot, iam.root_id)
    if root is None or (isinstance(root, User) and root.is_disabled):
        return None
    managed = [MANAGED_POLICIES[arn] for arn in iam.managed_policies if arn in MANAGED_POLICIES]
    return Requester(
        iam.root_id,
        iam.name,
        root.display_name,
        account_id=user.name.partition("/")[0],
        identity=Identity(user.canonical_id, iam.path, (*iam.policies.values(), *managed)),
    )


def _requester(user: User) -> Requester:
    account_id = user.account_id or derived_account_id(user.canonical_id)
    return Requester(user.canonical_id, user.name, user.display_name, account_id=account_id)
