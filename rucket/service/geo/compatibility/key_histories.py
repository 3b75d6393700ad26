"""Judges a key by the last comparison, for a peer below cluster version 7.

Such a peer cannot report the history of a key (`rucket.service.geo.recovery.key_histories`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.feature_versions import HOLDS_VERSION
from rucket.service.geo.comparison.notes import PAIRS
from rucket.state.regions.entities import supports_entities

if TYPE_CHECKING:
    from rucket.model.messages.region_messages import RegionHandshake
    from rucket.service.context import ServiceContext


def may_have_unseen_version(
    context: ServiceContext, peer: RegionHandshake, bucket_name: str, key: str
) -> bool:
    """Returns whether such a peer may have a version of a key that no stream will deliver here.

    A new delete marker would hide that version, and the removal of a marker would expose it.
    """
    if peer.cluster_version >= HOLDS_VERSION:
        return False
    with context.index.snapshot() as snapshot:
        state, can_compare = PAIRS[peer.region].read(snapshot), supports_entities(snapshot)
    if (report := state.inbound) is None:
        # A peer starts a pass after its full sync, unless its release cannot compare regions.
        return can_compare and (state.obstacle is None or not state.obstacle.is_unsupported)
    return (
        report.unrepaired_count > 0
        or report.undecided_count > len(report.gaps)
        or report.may_be_undecided(bucket_name, key)
    )
