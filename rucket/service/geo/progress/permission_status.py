"""Reports whether this region's permission changes work in another region yet.

An operator who replaces a permission waits for that before removing the old permission.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING

import msgspec

from rucket.model.hlc import physical_ms_of
from rucket.service.geo.progress.stream_notes import (
    FULL_SYNC,
    LANE_PROGRESS,
    STREAM_PREFIX,
    WITHHELD,
)
from rucket.state.access.authorization_epoch import authorization_epoch

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot


class PermissionState(enum.StrEnum):
    """How far the changes to identities and bucket settings have come in another region."""

    CURRENT = enum.auto()
    """The region has confirmed every change, and has no pending grant."""

    SENDING = enum.auto()
    """The region has not confirmed every change yet."""

    PENDING = enum.auto()
    """The region has grants that wait for object changes."""

    UNKNOWN = enum.auto()
    """The region has not reported its pending grants, or cannot report them before an upgrade."""


class PermissionsView(msgspec.Struct, frozen=True):
    """The state of this region's permission changes in another region.

    Attributes:
        pending_grants: The number of pending grants in that region, whichever region made them.
        effective_before_ms: Every change that was made before this time works there. This is 0 if
            no such time is known.
    """

    state: PermissionState
    pending_grants: int = 0
    effective_before_ms: int = 0


def view_permissions(snapshot: Snapshot, region: str) -> PermissionsView:
    """Returns the state that the restriction lane to a region has last stored."""
    stream = STREAM_PREFIX + region
    progress = LANE_PROGRESS.read(snapshot, stream)
    if progress is None or (grants := progress.peer_grants) is None:
        return PermissionsView(PermissionState.UNKNOWN)
    # The lane's position says nothing about older changes that the other region still lacks.
    has_gap = FULL_SYNC.exists(snapshot, stream) or WITHHELD.exists(snapshot, stream)
    sent_hlc = 0 if has_gap else progress.position.hlc
    if grants.count:
        before_ms = physical_ms_of(min(sent_hlc, grants.oldest_hlc))
        return PermissionsView(PermissionState.PENDING, grants.count, before_ms)
    # Every change to an identity or a bucket advances the epoch.
    is_sent = not has_gap and authorization_epoch(snapshot) <= sent_hlc
    state = PermissionState.CURRENT if is_sent else PermissionState.SENDING
    return PermissionsView(state, 0, physical_ms_of(sent_hlc))
