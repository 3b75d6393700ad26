"""The IAM operations on managed policies and their versions."""

from __future__ import annotations

import base64
import hashlib
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import NoSuchEntity
from rucket.service.authorization.managed_policies import MANAGED_POLICIES
from rucket.service.identity import iam_records, policy_versions
from rucket.service.identity.iam_commits import commit_writes
from rucket.service.identity.iam_validation import (
    LONG_NAME,
    POLICY_DESCRIPTION,
    POLICY_PATH,
    VERSION_ID,
    identity_document,
    validate_parameter,
)
from rucket.service.identity.policy_versions import default_version_of, version_id_of, versions_of
from rucket.state.iam import kinds, links
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.lookups import find_record
from rucket.state.iam.quotas import MANAGED_SIZE_MAX
from rucket.state.users.user_view import find_user_by_id
from rucket.wire.http.timestamps import format_iso8601
from rucket.wire.iam.admin_grants import authorize_grant, authorize_removal, documents_of
from rucket.wire.iam.call import PAGING, Operation, pagination_elements
from rucket.wire.iam.pages import page_of, path_prefix_of
from rucket.wire.iam.permissions import encode_policy
from rucket.wire.iam.records import date_of, delete_record
from rucket.wire.iam.subjects import (
    TITLES,
    authorized_subject,
    subject_of_policy,
    subject_of_record,
    subject_of_user,
)
from rucket.wire.iam.tags import authorize_creation, requested_tags, tag_writes, tags_element

if TYPE_CHECKING:
    from rucket.model.entities import EntityWrite
    from rucket.ports.index import Snapshot
    from rucket.state.iam.kinds import PolicyVersion
    from rucket.wire.iam.call import Call, Value
    from rucket.wire.iam.subjects import Subject

_POLICY: Final = RecordType.POLICY
_USAGES: Final = {"PermissionsPolicy": (links.ATTACHED,), "PermissionsBoundary": (links.BOUNDED,)}
_ANY_USAGE: Final = (links.ATTACHED, links.BOUNDED)
_LINKS_PER_PAGE_MAX: Final = 250
_NUMBER_MAX: Final = 10**12


def policy_element(snapshot: Snapshot, account_id: str, policy: Subject) -> dict[str, Value]:
    """Returns the element that describes a policy in a ListPolicies response. It omits the
    description and tags.
    """
    default = default_version_of(snapshot, policy.id)
    assert default is not None, "a policy is stored after its default version"
    if policy.stored is None:
        digest = hashlib.sha256(policy.arn.encode()).digest()
        policy_id, created = "ANPA" + base64.b32encode(digest).decode()[:16], date_of(0)
    else:
        policy_id, created = policy.id, date_of(policy.record.created_hlc)
    attachment_count, boundary_count = (
        links.link_count(snapshot, account_id, r, policy.id) for r in _ANY_USAGE
    )
    return {
        "PolicyName": policy.name,
        "PolicyId": policy_id,
        "Arn": policy.arn,
        "Path": policy.path,
        "DefaultVersionId": version_id_of(snapshot, policy.id, default),
        "AttachmentCount": str(attachment_count),
        "PermissionsBoundaryUsageCount": str(boundary_count),
        "IsAttachable": True,
        "CreateDate": created,
        "UpdateDate": max(created, format_iso8601(default.created_ms)),
    }


def version_element(
    snapshot: Snapshot, policy_id: str, version: PolicyVersion, *, with_document: bool
) -> Value:
    """Returns the response element that describes a policy version."""
    return {
        **({"Document": encode_policy(version.document)} if with_document else {}),
        "VersionId": version_id_of(snapshot, policy_id, version),
        "IsDefaultVersion": version == default_version_of(snapshot, policy_id),
        "CreateDate": format_iso8601(version.created_ms),
    }


def built_in_policies(snapshot: Snapshot) -> list[Subject]:
    """Returns the built-in policies, ordered by ARN."""
    policies = [subject_of_policy(snapshot, arn) for arn in sorted(MANAGED_POLICIES)]
    return [policy for policy in policies if policy is not None]


def _policy_result(call: Call, policy: Subject) -> Value:
    with call.context.index.snapshot() as snapshot:
        _require_existing(snapshot, policy)
        element = policy_element(snapshot, call.requester.account_id, policy)
        if description := kinds.DESCRIPTION.get(snapshot, policy.id):
            element["Description"] = description
        return {"Policy": {**element, **tags_element(snapshot, policy)}}


def _require_existing(snapshot: Snapshot, policy: Subject) -> None:
    if default_version_of(snapshot, policy.id) is None:
        raise NoSuchEntity(f"The policy {policy.arn} was deleted by another request.")


def _new_document(call: Call) -> bytes:
    document = identity_document(call.text("PolicyDocument"), MANAGED_SIZE_MAX)
    authorize_grant(call, [document])
    return document


async def _create_policy(call: Call) -> Value:
    name = validate_parameter("PolicyName", call.text("PolicyName"), LONG_NAME)
    path = validate_parameter("Path", call.text("Path", "/"), POLICY_PATH)
    description = validate_parameter(
        "Description", call.text("Description", ""), POLICY_DESCRIPTION
    )
    tags = requested_tags(call, _POLICY)
    authorize_creation(call, _POLICY, f"policy{path}{name}", tags)
    version = policy_versions.new_version(call.context, 1, _new_document(call))

    def attribute_writes(policy_id: str) -> list[EntityWrite]:
        writes = policy_versions.version_writes(policy_id, version, is_default=True)
        if description:
            writes.append(kinds.DESCRIPTION.write(policy_id, description))
        return writes + tag_writes(_POLICY, policy_id, tags)

    policy = await iam_records.create_record(
        call.context, call.requester, _POLICY, name, path=path, facts=attribute_writes
    )
    return _policy_result(call, subject_of_record(policy))


async def _get_policy(call: Call) -> Value:
    return _policy_result(call, authorized_subject(call, _POLICY))


def _relations(call: Call) -> tuple[str, ...]:
    return _USAGES.get(call.choice("PolicyUsageFilter", *_USAGES, default=""), _ANY_USAGE)


async def _list_policies(call: Call) -> Value:
    """Lists managed policies, starting with the built-in policies. The pagination marker of a
    built-in policy is its ARN, which cannot be confused with a policy name.
    """
    prefix, (marker, limit), account_id = (
        path_prefix_of(call),
        call.page(),
        call.requester.account_id,
    )
    scope = call.choice("Scope", "All", "AWS", "Local", default="All")
    relations = _relations(call)
    only_used = call.flag("OnlyAttached") or relations != _ANY_USAGE
    call.authorize(f"policy{prefix}")
    with call.context.index.snapshot() as snapshot:

        def is_wanted(policy: Subject) -> bool:
            counts = (links.link_count(snapshot, account_id, each, policy.id) for each in relations)
            return policy.path.startswith(prefix) and (not only_used or any(counts))

        is_in_built_ins = not marker or kinds.is_built_in(marker)
        page = built_in_policies(snapshot) if scope != "Local" and is_in_built_ins else []
        page = [policy for policy in page if policy.arn > marker and is_wanted(policy)]
        next_marker = None
        if scope != "AWS" and len(page) < limit:
            records, next_marker = iam_records.list_records(
                snapshot,
                account_id,
                _POLICY,
                after="" if is_in_built_ins else marker,
                limit=limit - len(page),
                predicate=lambda found: is_wanted(subject_of_record(found)),
            )
            page += map(subject_of_record, records)
        elif len(page) > limit or (
            scope != "AWS" and links.type_count(snapshot, account_id, _POLICY)
        ):
            page, next_marker = page[:limit], page[limit - 1].arn
        elements: list[Value] = [policy_element(snapshot, account_id, each) for each in page]
    return {"Policies": elements, **pagination_elements(next_marker)}


async def _list_entities(call: Call) -> Value:
    policy, prefix, (marker, limit) = (
        authorized_subject(call, _POLICY),
        path_prefix_of(call),
        call.page(),
    )
    entity_filter = call.choice(
        "EntityFilter",
        "User",
        "Role",
        "Group",
        "LocalManagedPolicy",
        "AWSManagedPolicy",
        default="",
    )
    limit = min(limit, _LINKS_PER_PAGE_MAX)
    lists: dict[str, list[Value]] = {"PolicyGroups": [], "PolicyUsers": [], "PolicyRoles": []}
    with call.context.index.snapshot() as snapshot:
        members = sorted(
            {
                link.member
                for relation in _relations(call)
                for link in links.links_to(
                    snapshot,
                    call.requester.account_id,
                    relation,
                    policy.id,
                    after=marker,
                    member_prefix=entity_filter.lower(),
                    limit=limit + 1,
                )
            }
        )
        for member in members[:limit]:
            holder = _holder(snapshot, member)
            if holder is not None and holder.path.startswith(prefix):
                title = TITLES[holder.type]
                lists[f"Policy{title}s"].append(
                    {f"{title}Name": holder.name, f"{title}Id": holder.id}
                )
    return {**lists, **pagination_elements(members[limit - 1] if len(members) > limit else None)}


def _holder(snapshot: Snapshot, member: str) -> Subject | None:
    holder_type, _, holder_id = member.partition("/")
    if holder_type == links.USER:
        user = find_user_by_id(snapshot, holder_id)
        return None if user is None else subject_of_user(user)
    found = find_record(snapshot, holder_id)
    return None if found is None else subject_of_record(found)


# --- Versions
def _requested_version(call: Call, policy: Subject) -> PolicyVersion:
    version_id = validate_parameter("VersionId", call.text("VersionId"), VERSION_ID)
    with call.context.index.snapshot() as snapshot:
        version = versions_of(snapshot, policy.id).get(version_id)
    if version is None:
        raise NoSuchEntity(f"Policy {policy.arn} version {version_id} does not exist.")
    return version


async def _create_version(call: Call) -> Value:
    policy = authorized_subject(call, _POLICY)
    policy_id = policy.record.record_id
    if call.flag("SetAsDefault"):
        authorize_removal(call, policy, documents_of(call, policy))
    version = await policy_versions.add_version(
        call.context, policy_id, _new_document(call), is_default=call.flag("SetAsDefault")
    )
    with call.context.index.snapshot() as snapshot:
        return {"PolicyVersion": version_element(snapshot, policy_id, version, with_document=False)}


async def _get_version(call: Call) -> Value:
    policy = authorized_subject(call, _POLICY)
    version = _requested_version(call, policy)
    with call.context.index.snapshot() as snapshot:
        return {"PolicyVersion": version_element(snapshot, policy.id, version, with_document=True)}


async def _list_versions(call: Call) -> Value:
    policy = authorized_subject(call, _POLICY)
    with call.context.index.snapshot() as snapshot:
        newest_first = {
            f"{_NUMBER_MAX - version.number:012}.{version.nonce}": version_element(
                snapshot, policy.id, version, with_document=False
            )
            for version in versions_of(snapshot, policy.id).values()
        }
    return page_of(call, "Versions", newest_first)


async def _set_default_version(call: Call) -> Value:
    policy = authorized_subject(call, _POLICY)
    policy_id, version = policy.record.record_id, _requested_version(call, policy)
    authorize_grant(call, [version.document])
    authorize_removal(call, policy, documents_of(call, policy))
    await commit_writes(call.context, kinds.DEFAULT_VERSION.write(policy_id, version))
    return {}


async def _delete_version(call: Call) -> Value:
    policy = authorized_subject(call, _POLICY)
    policy_id, version = policy.record.record_id, _requested_version(call, policy)
    await commit_writes(call.context, kinds.POLICY_VERSION.write(policy_id, None, version.name))
    return {}


OPERATIONS: Final = {
    "CreatePolicy": Operation(_create_policy, "PolicyName Path PolicyDocument Description Tags"),
    "CreatePolicyVersion": Operation(_create_version, "PolicyArn PolicyDocument SetAsDefault"),
    "DeletePolicy": Operation(partial(delete_record, _POLICY), "PolicyArn"),
    "DeletePolicyVersion": Operation(_delete_version, "PolicyArn VersionId"),
    "GetPolicy": Operation(_get_policy, "PolicyArn"),
    "GetPolicyVersion": Operation(_get_version, "PolicyArn VersionId"),
    "ListEntitiesForPolicy": Operation(
        _list_entities, f"PolicyArn EntityFilter PathPrefix PolicyUsageFilter {PAGING}"
    ),
    "ListPolicies": Operation(
        _list_policies, f"Scope OnlyAttached PathPrefix PolicyUsageFilter {PAGING}"
    ),
    "ListPolicyVersions": Operation(_list_versions, f"PolicyArn {PAGING}"),
    "SetDefaultPolicyVersion": Operation(_set_default_version, "PolicyArn VersionId"),
}
