"""The IAM operations for tagging users, roles, managed policies and OIDC providers."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import ValidationError
from rucket.service.identity.iam_commits import commit_writes
from rucket.service.identity.iam_validation import check_tag_key, check_tags
from rucket.service.repeated_requests import record_repetitions
from rucket.state.iam.kinds import TAG, RecordType, Tag, values_of
from rucket.state.iam.links import USER
from rucket.state.iam.quotas import TAGS_MAX
from rucket.state.iam.user_facts import USER_TAG
from rucket.wire.iam.admin_grants import authorize_grants_of
from rucket.wire.iam.call import PAGING, Operation
from rucket.wire.iam.pages import page_of
from rucket.wire.iam.subjects import TITLES, authorized_subject, identifying_parameter

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.entities import EntityWrite
    from rucket.ports.index import Snapshot
    from rucket.wire.iam.call import Call, Value
    from rucket.wire.iam.subjects import Keys, Subject

_CASE_INSENSITIVE_TYPES: Final = (USER, RecordType.ROLE)


def requested_tags(call: Call, subject_type: str) -> list[Tag]:
    """Validates and returns the tags in the Tags parameter."""
    members = call.structures("Tags")
    if any(member.keys() != {"Key", "Value"} for member in members):
        raise ValidationError("Each member of Tags must have a Key and a Value.")
    tags = [Tag(member["Key"], member["Value"]) for member in members]
    check_tags(tags, ignores_case=subject_type in _CASE_INSENSITIVE_TYPES)
    return tags


def authorize_creation(
    call: Call, subject_type: str, resource: str, tags: Sequence[Tag], keys: Keys | None = None
) -> None:
    """Authorizes a request to create an IAM resource, such as a user or role.

    If the request includes tags, the requester also needs permission to tag the resource.
    """
    all_keys = {**_condition_keys(tags), **(keys or {})}
    call.authorize(resource, all_keys)
    if tags:
        call.authorize(resource, all_keys, f"iam:Tag{TITLES[subject_type]}")


def tag_writes(subject_type: str, subject_id: str, tags: Sequence[Tag]) -> list[EntityWrite]:
    """Returns an `EntityWrite` to store each of the given tags."""
    kind = USER_TAG if subject_type == USER else TAG
    return [kind.write(subject_id, tag, _entity_name(subject_type, tag.key)) for tag in tags]


def tags_element(snapshot: Snapshot, subject: Subject) -> dict[str, Value]:
    """Returns the Tags element for `subject`, or an empty dict if there are no tags."""
    tags = _tags_by_name(snapshot, subject)
    return {"Tags": [*tags.values()]} if tags else {}


def _tags_by_name(snapshot: Snapshot, subject: Subject) -> dict[str, Value]:
    tags = values_of(snapshot, subject.tag_kind, subject.id)
    return {name: {"Key": tag.key, "Value": tag.value} for name, tag in tags.items()}


def _entity_name(subject_type: str, key: str) -> str:
    return key.lower() if subject_type in _CASE_INSENSITIVE_TYPES else key


def _condition_keys(tags: Sequence[Tag]) -> Keys:
    keys: dict[str, tuple[str, ...]] = {}
    for tag in tags:
        name = f"aws:requesttag/{tag.key.lower()}"
        keys[name] = (*keys.get(name, ()), tag.value)
    return {**keys, "aws:tagkeys": tuple(tag.key for tag in tags)} if tags else {}


def _mutable_subject_id(subject: Subject) -> str:
    return subject.id if subject.type == USER else subject.record.record_id


def _authorize_principal_tags(call: Call, subject: Subject) -> None:
    """Checks that the requester may change the tags of a user or role. This is restricted because a
    tag can satisfy a policy condition that allows an admin action.
    """
    if subject.type in (USER, RecordType.ROLE):
        authorize_grants_of(call, subject)


async def _tag(subject_type: str, call: Call) -> Value:
    tags = requested_tags(call, subject_type)
    subject = authorized_subject(call, subject_type, _condition_keys(tags))
    _authorize_principal_tags(call, subject)
    await commit_writes(call.context, *tag_writes(subject_type, _mutable_subject_id(subject), tags))
    return {}


async def _untag(subject_type: str, call: Call) -> Value:
    keys = call.members("TagKeys")
    if len(keys) > TAGS_MAX:
        raise ValidationError(f"TagKeys may have at most {TAGS_MAX} members.")
    for key in keys:
        check_tag_key(key)
    subject = authorized_subject(call, subject_type, {"aws:tagkeys": tuple(keys)} if keys else {})
    with call.context.index.snapshot() as snapshot:
        stored = values_of(snapshot, subject.tag_kind, _mutable_subject_id(subject))
    names = sorted(stored.keys() & {_entity_name(subject_type, key) for key in keys})
    # A key that differs only in case removes the same tag, so the stored keys must be allowed too.
    if (stored_keys := tuple(stored[name].key for name in names)) and {*stored_keys} - {*keys}:
        authorized_subject(call, subject_type, {"aws:tagkeys": stored_keys})
    _authorize_principal_tags(call, subject)
    await commit_writes(call.context, *(subject.tag_kind.write(subject.id, None, n) for n in names))
    absent = {_entity_name(subject_type, key) for key in keys} - stored.keys()
    removals = (subject.tag_kind.write(subject.id, None, name) for name in sorted(absent))
    await record_repetitions(call.context, *removals)
    return {}


async def _list_tags(subject_type: str, call: Call) -> Value:
    subject = authorized_subject(call, subject_type)
    with call.context.index.snapshot() as snapshot:
        return page_of(call, "Tags", _tags_by_name(snapshot, subject))


OPERATIONS: Final = {
    action.format(TITLES[each]): Operation(
        partial(run, each), f"{identifying_parameter(each)} {parameters}"
    )
    for each in (USER, RecordType.ROLE, RecordType.POLICY, RecordType.OIDC_PROVIDER)
    for action, run, parameters in (
        ("Tag{}", _tag, "Tags"),
        ("Untag{}", _untag, "TagKeys"),
        ("List{}Tags", _list_tags, PAGING),
    )
}
