"""Implements ``mc admin group`` using IAM groups."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import DeleteConflict, EntityAlreadyExists
from rucket.service.identity.iam_commits import commit_writes
from rucket.service.minio.users import reject_case_conflict
from rucket.service.repeated_requests import record_repetitions
from rucket.state.iam import links
from rucket.state.iam.kinds import GROUP_DISABLED, RecordType
from rucket.state.iam.user_facts import MEMBERSHIP
from rucket.wire.iam.absent_items import authorize_resolution
from rucket.wire.iam.admin_grants import authorize_grants_of, authorize_removal, documents_of
from rucket.wire.iam.declared import check_deletion
from rucket.wire.iam.permissions import attached_policies_of, inline_policies_of
from rucket.wire.iam.records import date_of
from rucket.wire.iam.subjects import POLICY_KEY
from rucket.wire.minio.call import Route, parse_enabled_status
from rucket.wire.minio.errors import MinioError, not_found
from rucket.wire.minio.users import group_names_of, policy_names_of

if TYPE_CHECKING:
    from rucket.wire.iam.subjects import Subject
    from rucket.wire.minio.call import AdminCall

_GROUP: Final = RecordType.GROUP


class _Members(msgspec.Struct, rename="camel"):
    group: str
    members: list[str] | None = None
    is_remove: bool = False


def _requested_group(call: AdminCall, action: str) -> Subject:
    call.audit_parameters["GroupName"] = name = call.parameter("group")
    return call.subject(_GROUP, name, action)


def _existing_users(call: AdminCall, names: list[str]) -> list[Subject]:
    found = []
    for name in names:
        user = call.find(links.USER, name)
        if user is None or user.name != name:
            raise not_found(links.USER, name)
        found.append(user)
    return found


async def _update_members(call: AdminCall) -> None:
    payload = call.document(_Members)
    names = list(dict.fromkeys(payload.members or ()))
    call.audit_parameters |= {"GroupName": payload.group, "UserName": ",".join(names)}
    if not payload.is_remove:
        await _add_members(call, payload.group, names)
    elif names:
        group = call.subject(_GROUP, payload.group, "RemoveUserFromGroup")
        for user in _existing_users(call, names):
            if group.name in group_names_of(call, user):
                await call.iam("RemoveUserFromGroup", GroupName=group.name, UserName=user.name)
            else:
                iam_call = call.as_iam("RemoveUserFromGroup")
                removal = MEMBERSHIP.write(user.id, None, group.id)
                authorize_resolution(iam_call, user, removal, documents_of(iam_call, group))
                await record_repetitions(call.context, removal)
    else:
        await _remove(call, call.subject(_GROUP, payload.group, "DeleteGroup"))


async def _add_members(call: AdminCall, name: str, user_names: list[str]) -> None:
    if call.find(_GROUP, name) is None:
        call.as_iam("AddUserToGroup").authorize(f"group/{name}")
        _existing_users(call, user_names)
        with suppress(EntityAlreadyExists):
            await call.iam("CreateGroup", GroupName=name)
    if (group := call.find(_GROUP, name)) is not None:
        call.authorize("AddUserToGroup", group)
        reject_case_conflict(_GROUP, name, group.name)
    for user in _existing_users(call, user_names):
        await call.iam("AddUserToGroup", GroupName=name, UserName=user.name)


async def _remove(call: AdminCall, group: Subject) -> None:
    """Deletes an empty group after removing its policies.

    Nothing changes unless the requester has permission for every step.
    """
    with call.context.index.snapshot() as snapshot:
        count = links.link_count(snapshot, call.requester.account_id, links.MEMBER, group.id)
        attached = attached_policies_of(snapshot, group)
        inline = inline_policies_of(snapshot, group)
    not_empty = MinioError(
        "XMinioAdminGroupNotEmpty",
        f"The group {group.name} is not empty. Remove its members first.",
    )
    if count:
        raise not_empty
    for policy in attached:
        call.authorize("DetachGroupPolicy", group, {POLICY_KEY: (policy.arn,)})
    if inline:
        call.authorize("DeleteGroupPolicy", group)
    delete_call = call.as_iam("DeleteGroup")
    authorize_removal(delete_call, group, documents_of(delete_call, group))
    check_deletion(delete_call, group)
    for arn in {policy.arn for policy in attached}:
        await call.iam("DetachGroupPolicy", GroupName=group.name, PolicyArn=arn)
    for name in inline:
        await call.iam("DeleteGroupPolicy", GroupName=group.name, PolicyName=name)
    try:
        await call.iam("DeleteGroup", GroupName=group.name)
    except DeleteConflict as error:
        raise not_empty from error


async def _set_status(call: AdminCall) -> None:
    call.audit_parameters["Status"] = status = call.parameter("status")
    group = _requested_group(call, "UpdateGroup")
    if parse_enabled_status(status):
        # Enabling a group gives its policies to its members, as adding the members would.
        call.authorize("AddUserToGroup", group)
        authorize_grants_of(call.as_iam("UpdateGroup"), group)
    else:
        call.authorize("RemoveUserFromGroup", group)
    await commit_writes(
        call.context, GROUP_DISABLED.write(group.id, not parse_enabled_status(status))
    )


async def _info(call: AdminCall) -> object:
    group = _requested_group(call, "GetGroup")
    members = await call.iam_list("GetGroup", "Users", GroupName=group.name)
    is_disabled = call.context.index.read(lambda snapshot: GROUP_DISABLED.get(snapshot, group.id))
    may_list = call.is_allowed("ListAttachedGroupPolicies", group)
    return {
        "name": group.name,
        "status": "disabled" if is_disabled else "enabled",
        "members": sorted(member["UserName"] for member in members),
        "policy": ",".join(policy_names_of(call, group)) if may_list else "",
        "updatedAt": date_of(group.record.created_hlc),
    }


async def _list(call: AdminCall) -> object:
    return [group["GroupName"] for group in await call.iam_list("ListGroups", "Groups")]


ROUTES: Final = {
    "PUT update-group-members": Route(_update_members),
    "PUT set-group-status": Route(_set_status),
    "GET group": Route(_info),
    "GET groups": Route(_list),
}
