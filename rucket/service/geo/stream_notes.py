"""The notes of a stream to another region, in the index of all nodes of its cluster."""

from __future__ import annotations

from typing import Final

import msgspec

from rucket.model.records import Record

STREAM_PREFIX: Final = "geo/"
STATE_KEY: Final = b"state"
FILLING_KEY: Final = b"filling"
TOLD_KEY: Final = b"told"
WITHHELD_KEY: Final = b"withheld"
"""The other region's cluster version when entities that it did not know were first withheld."""


class StreamState(Record, frozen=True):
    """The state of a stream, as it is noted for all nodes of its cluster.

    Attributes:
        state: ``following``, ``filling``, ``unreachable``, ``refused`` or ``waiting``.
        reason: why the stream doesn't follow, if it doesn't.
        ahead_ms: how far this region's clock is ahead of the other one's.
        sent_count: how many changes have arrived there since the stream began.
    """

    state: str
    reason: str = ""
    ahead_ms: int = 0
    sent_count: int = 0


def decode_state(note: bytes) -> StreamState:
    """The state that a stream has noted."""
    return msgspec.msgpack.decode(note, type=StreamState)
