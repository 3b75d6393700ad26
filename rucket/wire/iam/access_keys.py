"""The IAM operations for managing users' access keys."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import AccessDenied, ConcurrentModification, NoSuchEntity
from rucket.model.hlc import physical_ms_of
from rucket.service.identity import iam
from rucket.service.identity.key_blocks import is_key_blocked
from rucket.service.identity.users import has_owner, user_name_of
from rucket.state.credentials.key_uses import last_use
from rucket.state.credentials.service_keys import find_service_key
from rucket.state.rows import find_access_key, find_user
from rucket.wire.http.timestamps import format_iso8601
from rucket.wire.iam import root_keys
from rucket.wire.iam.admin_grants import authorize_grants_of
from rucket.wire.iam.call import PAGING, Operation
from rucket.wire.iam.declared import check_key_deletion
from rucket.wire.iam.pages import page_of
from rucket.wire.iam.subjects import authorize_for, subject_of_user
from rucket.wire.iam.users import authorized_user

if TYPE_CHECKING:
    from rucket.model.records import IamUser, User
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceSettings
    from rucket.wire.iam.call import Call, Value


def _metadata(name: str, key_id: str, created_ms: int, *, is_active: bool) -> dict[str, Value]:
    return {
        "UserName": name,
        "AccessKeyId": key_id,
        "Status": "Active" if is_active else "Inactive",
        "CreateDate": format_iso8601(created_ms),
    }


def _keys_of_root(call: Call) -> dict[str, dict[str, Value]]:
    name = call.requester.name
    return {
        key.access_key_id: _metadata(
            name, key.access_key_id, key.record.created_ms, is_active=not key.is_disabled
        )
        for key in root_keys.keys_of_root(call)
    }


def _keys_of_user(call: Call, user: User, iam_user: IamUser) -> dict[str, dict[str, Value]]:
    return {
        key.access_key_id: _metadata(
            iam_user.name,
            key.access_key_id,
            physical_ms_of(key.created_hlc),
            is_active=key.access_key_id not in iam_user.inactive_access_key_ids,
        )
        for key in iam.access_keys_of(call.context, user)
    }


def authorize_new_key(call: Call, user: User) -> None:
    """Checks that creating an access key for an IAM user would not escalate privileges.

    The key must not give the requester additional admin actions, or let the requester bypass the
    restrictions of a session.
    """
    if user.canonical_id != call.requester.user_id:
        authorize_grants_of(call, subject_of_user(user))
    elif call.requester.has_derived_credentials:
        # The new key would have neither the policy nor the expiry of these credentials.
        raise AccessDenied(
            "You cannot use temporary credentials or a service key to create an access key for "
            "yourself. Sign the request with one of your long-term access keys."
        )


async def _create_access_key(call: Call) -> Value:
    if root_keys.targets_root_user(call):
        new_key = await root_keys.create_key(call)
        keys = _keys_of_root(call)
    else:
        user, iam_user = authorized_user(call)
        authorize_new_key(call, user)
        new_key = await iam.add_access_key(call.context, user)
        keys = _keys_of_user(call, user, iam_user)
    if new_key.access_key_id not in keys:
        raise ConcurrentModification(
            "The user was changed by a concurrent request. List the user's access keys to check "
            "whether the requested key was created."
        )
    return {
        "AccessKey": {**keys[new_key.access_key_id], "SecretAccessKey": new_key.secret_access_key}
    }


async def _list_access_keys(call: Call) -> Value:
    is_root = root_keys.targets_root_user(call)
    keys = _keys_of_root(call) if is_root else _keys_of_user(call, *authorized_user(call))
    return page_of(call, "AccessKeyMetadata", keys)


async def _update_access_key(call: Call) -> Value:
    is_active = call.choice("Status", "Active", "Inactive") == "Active"
    if root_keys.targets_root_user(call):
        await root_keys.set_key_status(call, is_active=is_active)
    else:
        user, _ = authorized_user(call)
        key_id, is_owner = call.text("AccessKeyId"), user.canonical_id == call.requester.user_id
        if is_active and not is_owner:
            authorize_grants_of(call, subject_of_user(user))
        elif is_active and is_key_blocked(call.context, user, key_id):
            raise AccessDenied(
                f"You cannot activate the access key {key_id}, because someone else deactivated "
                "it. Ask an administrator to activate it, or replace the key."
            )
        await iam.set_access_key_active(
            call.context, user, key_id, is_active=is_active, blocks_owner=not is_owner
        )
    return {}


async def _delete_access_key(call: Call) -> Value:
    if root_keys.targets_root_user(call):
        await root_keys.delete_key(call)
    else:
        user, _ = authorized_user(call)
        check_key_deletion(call, subject_of_user(user), call.text("AccessKeyId"))
        call.stop_if_dry_run()
        await iam.remove_access_key(call.context, user, call.text("AccessKeyId"))
    return {}


async def _get_access_key_last_used(call: Call) -> Value:
    gateway, key_id = call.context, call.text("AccessKeyId")
    with gateway.index.snapshot() as snapshot:
        user, last = _user_of_key(gateway.settings, snapshot, key_id), last_use(snapshot, key_id)
    iam_user = None if user is None else user.iam
    requester = call.requester
    if user is not None and iam_user is not None and iam_user.root_id == requester.canonical_id:
        authorize_for(call, subject_of_user(user))
    elif user is not None and user.canonical_id == requester.canonical_id:
        call.authorize("root")
    else:
        call.authorize("user/*")
        raise NoSuchEntity(f"The Access Key with id {key_id} cannot be found.")
    last_used: dict[str, Value] = {"ServiceName": "N/A", "Region": "N/A"}
    if last is not None:
        use, region = last
        date = format_iso8601(use.used_ms)
        last_used = {"LastUsedDate": date, "ServiceName": use.service, "Region": region}
    return {"UserName": (iam_user or user).name, "AccessKeyLastUsed": last_used}


def _user_of_key(settings: ServiceSettings, snapshot: Snapshot, key_id: str) -> User | None:
    if (access_key := find_access_key(snapshot, key_id)) is not None:
        return find_user(snapshot, access_key.user_name)
    key = find_service_key(snapshot, key_id)
    if key is None or not has_owner(settings, snapshot, key):
        return None
    return find_user(snapshot, user_name_of(settings, snapshot, key.record.user_id))


OPERATIONS: Final = {
    "CreateAccessKey": Operation(_create_access_key, "UserName"),
    "DeleteAccessKey": Operation(_delete_access_key, "UserName AccessKeyId DryRun"),
    "GetAccessKeyLastUsed": Operation(_get_access_key_last_used, "AccessKeyId"),
    "ListAccessKeys": Operation(_list_access_keys, f"UserName {PAGING}"),
    "UpdateAccessKey": Operation(_update_access_key, "UserName AccessKeyId Status"),
}
