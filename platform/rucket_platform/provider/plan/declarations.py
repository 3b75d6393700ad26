"""Derives ledger entries from a topology, and from the state of an earlier release. No I/O."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rucket_platform.provider.plan.ledger import Entry, Kind, OnRemoval, RegionLedger
from rucket_platform.topology.backups import backup_name, with_backups
from rucket_platform.topology.canary import BUCKET, user_name, with_canary
from rucket_platform.topology.copies import copy_links, routing_of, with_copies

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from rucket_platform.provider.guards.region_layout import RegionLayout
    from rucket_platform.provider.plan.ledger import Ledger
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
_LAYOUT_KINDS: Final = {
    "users": Kind.USER,
    "accounts": Kind.ACCOUNT,
    "groups": Kind.GROUP,
    "roles": Kind.ROLE,
    "policies": Kind.POLICY,
    "oidc_providers": Kind.OIDC_PROVIDER,
}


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


def first_ledger(
    layouts: Sequence[RegionLayout], remaining: Collection[str], names: Mapping[str, str]
) -> Ledger:
    """Infer the ledger from the layouts that an earlier release has recorded in the state.

    Layouts do not show which region's section declared a copy. A thing therefore counts as
    declared by a region that is leaving, if any such region has it.

    Args:
        names: The exact names of users, by the names in lower case that layouts contain.
    """
    regions = [layout.name for layout in layouts]
    generated = {BUCKET, *map(backup_name, regions), *map(user_name, regions)}
    listed = {layout.name: list(_layout_entries(layout, names)) for layout in layouts}
    leaving = {
        entry.thing: name for name in regions if name not in remaining for entry in listed[name]
    }

    def complete(entry: Entry, region: str) -> Entry:
        if entry.name not in generated:
            return replace(entry, origins=(leaving.get(entry.thing, region),))
        if entry.kind is not Kind.BUCKET:
            return entry
        return replace(
            entry, on_removal=OnRemoval.ERASE if entry.name == BUCKET else OnRemoval.KEEP
        )

    return {
        name: RegionLedger(1, tuple(complete(entry, name) for entry in entries))
        for name, entries in listed.items()
    }


def _layout_entries(layout: RegionLayout, names: Mapping[str, str]) -> Iterator[Entry]:
    is_shared = bool(layout.replicas)
    for name, is_forced in layout.buckets.items():
        on_removal = OnRemoval.ERASE if is_forced else OnRemoval.DELETE
        yield Entry(Kind.BUCKET, name, on_removal=on_removal, is_shared=is_shared)
    for identity in layout.identities:
        field, _, name = identity.partition("/")
        kind = _LAYOUT_KINDS[field]
        exact = f"https://{name}" if kind is Kind.OIDC_PROVIDER else names.get(name, name)
        yield Entry(kind, exact, is_shared=is_shared)
