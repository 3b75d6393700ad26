"""The durable state of comparisons, stored as notes of a stream that has no log position.

Only the tombstones of versions are purged. The records of deleted buckets, users, access keys and
entities are kept forever. A purged tombstone can only have covered data from a region that
belonged to the deployment at the time, so the horizon also lists those regions. The old data of a
region that joins later is therefore not mistaken for deleted data.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.hlc import LOGICAL_BITS, physical_ms_of
from rucket.model.messages.comparison_messages import Horizon, PassReport, Trigger
from rucket.model.records import Hlc, Record
from rucket.service.commits import new_commit_id, store_notes
from rucket.state.notes import Note
from rucket.state.regions.returned_versions import RETURNED
from rucket.state.rows import Codec, applied_position, next_bucket_id

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.messages.comparison_messages import Resolution
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext, ServiceSettings
    from rucket.state.commands import StreamNote

STREAM: Final = "comparison"

TOMBSTONE_MS_MIN: Final = 24 * 60 * 60 * 1000
"""Minimum time for which a tombstone is kept.

Older changes may still be in transit when the last region learns of a deletion. This time allows
those changes to arrive.
"""

_PEERS_MAX: Final = 1000

_UNRECORDED_PURGE_AGE_MS: Final = 24 * 60 * 60 * 1000
"""The age at which earlier releases purge a tombstone, without recording that they did."""


class Obstacle(Record, frozen=True):
    """The reason why a comparison is not making progress.

    Attributes:
        is_failure: False if the comparison is only waiting for replication to catch up.
        trigger_id, hlc: the local trigger and timestamp when the obstacle was recorded.
    """

    reason: str
    trigger_id: bytes
    is_failure: bool
    hlc: Hlc


class PairState(Record, frozen=True):
    """The state of the comparison with one peer.

    Attributes:
        incarnation, peer_incarnation: see `CompareReply`. Empty if not yet known.
        regions: the other regions that were configured when the job last ran.
        outbound: the last pass from this region to the peer.
        inbound: the last pass from the peer to this region.
    """

    incarnation: bytes = b""
    peer_incarnation: bytes = b""
    regions: tuple[str, ...] = ()
    outbound: PassReport | None = None
    inbound: PassReport | None = None
    obstacle: Obstacle | None = None

    @property
    def compared_hlc(self) -> int:
        """The local timestamp that both passes cover, or 0 if a pass is missing."""
        if self.outbound is None or self.inbound is None:
            return 0
        return min(self.outbound.sender_hlc, self.inbound.receiver_hlc)

    def covers_purges(self, started_ms: int, peer_ms: int) -> bool:
        """Returns whether the last outbound pass has found every version that the peer has purged.

        That holds for a pass of the running process. It also holds for a recent pass, because the
        peer still has the tombstones of all its later deletions.

        Args:
            started_ms: When the calling process started.
            peer_ms: The peer's present time.
        """
        return (last := self.outbound) is not None and (
            last.finished_ms >= started_ms
            or physical_ms_of(last.receiver_hlc) > peer_ms - TOMBSTONE_MS_MIN
        )

    @property
    def reports(self) -> list[PassReport]:
        """The passes that have finished."""
        return [each for each in (self.outbound, self.inbound) if each is not None]


PAIRS: Final = Note(STREAM, b"peer/", Codec(PairState), PairState())
"""The state of the comparison with each peer, by region name."""

TRIGGER: Final = Note(STREAM, b"trigger", Codec(Trigger), Trigger())
"""This region's latest request for a comparison."""

LOSS: Final = Note(STREAM, b"loss", Codec(int), None)
"""When a region was last removed or lost data. All passes that began earlier are outdated."""

PURGED: Final = Note(STREAM, b"purged", Codec(int), 0)
"""The timestamp of the newest tombstone that is known to have been purged."""

_MEMBERS: Final = Note(STREAM, b"members", Codec(tuple[str, ...]), None)
_BASELINE: Final = Note(STREAM, b"baseline", Codec(int), None)


async def commit_notes(context: ServiceContext, *notes: StreamNote) -> int:
    """Stores notes atomically, and returns the timestamp of the commit."""
    return await store_notes(context, STREAM, *notes)


def pair_states(snapshot: Snapshot) -> dict[str, PairState]:
    """Returns the stored states by region, including regions that are no longer configured."""
    return {name.decode(): state for name, state in PAIRS.scan(snapshot, _PEERS_MAX).items()}


def trigger_note(context: ServiceContext, resolution: Resolution | None = None) -> StreamNote:
    """Builds a note that starts a comparison with every peer, in both directions."""
    return TRIGGER.update(Trigger(new_commit_id(context), resolution))


def loss_notes(context: ServiceContext) -> tuple[StreamNote, StreamNote]:
    """Builds the notes that outdate all earlier passes and start a new comparison."""
    return LOSS.update(context.index.read(applied_position)[1] + 1), trigger_note(context)


def is_outdated(
    snapshot: Snapshot, state: PairState, began_hlc: int, other_regions: Sequence[str]
) -> bool:
    """Returns whether a region has been removed or has lost data since a local timestamp."""
    is_removal_new = not set(state.regions) <= set(other_regions)
    return is_removal_new or began_hlc < (LOSS.read(snapshot) or 0)


def awaited_regions(snapshot: Snapshot, other_regions: Sequence[str]) -> list[str]:
    """Returns the peers that may hold changes from a lost region that this region still lacks.

    A peer that has never responded to a comparison is omitted, because it may be new.
    """
    awaited = []
    for name in other_regions:
        state = PAIRS[name].read(snapshot)
        began_hlc = 0 if state.inbound is None else state.inbound.receiver_hlc
        if state.peer_incarnation and is_outdated(snapshot, state, began_hlc, other_regions):
            awaited.append(name)
    return awaited


def awaits_comparison(snapshot: Snapshot, other_regions: Sequence[str], version_hlc: int) -> bool:
    """Returns whether a local version may have returned from one peer while another lacks it."""
    if len(other_regions) == 1:
        return False
    returned = RETURNED.read(snapshot)
    return version_hlc <= returned.version_hlc and any(
        report is None or report.sender_hlc < returned.merged_hlc or not report.is_clean
        for report in (PAIRS[name].read(snapshot).outbound for name in other_regions)
    )


def confirmed_by_all(snapshot: Snapshot, other_regions: Sequence[str]) -> int:
    """Returns the local timestamp that a comparison with every peer covers, or 0.

    An undecided version does not matter here, because it is already behind the purge horizon.
    """
    states = [PAIRS[name].read(snapshot) for name in other_regions]
    for state in states:
        has_failed = any(report.unrepaired_count for report in state.reports)
        if has_failed or is_outdated(snapshot, state, state.compared_hlc, other_regions):
            return 0
    return min((state.compared_hlc for state in states), default=0)


def recorded_horizon(snapshot: Snapshot, settings: ServiceSettings) -> Horizon:
    """Returns the horizon of the purges that are known to have happened."""
    if not (hlc := PURGED.read(snapshot)):
        return Horizon()
    members = _MEMBERS.read(snapshot)
    return Horizon(hlc, _inferred_members(snapshot, settings) if members is None else members)


def baseline_hlc(snapshot: Snapshot, now_ms: int) -> int:
    """Returns the timestamp up to which an earlier release may have purged tombstones."""
    if (baseline := _BASELINE.read(snapshot)) is not None:
        return baseline
    if next_bucket_id(snapshot) == 1:
        return 0  # The region has never had a bucket.
    return max(0, now_ms - _UNRECORDED_PURGE_AGE_MS) << LOGICAL_BITS


def purge_horizon(snapshot: Snapshot, now_ms: int) -> int:
    """Returns the timestamp up to which this region may have purged tombstones.

    If a newer version is absent and has no tombstone, this region has never deleted that version.
    """
    return max(baseline_hlc(snapshot, now_ms), PURGED.read(snapshot))


async def record_baseline(context: ServiceContext) -> None:
    """Records what earlier releases left unrecorded."""
    notes = []
    with context.index.snapshot() as snapshot:
        if _BASELINE.read(snapshot) is None:
            baseline = baseline_hlc(snapshot, context.clock.wall_ms())
            notes.append(_BASELINE.update(baseline))
    if notes:
        await commit_notes(context, *notes)
    await extend_horizon(context, Horizon())


async def record_purge(context: ServiceContext, hlc: int) -> None:
    """Advances the horizon. Call this before purging a tombstone with the timestamp `hlc`."""
    settings = context.settings
    members = settings.region, *settings.other_regions, *context.index.read(pair_states)
    await _store(context, Horizon(hlc, members))


async def extend_horizon(context: ServiceContext, horizon: Horizon) -> None:
    """Adopts the horizon of a peer. Call this only if this region has everything that it has.

    A new or emptied region never receives the purged tombstones, so it would otherwise accept the
    deleted versions from a region with old state.
    """
    await _store(context, horizon)


async def _store(context: ServiceContext, added: Horizon) -> None:
    notes = []
    with context.index.snapshot() as snapshot:
        known = recorded_horizon(snapshot, context.settings)
        if added.hlc > known.hlc:
            notes.append(PURGED.update(added.hlc))
        members = tuple(sorted({*known.regions, *added.regions}))
        if members:
            note = _MEMBERS.update(members)
            if note.value != _MEMBERS.encoded(snapshot):
                notes.append(note)
    if notes:
        await commit_notes(context, *notes)


def _inferred_members(snapshot: Snapshot, settings: ServiceSettings) -> tuple[str, ...]:
    """Returns the members at the time of a purge that happened before members were recorded.

    A purge follows a finished pass from every member. That pass is forgotten if the member loses
    data or is removed.
    """
    has_loss = LOSS.read(snapshot) is not None
    peers = (
        name
        for name, state in pair_states(snapshot).items()
        if state.inbound is not None
        or (has_loss and state.peer_incarnation)
        or name not in settings.other_regions
    )
    return settings.region, *peers
