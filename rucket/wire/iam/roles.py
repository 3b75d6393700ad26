"""The IAM operations on roles."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.service.identity import iam_records
from rucket.service.identity.iam_commits import commit_writes
from rucket.service.identity.iam_validation import (
    PATH,
    ROLE_DESCRIPTION,
    SHORT_NAME,
    trust_document,
    validate_parameter,
)
from rucket.service.identity.policy_principals import bind_trust_policy
from rucket.state.iam import kinds
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.lookups import DEFAULT_SESSION_S, max_session_s_of
from rucket.state.iam.trust import trust_policy_of
from rucket.wire.iam.admin_grants import authorize_grants_of
from rucket.wire.iam.call import PAGING, Operation
from rucket.wire.iam.permissions import RequestedPolicy, boundary_element, encode_policy
from rucket.wire.iam.records import delete_record, list_records, record_element
from rucket.wire.iam.subjects import BOUNDARY_KEY, authorized_subject, subject_of_record
from rucket.wire.iam.tags import authorize_creation, requested_tags, tag_writes, tags_element

if TYPE_CHECKING:
    from rucket.model.entities import EntityWrite
    from rucket.ports.index import Snapshot
    from rucket.state.iam.lookups import ResolvedRecord
    from rucket.wire.iam.call import Call, Value

_ROLE: Final = RecordType.ROLE
_SESSION_S_MAX: Final = 12 * 3600


def role_element(snapshot: Snapshot, role: ResolvedRecord) -> dict[str, Value]:
    """Returns the element that describes a role in a ListRoles response. It omits the permissions
    boundary and tags.
    """
    description = kinds.DESCRIPTION.get(snapshot, role.record_id)
    return {
        **record_element(role),
        "AssumeRolePolicyDocument": encode_policy(trust_policy_of(snapshot, role.record_id) or b""),
        **({"Description": description} if description else {}),
        "MaxSessionDuration": str(max_session_s_of(snapshot, role.record_id)),
    }


def _role_result(call: Call, role: ResolvedRecord) -> Value:
    subject = subject_of_record(role)
    with call.context.index.snapshot() as snapshot:
        details = {**boundary_element(snapshot, subject), **tags_element(snapshot, subject)}
        return {"Role": {**role_element(snapshot, role), **details}}


def _setting_writes(call: Call, role_id: str) -> list[EntityWrite]:
    """Returns one `EntityWrite` each for Description and MaxSessionDuration, if they are given."""
    writes = []
    if (description := call.optional("Description")) is not None:
        validate_parameter("Description", description, ROLE_DESCRIPTION)
        writes.append(kinds.DESCRIPTION.write(role_id, description))
    if call.optional("MaxSessionDuration") is not None:
        duration_s = call.number("MaxSessionDuration", DEFAULT_SESSION_S, _SESSION_S_MAX, 0)
        writes.append(kinds.MAX_SESSION_S.write(role_id, duration_s))
    return writes


def _trust_policy(call: Call, parameter: str, role_id: str = "") -> kinds.TrustPolicy:
    document = trust_document(call.text(parameter))
    with call.context.index.snapshot() as snapshot:
        return bind_trust_policy(call.context.settings, snapshot, document, role_id)


async def _create_role(call: Call) -> Value:
    name = validate_parameter("RoleName", call.text("RoleName"), SHORT_NAME)
    path = validate_parameter("Path", call.text("Path", "/"), PATH)
    tags = requested_tags(call, _ROLE)
    boundary = RequestedPolicy(call, call.text("PermissionsBoundary", ""))
    authorize_creation(call, _ROLE, f"role{path}{name}", tags, boundary.as_key(BOUNDARY_KEY))
    trust = _trust_policy(call, "AssumeRolePolicyDocument")

    def attribute_writes(role_id: str) -> list[EntityWrite]:
        writes = [kinds.TRUST_POLICY.write(role_id, trust), *_setting_writes(call, role_id)]
        if boundary.arn:
            writes.append(kinds.BOUNDARY.write(role_id, boundary.existing_id()))
        return writes + tag_writes(_ROLE, role_id, tags)

    role = await iam_records.create_record(
        call.context, call.requester, _ROLE, name, path=path, facts=attribute_writes
    )
    return _role_result(call, role)


async def _get_role(call: Call) -> Value:
    return _role_result(call, authorized_subject(call, _ROLE).record)


async def _update_role(call: Call) -> Value:
    await commit_writes(call.context, *_setting_writes(call, authorized_subject(call, _ROLE).id))
    return {}


async def _update_description(call: Call) -> Value:
    role = authorized_subject(call, _ROLE).record
    if call.optional("Description") is None:
        call.text("Description")  # The parameter may be empty, but it is required.
    await commit_writes(call.context, *_setting_writes(call, role.record_id))
    return _role_result(call, role)


async def _update_trust_policy(call: Call) -> Value:
    role = authorized_subject(call, _ROLE).record
    trust = _trust_policy(call, "PolicyDocument", role.record_id)
    authorize_grants_of(call, subject_of_record(role))
    await commit_writes(call.context, kinds.TRUST_POLICY.write(role.record_id, trust))
    return {}


OPERATIONS: Final = {
    "CreateRole": Operation(
        _create_role,
        "RoleName Path AssumeRolePolicyDocument Description MaxSessionDuration "
        "PermissionsBoundary Tags",
    ),
    "DeleteRole": Operation(partial(delete_record, _ROLE), "RoleName"),
    "GetRole": Operation(_get_role, "RoleName"),
    "ListRoles": Operation(partial(list_records, _ROLE, role_element), f"PathPrefix {PAGING}"),
    "UpdateAssumeRolePolicy": Operation(_update_trust_policy, "RoleName PolicyDocument"),
    "UpdateRole": Operation(_update_role, "RoleName Description MaxSessionDuration"),
    "UpdateRoleDescription": Operation(_update_description, "RoleName Description"),
}
