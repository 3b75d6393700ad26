"""Serves ``mc admin policy attach``, ``detach`` and ``entities``, and the older ``policy set``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import InvalidArgument
from rucket.service.repeated_requests import record_repetitions, record_replacement
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.links import USER
from rucket.state.iam.user_facts import ATTACHED_POLICY
from rucket.wire.http.timestamps import format_iso8601
from rucket.wire.iam.absent_items import authorize_resolution
from rucket.wire.iam.admin_grants import authorize_grant, authorize_removal, documents_of
from rucket.wire.iam.declared import check_detachment
from rucket.wire.iam.permissions import attached_policies_of, attachment_write
from rucket.wire.iam.subjects import POLICY_KEY, TITLES, identifying_parameter
from rucket.wire.minio.call import Route
from rucket.wire.minio.errors import MinioError, not_found
from rucket.wire.minio.users import group_names_of, policy_names_of

if TYPE_CHECKING:
    from rucket.model.entities import EntityWrite
    from rucket.wire.iam.subjects import Subject
    from rucket.wire.minio.call import AdminCall

_GROUP: Final = RecordType.GROUP
_POLICIES_MAX: Final = 100


class _Association(msgspec.Struct):
    policies: list[str]
    user: str = ""
    group: str = ""


class _Change:
    """Changes the policies of a user or group, once all changes have been authorized."""

    def __init__(self, call: AdminCall, association: _Association) -> None:
        if bool(association.user) == bool(association.group):
            raise InvalidArgument("Specify either a user or a group.")
        if len(association.policies) > _POLICIES_MAX:
            raise InvalidArgument(f"Specify at most {_POLICIES_MAX} policies.")
        self._call = call
        self._type, self._name = (
            (USER, association.user) if association.user else (_GROUP, association.group)
        )
        self._steps: dict[tuple[str, str], str] = {}
        self._repetitions: list[EntityWrite] = []
        self.policy_names = list(dict.fromkeys(association.policies))
        call.audit_parameters[identifying_parameter(self._type)] = self._name
        call.audit_parameters["PolicyName"] = ",".join(self.policy_names)

    def attached(self) -> list[Subject]:
        """Returns the currently attached policies."""
        if (holder := self._call.find(self._type, self._name)) is None:
            return []
        with self._call.context.index.snapshot() as snapshot:
            return attached_policies_of(snapshot, holder)

    def attach(self, name: str) -> None:
        """Queues a policy to be attached, unless it is already attached."""
        policy = self._call.find(RecordType.POLICY, name)
        action, holder = self._authorize("Attach", name, policy)
        if policy is None or policy.name != name:
            raise not_found(RecordType.POLICY, name)
        attach_call = self._call.as_iam(action)
        authorize_grant(attach_call, documents_of(attach_call, policy))
        if all(each.id != policy.id for each in self.attached()):
            self._steps[action, policy.arn] = name
        else:
            self._repetitions.append(attachment_write(holder, policy, is_attached=True))

    def detach(self, name: str) -> None:
        """Queues a policy to be detached, if it is attached."""
        policies = [each for each in self.attached() if each.name == name]
        if not policies:
            policy = self._call.find(RecordType.POLICY, name)
            action, holder = self._authorize("Detach", name, policy)
            if policy is None or policy.name != name:
                raise not_found(RecordType.POLICY, name)
            detach_call = self._call.as_iam(action)
            removal = attachment_write(holder, policy, is_attached=False)
            authorize_resolution(detach_call, holder, removal, documents_of(detach_call, policy))
            self._repetitions.append(removal)
        for policy in policies:
            action, holder = self._authorize("Detach", name, policy)
            detach_call = self._call.as_iam(action)
            authorize_removal(detach_call, holder, documents_of(detach_call, policy))
            check_detachment(detach_call, holder, policy)
            self._steps[action, policy.arn] = name

    def _authorize(self, verb: str, name: str, policy: Subject | None) -> tuple[str, Subject]:
        action = f"{verb}{TITLES[self._type]}Policy"
        arn = self._call.as_iam(action).arn(f"policy/{name}") if policy is None else policy.arn
        return action, self._call.subject(self._type, self._name, action, {POLICY_KEY: (arn,)})

    async def apply(self) -> list[str]:
        """Applies the queued changes, and returns the names of the affected policies."""
        for action, arn in self._steps:
            holder = {identifying_parameter(self._type): self._name}
            await self._call.iam(action, PolicyArn=arn, **holder)
        await record_repetitions(self._call.context, *self._repetitions)
        return list(dict.fromkeys(self._steps.values()))


async def _apply_change(call: AdminCall, change: _Change, element: str) -> object:
    if not change.policy_names:
        raise InvalidArgument("Specify at least one policy.")
    if names := await change.apply():
        return {element: names, "updatedAt": format_iso8601(call.context.clock.wall_ms())}
    raise MinioError(
        "XMinioAdminPolicyChangeAlreadyApplied", "The specified policy change is already in effect."
    )


async def _attach(call: AdminCall) -> object:
    change = _Change(call, call.document(_Association))
    for name in change.policy_names:
        change.attach(name)
    return await _apply_change(call, change, "policiesAttached")


async def _detach(call: AdminCall) -> object:
    change = _Change(call, call.document(_Association))
    for name in change.policy_names:
        change.detach(name)
    return await _apply_change(call, change, "policiesDetached")


async def _set(call: AdminCall) -> None:
    """Replaces all managed policies of a user or group."""
    query, holder = call.request.query, call.parameter("userOrGroup")
    names = [name for each in query.get("policyName", "").split(",") if (name := each.strip())]
    holder_type = _GROUP if query.get("isGroup") == "true" else USER
    user, group = (holder, "") if holder_type == USER else ("", holder)
    change = _Change(call, _Association(names, user, group))
    for name in change.policy_names:
        change.attach(name)
    attached = change.attached()
    if not names and not attached:
        call.subject(holder_type, holder, f"Detach{TITLES[holder_type]}Policy")
    for policy in attached:
        if policy.name not in names:
            change.detach(policy.name)
    await change.apply()
    # Another region may have attached a policy that has not arrived.
    action = f"Detach{TITLES[holder_type]}Policy"
    if (found := call.find(holder_type, holder)) and call.is_allowed(action, found):
        kinds = [found.attachment_kind, *([ATTACHED_POLICY] if holder_type == USER else [])]
        await record_replacement(call.context, kinds, found.id)


def _group_mapping(call: AdminCall, name: str) -> object:
    group = call.subject(_GROUP, name, "ListAttachedGroupPolicies")
    return {"group": name, "policies": policy_names_of(call, group)}


def _user_mapping(call: AdminCall, name: str) -> object:
    user = call.subject(USER, name, "ListAttachedUserPolicies")
    call.authorize("ListGroupsForUser", user)
    groups = [_group_mapping(call, each) for each in group_names_of(call, user)]
    return {
        "user": name,
        "policies": policy_names_of(call, user),
        **({"memberOfMappings": groups} if groups else {}),
    }


async def _policy_mapping(call: AdminCall, name: str, arn: str) -> object:
    mapping: dict[str, object] = {"policy": name}
    holders = await call.iam_list(
        "ListEntitiesForPolicy",
        "PolicyUsers PolicyGroups",
        PolicyArn=arn,
        PolicyUsageFilter="PermissionsPolicy",
    )
    for key, name_key in (("users", "UserName"), ("groups", "GroupName")):
        mapping[key] = sorted(each[name_key] for each in holders if name_key in each) or None
    await call.context.tasks.sleep(0)
    return mapping


async def _entities(call: AdminCall) -> object:
    users, groups, names = map(call.parameters, ("user", "group", "policy"))
    policies = [
        (name, call.subject(RecordType.POLICY, name, "ListEntitiesForPolicy").arn) for name in names
    ]
    if not (users or groups or names):
        attached_policies = await call.iam_list(
            "ListPolicies", "Policies", PolicyUsageFilter="PermissionsPolicy"
        )
        policies = sorted((each["PolicyName"], each["Arn"]) for each in attached_policies)
    mappings = {
        "userMappings": [_user_mapping(call, name) for name in users],
        "groupMappings": [_group_mapping(call, name) for name in groups],
        "policyMappings": [await _policy_mapping(call, *each) for each in policies],
    }
    found = {name: each for name, each in mappings.items() if each}
    return {"timestamp": format_iso8601(call.context.clock.wall_ms()), **found}


ROUTES: Final = {
    "POST idp/builtin/policy/attach": Route(_attach, decrypts=True, encrypts=True),
    "POST idp/builtin/policy/detach": Route(_detach, decrypts=True, encrypts=True),
    "PUT set-user-or-group-policy": Route(_set),
    "GET idp/builtin/policy-entities": Route(_entities, encrypts=True),
}
