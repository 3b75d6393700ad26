"""Derives ledger entries from a topology. No I/O."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rucket_platform.provider.plan.ledger import Entry, Kind, OnRemoval
from rucket_platform.topology.backups import with_backups
from rucket_platform.topology.canary import BUCKET, with_canary
from rucket_platform.topology.copies import copy_links, routing_of, with_copies

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.topology import Bucket, Region, Topology

_NEVER_RESET: Final = ("versioning", "home")
"""Suspended versioning would let writes destroy objects, and a bucket always has a home."""

_USER_SETTINGS: Final = (
    "boundary",
    "policies",
    "quota_bytes",
    "quota_objects",
    "rate_limits",
    "tags",
)


def expanded(topology: Topology) -> Topology:
    """Add the buckets and users of the backups, the canary and the copies."""
    return with_copies(with_canary(with_backups(topology)))


def declared_entries(topology: Topology) -> dict[str, list[Entry]]:
    """Return what a stack file declares in each region, including what `expanded` adds."""
    whole = expanded(topology)
    result = {}
    for region in whole.regions:
        own = {entry.thing for entry in _entries(topology, topology.region_named(region.name))}
        entries = []
        for entry in _entries(whole, region):
            if entry.thing in own:
                entries.append(entry)
                continue
            origins = _origins(topology, region, entry) if entry.origins else ()
            erases = entry.on_removal is OnRemoval.ERASE or "lifecycle" in entry.settings
            entries.append(
                replace(entry, origins=origins, inherits_erasure=erases and entry.name != BUCKET)
            )
        links = (link for link in copy_links(whole) if link.destination == region.name)
        result[region.name] = [*entries, *(Entry(Kind.COPY_KEY, str(link)) for link in links)]
    return result


def _origins(topology: Topology, region: Region, entry: Entry) -> tuple[str, ...]:
    """Return the regions whose sections have put a thing into another region."""
    origins = []
    for origin in topology.regions:
        buckets = (it for it in origin.buckets if it.copies and region.name in it.copies.regions)
        is_copied = entry.kind is Kind.BUCKET and any(it.name == entry.name for it in buckets)
        # A user takes its groups and policies along.
        is_shared = entry.kind is not Kind.BUCKET and any(
            region.name in user.regions for user in origin.users
        )
        if (is_copied or is_shared) and any(
            it.thing == entry.thing and it.origins for it in _entries(topology, origin)
        ):
            origins.append(origin.name)
    return tuple(sorted(origins))


def _entries(topology: Topology, region: Region) -> Iterator[Entry]:
    origins = (region.name,)
    for bucket in region.buckets:
        names = {*bucket.settings, *routing_of(topology, region, bucket)}.difference(_NEVER_RESET)
        declaring = () if bucket.is_top_level else origins
        yield Entry(Kind.BUCKET, bucket.name, declaring, _on_removal(bucket), tuple(sorted(names)))
    for user in region.users:
        yield Entry(
            Kind.USER if user.is_iam else Kind.ACCOUNT,
            user.name,
            () if user.is_top_level else origins,
            settings=tuple(name for name in _USER_SETTINGS if getattr(user, name) is not None),
            key_count=user.access_keys,
        )
    yield from (Entry(Kind.GROUP, each.name, origins) for each in region.groups)
    yield from (Entry(Kind.ROLE, each.name, origins) for each in region.roles)
    yield from (Entry(Kind.POLICY, each.name, origins) for each in region.policies)
    yield from (Entry(Kind.OIDC_PROVIDER, each.url, origins) for each in region.oidc_providers)


def _on_removal(bucket: Bucket) -> OnRemoval:
    if bucket.is_retained:
        return OnRemoval.KEEP
    return OnRemoval.ERASE if bucket.force_destroy else OnRemoval.DELETE
