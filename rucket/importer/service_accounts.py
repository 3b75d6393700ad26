"""Imports MinIO's service accounts as service keys."""

from __future__ import annotations

import base64
import json
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final

from rucket.importer.losses import lost_permissions
from rucket.importer.policies import translate_identity_policy
from rucket.importer.report import NotImportedError, Status, conflict
from rucket.service.identity.service_keys import POLICY_SIZE_BYTES_MAX
from rucket.service.identity.user_administration import check_field
from rucket.service.minio.policy_comparison import are_equal, encode
from rucket.service.minio.policy_translation import is_empty_policy

if TYPE_CHECKING:
    from rucket.importer.archives import ServiceAccount
    from rucket.importer.destination import Destination
    from rucket.importer.report import Item

_PATH: Final = "/_admin/v1/service-keys"
_EXTERNAL_CLAIMS: Final = frozenset({"ldapUser", "ldapUsername", "roleArn", "sub", "iss"})
_SITE_REPLICATOR: Final = "site-replicator-0"
_UNKNOWN_EXPIRY: Final = (
    "The key's expiration is unknown, because MinIO releases before 2024-04-18 do not export it."
)
_PERMANENT: Final = (
    "The key never expires in Rucket. Check it on MinIO with `mc admin user svcacct info`, and set "
    "any expiration with `mc admin user svcacct edit --expiry`."
)


def check_importable(key_id: str, account: ServiceAccount, now_ms: int) -> None:
    """Raises NotImportedError if the service account must be skipped.

    This applies to MinIO's site replication key, expired accounts, and accounts that belong to an
    LDAP or OpenID Connect identity.
    """
    if key_id == _SITE_REPLICATOR:
        raise NotImportedError(
            Status.SKIPPED,
            "This key was skipped, because MinIO uses it internally for site replication.",
        )
    if not _EXTERNAL_CLAIMS.isdisjoint(account.claims or {}):
        raise NotImportedError(
            Status.SKIPPED,
            "This service account belongs to an LDAP or OpenID Connect identity. Create a Rucket "
            "user and an access key for the application that uses it.",
        )
    expiration = _expiration_of(account)
    if expiration is not None and expiration.timestamp() * 1000 <= now_ms:
        raise NotImportedError(
            Status.SKIPPED, f"The service account expired at {expiration.isoformat()}."
        )


def import_service_account(
    destination: Destination,
    item: Item,
    account: ServiceAccount,
    owner: str,
    *,
    allows_unknown_expiry: bool = False,
) -> None:
    """Creates the key named by `item` with all of its restrictions in a single request.

    Args:
        owner: The user who owns the key, as named in the admin API.
        allows_unknown_expiry: Whether to create a permanent key if the export lacks the expiration.
    """
    check_field("access_key_id", item.name)
    check_field("secret_access_key", account.secret_key)
    original, expiration = _policy_of(account), _expiration_of(account)
    policy = None if original is None else translate_identity_policy(original, item.notes)
    if len(encode(policy)) > POLICY_SIZE_BYTES_MAX:
        raise NotImportedError(
            Status.FAILED,
            f"The service account's policy exceeds {POLICY_SIZE_BYTES_MAX} bytes after conversion "
            "from MinIO's format. Shorten the policy.",
        )
    if policy is not None:
        item.notes += lost_permissions([policy])
    is_disabled = account.status not in ("on", "enabled")
    if is_disabled and policy is None:
        item.notes.append(
            "This disabled key has no policy of its own. Some MinIO releases drop the policy when "
            "a key is disabled. If you enable the key, it has all the permissions of its user."
        )
    found = destination.find(f"{_PATH}/{item.name}")
    is_expiry_known = bool(account.expiration)
    if found is None:
        if not is_expiry_known:
            _accept_unknown_expiry(item, is_allowed=allows_unknown_expiry)
        key = {
            "user": owner,
            "access_key_id": item.name,
            "secret_access_key": account.secret_key,
            "name": account.name,
            "description": " ".join(account.description.split()),
            "policy": policy,
            "expiration": None if expiration is None else expiration.isoformat(),
            "disabled": is_disabled,
        }
        destination.write("POST", _PATH, encode(key))
        return
    existing = json.loads(found)
    expires = existing["expiration"] and datetime.fromisoformat(existing["expiration"])
    for difference, is_equal in (
        ("another user", existing["user"].lower() == owner.lower()),
        ("a different policy", are_equal(existing["policy"], policy)),
        ("a different status", existing["disabled"] == is_disabled),
        ("a different expiration", expires == expiration or not is_expiry_known),
    ):
        if not is_equal:
            raise conflict(difference)
    item.status = Status.UNCHANGED
    if not is_expiry_known and not expires:
        item.notes.append(f"{_UNKNOWN_EXPIRY} {_PERMANENT}")


def _accept_unknown_expiry(item: Item, *, is_allowed: bool) -> None:
    if not is_allowed:
        raise NotImportedError(
            Status.FAILED,
            f"{_UNKNOWN_EXPIRY} Upgrade MinIO and export again, or pass --allow-unknown-expiry to "
            "import such keys as permanent keys.",
        )
    item.notes.append(f"{_UNKNOWN_EXPIRY} {_PERMANENT}")


def _expiration_of(account: ServiceAccount) -> datetime | None:
    """Returns the expiration in whole seconds.

    MinIO stores the year 1970 or the year 1 for a key that never expires.
    """
    if not account.expiration:
        return None
    try:
        expiration = datetime.fromisoformat(account.expiration)
    except ValueError:
        expiration = None
    if expiration is None or expiration.tzinfo is None:
        raise NotImportedError(
            Status.FAILED, "The service account's expiration is not a valid time."
        )
    if expiration.year == 1 or expiration.timestamp() == 0:
        return None
    return expiration.replace(microsecond=0)


def _policy_of(account: ServiceAccount) -> dict[str, Any] | None:
    """Returns the account's own policy, or None if it has all the permissions of its user."""
    claims, policy = account.claims or {}, account.session_policy
    try:
        if not policy and claims.get("sessionPolicy"):
            policy = base64.b64decode(claims["sessionPolicy"], validate=True).decode()
        if isinstance(policy, str):
            policy = json.loads(policy)
    except ValueError, TypeError, RecursionError:
        policy = ""
    if isinstance(policy, dict) and not is_empty_policy(encode(policy)):
        return policy
    if (policy is None or isinstance(policy, dict)) and claims.get(
        "sa-policy"
    ) != "embedded-policy":
        return None
    raise NotImportedError(
        Status.FAILED,
        "The service account's policy is missing, empty or unreadable. Importing the service "
        "account without a policy would give it all the permissions of its user.",
    )
