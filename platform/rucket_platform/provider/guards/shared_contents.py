"""Keeps a bucket or an identity for as long as any replicating region declares it.

Replicating regions share their contents, but each declaration is a separate Pulumi resource. If a
declaration moves, the engine creates the new resource, which adopts the bucket or identity. The
engine then deletes the old resource, in the same run or a later run. That deletion would reach all
regions.

Each region's provider is therefore configured with the declarations of the other regions. The
engine updates a provider before it deletes resources, so the setting reflects the current program
even after a failed `up`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from rucket_platform.topology import Region, Topology

DECLARED_ELSEWHERE: Final = "declared_elsewhere"
"""The provider setting. It lists entries such as `Bucket/photos`, separated by spaces."""

_OWNING_TYPES: Final = {"UserKeys": "User", "BucketRouting": "Bucket"}


def declared_elsewhere(topology: Topology, region: str) -> str | None:
    """Return the setting for a region's provider, or None if the provider has nothing to keep."""
    if not topology.replicate:
        return None
    entries = {entry for one in topology.regions if one.name != region for entry in _entries(one)}
    return " ".join(sorted(entries)) or None


class SharedContents:
    """The contents that a provider with the given settings must not delete."""

    def __init__(self, settings: Mapping[str, Any]) -> None:
        self._entries = frozenset(str(settings.get(DECLARED_ELSEWHERE) or "").split())

    def keeps(self, token: str, resource_id: str) -> bool:
        """Whether another region declares the bucket or identity that a resource belongs to."""
        type_name = token.rpartition(":")[2]
        return _entry(_OWNING_TYPES.get(type_name, type_name), resource_id) in self._entries


def _entries(region: Region) -> Iterator[str]:
    yield from (_entry("Bucket", bucket.name) for bucket in region.buckets)
    yield from (_entry("IamUser" if user.is_iam else "User", user.name) for user in region.users)
    yield from (_entry("IamGroup", group.name) for group in region.groups)
    yield from (_entry("IamRole", role.name) for role in region.roles)
    yield from (_entry("IamPolicy", policy.name) for policy in region.policies)
    yield from (_entry("OidcProvider", provider.url) for provider in region.oidc_providers)


def _entry(type_name: str, resource_id: str) -> str:
    return f"{type_name}/{quote(resource_id)}"
