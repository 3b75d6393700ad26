"""Decides whether the deletions and overwrites that a grant names have arrived. No I/O.

The granting region asks the reachable regions for their last removals, and stores the responses in
the request of the change (`rucket.state.regions.setting_requests`). Every region then waits for
the same positions, whichever path has delivered the grant.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.ports.index import Table
from rucket.state.grants.grant_index import Watch
from rucket.state.grants.pending_grants import AwaitedChange, relayed_grants
from rucket.state.regions.entities import key_of_entity_row
from rucket.state.regions.setting_requests import BUCKET_SETTING, FIRST_KEY, Setting, requests_for
from rucket.state.rules.bucket_merging import joined_region_name
from rucket.state.rules.stream_rules import REMOTE_LOG_PREFIX, stream_position

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from rucket.model.grant_order import DeliveryProgress
    from rucket.model.records import AccessKey
    from rucket.model.setting_requests import Dependencies, Dependency
    from rucket.ports.index import Snapshot
    from rucket.state.grants.pending_grants import PendingGrant


def with_dependencies(grant: PendingGrant, snapshot: Snapshot) -> PendingGrant:
    """Adds the dependencies of the awaited changes that have a request."""
    if all(each.dependencies is not None or each.is_lost for each in grant.awaited):
        return grant
    requests = {
        each.hlc: each
        for setting in _settings_in(grant)
        for each in requests_for(snapshot, setting)
    }
    awaited = tuple(
        AwaitedChange(each.hlc, request.region, dependencies=request.content.dependencies)
        if each.dependencies is None and not each.is_lost and (request := requests.get(each.hlc))
        else each
        for each in grant.awaited
    )
    return msgspec.structs.replace(grant, awaited=awaited)


def _settings_in(grant: PendingGrant) -> Iterator[Setting]:
    for name in grant.documents:
        yield Setting(BUCKET_SETTING, grant.bucket, name)
    for row in grant.rows:
        if row.table is Table.ENTITIES:
            yield Setting.of_entity(key_of_entity_row(row.key))
        elif row.table is Table.ACCESS_KEYS:
            yield Setting(FIRST_KEY, row.key.decode())


def first_key_hlcs(snapshot: Snapshot, key: AccessKey) -> set[int]:
    """Returns the timestamp of a key's creation if it was its user's first key, and so a grant."""
    requests = requests_for(snapshot, Setting(FIRST_KEY, key.access_key_id))
    return {each.hlc for each in requests if each.hlc == key.created_hlc}


def still_awaited(
    change: AwaitedChange, bucket: str, progress: Mapping[str, DeliveryProgress], snapshot: Snapshot
) -> list[AwaitedChange]:
    """Returns a change with dependencies, or nothing if they have all arrived."""
    behind = regions_behind(change, bucket, progress, snapshot)
    relays = list(relayed_grants(snapshot, change.hlc).values())
    is_lost = any(each.is_lost for each in relays) or any(
        name in progress and progress[name].has_lost_changes_before(change.hlc) for name in behind
    )
    return [msgspec.structs.replace(change, is_lost=is_lost)] if behind or is_lost else []


def regions_behind(
    change: AwaitedChange, bucket: str, progress: Mapping[str, DeliveryProgress], snapshot: Snapshot
) -> list[str]:
    """Returns the regions whose removals before a change with dependencies have not arrived."""
    local = joined_region_name(snapshot)
    needed = dict(change.dependencies or {})
    needed.pop(local, None)
    # A restored region has no progress until a peer has updated its objects.
    behind = [name for name, each in progress.items() if not each.hlc and change.region != local]
    for name, dependency in needed.items():
        watches = _watches(name, dependency, bucket)
        if name in progress:
            is_behind = any(each.reached_hlc(progress[name]) < each.hlc for each in watches)
        else:  # A region that has received nothing from a peer has none of its outdated objects.
            received = stream_position(snapshot, REMOTE_LOG_PREFIX + name)
            is_behind = received is not None and received.hlc < max(each.hlc for each in watches)
        if is_behind:
            behind.append(name)
    return behind


def unreached_watch(
    change: AwaitedChange, bucket: str, progress: Mapping[str, DeliveryProgress], local: str
) -> Watch | None:
    """Returns a point before which no report can release a change, if there is one."""
    watches = (
        watch
        for name, dependency in (change.dependencies or {}).items()
        if name != local and name in progress and not change.is_lost
        for watch in _watches(name, dependency, bucket)
    )
    return next((it for it in watches if it.reached_hlc(progress[it.region]) < it.hlc), None)


def _watches(region: str, dependency: Dependency, bucket: str) -> list[Watch]:
    overwrites = {
        bucket or scope: hlc
        for scope, hlc in dependency.overwrites.items()
        if "" in (scope, bucket) or scope == bucket
    }
    return [
        Watch(region, bucket, needs_all_writes=False, hlc=dependency.removal_hlc),
        *(
            Watch(region, scope, needs_all_writes=True, hlc=hlc)
            for scope, hlc in overwrites.items()
        ),
    ]


def narrowed(change: AwaitedChange, newer: AwaitedChange) -> AwaitedChange:
    """Returns what a pending change waits for after a local client has replaced its value.

    The change no longer waits for regions that are unreachable, or for changes that were lost.
    """
    reachable: Dependencies = newer.dependencies or {}
    if change.dependencies is not None and not change.is_lost:
        reachable = {name: each for name, each in change.dependencies.items() if name in reachable}
    return AwaitedChange(change.hlc, newer.region, dependencies=reachable)
