"""The ports that the parts of a region stream share."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.service.commits import store_notes
from rucket.service.geo.progress.stream_notes import STREAM_PREFIX

if TYPE_CHECKING:
    from rucket.model.records import StreamPosition
    from rucket.observe.metrics.replication_metrics import RegionMetrics
    from rucket.ports.index import IndexReader
    from rucket.ports.log import LogReader
    from rucket.ports.regions import PeerRegion
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.outgoing import OutgoingChanges
    from rucket.state.commands import StreamNote


class StreamPorts(msgspec.Struct, frozen=True):
    """The dependencies of a stream.

    Attributes:
        tasks: A task runner with dedicated threads, because the other region may be slow.
        index, log, outgoing: Dedicated to this stream. Their methods block and are called from one
            thread at a time. Only `outgoing` is also used by the stream's transfers.
        bytes_per_s_max: The bandwidth limit that `other` enforces, or 0 for no limit.
    """

    gateway: ServiceContext
    tasks: Tasks
    index: IndexReader
    log: LogReader
    outgoing: OutgoingChanges
    other: PeerRegion
    observer: RegionMetrics
    bytes_per_s_max: int = 0

    @property
    def stream(self) -> str:
        """The name under which the stream's position and notes are stored."""
        return STREAM_PREFIX + self.other.name

    async def commit_notes(
        self, *notes: StreamNote, position: StreamPosition | None = None
    ) -> None:
        """Durably stores notes of the stream, and optionally a new position."""
        await store_notes(self.gateway, self.stream, *notes, position=position)
