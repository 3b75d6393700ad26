"""Gives a replica the condition keys of an upload that would create the same version."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.encryption import SSE_C, SSE_KMS, decode_encryption_record
from rucket.service.authorization.access_control_list import canned_acl, stored_acl

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.model.records import ObjectMetadata
    from rucket.service.authorization.decision import Access
    from rucket.service.authorization.policy_conditions import ConditionContext

_ENCRYPTION: Final = "s3:x-amz-server-side-encryption"
_AES256: Final = "AES256"
_REQUEST_TAG: Final = "s3:requestobjecttag/"
_CANNED_ACLS: Final = ("private", "public-read", "public-read-write", "authenticated-read")
_DAY_MS: Final = 24 * 60 * 60 * 1000

ENCRYPTED_UPLOADS: Final = ({_ENCRYPTION: _AES256}, {_ENCRYPTION: SSE_KMS})
"""The condition keys of uploads that request server-side encryption."""


class _WithTags(NamedTuple):
    """Adds the keys for tags, whose names are case-sensitive."""

    known: ConditionContext
    tags: Mapping[str, str]

    def values(self, key: str) -> Sequence[str] | None:
        if not key.lower().startswith(_REQUEST_TAG):
            return self.known.values(key)
        value = self.tags.get(key[len(_REQUEST_TAG) :])
        return None if value is None else (value,)


def with_replica_conditions(access: Access, replica: ObjectMetadata, now_ms: int) -> Access:
    """Adds the condition keys for a replica's ACL, tags, locks and encryption."""
    values: dict[str, str | Sequence[str] | None] = {
        **_acl_values(replica),
        "s3:requestobjecttagkeys": tuple(replica.tags),
        "s3:object-lock-legal-hold": "ON" if replica.legal_hold else None,
    }
    if replica.retention is not None:
        until_ms = replica.retention.retain_until_ms
        values["s3:object-lock-mode"] = replica.retention.mode
        values["s3:object-lock-retain-until-date"] = str(until_ms // 1000)
        values["s3:object-lock-remaining-retention-days"] = str(-((now_ms - until_ms) // _DAY_MS))
    if replica.encryption is not None:
        record = decode_encryption_record(replica.encryption)
        if record.method == SSE_C:
            values[f"{_ENCRYPTION}-customer-algorithm"] = _AES256
        else:
            values[_ENCRYPTION] = record.method or _AES256
            values[f"{_ENCRYPTION}-aws-kms-key-id"] = (
                record.kms_key_arn or record.kms_key_id or None
            )
    known = _WithTags(access.with_values(values).known, replica.tags)
    return msgspec.structs.replace(access, known=known)


def _acl_values(replica: ObjectMetadata) -> dict[str, str]:
    if replica.acl is None:
        return {}
    owner_id = replica.owner_id
    acl = stored_acl(replica.acl, owner_id)
    for name in _CANNED_ACLS:
        if acl == canned_acl(name, owner_id, owner_id):
            return {"s3:x-amz-acl": name}
    grantees: dict[str, list[str]] = {}
    for grant in acl.grants:
        key = f"s3:x-amz-grant-{grant.permission.lower().replace('_', '-')}"
        grantee = f"uri={grant.group}" if grant.group else f"id={grant.grantee_id}"
        grantees.setdefault(key, []).append(grantee)
    return {key: ",".join(each) for key, each in grantees.items()}
