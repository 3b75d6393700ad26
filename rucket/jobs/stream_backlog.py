"""The backlog of a stream, for as long as the stream doesn't report it: it may be waiting for an
answer, or for its turn to send, or another node may lead, or none.

::

    position ──> log, up to what the index shows ──> the first record that is awaited ──> its age

So the metrics of every node show the backlog grow while nothing moves.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Protocol

from rucket.model.errors import LogPositionLostError
from rucket.model.hlc import physical_ms_of
from rucket.state.rows import applied_position
from rucket.state.rules.stream_rules import stream_position

if TYPE_CHECKING:
    from rucket.model.records import StreamPosition
    from rucket.ports.index import Snapshot
    from rucket.ports.log import LogEntry, LogOfNode
    from rucket.ports.tasks import Tasks
    from rucket.service.gateway import Gateway

SILENCE_S: Final = 5.0
"""A stream that has said nothing for so long is spoken for."""

_READ_SIZE_BYTES_MAX: Final = 256 * 1024
_MS_PER_S: Final = 1000


class WatchedStream(Protocol):
    """A stream that follows the log, as its backlog is found.

    Attributes:
        name: its position is noted under.
        told_lag_at_s: when it last said how far it is behind, by the monotonic clock.
    """

    name: str
    told_lag_at_s: float

    def is_awaited(self, snapshot: Snapshot, entry: LogEntry) -> bool:
        """Whether the other end has to hear of a record."""
        ...

    def noted_since_hlc(self, snapshot: Snapshot, position: StreamPosition | None) -> int:
        """Since when something is on its way that the position has passed; 0 for nothing."""
        ...

    def tell_lag(self, record_count: int, since_hlc: int) -> None:
        """Reports the backlog: so many records, the oldest of this stamp; 0 for none."""
        ...


class BacklogWatch:
    """Speaks for one stream while that is silent.

    Args:
        tasks: read the log, with threads of their own.
        log: for this use alone.
    """

    def __init__(
        self, gateway: Gateway, tasks: Tasks, stream: WatchedStream, log: LogOfNode
    ) -> None:
        self._gateway = gateway
        self._tasks = tasks
        self._stream = stream
        self._log = log
        self._position: StreamPosition | None = None
        self._seen = 0  # up to here nothing behind the position is awaited
        self._awaited_hlc = 0

    async def look(self) -> None:
        """Reports the backlog of the stream, unless the stream has done so itself.

        Raises:
            OperatingError: the log or the index can't be read.
        """
        stream = self._stream
        if self._gateway.clock.monotonic_s() - stream.told_lag_at_s < SILENCE_S:
            self._position = None
            return
        with self._gateway.index.snapshot() as snapshot:
            position = stream_position(snapshot, stream.name)
            applied, _ = applied_position(snapshot)
            noted_hlc = stream.noted_since_hlc(snapshot, position)
        since_hlc, record_count = noted_hlc, 0
        if position is None:
            record_count = applied if noted_hlc else 0
        elif awaited_hlc := await self._awaited_since(position, applied):
            record_count = max(1, applied - position.sequence_number)
            since_hlc = min(noted_hlc or awaited_hlc, awaited_hlc)
        stream.tell_lag(record_count, since_hlc)

    async def _awaited_since(self, position: StreamPosition, applied: int) -> int:
        """The stamp of the oldest record behind the position that is awaited; 0 for none."""
        before, self._position = self._position, position
        if before != position:
            self._seen, self._awaited_hlc = position.sequence_number, 0
            if before is not None and applied > position.sequence_number:
                return position.hlc  # another node moves it: it needn't be known better
        while not self._awaited_hlc and self._seen != applied:
            try:
                await self._look_on(applied)
            except LogPositionLostError:
                self._awaited_hlc = position.hlc
        return self._awaited_hlc

    async def _look_on(self, applied: int) -> None:
        if applied < self._seen:  # the log has lost its end
            raise LogPositionLostError(self._seen, applied + 1)
        entries = await self._tasks.run_blocking(
            self._log.read, self._seen, applied, _READ_SIZE_BYTES_MAX
        )
        with self._gateway.index.snapshot() as snapshot:
            for entry in entries:
                if self._stream.is_awaited(snapshot, entry):
                    self._awaited_hlc = entry.hlc
                    return
        self._seen = entries[-1].sequence_number


def lag_s(now_ms: int, since_hlc: int) -> float:
    """The age of a stamp; 0 for none."""
    return max(0.0, (now_ms - physical_ms_of(since_hlc)) / _MS_PER_S) if since_hlc else 0.0
