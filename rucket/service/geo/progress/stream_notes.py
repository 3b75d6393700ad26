"""The state records (notes) that each cross-region stream stores in the replicated index."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.grant_order import PendingSummary  # noqa: TC001 -- msgspec reads annotations
from rucket.model.hlc import LOGICAL_BITS
from rucket.model.records import Hlc, Record, StreamPosition
from rucket.service.geo.progress.full_sync import FullSync
from rucket.service.region_support import REGION_STREAM_PREFIX
from rucket.state.notes import RAW, Note, packed, unsigned

if TYPE_CHECKING:
    from rucket.state.commands import StreamNote

STREAM_PREFIX: Final = REGION_STREAM_PREFIX
STREAMS: Final = STREAM_PREFIX + "*"
UNREACHABLE: Final = "unreachable"
"""The state of a stream whose last request got no response."""

REFUSED: Final = "refused"
"""The state of a stream whose last request was rejected."""


class StreamState(Record, frozen=True):
    """The state of a stream, which all nodes of the cluster can read.

    Attributes:
        state: ``following``, ``filling``, ``unreachable``, ``refused`` or ``waiting``.
        reason: The reason why the stream is not following the log, if any.
        ahead_ms: How far the local clock is ahead of the other region's clock.
        sent_count: The number of changes delivered since the stream began.
    """

    state: str
    reason: str = ""
    ahead_ms: int = 0
    sent_count: int = 0


class LaneProgress(Record, frozen=True):
    """The durable state of a restriction lane.

    Attributes:
        position: All permission changes up to this position have been sent.
        last_changes: For recently changed buckets, the timestamp of the last object change.
        floor_hlc: No other bucket has a later object change.
        announced_hlc: The other region knows that the log has no gap up to this timestamp, or has
            been notified of the gap.
        peer_grants: The pending grants of the other region, after it had merged the changes up to
            `position`. This is None if that region has not reported them.
    """

    position: StreamPosition
    floor_hlc: Hlc
    last_changes: dict[str, Hlc] = msgspec.field(default_factory=dict)
    announced_hlc: Hlc = 0
    peer_grants: PendingSummary | None = None


STATE: Final = Note(STREAMS, b"state", packed(msgpack_decoder(StreamState)), None)

STATE_SINCE: Final = Note(STREAMS, b"entered-at", unsigned(8), 0)
"""When the stream entered its stored state, in milliseconds."""

_FULL_SYNC: Final = packed(msgpack_decoder(FullSync), "the progress of a region's full sync")
FULL_SYNC: Final = Note(STREAMS, b"filling", _FULL_SYNC, None)

_LANE: Final = packed(msgpack_decoder(LaneProgress), "the progress of a region's restrictions")
LANE_PROGRESS: Final = Note(STREAMS, b"restrictions", _LANE, None)

SUPERSEDED: Final[Note[dict[str, tuple[int, int]], dict[str, tuple[int, int]]]] = Note(
    STREAMS, b"superseded", packed(msgpack_decoder(dict[str, tuple[int, int]])), {}
)
"""For each bucket, the timestamp of the first skipped change before the stream's position, and a
bound on its successor (`rucket.service.geo.progress.superseded`).
"""

MISSED_ACLS: Final = Note(STREAMS, b"missed-acls", unsigned(8), 0)
"""The removals up to this timestamp may end versions whose changed ACL the lane could not send."""

SENT: Final = Note(STREAMS, b"told", packed(msgpack_decoder(dict[str, int])), None)
"""How far the other region has delivered its changes to each region (`RegionHandshake.told`)."""

TARGETS: Final[Note[dict[str, int] | None, dict[str, int]]] = Note(
    STREAMS, b"targets", packed(msgpack_decoder(dict[str, int] | None)), {}
)
"""The other region's last report of its bucket replication (`RegionHandshake.replicated`)."""

AWAY: Final = Note(STREAMS, b"away", unsigned(8), None)
"""When an operator declared the other region away, in milliseconds. Absent unless it is away."""

EXPIRY_WAIVER: Final = Note(STREAMS, b"waiver", unsigned(8), None)
"""When an operator let lifecycle rules run without the other region, in milliseconds."""

TAKEN_OVER: Final = Note(STREAMS, b"inherited", unsigned(8), None)
"""The received position of a removed region, once its bucket replication has been taken over."""

WITHHELD: Final = Note(STREAMS, b"withheld", unsigned(2), None)
"""The other region's cluster version when entities were first withheld from it."""

OUTDATED: Final = Note(STREAMS, b"outdated", unsigned(8), 0)
"""When the other region was removed or declared away, until it has been told to catch up."""

CONFIRMED: Final = Note(STREAMS, b"confirmed", unsigned(8), 0)
"""The timestamp of the last position that the other region has confirmed."""

BACKFILLED: Final = Note(STREAMS, b"backfilled", RAW, None)
"""Exists in a restored region once the other region's first full sync has ended."""


def outdated_note(now_ms: int) -> StreamNote:
    """Builds the note of a peer's stream that makes the peer catch up when it returns."""
    return OUTDATED.update(now_ms << LOGICAL_BITS)
