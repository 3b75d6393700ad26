"""Decides what a request does that asks for the value which a setting already has. No I/O.

Another region may have changed the setting in the meantime. Writing the value again could undo a
revocation there, and ignoring the request could leave a grant in force that the client has just
rolled back. Such a request is therefore only recorded. If it meets a change that it had not seen,
requests must pass both values (`rucket.state.grants.setting_conflicts`).

A value that is at least as strict as every other value is simply written, because passing both
values then means passing that value. So is a setting that has no effect on access or data.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

import msgspec

from rucket.model.access_effect import AccessEffect
from rucket.model.buckets import configurations as documents
from rucket.model.buckets.replication import REPLICATION
from rucket.state.access.access_effects import (
    DOCUMENT_EFFECTS,
    ENTITY_EFFECTS,
    ORDERED_DOCUMENTS,
    revokes,
    revokes_document,
)
from rucket.state.credentials.service_keys import PROPERTIES
from rucket.state.entity_kinds import KINDS
from rucket.state.iam import kinds, user_facts
from rucket.state.regions.entities import always

if TYPE_CHECKING:
    from rucket.model.entities import Entity
    from rucket.model.records import BucketInfo
    from rucket.state.regions.entities import EntityKind

_EXPORTS: Final = (documents.LOGGING, REPLICATION)
"""The documents that send data elsewhere. A change always prevails over their repetition."""

_POLICY_KINDS: Final = (user_facts.INLINE_POLICY, kinds.INLINE_POLICY, PROPERTIES["policy"])

COMBINED_DOCUMENTS: Final = (*ORDERED_DOCUMENTS, documents.LIFECYCLE)
"""The documents for which a repetition and a change both apply."""


def is_same_policy(one: bytes | None, other: bytes | None) -> bool:
    """Returns whether two JSON documents differ at most in whitespace and in the order of keys."""
    if not one or not other or one == other:
        return one == other
    return bool(json.loads(one) == json.loads(other))


def is_same_value(kind: EntityKind[Any], one: bytes | None, other: bytes | None) -> bool:
    """Returns whether two encoded values of an entity are the same policy."""
    if one is None or other is None:
        return False
    first, second = kind.codec.decode(one), kind.codec.decode(other)
    if kind is kinds.TRUST_POLICY and first.principal_ids != second.principal_ids:
        return False
    if kind in (kinds.TRUST_POLICY, kinds.DEFAULT_VERSION):
        return is_same_policy(first.document, second.document)
    return kind in _POLICY_KINDS and is_same_policy(first, second)


def rewrites_document(bucket: BucketInfo, name: str) -> bool:
    """Returns whether a request for the current value of a document writes the document again."""
    if name in _EXPORTS or name == documents.LIFECYCLE:
        return name not in bucket.configurations
    if name == documents.ACL:
        return revokes_document(bucket, name)
    if name == documents.PUBLIC_ACCESS_BLOCK:
        block = documents.find_configuration(bucket, name, documents.PublicAccessBlock)
        return block is not None and all(msgspec.structs.astuple(block))
    return DOCUMENT_EFFECTS.get(name, AccessEffect.NONE) is AccessEffect.NONE


def rewrites_entity(entity: Entity) -> bool:
    """Returns whether a request for the current value of an entity writes the entity again."""
    effect = ENTITY_EFFECTS[entity.key.kind]
    if effect is AccessEffect.NONE or KINDS[entity.key.kind].repeat_rule is always:
        return True
    return effect in (AccessEffect.REVOCATION, AccessEffect.CREDENTIAL) and revokes(entity)
