"""The reasons why repair leaves a blob missing, or why a node keeps a surplus file."""

from __future__ import annotations

from typing import Final

from rucket.model.jobs.holds import Hold, HoldReason

PAUSED: Final = Hold(HoldReason.REBALANCE_PAUSED, "an operator has paused rebalancing")
NOT_CURRENT: Final = Hold(
    HoldReason.NO_QUORUM, "this node cannot confirm that its index is up to date"
)
PLACEMENT_CHANGED: Final = Hold(
    HoldReason.PLACEMENT_UNSETTLED, "other nodes may still follow the previous placement"
)
SOURCES_UNAVAILABLE: Final = Hold(
    HoldReason.NODE_UNAVAILABLE, "the nodes that may have some missing blobs do not respond"
)
HOLDERS_UNAVAILABLE: Final = Hold(
    HoldReason.NODE_UNAVAILABLE, "a node that may have to take over surplus files is unreachable"
)
HOLDERS_INCOMPLETE: Final = Hold(
    HoldReason.REPAIR_UNFINISHED, "other nodes have not fetched their replicas or fragments yet"
)
DEVICE_UNREADABLE: Final = Hold(
    HoldReason.DEVICE_BLOCKED, "a local device that may have some missing blobs cannot be read"
)
NO_FREE_DISK: Final = Hold(
    HoldReason.DEVICE_BLOCKED,
    "some fragments need another disk, because each working disk already has a fragment of the "
    "same blob",
)
LOW_SPACE: Final = Hold(
    HoldReason.LOW_SPACE, "the remaining disk space of this node is kept for clients"
)
AWAITS_ENCODING: Final = Hold(
    HoldReason.REPAIR_UNFINISHED,
    "the large objects of the converted server are erasure-coded instead of being replicated",
)
REPLACEMENT_FAILED: Final = Hold(
    HoldReason.FAILING, "a damaged blob could not be replaced with data from the other nodes"
)


def unsettled(*, is_current: bool) -> Hold:
    """Returns the hold of a deletion that `SurplusDeletion.is_settled` does not allow yet."""
    return PLACEMENT_CHANGED if is_current else NOT_CURRENT
