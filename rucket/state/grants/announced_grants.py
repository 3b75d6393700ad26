"""Decides whether a grant without a request must still wait. No I/O.

Clients and declarations give every grant a request (`rucket.state.grants.dependencies`). These
changes have none:

- the declarations of a region that runs the previous release, and all older log records,
- the settings that a deletion, a restoration or a renaming of a bucket removes or carries over.

Such a grant is released when the region that has announced it has delivered the object changes
that preceded it. If no region has announced the grant, every region must have delivered all
changes up to its time, and no region may relay it as pending.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.state.grants.pending_grants import AwaitedChange, relayed_grants

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.grant_order import DeliveryProgress
    from rucket.ports.index import Snapshot


def still_awaited_without_request(
    stored: AwaitedChange, bucket: str, progress: Mapping[str, DeliveryProgress], snapshot: Snapshot
) -> list[AwaitedChange]:
    """Returns a change with its announcement, or nothing if its predecessors have all arrived."""
    complete = {region: each.complete_hlc(bucket) for region, each in progress.items()}
    announcements = (
        AwaitedChange(stored.hlc, region, each.prerequisites[stored.hlc])
        for region, each in progress.items()
        if stored.hlc in each.prerequisites
    )
    # Two regions can use the same timestamp, and then the later prerequisite counts.
    change = max([stored, *announcements], key=lambda each: (each.needs_hlc, each.region))
    if change.region:
        behind = [change.region] if complete.get(change.region, 0) < change.needs_hlc else []
        relays = []
    else:
        behind = [region for region, hlc in complete.items() if hlc < change.hlc]
        relays = list(relayed_grants(snapshot, change.hlc).values())
    is_lost = any(each.is_lost for each in relays) or any(
        region not in progress or progress[region].has_lost_changes_before(change.hlc)
        for region in behind
    )
    return [msgspec.structs.replace(change, is_lost=is_lost)] if behind or relays else []
