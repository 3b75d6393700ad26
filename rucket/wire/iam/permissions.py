"""The IAM operations on inline policies, attached policies and permissions boundaries."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

from rucket.model.errors import NoSuchEntity
from rucket.service.authorization.admin_actions import allows_admin_actions
from rucket.service.identity import iam
from rucket.service.identity.iam_commits import commit_writes
from rucket.service.identity.iam_validation import LONG_NAME, identity_document, validate_parameter
from rucket.service.identity.identities import document_of
from rucket.state.iam import user_facts
from rucket.state.iam.kinds import INLINE_POLICY, RecordType, is_built_in, values_of
from rucket.state.iam.links import USER
from rucket.state.iam.quotas import INLINE_SIZE_MAX
from rucket.state.iam.user_facts import POLICIES_SIZE_BYTES_MAX
from rucket.wire.iam.absent_items import conflict_of, resolve_by_removal
from rucket.wire.iam.admin_grants import (
    authorize_grant,
    authorize_grants_of,
    authorize_removal,
    documents_of,
)
from rucket.wire.iam.call import PAGING, Operation
from rucket.wire.iam.declared import check_detachment
from rucket.wire.iam.pages import page_of, path_prefix_of
from rucket.wire.iam.subjects import (
    BOUNDARY_KEY,
    POLICY_KEY,
    TITLES,
    authorized_subject,
    boundary_arn_of,
    find_subject,
    identifying_parameter,
    not_found,
    subject_of_policy,
)

if TYPE_CHECKING:
    from rucket.model.entities import EntityWrite
    from rucket.ports.index import Snapshot
    from rucket.wire.iam.call import Call, Value
    from rucket.wire.iam.subjects import Keys, Subject


class RequestedPolicy:
    """The managed policy that a parameter refers to.

    Attributes:
        arn: The stored ARN if the policy exists, and otherwise the ARN from the request. Empty if
            the request omits the parameter.
    """

    def __init__(self, call: Call, arn: str) -> None:
        self._policy = find_subject(call, RecordType.POLICY, arn) if arn else None
        self.arn = arn if self._policy is None else self._policy.arn

    def as_key(self, key: str) -> Keys:
        """Returns the ARN as the value of a condition key."""
        return {key: (self.arn,)} if self.arn else {}

    def existing_id(self) -> str:
        """Returns the policy ID, or raises `NoSuchEntity`. Call this after authorization."""
        if self._policy is None:
            raise not_found(RecordType.POLICY, self.arn)
        return self._policy.id


def encode_policy(document: bytes) -> str:
    """Percent-encodes a policy document, as IAM does in its responses."""
    return quote(document, safe="")


# --- Inline policies
def inline_policies_of(snapshot: Snapshot, subject: Subject) -> dict[str, bytes]:
    """Returns the inline policies of a user, group or role, keyed by policy name."""
    if subject.type == USER and subject.user.iam is not None:
        return subject.user.iam.policies
    return values_of(snapshot, INLINE_POLICY, subject.id)


def _inline_policy(call: Call, subject: Subject) -> tuple[str, bytes]:
    name = validate_parameter("PolicyName", call.text("PolicyName"), LONG_NAME)
    with call.context.index.snapshot() as snapshot:
        document = inline_policies_of(snapshot, subject).get(name)
    if document is None:
        raise NoSuchEntity(f"The {subject.type} policy with name {name} cannot be found.")
    return name, document


async def _put_policy(subject_type: str, call: Call) -> Value:
    subject = authorized_subject(call, subject_type)
    name = validate_parameter("PolicyName", call.text("PolicyName"), LONG_NAME)
    size_max = INLINE_SIZE_MAX.get(subject_type, POLICIES_SIZE_BYTES_MAX)
    document = identity_document(call.text("PolicyDocument"), size_max)
    authorize_grant(call, [document])
    with call.context.index.snapshot() as snapshot:
        replaced = inline_policies_of(snapshot, subject).get(name)
    if replaced is not None and replaced != document:
        authorize_removal(call, subject, [replaced])
    if subject_type == USER:
        await iam.put_policy(call.context, subject.user, name, document)
    else:
        await commit_writes(call.context, INLINE_POLICY.write(subject.id, document, name))
    return {}


async def _get_policy(subject_type: str, call: Call) -> Value:
    subject = authorized_subject(call, subject_type)
    name, document = _inline_policy(call, subject)
    return {
        identifying_parameter(subject_type): subject.name,
        "PolicyName": name,
        "PolicyDocument": encode_policy(document),
    }


async def _delete_policy(subject_type: str, call: Call) -> Value:
    subject = authorized_subject(call, subject_type)
    kind = user_facts.INLINE_POLICY if subject_type == USER else INLINE_POLICY
    removal = kind.write(subject.id, None, call.text("PolicyName"))
    if call.context.index.read(lambda snapshot: kind.is_unchanged(snapshot, removal)):
        asked = (each.value for each in conflict_of(call, removal).disputed)
        documents = [kind.codec.decode(value) for value in asked if value is not None]
        if await resolve_by_removal(call, subject, removal, documents):
            return {}
    name, document = _inline_policy(call, subject)
    authorize_removal(call, subject, [document])
    call.stop_if_dry_run()
    if subject_type == USER:
        await iam.delete_policy(call.context, subject.user, name)
    else:
        await commit_writes(call.context, INLINE_POLICY.write(subject.id, None, name))
    return {}


async def _list_policies(subject_type: str, call: Call) -> Value:
    subject = authorized_subject(call, subject_type)
    with call.context.index.snapshot() as snapshot:
        names = inline_policies_of(snapshot, subject)
    return page_of(call, "PolicyNames", {name: name for name in names})


# --- Attached policies
def attached_policies_of(snapshot: Snapshot, subject: Subject) -> list[Subject]:
    """Returns the managed policies of a user, group or role."""
    policy_ids = [*values_of(snapshot, subject.attachment_kind, subject.id)]
    if subject.type == USER and subject.user.iam is not None:
        policy_ids += subject.user.iam.managed_policies
    policies = [subject_of_policy(snapshot, policy_id) for policy_id in policy_ids]
    return [policy for policy in policies if policy is not None]


def attached_element(policy: Subject) -> Value:
    """Returns the response element that describes one attached policy."""
    return {"PolicyName": policy.name, "PolicyArn": policy.arn}


def attachment_write(holder: Subject, policy: Subject, *, is_attached: bool) -> EntityWrite:
    """Returns the write that attaches or detaches a managed policy."""
    is_in_row = holder.type == USER and is_built_in(policy.id)
    kind = user_facts.ATTACHED_POLICY if is_in_row else holder.attachment_kind
    return kind.write(holder.id, is_attached or None, policy.id)


async def _attach(subject_type: str, call: Call) -> Value:
    policy = RequestedPolicy(call, call.text("PolicyArn"))
    subject = authorized_subject(call, subject_type, policy.as_key(POLICY_KEY))
    policy_id = policy.existing_id()
    document = call.context.index.read(lambda snapshot: document_of(snapshot, policy_id))
    authorize_grant(call, [] if document is None else [document])
    if subject_type == USER and is_built_in(policy_id):
        await iam.attach_policy(call.context, subject.user, policy_id)
    else:
        write = subject.attachment_kind.write(subject.id, value=True, name=policy_id)
        await commit_writes(call.context, write)
    return {}


async def _detach(subject_type: str, call: Call) -> Value:
    policy = RequestedPolicy(call, call.text("PolicyArn"))
    subject = authorized_subject(call, subject_type, policy.as_key(POLICY_KEY))
    # Matching the ARN also finds a policy that another region has deleted.
    with call.context.index.snapshot() as snapshot:
        attached = attached_policies_of(snapshot, subject)
    detached = [each for each in attached if each.arn == policy.arn]
    if not detached:
        if (absent := find_subject(call, RecordType.POLICY, policy.arn)) is not None:
            removal = attachment_write(subject, absent, is_attached=False)
            if await resolve_by_removal(call, subject, removal, documents_of(call, absent)):
                return {}
        raise NoSuchEntity(f"Policy {policy.arn} is not attached to the specified {subject_type}.")
    for each in detached:
        authorize_removal(call, subject, documents_of(call, each))
        check_detachment(call, subject, each)
    call.stop_if_dry_run()
    await detach_policies(call, subject, detached)
    return {}


async def detach_policies(call: Call, subject: Subject, detached: list[Subject]) -> None:
    """Detaches the policies that share one ARN. The caller must have authorized the request."""
    if subject.type == USER and is_built_in(detached[0].id):
        await iam.detach_policy(call.context, subject.user, detached[0].id)
    else:
        writes = [subject.attachment_kind.write(subject.id, None, each.id) for each in detached]
        await commit_writes(call.context, *writes)


async def _list_attached(subject_type: str, call: Call) -> Value:
    subject, prefix = authorized_subject(call, subject_type), path_prefix_of(call)
    with call.context.index.snapshot() as snapshot:
        policies = attached_policies_of(snapshot, subject)
    elements = {
        f"{policy.name} {policy.id}": attached_element(policy)
        for policy in policies
        if policy.path.startswith(prefix)
    }
    return page_of(call, "AttachedPolicies", elements)


# --- Permissions boundaries
def boundary_element(snapshot: Snapshot, subject: Subject) -> dict[str, Value]:
    """Returns the PermissionsBoundary element of a user or role, if there is a boundary."""
    arn = boundary_arn_of(snapshot, subject)
    if arn is None:
        return {}
    boundary: Value = {"PermissionsBoundaryType": "Policy", "PermissionsBoundaryArn": arn}
    return {"PermissionsBoundary": boundary}


async def _put_boundary(subject_type: str, call: Call) -> Value:
    policy = RequestedPolicy(call, call.text("PermissionsBoundary"))
    subject = authorized_subject(call, subject_type, policy.as_key(BOUNDARY_KEY))
    policy_id = policy.existing_id()
    document = call.context.index.read(lambda snapshot: document_of(snapshot, policy_id))
    if document is not None and allows_admin_actions(document):
        authorize_grants_of(call, subject)
    await commit_writes(call.context, subject.boundary_kind.write(subject.id, policy_id))
    return {}


async def _delete_boundary(subject_type: str, call: Call) -> Value:
    subject = authorized_subject(call, subject_type)
    authorize_grants_of(call, subject)
    await commit_writes(call.context, subject.boundary_kind.write(subject.id, None))
    return {}


_WITH_POLICIES: Final = (USER, RecordType.GROUP, RecordType.ROLE)
_WITH_BOUNDARY: Final = (USER, RecordType.ROLE)

OPERATIONS: Final = {
    action.format(TITLES[each]): Operation(
        partial(run, each), f"{identifying_parameter(each)} {parameters}"
    )
    for types, action, run, parameters in (
        (_WITH_POLICIES, "Put{}Policy", _put_policy, "PolicyName PolicyDocument"),
        (_WITH_POLICIES, "Get{}Policy", _get_policy, "PolicyName"),
        (_WITH_POLICIES, "Delete{}Policy", _delete_policy, "PolicyName DryRun"),
        (_WITH_POLICIES, "List{}Policies", _list_policies, PAGING),
        (_WITH_POLICIES, "Attach{}Policy", _attach, "PolicyArn"),
        (_WITH_POLICIES, "Detach{}Policy", _detach, "PolicyArn DryRun"),
        (_WITH_POLICIES, "ListAttached{}Policies", _list_attached, f"PathPrefix {PAGING}"),
        (_WITH_BOUNDARY, "Put{}PermissionsBoundary", _put_boundary, "PermissionsBoundary"),
        (_WITH_BOUNDARY, "Delete{}PermissionsBoundary", _delete_boundary, ""),
    )
    for each in types
}
