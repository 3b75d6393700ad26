"""Derives the ownership controls and the public access block that a stack leaves undeclared.

New buckets disable ACLs and block public access. A declared grant lifts only what it needs, and the
block returns when the grant is removed.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from rucket_platform.settings_file.policy_document import is_public

if TYPE_CHECKING:
    from rucket_platform.clients.s3 import Buckets
    from rucket_platform.provider.properties import Properties

_BLOCK: Final = "public_access_block"
_OWNERSHIP: Final = "ownership"
_OWNER_ENFORCED: Final = "BucketOwnerEnforced"
_ACL_OPTIONS: Final = ("BlockPublicAcls", "IgnorePublicAcls")
_POLICY_OPTIONS: Final = ("BlockPublicPolicy", "RestrictPublicBuckets")
_PUBLIC_GROUPS: Final = ("/AllUsers", "/AuthenticatedUsers")


def implied_changes(buckets: Buckets, name: str, old: Properties, new: Properties) -> Properties:
    """Return the undeclared settings that must change when `new` replaces `old`.

    A block that somebody has set by hand stays as long as the declared grants need no more than
    before.

    Raises:
        ResourceRefused: The server refused a request.
        ServerUnreachable: The region did not respond.
    """
    changes: Properties = {}
    if new.get(_BLOCK) is None:
        before, after = _needed_options(name, old), _needed_options(name, new)
        if old.get(_BLOCK) is not None:
            changes[_BLOCK] = {it: it not in after for it in (*_ACL_OPTIONS, *_POLICY_OPTIONS)}
        elif before != after and isinstance(block := _stored(buckets, name, _BLOCK), Mapping):
            wanted = {**block, **{option: option in before for option in before ^ after}}
            if wanted != block:
                changes[_BLOCK] = wanted
    if new.get(_OWNERSHIP) is None:
        needs_acls = _has_grants(new.get("acl"))
        if not needs_acls and old.get(_OWNERSHIP) == _OWNER_ENFORCED:
            changes[_OWNERSHIP] = _OWNER_ENFORCED
        elif (
            needs_acls
            and new["acl"] != old.get("acl")
            and _stored(buckets, name, _OWNERSHIP) == _OWNER_ENFORCED
        ):
            changes[_OWNERSHIP] = "ObjectWriter"
    return changes


def _stored(buckets: Buckets, name: str, setting: str) -> Any:
    return buckets.settings(name, {setting: None})[setting]


def _needed_options(name: str, settings: Properties) -> set[str]:
    """Return the options of the public access block that must be off for the declared grants."""
    policy = settings.get("policy")
    is_policy_public = isinstance(policy, Mapping) and bool(policy) and is_public(policy, name)
    return {
        *_ACL_OPTIONS * _is_acl_public(settings.get("acl")),
        *_POLICY_OPTIONS * is_policy_public,
    }


def _has_grants(acl: Any) -> bool:
    return bool(acl["Grants"]) if isinstance(acl, Mapping) else acl not in (None, "private")


def _is_acl_public(acl: Any) -> bool:
    if not isinstance(acl, Mapping):
        return acl in ("public-read", "public-read-write", "authenticated-read")
    return any(it["Grantee"].get("URI", "").endswith(_PUBLIC_GROUPS) for it in acl["Grants"])
