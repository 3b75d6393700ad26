"""Classifies how each replicated setting can change what a request may do. No I/O.

A change that may grant something is pending until the earlier changes in its scope have arrived
(`rucket.state.grants.ordering`). A region of an earlier release cannot order grants, so it receives
only revocations ahead of object data (`rucket.service.geo.early_changes`).
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final

from rucket.model import configurations as documents
from rucket.model.compatibility import COMPATIBILITY
from rucket.model.imports import IMPORT
from rucket.model.notifications import NOTIFICATION
from rucket.model.quotas import QUOTA
from rucket.model.replication import REPLICATION
from rucket.state import service_keys, session_kinds
from rucket.state.entity_kinds import KINDS
from rucket.state.iam import kinds, user_facts
from rucket.state.key_uses import KEY_USE
from rucket.state.last_access_settings import LAST_ACCESS_SETTING

if TYPE_CHECKING:
    from rucket.model.entities import Entity


@enum.unique
class Effect(enum.Enum):
    """The effect of writing and deleting a setting."""

    NONE = enum.auto()
    """No change gives access to anything."""

    REVOCATION = enum.auto()
    """Setting the value only restricts. Clearing the value grants."""

    CREDENTIAL = enum.auto()
    """Setting the value grants. Deleting the value only restricts."""

    PERMISSION = enum.auto()
    """Any change may grant, because even a deletion can lift a Deny. A deletion revokes."""

    LIMIT = enum.auto()
    """Any change may grant, because a new limit can be wider. Setting the value revokes."""

    CONDITION = enum.auto()
    """Any change may both grant and restrict, depending on the policies."""

    EXPIRY = enum.auto()
    """A new value may delete objects. The lifecycle job itself waits for the earlier changes."""


_PROPERTIES: Final = service_keys.PROPERTIES

_ENTITY_KINDS: Final = {
    Effect.NONE: (
        *(user_facts.DISPLAY_NAME, user_facts.EMAIL, kinds.DESCRIPTION, kinds.POLICY_VERSION),
        *(_PROPERTIES["name"], _PROPERTIES["description"], service_keys.OWNED_KEY, KEY_USE),
        # A session gets its permissions from other entities, and a bucket from its own row.
        *(session_kinds.SESSION_KEY, LAST_ACCESS_SETTING),
    ),
    Effect.REVOCATION: (
        *(user_facts.DELETION, user_facts.DISABLED, user_facts.INACTIVE_KEY),
        *(kinds.DELETED, kinds.GROUP_DISABLED, session_kinds.REVOCATION),
        *(_PROPERTIES["is_disabled"], service_keys.DISABLED_BY),
    ),
    Effect.CREDENTIAL: (
        *(user_facts.BASELINE, user_facts.ROOT_CREATED, service_keys.SERVICE_KEY),
        *(kinds.RECORD, kinds.CLIENT_ID),
    ),
    Effect.PERMISSION: (
        *(user_facts.INLINE_POLICY, user_facts.ATTACHED_POLICY, user_facts.USER_ATTACHMENT),
        *(user_facts.MEMBERSHIP, kinds.INLINE_POLICY, kinds.ATTACHMENT),
    ),
    Effect.LIMIT: (user_facts.USER_BOUNDARY, kinds.BOUNDARY),
    Effect.CONDITION: (
        *(user_facts.PATH, user_facts.USER_NAME, user_facts.USER_TAG),
        *(kinds.NAME, kinds.PATH, kinds.TAG, kinds.TRUST_POLICY, kinds.MAX_SESSION_S),
        *(kinds.DEFAULT_VERSION, kinds.PROVIDER_URL, kinds.THUMBPRINTS),
        *(_PROPERTIES["policy"], _PROPERTIES["expires_ms"]),
    ),
}

ENTITY_EFFECTS: Final = {
    kind.number: effect for effect, listed in _ENTITY_KINDS.items() for kind in listed
}
"""The effect of each entity kind, by number. Users and access keys are credentials."""

DOCUMENT_EFFECTS: Final = {
    documents.POLICY: Effect.PERMISSION,
    documents.ACL: Effect.PERMISSION,
    documents.PUBLIC_ACCESS_BLOCK: Effect.LIMIT,
    documents.OWNERSHIP: Effect.CONDITION,
    documents.TAGGING: Effect.CONDITION,
    documents.LIFECYCLE: Effect.EXPIRY,
    **dict.fromkeys(
        (
            documents.OBJECT_LOCK,  # It cannot be disabled, and its default spares old versions.
            *(documents.CORS, documents.LOGGING, documents.PLACEMENT, documents.WEBSITE),
            *(COMPATIBILITY, IMPORT, NOTIFICATION, QUOTA, REPLICATION, "encryption"),
        ),
        Effect.NONE,
    ),
}
"""The effect of each document in `BucketInfo.configurations`."""

ATTRIBUTE_EFFECTS: Final = {
    "acl": Effect.PERMISSION,
    "legal_hold": Effect.REVOCATION,
    "retention": Effect.LIMIT,
    "tags": Effect.NONE,  # A tag affects only its version, whose row has all earlier changes.
}
"""The effect of each replicated attribute of a version."""

ORDERED_DOCUMENTS: Final = tuple(
    name for name, effect in DOCUMENT_EFFECTS.items() if effect not in (Effect.NONE, Effect.EXPIRY)
)
"""The documents on which the authorization of a request depends."""


def may_grant(entity: Entity) -> bool:
    """Returns whether storing an entity may allow a request that was refused before."""
    effect = ENTITY_EFFECTS[entity.key.kind]
    if effect in (Effect.REVOCATION, Effect.CREDENTIAL):
        return not revokes(entity)
    return effect is not Effect.NONE


def revokes(entity: Entity) -> bool:
    """Returns whether the purpose of an entity's value is to take access away."""
    kind = KINDS[entity.key.kind]
    value = None if entity.value is None else kind.codec.decode(entity.value)
    match ENTITY_EFFECTS[kind.number]:
        case Effect.REVOCATION | Effect.LIMIT:
            return value is not None and value is not False
        case Effect.CREDENTIAL:
            return value is None
        case Effect.PERMISSION:
            return kind.repeat_rule(value)
        case _:
            return False
