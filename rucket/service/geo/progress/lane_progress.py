"""The stream note in which a restriction lane stores its progress."""

from __future__ import annotations

from typing import Final

import msgspec

from rucket.model.errors import CorruptionError
from rucket.model.grant_order import PendingSummary  # noqa: TC001 -- msgspec reads annotations
from rucket.model.records import UNDECODABLE, Hlc, Record, StreamPosition

PROGRESS_KEY: Final = b"restrictions"


class LaneProgress(Record, frozen=True):
    """The durable state of a lane.

    Attributes:
        position: All permission changes up to this position have been sent.
        last_changes: For recently changed buckets, the timestamp of the last object change.
        floor_hlc: No other bucket has a later object change.
        claimed_hlc: The other region knows that the log has no gap up to this timestamp, or has
            been notified of the gap.
        peer_grants: The pending grants of the other region, after it had merged the changes up to
            `position`. This is None if that region has not reported them.
    """

    position: StreamPosition
    floor_hlc: Hlc
    last_changes: dict[str, Hlc] = msgspec.field(default_factory=dict)
    claimed_hlc: Hlc = 0
    peer_grants: PendingSummary | None = None

    @classmethod
    def decode(cls, encoded: bytes) -> LaneProgress:
        """Decodes a stream note.

        Raises:
            CorruptionError: The note is invalid.
        """
        try:
            return msgspec.msgpack.decode(encoded, type=cls)
        except UNDECODABLE as error:
            raise CorruptionError("the progress of a region's restrictions", str(error)) from error
