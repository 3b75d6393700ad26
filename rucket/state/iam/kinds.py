"""The entity kinds for IAM groups, roles, managed policies and OIDC providers. No I/O.

These four are called *records*. A record has a random ID that is never reused, so a record that is
created again under the same name inherits nothing. `RECORD` is written once. Each mutable attribute
is a separate entity that is owned by the record's ID. The code calls these attributes *facts*.

A *policy ID* is the ID of a managed policy's record, or the ARN of a built-in policy.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Any, Final

from rucket.model.records import Hlc, Record
from rucket.state.regions.entities import (
    EntityKind,
    always,
    is_deletion,
    is_denial,
    latest_or_deleted,
    latest_or_present,
    never,
)
from rucket.state.replay_versions import IAM_VERSION
from rucket.state.rows import Codec

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.entities import Entity
    from rucket.ports.index import Snapshot


@enum.unique
class RecordType(enum.StrEnum):
    """The IAM record types, as they appear in ARNs. The values are stored on disk."""

    GROUP = "group"
    ROLE = "role"
    POLICY = "policy"
    OIDC_PROVIDER = "oidc-provider"


class IamRecord(Record, frozen=True):
    """The initial properties of an IAM record, which are written once at creation.

    Attributes:
        root_id: The canonical ID of the account's root user.
        root_created_hlc: The creation time of the root user, which distinguishes accounts that had
            the same ID. It is 0 for a root user from the configuration.
        name: The original name. The name of an OIDC provider is its URL without the scheme.
        path: The original path.
    """

    type: RecordType
    account_id: str
    root_id: str
    root_created_hlc: Hlc
    name: str
    path: str = "/"


class Tag(Record, frozen=True):
    """A tag whose key keeps its original capitalization."""

    key: str
    value: str


class TrustPolicy(Record, frozen=True):
    """A role's trust policy.

    Attributes:
        principal_ids: The IDs of the users and roles that the document's ARNs referred to when the
            document was written.
    """

    document: bytes
    principal_ids: dict[str, str]


class PolicyVersion(Record, frozen=True):
    """A version of a managed policy.

    Attributes:
        nonce: Distinguishes versions that were given the same number in different regions.
    """

    number: int
    nonce: str
    document: bytes
    created_ms: int

    @property
    def name(self) -> str:
        """The name of the entity that stores this policy version."""
        return f"{self.number}.{self.nonce}"


def iam_kind[T](
    number: int,
    name: str,
    key_parts: tuple[str] | tuple[str, str],
    value_type: type[T],
    merge_rule: Callable[[Entity], tuple[Any, ...]] = latest_or_deleted,
    repeat_rule: Callable[[T | None], bool] = is_deletion,
) -> EntityKind[T]:
    """Declares an entity kind that requires cluster version `IAM_VERSION`."""
    return EntityKind(
        number, name, key_parts, Codec(value_type), merge_rule, IAM_VERSION, repeat_rule=repeat_rule
    )


_ID: Final = "record_id"

RECORD: Final = iam_kind(20, "iam-record", (_ID,), IamRecord, repeat_rule=always)
DELETED: Final = iam_kind(21, "iam-deleted", (_ID,), bool, latest_or_present, repeat_rule=always)
"""Marks a record as permanently deleted.

With multiple regions, the record's attributes are kept, because another region may have started to
depend on the Deny statements in the record's policies.
"""

NAME: Final = iam_kind(22, "iam-name", (_ID,), str, latest_or_present, repeat_rule=always)
PATH: Final = iam_kind(23, "iam-path", (_ID,), str, latest_or_present)
DESCRIPTION: Final = iam_kind(24, "iam-description", (_ID,), str)
TAG: Final = iam_kind(25, "iam-tag", (_ID, "tag_key"), Tag, repeat_rule=never)
INLINE_POLICY: Final = iam_kind(
    26, "iam-inline-policy", (_ID, "policy_name"), bytes, repeat_rule=is_denial
)
ATTACHMENT: Final = iam_kind(27, "iam-attachment", (_ID, "policy_id"), bool)
BOUNDARY: Final = iam_kind(28, "role-boundary", (_ID,), str, latest_or_present)
TRUST_POLICY: Final = iam_kind(29, "role-trust-policy", (_ID,), TrustPolicy)
MAX_SESSION_S: Final = iam_kind(30, "role-max-session", (_ID,), int)
POLICY_VERSION: Final = iam_kind(31, "policy-version", (_ID, "version"), PolicyVersion)
DEFAULT_VERSION: Final = iam_kind(32, "policy-default-version", (_ID,), PolicyVersion)
"""A copy of a policy's default version.

The copy ensures that the policy still has a document if another region deletes that version.
"""

PROVIDER_URL: Final = iam_kind(33, "provider-url", (_ID,), str)
CLIENT_ID: Final = iam_kind(34, "provider-client-id", (_ID, "client_id"), int)
"""One of an OIDC provider's client IDs. The value is its position in the provider's list."""

THUMBPRINTS: Final = iam_kind(35, "provider-thumbprints", (_ID,), list[str])

GROUP_DISABLED: Final = iam_kind(
    95, "group-disabled", (_ID,), bool, latest_or_present, repeat_rule=bool
)
"""Marks a group whose Allow statements do not apply. Its Deny statements still apply."""

RECORD_KINDS: Final[dict[int, EntityKind[Any]]] = {
    kind.number: kind
    for kind in (
        RECORD,
        DELETED,
        NAME,
        PATH,
        DESCRIPTION,
        TAG,
        INLINE_POLICY,
        ATTACHMENT,
        BOUNDARY,
        TRUST_POLICY,
        MAX_SESSION_S,
        POLICY_VERSION,
        DEFAULT_VERSION,
        PROVIDER_URL,
        CLIENT_ID,
        THUMBPRINTS,
        GROUP_DISABLED,
    )
}


def facts_of_record(snapshot: Snapshot, record_id: str) -> list[Entity]:
    """Returns a record's attribute entities, including tombstones. `RECORD` itself is omitted."""
    return [
        fact
        for kind in RECORD_KINDS.values()
        if kind is not RECORD
        for fact in kind.entities_of(snapshot, record_id)
    ]


def entities_to_replicate(snapshot: Snapshot, entity: Entity) -> list[Entity]:
    """Returns the ordered list of entities to send to another region after `entity` changes.

    An IAM record is sent after all of its attributes, so it never exists in the other region
    without its permissions boundary or Deny statements.
    """
    if entity.key.kind != RECORD.number:
        return [entity]
    return [*facts_of_record(snapshot, entity.key.owner), entity]


def values_of[T](snapshot: Snapshot, kind: EntityKind[T], owner: str) -> dict[str, T]:
    """Returns an owner's decoded values for one entity kind, ordered by name."""
    return {
        entity.key.name: kind.codec.decode(entity.value)
        for entity in kind.entities_of(snapshot, owner)
        if entity.value is not None
    }


def is_built_in(policy_id: str) -> bool:
    """Returns whether a policy ID refers to a built-in policy."""
    return policy_id.startswith("arn:")
