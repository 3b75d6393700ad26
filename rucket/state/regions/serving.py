"""The notes that record whether this region must catch up before it serves clients. No I/O.

`rucket.service.geo.membership.closing` closes a region, and `rucket.jobs.regions.opening` opens it.
"""

from __future__ import annotations

import enum
from typing import Final

from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.records import Hlc, Record
from rucket.state.notes import RAW, TEXT, Note, packed, unsigned

STREAM: Final = "serving"


@enum.unique
class Reason(enum.StrEnum):
    """Why a region must catch up. The values are stored, and appear in the admin API."""

    NEW = "new"
    RESTORED = "restored"
    ROLLED_BACK = "rolled-back"
    OUTDATED = "outdated"
    RESTORING = "restoring"
    """A backup is being restored into the running store."""


class Closure(Record, frozen=True):
    """The start of a catch-up.

    Attributes:
        reason: The value of a `Reason`.
        announced_hlc: The newest timestamp in a peer's report that has revealed the old state.
    """

    reason: str
    closed_ms: int
    announced_hlc: Hlc = 0


class Opening(Record, frozen=True):
    """The end of a catch-up.

    Attributes:
        settled_hlc: Losses up to this timestamp were made up for, or accepted by an operator. A
            peer that returns with an older report therefore does not close the region again.
    """

    reason: str
    opened_ms: int
    settled_hlc: Hlc
    is_override: bool = False


CLOSURE: Final = Note(STREAM, b"closure", packed(msgpack_decoder(Closure)), None)
"""Exists while the region serves no clients."""

OPENING: Final = Note(STREAM, b"opening", packed(msgpack_decoder(Opening)), None)
"""The end of the last catch-up."""

SERVES_ALONE: Final = Note(STREAM, b"alone", unsigned(8), None)
"""The `closed_ms` of a closure that an operator has overridden for as long as `[geo]` is missing.

The closure itself stays, because the region must still catch up when it rejoins.
"""

FIRST_DEPLOYMENT: Final = Note(STREAM, b"first", RAW, None)
"""Exists if no region had data when this region was created, so silent peers need no wait."""

ACKNOWLEDGED: Final = Note(STREAM, b"reported/", unsigned(8), 0)
"""By peer, the last `RegionHandshake.outdated_hlc` on which this region has acted."""

WAITS: Final = Note(STREAM, b"wait/", TEXT, "")
"""What the catch-up waits for, by peer. The text completes "The job is waiting, because ..."."""
