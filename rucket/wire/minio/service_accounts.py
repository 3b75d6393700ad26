"""Implements ``mc admin user svcacct`` and ``mc admin accesskey`` using service keys."""

from __future__ import annotations

import re
from datetime import UTC, datetime
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import AccessDenied, InvalidArgument
from rucket.service.identity import service_keys
from rucket.service.identity.principals import resolve_user
from rucket.service.identity.service_key_changes import authorize_key_id, change_service_key
from rucket.service.identity.service_key_permissions import authorize_key_action, user_id_of
from rucket.service.identity.service_keys import KeyProperties
from rucket.service.identity.user_administration import new_access_key
from rucket.service.identity.users import find_requester, has_owner
from rucket.service.minio.policy_translation import is_empty_policy
from rucket.service.sessions import revocation
from rucket.state.credentials.service_keys import find_service_key
from rucket.state.users.user_view import find_user_by_id
from rucket.wire.admin.service_keys import expires_ms_of
from rucket.wire.http.timestamps import format_iso8601
from rucket.wire.minio.call import Route
from rucket.wire.minio.errors import MinioError, not_found
from rucket.wire.minio.policies import to_iam_policy, to_minio_policy
from rucket.wire.minio.unsupported import unsupported_error
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from rucket.policy.requester import Requester
    from rucket.state.credentials.service_keys import ServiceKey
    from rucket.wire.minio.call import AdminCall

_NEVER: Final = datetime(1970, 1, 1, tzinfo=UTC)
_GENERATED_BY_MC: Final = re.compile(r"[0-9A-Z]{20} [0-9A-Za-z+]{40}")
_IS_DISABLED: Final = {"on": False, "enabled": False, "off": True, "disabled": True, "": None}


class _NewAccount(msgspec.Struct, rename="camel"):
    target_user: str = ""
    access_key: str = ""
    secret_key: str = ""
    policy: msgspec.Raw = msgspec.Raw()
    name: str = ""
    description: str = ""
    comment: str = ""
    status: str = ""
    expiration: datetime | None = None


class _AccountChange(msgspec.Struct, rename="camel"):
    new_secret_key: str = ""
    new_policy: msgspec.Raw = msgspec.Raw()
    new_status: str = ""
    new_name: str = ""
    new_description: str = ""
    new_expiration: datetime | None = None


def _authorize(
    call: AdminCall, action: str, owner: Requester | None, *, needs_admin: bool = False
) -> None:
    access = access_of(call.request, f"admin:{action}")
    authorize_key_action(call.context.settings, access, owner, needs_admin=needs_admin)


def _stored_name(call: AdminCall, name: str) -> str:
    """Returns Rucket's name for a MinIO user. MinIO's name for the root user is its access key."""
    for user in call.context.settings.users:
        if user.is_root and name == user.access_key_id:
            return user.name
    return f"{call.requester.account_id}/{name}"


def _minio_name(call: AdminCall, user_id: str) -> str:
    for configured in call.context.settings.users:
        if configured.canonical_id == user_id:
            return configured.access_key_id if configured.is_root else configured.name
    user = call.context.index.read(lambda snapshot: find_user_by_id(snapshot, user_id))
    if user is None:
        return ""
    is_same_account = user.iam is not None and user.iam.root_id == call.requester.canonical_id
    return user.iam.name if user.iam is not None and is_same_account else user.name


def _find_owner(call: AdminCall, name: str) -> Requester | None:
    owner = find_requester(call.context, _stored_name(call, name)) if name else call.requester
    has_case_mismatch = name and owner is not None and owner.identity and owner.name != name
    return None if has_case_mismatch else owner


def _owner(call: AdminCall, name: str, action: str, *, needs_admin: bool = False) -> Requester:
    """Authorizes an action on a user's keys. The user defaults to the requester."""
    owner = _find_owner(call, name)
    _authorize(call, action, owner, needs_admin=needs_admin)
    if owner is None:
        raise not_found("user", name)
    if owner.role_arn:
        raise InvalidArgument("A role cannot own service accounts. Specify a user.")
    return owner


def _key(call: AdminCall, action: str, *, needs_admin: bool = False) -> ServiceKey:
    """Authorizes an action on the key specified in the request."""
    gateway = call.context
    call.audit_parameters["AccessKeyId"] = key_id = call.parameter("accessKey")
    with gateway.index.snapshot() as snapshot:
        key = find_service_key(snapshot, key_id)
        is_owned = key is not None and has_owner(gateway.settings, snapshot, key)
    owner = resolve_user(gateway, key.record.user_id) if key and is_owned else None
    _authorize(call, action, owner, needs_admin=needs_admin)
    if key is None:
        message = f"The specified service account is not found: {key_id}"
        raise MinioError("XMinioInvalidIAMCredentials", message, HTTPStatus.NOT_FOUND)
    return key


async def _policy(call: AdminCall, policy: msgspec.Raw) -> bytes | None:
    """Returns the translated policy, an empty value to remove the policy, or None to keep it."""
    document = bytes(policy)
    if not document:
        return None
    return b"" if is_empty_policy(document) else await to_iam_policy(call, document)


def _expires_ms(expiration: datetime | None) -> int | None:
    if expiration is None:
        return None
    is_unset = expiration == _NEVER or expiration.year == 1
    return 0 if is_unset else expires_ms_of(expiration)


def _is_disabled(status: str) -> bool | None:
    if status not in _IS_DISABLED:
        raise InvalidArgument("The status must be `on` or `off`.")
    return _IS_DISABLED[status]


async def _add(call: AdminCall) -> object:
    payload = call.document(_NewAccount)
    call.audit_parameters["UserName"] = payload.target_user or call.requester.name
    custom_credentials = payload.access_key, payload.secret_key
    if _GENERATED_BY_MC.fullmatch(" ".join(custom_credentials)) and not call.is_admin_allowed(
        "admin:CreateServiceKey"
    ):
        # mc always sends credentials, but only administrators may choose them. It prints the
        # credentials of the response.
        custom_credentials = "", ""
    owner = _owner(
        call, payload.target_user, "CreateServiceKey", needs_admin=any(custom_credentials)
    )
    new_key, expires_ms = (
        new_access_key(call.context, *custom_credentials),
        _expires_ms(payload.expiration),
    )
    properties = KeyProperties(
        payload.name,
        payload.description or payload.comment,
        await _policy(call, payload.policy),
        expires_ms,
        _is_disabled(payload.status) or None,
    )
    access = access_of(call.request, "admin:CreateServiceKey")
    authorize_key_id(call.context, access, new_key.access_key_id)
    await service_keys.create_service_key(call.context, user_id_of(owner), new_key, properties)
    call.audit_parameters["AccessKeyId"] = new_key.access_key_id
    return {
        "credentials": {
            "accessKey": new_key.access_key_id,
            "secretKey": new_key.secret_access_key,
            "expiration": format_iso8601(expires_ms or 0),
        }
    }


async def _update(call: AdminCall) -> None:
    payload = call.document(_AccountChange)
    key = _key(call, "UpdateServiceKey", needs_admin=bool(payload.new_secret_key))
    properties = KeyProperties(
        payload.new_name or None,
        payload.new_description or None,
        await _policy(call, payload.new_policy),
        _expires_ms(payload.new_expiration),
        _is_disabled(payload.new_status),
    )
    secret = payload.new_secret_key or None
    if properties.specified_fields() or secret:
        access = access_of(call.request, "admin:UpdateServiceKey")
        await change_service_key(call.context, access, key, properties, secret)


async def _delete(call: AdminCall) -> None:
    await service_keys.delete_service_key(call.context, _key(call, "DeleteServiceKey"))


def _describe(key: ServiceKey, user_name: str) -> dict[str, object]:
    return {
        "accessKey": key.access_key_id,
        "parentUser": user_name,
        "accountStatus": "off" if key.is_disabled else "on",
        "impliedPolicy": not key.policy,
        "name": key.name,
        "description": key.description,
        "expiration": format_iso8601(key.expires_ms),
    }


async def _info(call: AdminCall) -> object:
    key = _key(call, "GetServiceKey")
    key_info = _describe(key, _minio_name(call, key.record.user_id))
    if not key.expires_ms:
        del key_info["expiration"]
    policy = (await to_minio_policy(call, key.policy)).decode()
    return key_info | {"policy": policy, "userType": "Service Account", "userProvider": "builtin"}


async def _keys_of(call: AdminCall, owner: Requester) -> list[object]:
    user_id = user_id_of(owner)
    name = _minio_name(call, user_id)
    keys = await service_keys.all_service_keys(call.context, user_id)
    return [_describe(key, name) for key in keys]


async def _list(call: AdminCall) -> object:
    owner = _owner(call, call.request.query.get("user", ""), "ListServiceKeys")
    return {"accounts": await _keys_of(call, owner)}


async def _list_by_user(call: AdminCall) -> object:
    query, names = call.request.query, call.parameters("users")
    if query.get("listType") == "sts-only":
        raise unsupported_error("temporary-account-info")
    if query.get("all") == "true":
        try:
            _authorize(call, "ListServiceKeys", None)
            names = [user["UserName"] for user in await call.iam_list("ListUsers", "Users")]
        except AccessDenied as error:
            # After exactly this message, mc requests the caller's own keys instead.
            raise AccessDenied("Access Denied.") from error
        names.append(_minio_name(call, call.requester.canonical_id))
    keys_by_user = {}
    for name in names or [""]:
        try:
            owner = _owner(call, name, "ListServiceKeys")
        except MinioError:
            continue  # MinIO also omits a user who does not exist.
        keys = [] if query.get("listType") == "users-only" else await _keys_of(call, owner)
        user_name = _minio_name(call, user_id_of(owner))
        keys_by_user[user_name] = {"serviceAccounts": keys or None, "stsKeys": None}
        await call.context.tasks.sleep(0)
    return keys_by_user


async def _revoke_sessions(call: AdminCall) -> None:
    call.authorize_admin("admin:RevokeSessions")
    if call.request.query.get("fullRevoke") != "true":
        raise InvalidArgument(
            "Rucket cannot revoke sessions by token type. Use `--all` to revoke all of the "
            "user's sessions."
        )
    name = call.request.query.get("user") or _minio_name(call, user_id_of(call.requester))
    call.audit_parameters["UserName"] = name
    if not name or _find_owner(call, name) is None:
        raise not_found("user", name)
    await revocation.revoke_user(call.context, _stored_name(call, name))


ROUTES: Final = {
    "PUT add-service-account": Route(_add, decrypts=True, encrypts=True),
    "POST update-service-account": Route(_update, decrypts=True, status=204),
    "DELETE delete-service-account": Route(_delete, status=204),
    "GET info-service-account": Route(_info, encrypts=True),
    "GET info-access-key": Route(_info, encrypts=True),
    "GET list-service-accounts": Route(_list, encrypts=True),
    "GET list-access-keys-bulk": Route(_list_by_user, encrypts=True),
    "POST revoke-tokens/builtin": Route(_revoke_sessions, status=204),
}
