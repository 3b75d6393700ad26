"""Keeps the owner of a service key from undoing an administrator's restrictions."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from rucket.model.errors import AccessDenied
from rucket.service.authorization.admin_actions import GRANT_ADMIN_ACTIONS, decide_admin_action
from rucket.service.identity.service_key_permissions import authorize_key_action, user_id_of
from rucket.service.identity.service_keys import update_service_key
from rucket.service.identity.user_administration import check_field
from rucket.state.credentials.service_keys import DISABLED_BY, is_disabled_by_owner, user_block_name

if TYPE_CHECKING:
    from rucket.service.authorization.decision import Access
    from rucket.service.context import ServiceContext
    from rucket.service.identity.service_keys import KeyProperties
    from rucket.state.credentials.service_keys import ServiceKey


async def change_service_key(
    context: ServiceContext,
    access: Access,
    key: ServiceKey,
    properties: KeyProperties,
    secret: str | None,
) -> None:
    """Updates a key for a requester whose ``admin:UpdateServiceKey`` access is already authorized.

    Raises:
        AccessDenied: The owner widens the key but may not create keys, or enables a key that
            someone else disabled.
    """
    settings = context.settings
    is_owner = user_id_of(access.requester) == key.record.user_id
    enables = _enables(key, properties)
    if is_owner and (enables or secret is not None or _may_widen(key, properties)):
        creation = replace(access, action="admin:CreateServiceKey")
        authorize_key_action(settings, creation, access.requester)
    await apply_key_change(context, access, key, properties, secret)


async def apply_key_change(
    context: ServiceContext,
    access: Access,
    key: ServiceKey,
    properties: KeyProperties,
    secret: str | None = None,
) -> None:
    """Like `change_service_key`, for a requester who is already known to be able to create keys."""
    is_owner = user_id_of(access.requester) == key.record.user_id
    if (
        is_owner
        and _enables(key, properties)
        and not context.index.read(lambda rows: is_disabled_by_owner(rows, key))
    ):
        if not _is_administrator(context, access):
            raise AccessDenied(
                f"You cannot enable the service key {key.access_key_id}, because it was disabled "
                "by an administrator or before the upgrade to release 0.3.0 was finalized. Ask an "
                "administrator to enable it."
            )
        is_owner = False
    await update_service_key(context, key, properties, secret, is_owner=is_owner)


def authorize_key_id(context: ServiceContext, access: Access, key_id: str) -> None:
    """Checks that a new key does not restore a key of the requester that someone else disabled.

    Raises:
        AccessDenied: Such a key had this ID.
        InvalidArgument: The ID is invalid.
    """
    check_field("access_key_id", key_id)
    block = user_block_name(user_id_of(access.requester))
    is_blocked = context.index.read(lambda rows: DISABLED_BY.get(rows, key_id, block))
    if is_blocked and not _is_administrator(context, access):
        raise AccessDenied(
            f"You cannot reuse the ID {key_id}, because an administrator disabled your key with "
            "this ID. Choose a different ID and a new secret."
        )


def _is_administrator(context: ServiceContext, access: Access) -> bool:
    needed = access, replace(access, action=GRANT_ADMIN_ACTIONS)
    return all(decide_admin_action(context.settings, each).is_allowed for each in needed)


def _enables(key: ServiceKey, properties: KeyProperties) -> bool:
    return key.is_disabled and properties.is_disabled is False


def _may_widen(key: ServiceKey, properties: KeyProperties) -> bool:
    """Any replacement of a policy counts, because policies cannot be compared in general."""
    if key.policy and properties.policy not in (None, key.policy):
        return True
    expires_ms = properties.expires_ms
    return bool(key.expires_ms) and expires_ms is not None and not 0 < expires_ms <= key.expires_ms
