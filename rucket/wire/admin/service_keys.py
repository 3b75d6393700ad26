"""The admin API for service keys. Users may call it to manage their own keys, so the handlers
perform their own authorization.
"""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec import UNSET, UnsetType
from starlette.responses import Response

from rucket.model.errors import InvalidArgument, NoSuchAccessKey, NoSuchUser
from rucket.service.admin.user_names import stored_user_name
from rucket.service.identity import service_keys
from rucket.service.identity.principals import resolve_user
from rucket.service.identity.service_key_changes import authorize_key_id, change_service_key
from rucket.service.identity.service_key_permissions import authorize_key_action, user_id_of
from rucket.service.identity.service_keys import KeyProperties
from rucket.service.identity.user_administration import new_access_key
from rucket.service.identity.users import find_requester, has_owner, requester_by_id, user_name_of
from rucket.state.credentials.key_uses import last_use
from rucket.state.credentials.service_keys import find_service_key
from rucket.wire.admin.documents import decode_document, json_response
from rucket.wire.admin.paging import page_query
from rucket.wire.admin.routing import ACCESS, Deferral, RouteTable
from rucket.wire.http.timestamps import format_iso8601

if TYPE_CHECKING:
    from starlette.requests import Request

    from rucket.policy.requester import Requester
    from rucket.ports.index import Snapshot
    from rucket.service.authorization.decision import Access
    from rucket.service.context import ServiceContext
    from rucket.state.credentials.service_keys import ServiceKey

routes: Final = RouteTable()

_KEY_PATH: Final = "/_admin/v1/service-keys/{access_key_id}"
_MS_PER_S: Final = 1000
_EXPIRATION_MAX: Final = datetime(9999, 1, 1, tzinfo=UTC)


class KeyChange(msgspec.Struct, forbid_unknown_fields=True):
    """The body of a PATCH request. Setting `policy` or `expiration` to null removes the current
    value.
    """

    name: str | None = None
    description: str | None = None
    policy: dict[str, Any] | UnsetType | None = UNSET
    expiration: datetime | UnsetType | None = UNSET
    disabled: bool | None = None
    secret_access_key: str | None = None


class NewKey(KeyChange, forbid_unknown_fields=True):
    """The body of a POST request, which creates a service key."""

    user: str = ""
    access_key_id: str = ""


@routes.add("POST /_admin/v1/service-keys", "admin:CreateServiceKey", Deferral.KEY_OWNER)
async def _create(context: ServiceContext, request: Request) -> Response:
    payload = decode_document(await request.body(), NewKey)
    secret = payload.secret_access_key or ""
    has_custom_credentials = bool(payload.access_key_id or secret)
    owner = _owner(context, request.scope[ACCESS], payload.user, needs_admin=has_custom_credentials)
    new_key = new_access_key(context, payload.access_key_id, secret)
    authorize_key_id(context, request.scope[ACCESS], new_key.access_key_id)
    is_owner = user_id_of(owner) == user_id_of(request.scope[ACCESS].requester)
    await service_keys.create_service_key(
        context, user_id_of(owner), new_key, _properties(payload), is_owner=is_owner
    )
    summary = _describe_by_id(context, new_key.access_key_id)
    return json_response({**summary, "secret_access_key": new_key.secret_access_key}, status=201)


@routes.add("GET /_admin/v1/service-keys", "admin:ListServiceKeys", Deferral.KEY_OWNER)
async def _list(context: ServiceContext, request: Request) -> Response:
    query, access, settings = request.query_params, request.scope[ACCESS], context.settings
    user_id = None
    if query.get("all") == "true":
        authorize_key_action(settings, access, None)
    else:
        user_id = user_id_of(_owner(context, access, query.get("user", "")))
    page = page_query(request)
    with context.index.snapshot() as snapshot:
        keys, after = service_keys.list_service_keys(snapshot, user_id, page.after, page.limit)
        owned_keys = [key for key in keys if user_id is None or has_owner(settings, snapshot, key)]
        summaries = [_describe(context, snapshot, key) for key in owned_keys]
    return json_response({"service_keys": summaries, "next": after})


@routes.add(f"GET {_KEY_PATH}", "admin:GetServiceKey", Deferral.KEY_OWNER)
@routes.add(f"PATCH {_KEY_PATH}", "admin:UpdateServiceKey", Deferral.KEY_OWNER)
@routes.add(f"DELETE {_KEY_PATH}", "admin:DeleteServiceKey", Deferral.KEY_OWNER)
async def _key(context: ServiceContext, request: Request) -> Response:
    key_id = request.path_params["access_key_id"]
    is_update = request.method == "PATCH"
    payload = decode_document(await request.body(), KeyChange) if is_update else KeyChange()
    with context.index.snapshot() as snapshot:
        key = find_service_key(snapshot, key_id)
        is_owned = key is not None and has_owner(context.settings, snapshot, key)
    owner = resolve_user(context, key.record.user_id) if key and is_owned else None
    has_custom_credentials = payload.secret_access_key is not None
    authorize_key_action(
        context.settings, request.scope[ACCESS], owner, needs_admin=has_custom_credentials
    )
    if key is None:
        raise _no_such_key()
    if request.method == "DELETE":
        await service_keys.delete_service_key(context, key)
        return Response(status_code=204)
    if is_update:
        await change_service_key(
            context, request.scope[ACCESS], key, _properties(payload), payload.secret_access_key
        )
    return json_response(_describe_by_id(context, key_id))


def _owner(
    context: ServiceContext, access: Access, name: str, *, needs_admin: bool = False
) -> Requester:
    """Authorizes the request and returns the owner of the keys. The owner is the user with the
    given name, or the requester if no name is given.
    """
    owner = find_requester(context, stored_user_name(context, name)) if name else access.requester
    authorize_key_action(context.settings, access, owner, needs_admin=needs_admin)
    if owner is None:
        raise NoSuchUser(f"There is no user {name}. Specify an IAM user as ACCOUNT/NAME.")
    if owner.role_arn:
        raise InvalidArgument("A role cannot own service keys. Specify a user.")
    return owner


def _describe_by_id(context: ServiceContext, access_key_id: str) -> dict[str, object]:
    with context.index.snapshot() as snapshot:
        key = find_service_key(snapshot, access_key_id)
        if key is None:
            raise _no_such_key()
        return _describe(context, snapshot, key)


def _describe(context: ServiceContext, snapshot: Snapshot, key: ServiceKey) -> dict[str, object]:
    settings, last_used = context.settings, last_use(snapshot, key.access_key_id)
    is_owned = has_owner(settings, snapshot, key)
    status = "disabled" if key.is_disabled else "active"
    if status == "active" and requester_by_id(context, snapshot, key.record.user_id) is None:
        status = "blocked"
    if 0 < key.expires_ms <= context.clock.wall_ms():
        status = "expired"
    return {
        "access_key_id": key.access_key_id,
        "user": user_name_of(settings, snapshot, key.record.user_id) if is_owned else "",
        "name": key.name,
        "description": key.description,
        "status": status if is_owned else "orphaned",
        "disabled": key.is_disabled,
        "policy": msgspec.Raw(key.policy) if key.policy else None,
        "created": format_iso8601(key.record.created_ms),
        "expiration": format_iso8601(key.expires_ms) if key.expires_ms else None,
        "last_used": None if last_used is None else format_iso8601(last_used[0].used_ms),
    }


def expires_ms_of(expiration: datetime) -> int:
    """Validates the expiration of a service key and converts it to Unix milliseconds."""
    if expiration.tzinfo is None or expiration >= _EXPIRATION_MAX:
        raise InvalidArgument(
            "The expiration must include a time zone, as in 2030-01-31T12:00:00Z. The year must "
            "be earlier than 9999. Use null for a key that never expires."
        )
    # 0 would mean that the key never expires.
    return max(1, round(expiration.timestamp() * _MS_PER_S))


def _properties(payload: KeyChange) -> KeyProperties:
    policy = expires_ms = None
    if payload.policy is not UNSET:
        policy = b"" if payload.policy is None else msgspec.json.encode(payload.policy)
    if isinstance(payload.expiration, datetime):
        expires_ms = expires_ms_of(payload.expiration)
    elif payload.expiration is None:
        expires_ms = 0
    return KeyProperties(payload.name, payload.description, policy, expires_ms, payload.disabled)


def _no_such_key() -> NoSuchAccessKey:
    return NoSuchAccessKey("There is no service key with this ID. List the keys to see their IDs.")
