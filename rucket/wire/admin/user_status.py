"""Disables and enables IAM users, which the IAM API cannot do."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import NoSuchUser
from rucket.model.feature_versions import DISABLED_USERS_VERSION
from rucket.service.authorization.admin_actions import authorize_admin_action, is_in_root_account
from rucket.service.identity.iam import find_iam_user
from rucket.service.minio.admin_action_translation import SET_USER_STATUS
from rucket.service.minio.users import set_user_disabled
from rucket.service.node_versions import require_version
from rucket.state.iam.links import USER
from rucket.state.iam.trust import arn_of_user
from rucket.wire.admin.account_access import access_to, requester_of
from rucket.wire.admin.documents import decode_document, json_response
from rucket.wire.admin.routing import REQUEST, Deferral, RouteTable
from rucket.wire.iam.admin_grants import authorize_grants_of
from rucket.wire.iam.call import Call
from rucket.wire.iam.subjects import authorized_subject

if TYPE_CHECKING:
    from starlette.requests import Request
    from starlette.responses import Response

    from rucket.model.records import User
    from rucket.service.context import ServiceContext

routes: Final = RouteTable()


class UserStatus(msgspec.Struct, forbid_unknown_fields=True):
    """The body of the request. The account defaults to the requester's account."""

    disabled: bool
    account_id: str = ""


@routes.add("PATCH /_admin/v1/account/users/{name}", "iam:UpdateAccessKey", Deferral.ACCOUNT)
async def _set_user_status(context: ServiceContext, request: Request) -> Response:
    """Disables or enables a user with all its access keys, service keys and sessions."""
    status, name = decode_document(await request.body(), UserStatus), request.path_params["name"]
    user: User | None
    if status.account_id in ("", requester_of(request).account_id):
        user = _authorized_user(context, request, name, status)
    else:
        # This action can already disable and enable the whole account.
        authorize_admin_action(context.settings, access_to(request, "admin:UpdateUser"))
        user = find_iam_user(context, status.account_id, name)
    if user is None:
        raise NoSuchUser(
            f"Account {status.account_id} has no IAM user named {name}. Run `rucket admin user "
            "list` to see the account IDs."
        )
    context.index.read(lambda snapshot: require_version(snapshot, DISABLED_USERS_VERSION))
    await set_user_disabled(context, user, is_disabled=status.disabled)
    return json_response({"arn": arn_of_user(user), "disabled": status.disabled})


def _authorized_user(
    context: ServiceContext, request: Request, name: str, status: UserStatus
) -> User:
    """Authorizes the request for a user in the requester's own account."""

    def call(action: str) -> Call:
        return Call(request.scope[REQUEST], context, {"Action": action, "UserName": name})

    subject = authorized_subject(call("UpdateAccessKey"), USER)
    if is_in_root_account(context.settings, requester_of(request)):
        authorize_admin_action(context.settings, access_to(request, SET_USER_STATUS))
    else:
        authorized_subject(call("UpdateUser"), USER)
    if not status.disabled:
        authorize_grants_of(call("UpdateAccessKey"), subject)
    return subject.user
