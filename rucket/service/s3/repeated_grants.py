"""Recognizes requests that repeat a grant on a bucket or an object.

Such a request is not committed, because its new timestamp would undo a revocation that has not yet
arrived from another region. `EntityKind.repeat_rule` is the equivalent for identities. A
repetition is committed if it confirms a grant whose earlier changes were lost.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.configurations import (
    ACL,
    LOGGING,
    OWNERSHIP,
    POLICY,
    PUBLIC_ACCESS_BLOCK,
    PublicAccessBlock,
    find_configuration,
)
from rucket.model.replication import REPLICATION
from rucket.policy.access_control_list import stored_acl
from rucket.service.authorization.decision import OWNER_ENFORCED, object_ownership
from rucket.state.entities import is_denial
from rucket.state.grants.lost_grants import has_lost_grant
from rucket.state.rows import find_bucket

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.state.commands import PutBucketConfiguration


def is_repeated_grant(snapshot: Snapshot, command: PutBucketConfiguration) -> bool:
    """Returns whether a command repeats an access setting that could replace a stricter one."""
    name, document = command.configuration, command.document
    bucket = find_bucket(snapshot, command.bucket_name)
    if bucket is None or bucket.bucket_id != command.bucket_id:
        return False
    if bucket.configurations.get(name) != document or has_lost_grant(snapshot, bucket, name):
        return False
    if name == POLICY:
        return not is_denial(document)
    if name in (LOGGING, REPLICATION):
        return document is not None
    if name == ACL:
        return grants_to_others(document, bucket.owner_id)
    if name == PUBLIC_ACCESS_BLOCK:
        block = find_configuration(bucket, name, PublicAccessBlock)
        return block is None or not all(msgspec.structs.astuple(block))
    return name == OWNERSHIP and object_ownership(bucket) != OWNER_ENFORCED


def grants_to_others(acl: bytes | None, owner_id: str) -> bool:
    """Returns whether a stored ACL has a grant for anyone but the owner."""
    return any(grant.grantee_id != owner_id for grant in stored_acl(acl, owner_id).grants)
