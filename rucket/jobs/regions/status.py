"""The states of a region stream, and the reports that operators see.

::

    FOLLOWING <──> FILLING <──> WAITING (for the other region's clock)
        │ a request fails     ▲
        ▼                     │ the changes that failed make progress
    UNREACHABLE, REFUSED, WAITING (for the local region)

A successful handshake does not end a failure, so a stream that keeps failing keeps reporting it.
"""

from __future__ import annotations

import enum
import logging
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.service.geo.progress import stream_notes
from rucket.service.geo.progress.stream_notes import (
    STATE,
    STATE_SINCE,
    StreamState,
)

if TYPE_CHECKING:
    from rucket.jobs.regions.ports import StreamPorts
    from rucket.model.records import StreamPosition
    from rucket.state.commands import StreamNote

_logger = logging.getLogger(__name__)


@enum.unique
class Phase(enum.Enum):
    """The state of a stream. The values are stored, and shown to operators."""

    FOLLOWING = "following"
    FILLING = "filling"
    WAITING = "waiting"
    UNREACHABLE = stream_notes.UNREACHABLE
    REFUSED = stream_notes.REFUSED


_HEALTHY: Final = {
    Phase.FOLLOWING: "the region is receiving new changes",
    Phase.FILLING: "the region is receiving a full sync",
}


class StreamStatus:
    """Logs, exports and stores the state of one stream.

    Attributes:
        state: The current state, without the number of changes sent.
        sent_count: The number of changes delivered since the stream began.
        has_failed: Whether the stream has not yet recovered from its last failure.
    """

    def __init__(self, ports: StreamPorts) -> None:
        self._ports = ports
        self.state = StreamState(Phase.FOLLOWING.value)
        self.sent_count = 0
        self.has_failed = False

    @property
    def phase(self) -> Phase:
        """The current phase."""
        return Phase(self.state.state)

    def fail(self, phase: Phase, reason: str, ahead_ms: int) -> bool:
        """Enters a state that lasts until `recover`. Returns whether the state has changed."""
        self.has_failed = True
        return self.enter(phase, reason, ahead_ms)

    def recover(self) -> None:
        """Allows the healthy states again."""
        self.has_failed = False

    def enter(self, phase: Phase, reason: str, ahead_ms: int) -> bool:
        """Changes the state in memory. Returns whether it differs from the previous state."""
        if self.has_failed and phase in _HEALTHY:
            return False
        name = self._ports.other.name
        if phase is not self.phase:
            level = logging.INFO if phase in _HEALTHY else logging.WARNING
            _logger.log(level, "region %s: %s", name, _HEALTHY.get(phase, reason))
        previous, self.state = self.state, StreamState(phase.value, reason, ahead_ms)
        self._ports.observer.is_in(name, phase.value)
        return self.state != previous

    def count_sent(self, change_count: int) -> None:
        """Counts changes that the other region has received."""
        self.sent_count += change_count
        self._ports.observer.sent(self._ports.other.name, change_count)

    async def commit(self, position: StreamPosition | None = None, *notes: StreamNote) -> None:
        """Stores the state, together with a new position and further notes."""
        state = msgspec.structs.replace(self.state, sent_count=self.sent_count)
        context = self._ports.gateway
        stored = context.index.read(lambda snapshot: STATE.read(snapshot, self._ports.stream))
        if stored is None or stored.state != state.state:
            notes = (*notes, STATE_SINCE.update(context.clock.wall_ms()))
        await self._ports.commit_notes(STATE.update(state), *notes, position=position)
