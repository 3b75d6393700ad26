"""Decides which changes are revocations, and which changes may grant access. No I/O.

A change that may grant something is pending until the earlier changes in its scope have arrived
(`rucket.state.grants.ordering`). A region of an earlier release cannot order grants, so it receives
only revocations ahead of object data (`rucket.service.geo.permissions.early_changes`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.access_effect import AccessEffect
from rucket.model.bucket_settings import BUCKET_SETTINGS
from rucket.model.buckets import configurations as documents
from rucket.model.buckets.declared_limits import DECLARED_LIMITS
from rucket.model.buckets.replication import REPLICATION
from rucket.policy.access_control_list import stored_acl
from rucket.state import declarations
from rucket.state.buckets.kept_keys import KEPT_KEY
from rucket.state.buckets.last_access_settings import LAST_ACCESS_SETTING
from rucket.state.credentials import service_keys, session_kinds
from rucket.state.credentials.key_uses import KEY_USE
from rucket.state.entity_kinds import KINDS
from rucket.state.iam import kinds, user_facts
from rucket.state.iam.configured_accounts import CONFIGURED_ACCOUNT
from rucket.state.iam.legacy_grants import FORMER_HOLDER
from rucket.state.regions.entities import find_entity, is_denial
from rucket.state.regions.setting_requests import SETTING_REQUEST
from rucket.state.versions.object_lock import COMPLIANCE

if TYPE_CHECKING:
    from rucket.model.entities import Entity
    from rucket.model.records import BucketInfo, ObjectMetadata, User
    from rucket.ports.index import Snapshot


_PROPERTIES: Final = service_keys.PROPERTIES

_ENTITY_KINDS: Final = {
    AccessEffect.NONE: (
        *(user_facts.DISPLAY_NAME, user_facts.EMAIL, kinds.DESCRIPTION, kinds.POLICY_VERSION),
        *(_PROPERTIES["name"], _PROPERTIES["description"], service_keys.OWNED_KEY, KEY_USE),
        # A session gets its permissions from other entities, and a bucket from its own row.
        *(session_kinds.SESSION_KEY, LAST_ACCESS_SETTING),
        *(session_kinds.KNOWN_SUBJECT, KEPT_KEY, CONFIGURED_ACCOUNT),
        *(user_facts.USER_RATE_LIMITS, user_facts.ACCOUNT_RATE_LIMITS, user_facts.ACCOUNT_QUOTA),
        *(declarations.DECLARED_VALUE, declarations.DECLARED_BEFORE),
        *(declarations.DECLARED_BY_NODE, declarations.DECLARED_SECRET),
        SETTING_REQUEST,  # It can only restrict, through the conflict of its setting.
    ),
    AccessEffect.REVOCATION: (
        *(user_facts.DELETION, user_facts.DISABLED, user_facts.INACTIVE_KEY),
        *(kinds.DELETED, kinds.GROUP_DISABLED, session_kinds.REVOCATION, FORMER_HOLDER),
        *(_PROPERTIES["is_disabled"], service_keys.DISABLED_BY),
    ),
    AccessEffect.CREDENTIAL: (
        *(user_facts.BASELINE, user_facts.ROOT_CREATED, service_keys.SERVICE_KEY),
        *(kinds.RECORD, kinds.CLIENT_ID),
    ),
    AccessEffect.PERMISSION: (
        *(user_facts.INLINE_POLICY, user_facts.ATTACHED_POLICY, user_facts.USER_ATTACHMENT),
        *(user_facts.MEMBERSHIP, kinds.INLINE_POLICY, kinds.ATTACHMENT),
    ),
    AccessEffect.LIMIT: (user_facts.USER_BOUNDARY, kinds.BOUNDARY, declarations.DECLARED_LIMIT),
    AccessEffect.CONDITION: (
        *(user_facts.PATH, user_facts.USER_NAME, user_facts.USER_TAG),
        *(kinds.NAME, kinds.PATH, kinds.TAG, kinds.TRUST_POLICY, kinds.MAX_SESSION_S),
        *(kinds.DEFAULT_VERSION, kinds.PROVIDER_URL, kinds.THUMBPRINTS),
        *(_PROPERTIES["policy"], _PROPERTIES["expires_ms"]),
    ),
}

ENTITY_EFFECTS: Final = {
    kind.number: effect for effect, listed in _ENTITY_KINDS.items() for kind in listed
}
"""The effect of each entity kind, by number. Users and service keys are credentials."""

DOCUMENT_EFFECTS: Final = {name: setting.effect for name, setting in BUCKET_SETTINGS.items()}
"""The effect of each document in `BucketInfo.configurations`."""

ATTRIBUTE_EFFECTS: Final = {
    "acl": AccessEffect.PERMISSION,
    "legal_hold": AccessEffect.REVOCATION,
    "retention": AccessEffect.LIMIT,
    "tags": AccessEffect.NONE,  # A tag affects only its version, whose row has all earlier changes.
}
"""The effect of each replicated attribute of a version."""

ORDERED_DOCUMENTS: Final = tuple(
    name
    for name, effect in DOCUMENT_EFFECTS.items()
    if effect not in (AccessEffect.NONE, AccessEffect.EXPIRY)
)
"""The documents on which the authorization of a request depends."""


def may_grant(entity: Entity) -> bool:
    """Returns whether storing an entity may allow a request that was refused before."""
    effect = ENTITY_EFFECTS[entity.key.kind]
    if effect in (AccessEffect.REVOCATION, AccessEffect.CREDENTIAL):
        return not revokes(entity)
    return effect is not AccessEffect.NONE


def revokes(entity: Entity) -> bool:
    """Returns whether the purpose of an entity's value is to take access away."""
    kind = KINDS[entity.key.kind]
    value = None if entity.value is None else kind.codec.decode(entity.value)
    match ENTITY_EFFECTS[kind.number]:
        case AccessEffect.REVOCATION | AccessEffect.LIMIT:
            return value is not None and value is not False
        case AccessEffect.CREDENTIAL:
            return value is None
        case AccessEffect.PERMISSION:
            return kind.repeat_rule(value)
        case _:
            return False


def only_replaces_key(entity: Entity, *, is_new: bool) -> bool:
    """Returns whether an entity creates or deletes a service key, or replaces the key's secret.

    Like a new access key, such a change gives the key's user no permission. Enabling a key, or
    widening its policy or its lifetime, lifts a restriction and remains a grant. If the
    entity is new to this region, `key_grant_hlcs` finds those changes.

    Args:
        is_new: Whether this region had no earlier value of the entity.
    """
    kind = service_keys.SERVICE_KEY_KINDS.get(entity.key.kind)
    if kind is None:
        return False
    is_deleted = entity.value is None and kind is not service_keys.DISABLED_BY
    return is_new or is_deleted or kind is service_keys.SERVICE_KEY


def key_grant_hlcs(snapshot: Snapshot, key_id: str, instance: str) -> set[int]:
    """Returns the timestamps of the changes that may have widened a service key since its creation.

    A region can receive such a change without ever having seen the key's original properties.
    """
    keys = [kind.key(key_id, instance) for kind in _PROPERTIES.values()]
    properties = [each for key in keys if (each := find_entity(snapshot, key)) and each.value]
    record, others = service_keys.SERVICE_KEY.get(snapshot, key_id), []
    if record is not None and record.instance == instance:
        owned = service_keys.OWNED_KEY.key(record.user_id, key_id)
        keys = [service_keys.SERVICE_KEY.key(key_id), owned]
        others = [each for key in keys if (each := find_entity(snapshot, key)) and each.value]
    # The creation writes all these entities, so the oldest entity has its timestamp.
    created_hlc = min((each.newest_hlc for each in properties + others), default=0)
    return {each.newest_hlc for each in properties if may_grant(each)} - {created_hlc}


def deletes_record(entity: Entity) -> bool:
    """Returns whether an entity deletes an IAM record."""
    return entity.key.kind == kinds.DELETED.number and revokes(entity)


def disables_group(entity: Entity) -> bool:
    """Returns whether an entity disables a group."""
    return entity.key.kind == kinds.GROUP_DISABLED.number and revokes(entity)


def is_credential(entity: Entity) -> bool:
    """Returns whether an entity creates or deletes an identity or a key."""
    return ENTITY_EFFECTS[entity.key.kind] is AccessEffect.CREDENTIAL


def revokes_user(user: User | None) -> bool:
    """Returns whether a whole user record, which is None after a deletion, takes access away."""
    return user is None or user.is_disabled


def revokes_document(bucket: BucketInfo, name: str) -> bool:
    """Returns whether the purpose of a bucket's access setting is to take access away."""
    document = bucket.configurations.get(name)
    if name == documents.POLICY:
        return is_denial(document)
    if name == documents.ACL:
        return not grants_to_others(document, bucket.owner_id)
    if name == documents.PUBLIC_ACCESS_BLOCK:
        block = documents.find_configuration(bucket, name, documents.PublicAccessBlock)
        return block is not None and block.ignore_public_acls and block.restrict_public_buckets
    return name == DECLARED_LIMITS and document is not None


def may_document_overtake(bucket: BucketInfo, name: str) -> bool:
    """Returns whether a bucket's setting grants nothing and expires nothing."""
    effect = DOCUMENT_EFFECTS.get(name)
    if effect is AccessEffect.EXPIRY:
        return name not in bucket.configurations
    return effect is AccessEffect.NONE or revokes_document(bucket, name)


def may_replace_stricter(bucket: BucketInfo, name: str) -> bool:
    """Returns whether storing a bucket's setting again could undo another region's revocation."""
    if name in (documents.POLICY, documents.ACL):
        return not revokes_document(bucket, name)
    if name in (documents.LOGGING, REPLICATION):
        return name in bucket.configurations
    if name == documents.TAGGING:  # A Deny statement may depend on another region's tags.
        return name not in bucket.configurations
    if name == documents.PUBLIC_ACCESS_BLOCK:
        block = documents.find_configuration(bucket, name, documents.PublicAccessBlock)
        return block is None or not all(msgspec.structs.astuple(block))
    if name == documents.OWNERSHIP:
        controls = documents.find_configuration(bucket, name, documents.OwnershipControls)
        return controls is None or controls.rule[0].object_ownership != "BucketOwnerEnforced"
    return False


def attribute_may_grant(name: str) -> bool:
    """Returns whether a change to an attribute of a version may grant access or lift a lock."""
    return ATTRIBUTE_EFFECTS.get(name, AccessEffect.NONE) is not AccessEffect.NONE


def may_attribute_overtake(name: str, metadata: ObjectMetadata) -> bool:
    """Returns whether an attribute takes no protection away, whatever its earlier value was."""
    if name == "acl":
        return not grants_to_others(metadata.acl, metadata.owner_id)
    if name == "retention":
        return metadata.retention is not None and metadata.retention.mode == COMPLIANCE
    if name == "legal_hold":
        return metadata.legal_hold
    return ATTRIBUTE_EFFECTS.get(name) is AccessEffect.NONE


def grants_to_others(acl: bytes | None, owner_id: str) -> bool:
    """Returns whether a stored ACL has a grant for anyone but the owner."""
    return any(grant.grantee_id != owner_id for grant in stored_acl(acl, owner_id).grants)
