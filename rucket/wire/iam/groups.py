"""The IAM operations on groups and their members."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import NoSuchEntity
from rucket.service.identity import iam_records
from rucket.service.identity.iam_commits import commit_writes
from rucket.service.identity.iam_validation import LONG_NAME, PATH, validate_parameter
from rucket.state.iam import links
from rucket.state.iam.kinds import RecordType, values_of
from rucket.state.iam.lookups import find_referenced
from rucket.state.iam.user_facts import MEMBERSHIP
from rucket.state.users.user_view import find_user_by_id
from rucket.wire.iam.absent_items import resolve_by_removal
from rucket.wire.iam.admin_grants import authorize_grants_of, authorize_removal, documents_of
from rucket.wire.iam.call import PAGING, Operation, pagination_elements
from rucket.wire.iam.declared import check_leaving, check_renaming
from rucket.wire.iam.pages import page_of
from rucket.wire.iam.records import delete_record, list_records, record_element
from rucket.wire.iam.subjects import authorized_subject, find_subject, not_found, subject_of_record
from rucket.wire.iam.users import user_element

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.state.iam.lookups import ResolvedRecord
    from rucket.wire.iam.call import Call, Value
    from rucket.wire.iam.subjects import Subject

_GROUP: Final = RecordType.GROUP
_MEMBERS_PER_PAGE_MAX: Final = 500


def groups_of(snapshot: Snapshot, user_id: str) -> list[ResolvedRecord]:
    """Returns the groups of a user, including any that another region has deleted."""
    groups = [find_referenced(snapshot, each) for each in values_of(snapshot, MEMBERSHIP, user_id)]
    return [group for group in groups if group is not None]


async def _create_group(call: Call) -> Value:
    name = validate_parameter("GroupName", call.text("GroupName"), LONG_NAME)
    path = validate_parameter("Path", call.text("Path", "/"), PATH)
    call.authorize(f"group{path}{name}")
    group = await iam_records.create_record(call.context, call.requester, _GROUP, name, path=path)
    return {"Group": record_element(group)}


async def _get_group(call: Call) -> Value:
    group, (marker, limit) = authorized_subject(call, _GROUP).record, call.page()
    limit = min(limit, _MEMBERS_PER_PAGE_MAX)
    with call.context.index.snapshot() as snapshot:
        members = links.links_to(
            snapshot, group.account_id, links.MEMBER, group.record_id, after=marker, limit=limit + 1
        )
        users = [find_user_by_id(snapshot, member.owner_id) for member in members[:limit]]
    return {
        "Group": record_element(group),
        "Users": [user_element(user) for user in users if user is not None],
        **pagination_elements(members[limit - 1].member if len(members) > limit else None),
    }


async def _update_group(call: Call) -> Value:
    group = authorized_subject(call, _GROUP).record
    name, path = call.text("NewGroupName", ""), call.text("NewPath", "")
    new_name = validate_parameter("NewGroupName", name or group.name, LONG_NAME)
    call.authorize(f"group{validate_parameter('NewPath', path or group.path, PATH)}{new_name}")
    authorize_grants_of(call, subject_of_record(group))  # Single sign-on selects groups by name.
    check_renaming(call, subject_of_record(group), new_name)
    await iam_records.update_group(call.context, group, name, path)
    return {}


def _member(call: Call) -> Subject:
    name = call.text("UserName")
    user = find_subject(call, links.USER, name)
    if user is None:
        raise not_found(links.USER, name)
    return user


async def _add_user(call: Call) -> Value:
    group, user = authorized_subject(call, _GROUP), _member(call)
    authorize_grants_of(call, group)
    await commit_writes(call.context, MEMBERSHIP.write(user.id, value=True, name=group.id))
    return {}


async def _remove_user(call: Call) -> Value:
    name, user = call.text("GroupName"), find_subject(call, links.USER, call.text("UserName"))
    with call.context.index.snapshot() as snapshot:
        groups = [] if user is None else groups_of(snapshot, user.id)
    groups = [group for group in groups if group.name.lower() == name.lower()]
    if user is None or not groups:
        former, user = authorized_subject(call, _GROUP), _member(call)
        removal = MEMBERSHIP.write(user.id, None, former.id)
        if await resolve_by_removal(call, user, removal, documents_of(call, former)):
            return {}
        raise NoSuchEntity(f"The user {user.name} is not a member of the group {name}.")
    for group in groups:
        call.authorize(group.arn)
        authorize_removal(call, user, documents_of(call, subject_of_record(group)))
    check_leaving(call, user, name)
    call.stop_if_dry_run()
    await commit_writes(
        call.context, *(MEMBERSHIP.write(user.id, None, g.record_id) for g in groups)
    )
    return {}


async def _list_groups_for_user(call: Call) -> Value:
    user = authorized_subject(call, links.USER)
    with call.context.index.snapshot() as snapshot:
        groups = groups_of(snapshot, user.id)
    elements = {
        f"{group.name.lower()} {group.record_id}": record_element(group) for group in groups
    }
    return page_of(call, "Groups", elements)


OPERATIONS: Final = {
    "AddUserToGroup": Operation(_add_user, "GroupName UserName"),
    "CreateGroup": Operation(_create_group, "GroupName Path"),
    "DeleteGroup": Operation(partial(delete_record, _GROUP), "GroupName"),
    "GetGroup": Operation(_get_group, f"GroupName {PAGING}"),
    "ListGroups": Operation(
        partial(list_records, _GROUP, lambda _, group: record_element(group)),
        f"PathPrefix {PAGING}",
    ),
    "ListGroupsForUser": Operation(_list_groups_for_user, f"UserName {PAGING}"),
    "RemoveUserFromGroup": Operation(_remove_user, "GroupName UserName DryRun"),
    "UpdateGroup": Operation(_update_group, "GroupName NewGroupName NewPath"),
}
