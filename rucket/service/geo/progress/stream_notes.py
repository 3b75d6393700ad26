"""The state records (notes) that each cross-region stream stores in the replicated index."""

from __future__ import annotations

from typing import Final

import msgspec

from rucket.model.records import Record
from rucket.service.region_support import REGION_STREAM_PREFIX

STREAM_PREFIX: Final = REGION_STREAM_PREFIX
STATE_KEY: Final = b"state"
FULL_SYNC_KEY: Final = b"filling"
SENT_KEY: Final = b"told"
TARGETS_KEY: Final = b"targets"
"""The other region's last report of its bucket replication (`RegionHandshake.replicated`)."""

WITHHELD_KEY: Final = b"withheld"
"""The other region's cluster version when entities were first withheld from it."""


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


def decode_state(note: bytes) -> StreamState:
    """Decodes the state note of a stream."""
    return msgspec.msgpack.decode(note, type=StreamState)
