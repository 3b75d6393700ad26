"""Builds the items of a region's `Contents`. Lists are sorted, so their order is ignored."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket_platform.provider.plan.items import CANONICAL_ID_OF, Item
from rucket_platform.topology import CanonicalIdOf

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform import topology

Items = dict[str, dict[str, Any]]
"""The fields of each item, by title. A field can be a Pulumi output."""


def declared_items(region: topology.Region) -> Items:
    """Return the region's buckets and identities, without the keys of separate accounts."""
    return {
        title: {key: value for key, value in fields.items() if value is not None}
        for title, fields in (*_identities(region), *_buckets(region))
    }


def _buckets(region: topology.Region) -> Iterator[tuple[str, dict[str, Any]]]:
    for bucket in region.buckets:
        fields = {"bucket": bucket.name, "force_destroy": bucket.force_destroy}
        yield Item.BUCKET.named(bucket.name), fields | _with_user_references(dict(bucket.settings))


def _identities(region: topology.Region) -> Iterator[tuple[str, dict[str, Any]]]:
    fields: dict[str, Any]
    for policy in region.policies:
        fields = {"policy_name": policy.name, **_fields(policy, "document", "tags")}
        yield Item.POLICY.named(policy.name), fields
    for provider in region.oidc_providers:
        fields = _fields(provider, "url", "client_ids", "thumbprints", "tags")
        yield Item.OIDC_PROVIDER.named(provider.url), fields
    for user in region.users:
        if user.is_iam:
            fields = _fields(user, "policy", "policies", "boundary", "tags", "rate_limits")
            fields["key_count"] = user.access_keys
        else:
            limits = ("rate_limits", "quota_bytes", "quota_objects")
            fields = _fields(user, "display_name", "email", *limits)
        item = Item.USER if user.is_iam else Item.ACCOUNT
        yield item.named(user.name), {"user": user.name, **fields}
    for group in region.groups:
        fields = {"group": group.name, **_fields(group, "members", "policy", "policies")}
        yield Item.GROUP.named(group.name), fields
    for role in region.roles:
        names = ("trust_policy", "max_session_s", "policy", "policies", "boundary", "tags")
        fields = {"role": role.name, "description": role.description or None}
        yield Item.ROLE.named(role.name), fields | _fields(role, *names)


def _fields(record: object, *names: str) -> dict[str, Any]:
    values = {name: getattr(record, name) for name in names}
    return {key: sorted(it) if isinstance(it, tuple | list) else it for key, it in values.items()}


def _with_user_references(value: Any) -> Any:
    if isinstance(value, CanonicalIdOf):
        return {CANONICAL_ID_OF: value.user}
    if isinstance(value, list):
        return [_with_user_references(item) for item in value]
    if isinstance(value, dict):
        return {key: _with_user_references(item) for key, item in value.items()}
    return value
