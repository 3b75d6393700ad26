"""Implements ``mc admin user``.

Each MinIO user is stored as an IAM user whose access key ID is the same as the user name.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import DeleteConflict, NoSuchAccessKey, NoSuchEntity, NoSuchUser
from rucket.service.authorization.admin_actions import decide_admin_action
from rucket.service.geo.requests.setting_changes import begin_withdrawal
from rucket.service.identity import iam, service_keys
from rucket.service.identity.user_administration import NewAccessKey
from rucket.service.minio import users
from rucket.service.minio.admin_action_translation import CHOOSE_ACCESS_KEY, SET_USER_STATUS
from rucket.state.iam.links import USER
from rucket.state.users.user_view import find_user_by_id
from rucket.wire.iam.access_keys import authorize_new_key
from rucket.wire.iam.admin_grants import authorize_grants_of, authorize_removal, documents_of
from rucket.wire.iam.declared import check_deletion, check_detachment
from rucket.wire.iam.groups import groups_of
from rucket.wire.iam.permissions import attached_policies_of, detach_policies, inline_policies_of
from rucket.wire.iam.records import date_of
from rucket.wire.iam.subjects import POLICY_KEY, subject_of_user
from rucket.wire.minio.call import ITEMS_PER_SLICE, Route, parse_enabled_status
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from rucket.wire.iam.subjects import Subject
    from rucket.wire.minio.call import AdminCall

_REMOVAL_RETRIES: Final = 2


class _NewUser(msgspec.Struct, rename="camel"):
    secret_key: str
    status: str = ""


def policy_names_of(call: AdminCall, subject: Subject) -> list[str]:
    """Returns a user's or group's managed policy names. Does not check permissions."""
    with call.context.index.snapshot() as snapshot:
        return sorted({policy.name for policy in attached_policies_of(snapshot, subject)})


def group_names_of(call: AdminCall, user: Subject) -> list[str]:
    """Returns the names of a user's groups. Does not check permissions."""
    with call.context.index.snapshot() as snapshot:
        return sorted(group.name for group in groups_of(snapshot, user.id) if not group.is_deleted)


def _name(call: AdminCall) -> str:
    call.audit_parameters["UserName"] = call.parameter("accessKey")
    return call.audit_parameters["UserName"]


def _has_inactive_key(user: Subject) -> bool:
    return user.user.iam is not None and user.name in user.user.iam.inactive_access_key_ids


def _describe(call: AdminCall, user: Subject) -> dict[str, object]:
    user_info: dict[str, object] = {
        "status": "disabled" if user.user.is_disabled else "enabled",
        "updatedAt": date_of(user.user.created_hlc),
    }
    if (policies := policy_names_of(call, user)) and call.is_allowed(
        "ListAttachedUserPolicies", user
    ):
        user_info["policyName"] = ",".join(policies)
    if (groups := group_names_of(call, user)) and call.is_allowed("ListGroupsForUser", user):
        user_info["memberOf"] = groups
    return user_info


async def _add(call: AdminCall) -> None:
    """Creates a user, or replaces the secret key of an existing user."""
    name, payload = _name(call), call.document(_NewUser)
    is_enabled = parse_enabled_status(payload.status or "enabled")
    _authorize_choice(call, name)
    if not is_enabled:
        call.authorize_admin(SET_USER_STATUS)
    users.check_user(name, payload.secret_key)
    user = call.find(USER, name)
    if user is None:
        for action in (
            "CreateUser",
            "CreateAccessKey",
            *([] if is_enabled else ["UpdateAccessKey"]),
        ):
            call.as_iam(action).authorize(f"user/{name}")
        user = subject_of_user(await users.ensure_user(call.context, call.requester, name))
    # These checks also apply to a new user, because a concurrent request may have created it.
    call.authorize("CreateAccessKey", user)
    authorize_new_key(call.as_iam("CreateAccessKey"), user.user)
    users.reject_case_conflict(USER, name, user.name)
    if any(key.access_key_id == name for key in iam.access_keys_of(call.context, user.user)):
        call.authorize("DeleteAccessKey", user)
    changes_status = not is_enabled or user.user.is_disabled or _has_inactive_key(user)
    if changes_status:
        call.authorize("UpdateAccessKey", user)
        call.authorize_admin(SET_USER_STATUS)
    if changes_status and not is_enabled:
        await users.set_user_disabled(call.context, user.user, is_disabled=True)
    await users.put_access_key(call.context, user.user, NewAccessKey(name, payload.secret_key))
    if changes_status and is_enabled:
        await _enable(call, user)


def _authorize_choice(call: AdminCall, name: str) -> None:
    """Authorizes choosing a key's ID and secret.

    A user who replaces the secret of their own key chooses no ID, so only a Deny statement applies.
    The caller still checks the IAM permissions for rotating the key.
    """
    user, requester = call.find(USER, name), call.requester
    is_own_key = (
        user is not None
        and user.id == requester.user_id
        and not requester.has_derived_credentials
        and any(key.access_key_id == name for key in iam.access_keys_of(call.context, user.user))
    )
    access = access_of(call.request, CHOOSE_ACCESS_KEY)
    if not is_own_key or decide_admin_action(call.context.settings, access).is_explicit_deny:
        call.authorize_admin(CHOOSE_ACCESS_KEY)


async def _enable(call: AdminCall, user: Subject) -> None:
    if _has_inactive_key(user):
        await iam.set_access_key_active(call.context, user.user, user.name, is_active=True)
    await users.set_user_disabled(call.context, user.user, is_disabled=False)


async def _set_status(call: AdminCall) -> None:
    call.audit_parameters["Status"] = status = call.parameter("status")
    user = call.subject(USER, _name(call), "UpdateAccessKey")
    call.authorize_admin(SET_USER_STATUS)
    if parse_enabled_status(status):
        # Enabling a user also restores the user's service keys.
        authorize_grants_of(call.as_iam("UpdateAccessKey"), user)
        await _enable(call, user)
    else:
        await users.set_user_disabled(call.context, user.user, is_disabled=True)


async def _remove(call: AdminCall) -> None:
    """Deletes a user after removing the user's keys and policies.

    Nothing changes unless the requester has permission for every step.
    """
    user = call.subject(USER, _name(call), "DeleteUser")
    for _ in range(_REMOVAL_RETRIES):
        # Another region may have added a key or policy, or may have deleted or renamed the user.
        with suppress(DeleteConflict, NoSuchEntity, NoSuchUser):
            return await _remove_once(call, user)
        with call.context.index.snapshot() as snapshot:
            if (current := find_user_by_id(snapshot, user.id)) is None:
                return None
            user = subject_of_user(current)
    return await _remove_once(call, user)


async def _remove_once(call: AdminCall, user: Subject) -> None:
    gateway = call.context
    keys = iam.access_keys_of(gateway, user.user)
    with gateway.index.snapshot() as snapshot:
        attached, inline = attached_policies_of(snapshot, user), inline_policies_of(snapshot, user)
    if keys:
        call.authorize("DeleteAccessKey", user)
    for policy in attached:
        call.authorize("DetachUserPolicy", user, {POLICY_KEY: (policy.arn,)})
        detach_call = call.as_iam("DetachUserPolicy")
        authorize_removal(detach_call, user, documents_of(detach_call, policy))
        check_detachment(detach_call, user, policy)
    if inline:
        call.authorize("DeleteUserPolicy", user)
        authorize_removal(call.as_iam("DeleteUserPolicy"), user, inline.values())
    check_deletion(call.as_iam("DeleteUser"), user)
    begin_withdrawal()
    # Otherwise, the user's sessions would gain permissions when a Deny statement is removed.
    await users.set_user_disabled(gateway, user.user, is_disabled=True)
    await _delete_service_keys(call, user)
    for key in keys:
        with suppress(NoSuchEntity, NoSuchAccessKey):
            await iam.remove_access_key(gateway, user.user, key.access_key_id)
    for arn in {policy.arn for policy in attached}:
        detached = [policy for policy in attached if policy.arn == arn]
        await detach_policies(call.as_iam("DetachUserPolicy"), user, detached)
    for name in inline:
        await iam.delete_policy(gateway, user.user, name)
    # The name is not resolved again, because another region's user may have taken it meanwhile.
    if current := gateway.index.read(lambda snapshot: find_user_by_id(snapshot, user.id)):
        await iam.delete_iam_user(gateway, current)


async def _delete_service_keys(call: AdminCall, user: Subject) -> None:
    """Deletes the user's service keys, so that their IDs can be reused.

    The keys stop working anyway once the user has been deleted.
    """
    for key in await service_keys.all_service_keys(call.context, user.id):
        await service_keys.delete_service_key(call.context, key)


async def _info(call: AdminCall) -> object:
    return _describe(call, call.subject(USER, _name(call), "GetUser"))


async def _list(call: AdminCall) -> object:
    users_by_name = {}
    for count, entry in enumerate(await call.iam_list("ListUsers", "Users"), start=1):
        if (user := call.find(USER, entry["UserName"])) is not None:
            users_by_name[user.name] = _describe(call, user)
        if count % ITEMS_PER_SLICE == 0:
            await call.context.tasks.sleep(0)
    return users_by_name


ROUTES: Final = {
    "PUT add-user": Route(_add, decrypts=True),
    "PUT set-user-status": Route(_set_status),
    "DELETE remove-user": Route(_remove),
    "GET user-info": Route(_info),
    "GET list-users": Route(_list, encrypts=True),
}
