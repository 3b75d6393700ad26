"""Finds the user, group, role, policy or provider named in a request, and authorizes the request.

Authorization uses the stored ARN instead of the spelling in the request, because names are
case-insensitive but policies are case-sensitive. Permissions are checked even if the subject does
not exist, so that the error reveals nothing to an unauthorized requester.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import InvalidInput, NoSuchEntity, ValidationError
from rucket.service.authorization.managed_policies import MANAGED_POLICIES
from rucket.service.identity.iam_validation import LONG_NAME, validate_parameter
from rucket.state.iam import kinds, user_facts
from rucket.state.iam.holders import arn_of_user
from rucket.state.iam.kinds import RecordType, is_built_in, values_of
from rucket.state.iam.links import USER
from rucket.state.iam.lookups import find_by_arn, find_by_name, find_referenced
from rucket.state.rows import find_user, qualified_user_name

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import User
    from rucket.ports.index import Snapshot
    from rucket.state.iam.kinds import Tag
    from rucket.state.iam.lookups import ResolvedRecord
    from rucket.state.regions.entities import EntityKind
    from rucket.wire.iam.call import Call

    Keys = Mapping[str, tuple[str, ...]]

BOUNDARY_KEY: Final = "iam:permissionsboundary"
POLICY_KEY: Final = "iam:policyarn"

TITLES: Final[dict[str, str]] = {
    USER: "User",
    RecordType.GROUP: "Group",
    RecordType.ROLE: "Role",
    RecordType.POLICY: "Policy",
    RecordType.OIDC_PROVIDER: "OpenIDConnectProvider",
}
"""The name of each subject type as it appears in IAM action and parameter names."""

_IDENTIFIED_BY_ARN: Final = (RecordType.POLICY, RecordType.OIDC_PROVIDER)
_ARN: Final = re.compile(r"arn:aws:iam::(aws|[0-9]{12}):([a-z-]+)/[!-~]{1,2000}")


class Subject(NamedTuple):
    """The user, group, role, policy or provider that a request operates on.

    Attributes:
        type: `USER` or a `RecordType`.
        id: The ID of the user or record, or the ARN of a built-in policy.
        stored: The user or record, or None for a built-in policy.
    """

    type: str
    id: str
    name: str
    path: str
    arn: str
    stored: User | ResolvedRecord | None

    @property
    def user(self) -> User:
        """The stored user. The subject must be a user."""
        assert self.stored is not None
        assert not isinstance(self.stored, tuple)
        return self.stored

    @property
    def record(self) -> ResolvedRecord:
        """The stored record of the group, role, policy or provider.

        Raises:
            InvalidInput: The subject is a built-in policy, which cannot be changed.
        """
        if not isinstance(self.stored, tuple):
            raise InvalidInput(f"The built-in policy {self.arn} cannot be changed.")
        return self.stored

    @property
    def tag_kind(self) -> EntityKind[Tag]:
        """The kind of entity that holds the subject's tags."""
        return user_facts.USER_TAG if self.type == USER else kinds.TAG

    @property
    def boundary_kind(self) -> EntityKind[str]:
        """The kind of entity that holds the subject's permissions boundary."""
        return user_facts.USER_BOUNDARY if self.type == USER else kinds.BOUNDARY

    @property
    def attachment_kind(self) -> EntityKind[bool]:
        """The kind of entity that holds the subject's attached policies."""
        return user_facts.USER_ATTACHMENT if self.type == USER else kinds.ATTACHMENT


def subject_of_user(user: User) -> Subject:
    """Returns an IAM user as a subject."""
    assert user.iam is not None, "the IAM API does not manage root users"
    return Subject(USER, user.canonical_id, user.iam.name, user.iam.path, arn_of_user(user), user)


def subject_of_record(found: ResolvedRecord) -> Subject:
    """Returns a record as a subject."""
    return Subject(found.type, found.record_id, found.name, found.path, found.arn, found)


def subject_of_policy(snapshot: Snapshot, policy_id: str) -> Subject | None:
    """Returns the policy with the given ID, even if it was deleted. Returns None if the policy has
    not been replicated to this region yet.
    """
    if is_built_in(policy_id):
        path, _, name = policy_id.partition(":policy")[2].rpartition("/")
        return Subject(RecordType.POLICY, policy_id, name, f"{path}/", policy_id, None)
    found = find_referenced(snapshot, policy_id)
    return None if found is None else subject_of_record(found)


def boundary_arn_of(snapshot: Snapshot, subject: Subject) -> str | None:
    """Returns the ARN of a subject's permissions boundary, if it has one."""
    policy_id = subject.boundary_kind.get(snapshot, subject.id)
    if policy_id is None:
        return None
    policy = subject_of_policy(snapshot, policy_id)
    return f"arn:aws:iam::aws:missing/{policy_id}" if policy is None else policy.arn


def identifying_parameter(subject_type: str) -> str:
    """Returns the name of the request parameter that identifies a subject of this type, such as
    ``RoleName``.
    """
    return TITLES[subject_type] + ("Arn" if subject_type in _IDENTIFIED_BY_ARN else "Name")


def find_subject(call: Call, subject_type: str, name: str) -> Subject | None:
    """Looks up a subject in the requester's account by name or ARN. Does not check permissions.

    Raises:
        ValidationError, InvalidInput: The name or ARN is malformed.
    """
    account_id = call.requester.account_id
    with call.context.index.snapshot() as snapshot:
        if subject_type == USER:
            user = find_user(
                snapshot,
                qualified_user_name(account_id, validate_parameter("UserName", name, LONG_NAME)),
            )
            return None if user is None or user.iam is None else subject_of_user(user)
        record_type = RecordType(subject_type)
        if record_type not in _IDENTIFIED_BY_ARN:
            validate_parameter(identifying_parameter(subject_type), name, LONG_NAME)
            found = find_by_name(snapshot, account_id, record_type, name)
        elif (match := _ARN.fullmatch(name)) is None or match[2] != record_type:
            raise InvalidInput(f"The ARN of the {record_type} is not valid.")
        elif name in MANAGED_POLICIES:
            return subject_of_policy(snapshot, name)
        else:
            found = find_by_arn(snapshot, record_type, name) if match[1] == account_id else None
        return None if found is None else subject_of_record(found)


def authorized_subject(call: Call, subject_type: str, keys: Keys | None = None) -> Subject:
    """Finds the subject specified in the request, and authorizes the request for that subject. If a
    request for a user has no UserName, the subject is the requester.

    Args:
        keys: Condition keys of the operation, which override those of the subject.

    Raises:
        AccessDenied: No policy allows the request.
        NoSuchEntity: The subject does not exist.
    """
    parameter, identity = identifying_parameter(subject_type), call.requester.identity
    if subject_type == USER and not call.optional(parameter):
        if identity is None or identity.is_role:
            raise ValidationError(
                "UserName is missing. It is required when the caller is a role or the account root."
            )
        name = call.requester.name
    else:
        name = call.text(parameter)
    subject = find_subject(call, subject_type, name)
    if subject is None:
        call.authorize(
            name if subject_type in _IDENTIFIED_BY_ARN else f"{subject_type}/{name}", keys
        )
        raise not_found(subject_type, name)
    authorize_for(call, subject, keys)
    return subject


def authorize_for(call: Call, subject: Subject, keys: Keys | None = None) -> None:
    """Authorizes the request with the subject's tags and permissions boundary as condition keys."""
    subject_keys: dict[str, tuple[str, ...]] = {}
    with call.context.index.snapshot() as snapshot:
        for tag in values_of(snapshot, subject.tag_kind, subject.id).values():
            subject_keys[f"aws:resourcetag/{tag.key.lower()}"] = (tag.value,)
            subject_keys[f"iam:resourcetag/{tag.key.lower()}"] = (tag.value,)
        if (boundary_arn := boundary_arn_of(snapshot, subject)) is not None:
            subject_keys[BOUNDARY_KEY] = (boundary_arn,)
    call.authorize(subject.arn, {**subject_keys, **(keys or {})})


def not_found(subject_type: str, name: str) -> NoSuchEntity:
    """Builds the error for a subject that does not exist."""
    if subject_type in _IDENTIFIED_BY_ARN:
        return NoSuchEntity(f"The {subject_type} {name} does not exist.")
    return NoSuchEntity(f"The {subject_type} with name {name} cannot be found.")
