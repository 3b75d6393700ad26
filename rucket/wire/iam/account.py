"""The IAM operations that describe a whole account."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import ValidationError
from rucket.service.identity.policy_versions import versions_of
from rucket.state.iam import links, quotas
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.lookups import find_record
from rucket.state.iam.trust import trust_policy_of
from rucket.state.iam.user_facts import POLICIES_SIZE_BYTES_MAX
from rucket.state.users.user_view import find_user_by_id
from rucket.wire.iam.call import PAGING, Operation, pagination_elements
from rucket.wire.iam.groups import groups_of
from rucket.wire.iam.permissions import (
    attached_element,
    attached_policies_of,
    boundary_element,
    encode_policy,
    inline_policies_of,
)
from rucket.wire.iam.policies import built_in_policies, policy_element, version_element
from rucket.wire.iam.records import record_element
from rucket.wire.iam.subjects import TITLES, subject_of_record, subject_of_user
from rucket.wire.iam.tags import tags_element
from rucket.wire.iam.users import user_element

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.wire.iam.call import Call, Value
    from rucket.wire.iam.subjects import Subject

_BUILT_IN: Final = "built-in"
_SECTIONS: Final[dict[str, tuple[str, str]]] = {
    "User": (links.USER, "UserDetailList"),
    "Group": (RecordType.GROUP, "GroupDetailList"),
    "Role": (RecordType.ROLE, "RoleDetailList"),
    "LocalManagedPolicy": (RecordType.POLICY, "Policies"),
    "AWSManagedPolicy": (_BUILT_IN, "Policies"),
}
"""Maps each filter of GetAccountAuthorizationDetails to its subject type and to the name of its
list in the response. Results are paginated in this order.
"""

_DETAILS_PER_PAGE_MAX: Final = 20


async def _get_summary(call: Call) -> Value:
    call.authorize("*")
    summary = {
        "AccessKeysPerUserQuota": quotas.ACCESS_KEYS_MAX,
        "AssumeRolePolicySizeQuota": quotas.TRUST_SIZE_MAX,
        "AttachedPoliciesPerGroupQuota": quotas.ATTACHED_POLICIES_MAX,
        "AttachedPoliciesPerRoleQuota": quotas.ATTACHED_POLICIES_MAX,
        "AttachedPoliciesPerUserQuota": quotas.ATTACHED_POLICIES_MAX,
        "GroupPolicySizeQuota": quotas.INLINE_SIZE_MAX[RecordType.GROUP],
        "GroupsPerUserQuota": quotas.GROUPS_PER_USER_MAX,
        "PolicySizeQuota": quotas.MANAGED_SIZE_MAX,
        "RolePolicySizeQuota": quotas.INLINE_SIZE_MAX[RecordType.ROLE],
        "UserPolicySizeQuota": POLICIES_SIZE_BYTES_MAX,
        "VersionsPerPolicyQuota": quotas.VERSIONS_MAX,
    }
    with call.context.index.snapshot() as snapshot:
        for name, entity_type in (
            ("Users", links.USER),
            ("Groups", RecordType.GROUP),
            ("Roles", RecordType.ROLE),
            ("Policies", RecordType.POLICY),
            ("Providers", RecordType.OIDC_PROVIDER),
        ):
            summary[name] = links.type_count(snapshot, call.requester.account_id, entity_type)
            summary[f"{name}Quota"] = quotas.PER_ACCOUNT_MAX[entity_type]
    return {"SummaryMap": tuple((name, str(value)) for name, value in sorted(summary.items()))}


async def _get_details(call: Call) -> Value:
    """Returns one page of the account's users, groups, roles and policies. The pagination marker
    has the form ``FILTER:POSITION``.
    """
    call.authorize("*")
    (marker, limit), account_id = call.page(), call.requester.account_id
    filters, (first, _, after) = call.members("Filter") or [*_SECTIONS], marker.partition(":")
    if {*filters, first or "User"} - _SECTIONS.keys():
        raise ValidationError(
            "The Filter or Marker parameter is invalid. Use the Marker from the previous "
            f"response. The valid Filter values are {', '.join(_SECTIONS)}."
        )
    limit = min(limit, _DETAILS_PER_PAGE_MAX)
    lists: dict[str, list[Value]] = {name: [] for _, name in _SECTIONS.values()}
    found: list[tuple[str, str, Subject]] = []
    with call.context.index.snapshot() as snapshot:
        for section in [*_SECTIONS][[*_SECTIONS].index(first or "User") :]:
            if section in filters and len(found) <= limit:
                start = after if section == first else ""
                subjects = _subjects(snapshot, account_id, _SECTIONS[section][0], start, limit + 1)
                found += [(section, *each) for each in subjects]
        for section, _, subject in found[:limit]:
            lists[_SECTIONS[section][1]].append(_details(snapshot, account_id, subject))
    return {
        **lists,
        **pagination_elements(":".join(found[limit - 1][:2]) if len(found) > limit else None),
    }


def _subjects(
    snapshot: Snapshot, account_id: str, subject_type: str, after: str, limit: int
) -> list[tuple[str, Subject]]:
    """Returns the next batch of users, groups, roles or policies, with their listing positions."""
    if subject_type == _BUILT_IN:
        return [(each.arn, each) for each in built_in_policies(snapshot) if each.arn > after]
    subjects = []
    for claim in links.names_after(snapshot, account_id, subject_type, after, limit):
        if subject_type == links.USER and (user := find_user_by_id(snapshot, claim.owner_id)):
            subjects.append((links.position_of(claim), subject_of_user(user)))
        elif record := find_record(snapshot, claim.owner_id):
            subjects.append((links.position_of(claim), subject_of_record(record)))
    return subjects


def _details(snapshot: Snapshot, account_id: str, subject: Subject) -> Value:
    if subject.type == RecordType.POLICY:
        versions = [
            version_element(snapshot, subject.id, version, with_document=True)
            for version in versions_of(snapshot, subject.id).values()
        ]
        return {**policy_element(snapshot, account_id, subject), "PolicyVersionList": versions}
    if subject.type == links.USER:
        details = user_element(subject.user)
        details["GroupList"] = [group.name for group in groups_of(snapshot, subject.id)]
    else:
        details = record_element(subject.record)
    if (trust := trust_policy_of(snapshot, subject.id)) is not None:
        details |= {"AssumeRolePolicyDocument": encode_policy(trust), "InstanceProfileList": []}
    return {
        **details,
        f"{TITLES[subject.type]}PolicyList": [
            {"PolicyName": name, "PolicyDocument": encode_policy(document)}
            for name, document in sorted(inline_policies_of(snapshot, subject).items())
        ],
        "AttachedManagedPolicies": [
            *map(attached_element, attached_policies_of(snapshot, subject))
        ],
        **boundary_element(snapshot, subject),
        **tags_element(snapshot, subject),
    }


OPERATIONS: Final = {
    "GetAccountAuthorizationDetails": Operation(_get_details, f"Filter {PAGING}"),
    "GetAccountSummary": Operation(_get_summary, ""),
}
