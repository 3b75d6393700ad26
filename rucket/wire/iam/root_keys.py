"""The access keys that an account's root user manages through IAM, by omitting UserName.

These keys are stored as service keys with a fixed name. Service keys are used because they can be
deactivated and can belong to a user defined in the configuration. Access keys created through the
admin API support neither.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import AccessDenied, LimitExceeded, NoSuchEntity
from rucket.service.identity import service_keys
from rucket.service.identity.service_key_changes import apply_key_change
from rucket.service.identity.service_keys import KeyProperties
from rucket.service.identity.user_administration import new_access_key
from rucket.service.identity.users import has_owner
from rucket.state.credentials.service_keys import OWNED_KEY, find_service_key
from rucket.state.iam.kinds import values_of
from rucket.state.iam.quotas import ACCESS_KEYS_MAX
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from rucket.service.identity.user_administration import NewAccessKey
    from rucket.state.credentials.service_keys import ServiceKey
    from rucket.wire.iam.call import Call

_NAME: Final = "iam-access-key"


def targets_root_user(call: Call) -> bool:
    """Returns whether the request comes from a root user and refers to that user's own keys.

    Raises:
        AccessDenied: The request is signed with temporary credentials or a restricted service key.
            Such credentials could bypass their policy or expiry by managing permanent keys.
    """
    if call.requester.identity is not None or call.optional("UserName"):
        return False
    if not call.requester.is_unrestricted or not _is_permanent(call):
        raise AccessDenied(
            "To manage the root user's access keys, sign the request with a permanent access key "
            "of the root user."
        )
    return True


def _is_permanent(call: Call) -> bool:
    if not call.requester.has_derived_credentials:
        return True
    key = next((key for key in keys_of_root(call) if key.access_key_id == call.access_key_id), None)
    return key is not None and not key.expires_ms


def keys_of_root(call: Call) -> list[ServiceKey]:
    """Returns the keys that the requester has created through IAM."""
    user_id, settings = call.requester.canonical_id, call.context.settings
    with call.context.index.snapshot() as snapshot:
        keys = [
            find_service_key(snapshot, each) for each in values_of(snapshot, OWNED_KEY, user_id)
        ]
        return [
            key
            for key in keys
            if key is not None
            and (key.name, key.record.user_id) == (_NAME, user_id)
            and has_owner(settings, snapshot, key)
        ]


async def create_key(call: Call) -> NewAccessKey:
    """Creates a key, or raises `LimitExceeded`."""
    if len(keys_of_root(call)) >= ACCESS_KEYS_MAX:
        raise LimitExceeded(f"Cannot exceed quota for AccessKeysPerUser: {ACCESS_KEYS_MAX}")
    key, user_id = new_access_key(call.context), call.requester.canonical_id
    await service_keys.create_service_key(call.context, user_id, key, KeyProperties(name=_NAME))
    return key


async def set_key_status(call: Call, *, is_active: bool) -> None:
    """Activates or deactivates the key specified in the request."""
    properties = KeyProperties(is_disabled=not is_active)
    access = access_of(call.request, "admin:UpdateServiceKey")
    await apply_key_change(call.context, access, _requested_key(call), properties)


async def delete_key(call: Call) -> None:
    """Deletes the key specified in the request."""
    key = _requested_key(call)
    call.stop_if_dry_run()
    await service_keys.delete_service_key(call.context, key)


def _requested_key(call: Call) -> ServiceKey:
    key_id = call.text("AccessKeyId")
    for key in keys_of_root(call):
        if key.access_key_id == key_id:
            return key
    raise NoSuchEntity(f"The Access Key with id {key_id} cannot be found.")
