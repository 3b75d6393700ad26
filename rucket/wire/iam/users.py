"""The IAM operations on users."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.service.identity import iam
from rucket.service.identity.iam_validation import PATH, SHORT_NAME, validate_parameter
from rucket.state.iam.holders import arn_of_user
from rucket.state.iam.links import USER
from rucket.state.iam.user_facts import USER_BOUNDARY
from rucket.wire.iam.admin_grants import authorize_grants_of
from rucket.wire.iam.call import PAGING, Operation, pagination_elements
from rucket.wire.iam.declared import check_deletion, check_renaming
from rucket.wire.iam.pages import path_prefix_of
from rucket.wire.iam.permissions import RequestedPolicy, boundary_element
from rucket.wire.iam.records import date_of
from rucket.wire.iam.subjects import (
    BOUNDARY_KEY,
    authorize_for,
    authorized_subject,
    subject_of_user,
)
from rucket.wire.iam.tags import authorize_creation, requested_tags, tag_writes, tags_element

if TYPE_CHECKING:
    from rucket.model.entities import EntityWrite
    from rucket.model.records import IamUser, User
    from rucket.wire.iam.call import Call, Value


def authorized_user(call: Call) -> tuple[User, IamUser]:
    """Authorizes the request and returns its target user, which defaults to the requester.

    Raises:
        AccessDenied: No policy allows the request.
        NoSuchEntity: The user does not exist.
    """
    user = authorized_subject(call, USER).user
    assert user.iam is not None, "the lookup must return an IAM user"
    return user, user.iam


def user_element(user: User) -> dict[str, Value]:
    """Returns the element that describes a user in a listing. It omits the permissions boundary and
    tags.
    """
    assert user.iam is not None, "root users are not listed"
    return {
        "Path": user.iam.path,
        "UserName": user.iam.name,
        "UserId": user.canonical_id,
        "Arn": arn_of_user(user),
        "CreateDate": date_of(user.created_hlc),
    }


def _user_result(call: Call, user: User) -> Value:
    subject = subject_of_user(user)
    with call.context.index.snapshot() as snapshot:
        details = {**boundary_element(snapshot, subject), **tags_element(snapshot, subject)}
    return {"User": {**user_element(user), **details}}


async def _create_user(call: Call) -> Value:
    name = validate_parameter("UserName", call.text("UserName"), SHORT_NAME)
    path = validate_parameter("Path", call.text("Path", "/"), PATH)
    tags = requested_tags(call, USER)
    boundary = RequestedPolicy(call, call.text("PermissionsBoundary", ""))
    authorize_creation(call, USER, f"user{path}{name}", tags, boundary.as_key(BOUNDARY_KEY))

    def attribute_writes(user_id: str) -> list[EntityWrite]:
        writes = [USER_BOUNDARY.write(user_id, boundary.existing_id())] if boundary.arn else []
        return writes + tag_writes(USER, user_id, tags)

    return _user_result(
        call, await iam.create_iam_user(call.context, call.requester, name, path, attribute_writes)
    )


async def _get_user(call: Call) -> Value:
    requester = call.requester
    if requester.identity is None and not call.text("UserName", ""):
        call.authorize("root")
        return {
            "User": {
                "Path": "/",
                "UserName": requester.name,
                "UserId": requester.account_id,
                "Arn": call.arn("root"),
                "CreateDate": date_of(0),
            }
        }
    return _user_result(call, authorized_subject(call, USER).user)


async def _list_users(call: Call) -> Value:
    prefix, (marker, limit) = path_prefix_of(call), call.page()
    call.authorize(f"user{prefix}")
    page = iam.list_iam_users(
        call.context, call.requester.account_id, path_prefix=prefix, after=marker, limit=limit
    )
    return {"Users": [*map(user_element, page.users)], **pagination_elements(page.next_after)}


async def _update_user(call: Call) -> Value:
    user = authorized_subject(call, USER)
    name, path = call.text("NewUserName", ""), call.text("NewPath", "")
    new_name = validate_parameter("NewUserName", name or user.name, SHORT_NAME)
    new_arn = call.arn(f"user{validate_parameter('NewPath', path or user.path, PATH)}{new_name}")
    authorize_for(call, user._replace(arn=new_arn))
    authorize_grants_of(call, user)
    check_renaming(call, user, new_name)
    if new_name != user.name:
        await iam.rename_iam_user(call.context, user.user, new_name, path)
    elif path:
        await iam.move_iam_user(call.context, user.user, path)
    return {}


async def _delete_user(call: Call) -> Value:
    user = authorized_subject(call, USER)
    check_deletion(call, user)
    await iam.delete_iam_user(call.context, user.user)
    return {}


OPERATIONS: Final = {
    "CreateUser": Operation(_create_user, "UserName Path PermissionsBoundary Tags"),
    "DeleteUser": Operation(_delete_user, "UserName"),
    "GetUser": Operation(_get_user, "UserName"),
    "ListUsers": Operation(_list_users, f"PathPrefix {PAGING}"),
    "UpdateUser": Operation(_update_user, "UserName NewPath NewUserName"),
}
