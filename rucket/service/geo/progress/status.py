"""Computes the backlog, lag and permission state for each other region from the index and log."""

from __future__ import annotations

import enum
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.model.hlc import physical_ms_of
from rucket.model.messages.region_versions import OLDEST_REGION_VERSION
from rucket.model.messages.serving_messages import ServingView  # noqa: TC001 -- msgspec reads annotations
from rucket.ports.index import Table
from rucket.service.geo.comparison.reports import PeerComparison, view_peer
from rucket.service.geo.progress.kept_data import has_kept_data, is_obsolete
from rucket.service.geo.progress.pending import COUNTED_MAX, PendingBacklog, pending_backlog
from rucket.service.geo.progress.stream_notes import (
    AWAY,
    FULL_SYNC,
    LANE_PROGRESS,
    STATE,
    STREAM_PREFIX,
    WITHHELD,
    StreamState,
)
from rucket.service.geo.setting_conflicts import list_setting_conflicts
from rucket.service.region_support import regions_behind
from rucket.state.access.authorization_epoch import authorization_epoch
from rucket.state.grants.grant_index import pending_summary
from rucket.state.rows import CONFLICT
from rucket.state.rules.bucket_merging import joined_region_name

if TYPE_CHECKING:
    from rucket.model.messages.backlog_messages import BacklogReport
    from rucket.ports.index import ReadSnapshot, Snapshot
    from rucket.service.context import GatewayContext, ServiceSettings

_CONFLICTS_COUNTED_MAX: Final = 10_000
_WITHHELD: Final = "Some identity records or settings are withheld until that region is upgraded"


class PermissionState(enum.StrEnum):
    """How far the changes to identities and bucket settings have come in another region.

    An operator who replaces a permission waits for `CURRENT` before removing the old permission.
    """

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


class OtherRegionView(msgspec.Struct, frozen=True):
    """Another region as reported by the admin API.

    Attributes:
        state, reason: See `StreamState`. The state is ``starting`` until the stream first reports.
        lag_s: The age of the oldest undelivered change. During a full sync, the time since the
            region fell behind.
        waiting_records: The number of undelivered changes.
        waiting_bytes: The total size of the undelivered objects. `outgoing` has its accuracy.
        sent_objects: The number of changes delivered since the stream began.
        clock_ahead_ms: How far the local clock is ahead of the other region's clock.
        pending_versions: The number of versions that could not be delivered and are being retried.
            The lag and the waiting changes include these versions.
        comparison: The last comparison with the region.
        permissions: Whether the changes to identities and bucket settings work in the region.
        outgoing: The changes that the region has not received from this region.
        incoming: The changes that this region has not received. None unless they were requested.
        away_since_ms: When an operator declared the region away. None unless it is away.
        held_buckets: The number of buckets whose lifecycle rules wait for the region.
        obstacle: Why the region does not confirm changes, and the remedy. Empty if it is away.
        unconfirmed_changes: The number of buckets and identities with a change that is in force
            here, and that the region has not confirmed.
        is_paused: Whether an operator has paused the stream, whose `state` is then outdated.
    """

    name: str
    state: str
    reason: str
    lag_s: float
    waiting_records: int
    waiting_bytes: int
    sent_objects: int
    clock_ahead_ms: int
    pending_versions: int = 0
    comparison: PeerComparison | None = None
    permissions: PermissionsView | None = None
    outgoing: BacklogReport | None = None
    incoming: BacklogReport | None = None
    away_since_ms: int | None = None
    held_buckets: int = 0
    obstacle: str = ""
    unconfirmed_changes: int = 0
    is_paused: bool = False


class GuaranteesView(msgspec.Struct, frozen=True):
    """Whether the guarantees between regions apply to the requests of this region, or why not."""

    in_force: bool
    reason: str = ""


def _view_guarantees(snapshot: Snapshot, settings: ServiceSettings) -> GuaranteesView | None:
    if not settings.other_regions:
        return None
    if not joined_region_name(snapshot):
        reason = "this region has not joined the other regions"
    elif outdated := regions_behind(snapshot, settings.other_regions, OLDEST_REGION_VERSION):
        reason = f"these regions must be upgraded: {', '.join(outdated)}"
    else:
        return GuaranteesView(in_force=True)
    return GuaranteesView(in_force=False, reason=reason)


class GeoView(msgspec.Struct, frozen=True):
    """The multi-region status of the local region.

    Attributes:
        conflict_count: The number of versions that lost to a concurrent write in another region.
        pending_grants: The number of grants that do not work here yet.
        guarantees: None if there are no other regions.
        setting_conflict_count: The number of settings that `rucket geo conflicts` lists.
        pending_grants: The number of grants from other regions that do not work here yet.
        hidden_bytes: The size of the counted conflicts that are hidden. None if it is unknown.
        is_conflict_count_exact: False if there are too many conflicts to count. `conflict_count`
            and `hidden_bytes` are then lower bounds.
        serving: Whether this region serves clients, or what it waits for.
    """

    region: str
    is_joined: bool
    conflict_count: int
    regions: tuple[OtherRegionView, ...]
    pending_grants: int = 0
    guarantees: GuaranteesView | None = None
    setting_conflict_count: int = 0
    hidden_bytes: int | None = None
    is_conflict_count_exact: bool = True
    serving: ServingView | None = None


async def view_regions(context: GatewayContext) -> GeoView:
    """Returns the replication status of this region and of each other region.

    `rucket.service.geo.outage` adds the incoming backlogs and the effects of an outage.
    """
    assert context.offloading_index is not None, (
        "every gateway process has an offloading index reader"
    )
    poll = partial(_poll, context.settings)
    state = await context.tasks.run_blocking(context.offloading_index.read, poll)
    regions = [await _describe_region(context, state, name) for name in state.streams]
    return GeoView(
        context.settings.region,
        state.is_joined,
        state.conflict_count,
        tuple(regions),
        state.pending_grants,
        state.guarantees,
        state.setting_conflict_count,
        hidden_bytes=state.hidden_bytes,
        is_conflict_count_exact=state.conflict_count < _CONFLICTS_COUNTED_MAX,
    )


class _IndexState(NamedTuple):
    """The stream state read from the index.

    `streams` maps each region to the time since which it has been away, its state, and its pending
    versions.
    """

    is_joined: bool
    conflict_count: int
    streams: dict[str, tuple[int | None, StreamState, PendingBacklog]]
    comparisons: dict[str, PeerComparison]
    permissions: dict[str, PermissionsView]
    pending_grants: int
    guarantees: GuaranteesView | None
    setting_conflict_count: int
    hidden_bytes: int | None


def _poll(settings: ServiceSettings, snapshot: ReadSnapshot) -> _IndexState:
    streams, comparisons = {}, {}
    for name in settings.other_regions:
        # The status requires a different permission, so it does not list the undecided versions.
        comparisons[name] = msgspec.structs.replace(view_peer(snapshot, settings, name), gaps=())
        stream = STREAM_PREFIX + name
        state = STATE.read(snapshot, stream) or StreamState("starting")
        pending = pending_backlog(snapshot, stream)
        is_withheld = WITHHELD.exists(snapshot, stream)
        reasons = state.reason, _WITHHELD if is_withheld else "", _describe_pending(pending)
        state = msgspec.structs.replace(state, reason=". ".join(filter(None, reasons)))
        streams[name] = AWAY.read(snapshot, stream), state, pending
    conflicts = snapshot.scan(Table.CONFLICTS, b"", None, _CONFLICTS_COUNTED_MAX)
    if any(has_kept_data(snapshot, name) for name in settings.other_regions):
        conflicts = [row for row in conflicts if not is_obsolete(snapshot, CONFLICT.decode(row[1]))]
    return _IndexState(
        bool(joined_region_name(snapshot)),
        len(conflicts),
        streams,
        comparisons,
        {name: view_permissions(snapshot, name) for name in settings.other_regions},
        pending_summary(snapshot).count,
        _view_guarantees(snapshot, settings),
        len(list_setting_conflicts(snapshot)),
        _hidden_bytes([value for _, value in conflicts]),
    )


def _hidden_bytes(rows: list[bytes]) -> int | None:
    """Returns the size of the hidden versions, or None if a result of 0 would prove nothing."""
    try:
        conflicts = CONFLICT.decode_all(rows)
    except CorruptionError, UnknownFormatError:
        return None
    size_bytes = sum(each.metadata.size_bytes for each in conflicts if each.is_hidden)
    return size_bytes if size_bytes or len(rows) < _CONFLICTS_COUNTED_MAX else None


def _describe_pending(pending: PendingBacklog) -> str:
    oldest, count = pending.oldest, pending.version_count
    if oldest is None:
        return ""
    amount = "1 version is" if count == 1 else f"{count:,} versions are"
    return (
        f"{'At least ' if count == COUNTED_MAX else ''}{amount} pending and will be retried. The "
        f"oldest is {oldest.bucket_name}/{oldest.key}: {oldest.reason}"
    )


async def _describe_region(
    context: GatewayContext, index_state: _IndexState, name: str
) -> OtherRegionView:
    from rucket.service.geo.progress import backlog  # noqa: PLC0415 -- only regions load it

    away_since_ms, state, pending = index_state.streams[name]
    outgoing, record_count = await backlog.measure_backlog(context, name)
    return OtherRegionView(
        name,
        state.state,
        state.reason,
        outgoing.age_s or 0.0,
        record_count,
        outgoing.size_bytes or 0,
        state.sent_count,
        state.ahead_ms,
        pending_versions=pending.version_count,
        comparison=index_state.comparisons[name],
        permissions=index_state.permissions[name],
        outgoing=outgoing,
        away_since_ms=away_since_ms,
    )
