"""Implements ``mc admin policy create``, ``info``, ``ls`` and ``rm`` using managed policies."""

from __future__ import annotations

from contextlib import suppress
from itertools import batched
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import EntityAlreadyExists, InvalidInput, MalformedPolicy, NoSuchEntity
from rucket.service.identity.iam_validation import LONG_NAME, validate_parameter
from rucket.service.identity.identities import document_of
from rucket.service.identity.policy_versions import default_version_of, versions_of
from rucket.service.minio.policy_translation import original_of, translate_policy
from rucket.service.minio.users import reject_case_conflict
from rucket.service.repeated_requests import record_repetitions
from rucket.state.iam import links
from rucket.state.iam.kinds import DEFAULT_VERSION, RecordType
from rucket.state.iam.quotas import VERSIONS_MAX
from rucket.wire.iam.admin_grants import authorize_grant, authorize_removal, documents_of
from rucket.wire.iam.declared import check_deletion
from rucket.wire.minio.call import ITEMS_PER_SLICE, Route
from rucket.wire.minio.errors import MinioError

if TYPE_CHECKING:
    from rucket.wire.iam.subjects import Subject
    from rucket.wire.minio.call import AdminCall

_POLICY: Final = RecordType.POLICY


async def to_iam_policy(call: AdminCall, document: bytes) -> bytes:
    """Translates a MinIO policy to an IAM policy.

    Raises:
        MalformedPolicy: The document is invalid, or translation would change the meaning of a
            statement. The latter is an error because the API cannot return warnings.
    """
    translation = await call.context.tasks.run_blocking(translate_policy, document)
    if translation.losses:
        raise MalformedPolicy(f"{translation.losses[0]} Change or remove the statement.")
    return translation.document


async def to_minio_policy(call: AdminCall, document: bytes) -> bytes:
    """Returns a stored policy in the form that MinIO's clients should see."""
    return await call.context.tasks.run_blocking(original_of, document)


def _name(call: AdminCall) -> str:
    call.audit_parameters["PolicyName"] = name = call.parameter("name")
    return validate_parameter("The policy name", name, LONG_NAME)


def _is_in_use(call: AdminCall, policy: Subject) -> bool:
    with call.context.index.snapshot() as snapshot:
        return any(
            links.link_count(snapshot, call.requester.account_id, relation, policy.id)
            for relation in (links.ATTACHED, links.BOUNDED)
        )


def _other_versions(call: AdminCall, policy: Subject) -> list[str]:
    """Returns the IDs of the versions other than the default version, newest first."""
    with call.context.index.snapshot() as snapshot:
        default = default_version_of(snapshot, policy.id)
        return [name for name, each in versions_of(snapshot, policy.id).items() if each != default]


async def _create(call: AdminCall) -> None:
    """Creates a policy, or replaces the document of an existing policy."""
    name = _name(call)
    policy = call.find(_POLICY, name)
    if policy is None or policy.stored is None:
        call.as_iam("CreatePolicy").authorize(f"policy/{name}")
    else:
        call.authorize("CreatePolicyVersion", policy)
    document = await to_iam_policy(call, call.body)
    if policy is None or policy.stored is None:
        if policy is not None and _is_in_use(call, policy):
            # MinIO would change the permissions of everyone who has the built-in policy.
            raise InvalidInput(
                f"The built-in policy {name} is in use and cannot be replaced. Choose another "
                "name, or detach the built-in policy first."
            )
        with suppress(EntityAlreadyExists):
            await call.iam("CreatePolicy", PolicyName=name, PolicyDocument=document.decode())
            return
    if (policy := call.find(_POLICY, name)) is None:
        raise NoSuchEntity(f"The policy {name} was deleted by another request. Try again.")
    call.authorize("CreatePolicyVersion", policy)
    reject_case_conflict(_POLICY, name, policy.name)
    await _replace(call, policy, document)


async def _replace(call: AdminCall, policy: Subject, document: bytes) -> None:
    replace_call = call.as_iam("CreatePolicyVersion")
    current = documents_of(replace_call, policy)
    if current == [document]:
        default = call.context.index.read(lambda rows: default_version_of(rows, policy.id))
        await record_repetitions(call.context, DEFAULT_VERSION.write(policy.id, default))
        return
    authorize_grant(replace_call, [document])
    authorize_removal(replace_call, policy, current)
    for version_id in _other_versions(call, policy)[VERSIONS_MAX - 2 :]:
        with suppress(NoSuchEntity):
            await call.iam("DeletePolicyVersion", PolicyArn=policy.arn, VersionId=version_id)
    await call.iam(
        "CreatePolicyVersion",
        PolicyArn=policy.arn,
        PolicyDocument=document.decode(),
        SetAsDefault="true",
    )


async def _remove(call: AdminCall) -> None:
    try:
        policy = call.subject(_POLICY, _name(call), "DeletePolicy")
    except MinioError:
        return  # MinIO also reports success for a policy that does not exist.
    if policy.stored is None:
        raise InvalidInput(f"The built-in policy {policy.name} cannot be removed.")
    if _is_in_use(call, policy):
        raise MinioError(
            "XMinioIAMPolicyInUse",
            f"The policy {policy.name} is in use. Detach it from its users, groups and roles.",
        )
    check_deletion(call.as_iam("DeletePolicy"), policy)
    for version_id in _other_versions(call, policy):
        await call.iam("DeletePolicyVersion", PolicyArn=policy.arn, VersionId=version_id)
    await call.iam("DeletePolicy", PolicyArn=policy.arn)


def _stored(call: AdminCall, policy: Subject) -> bytes:
    return call.context.index.read(lambda snapshot: document_of(snapshot, policy.id)) or b"{}"


async def _info(call: AdminCall) -> object:
    policy = call.subject(_POLICY, _name(call), "GetPolicyVersion")
    document = msgspec.Raw(await to_minio_policy(call, _stored(call, policy)))
    if call.request.query.get("v") != "2":
        return document
    policy_info: dict[str, object] = {"PolicyName": policy.name, "Policy": document}
    if policy.stored is not None and call.is_allowed("GetPolicy", policy):
        dates = (await call.iam("GetPolicy", PolicyArn=policy.arn))["Policy"]
        policy_info |= {name: dates[name] for name in ("CreateDate", "UpdateDate")}
    return policy_info


async def _list(call: AdminCall) -> object:
    documents: dict[str, object] = {}
    entries = await call.iam_list("ListPolicies", "Policies")
    for batch in batched(entries, ITEMS_PER_SLICE, strict=False):
        found = (call.find(_POLICY, entry["PolicyName"]) for entry in batch)
        stored = {
            policy.name: _stored(call, policy)
            if call.is_allowed("GetPolicyVersion", policy)
            else b"{}"
            for policy in filter(None, found)
        }
        documents |= await call.context.tasks.run_blocking(_originals, stored)
    return documents


def _originals(stored: dict[str, bytes]) -> dict[str, msgspec.Raw]:
    return {name: msgspec.Raw(original_of(document)) for name, document in stored.items()}


ROUTES: Final = {
    "PUT add-canned-policy": Route(_create),
    "DELETE remove-canned-policy": Route(_remove),
    "GET info-canned-policy": Route(_info),
    "GET list-canned-policies": Route(_list),
}
