"""The ports that the parts of a region stream share."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

if TYPE_CHECKING:
    from rucket.observe.replication_metrics import RegionMetrics
    from rucket.ports.index import IndexReader
    from rucket.ports.log import LogReader
    from rucket.ports.regions import PeerRegion
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext
    from rucket.service.geo.outgoing import OutgoingChanges


class StreamPorts(msgspec.Struct, frozen=True):
    """The dependencies of a stream.

    Attributes:
        tasks: A task runner with dedicated threads, because the other region may be slow.
        index, log, outgoing: Dedicated to this stream. Their methods block and are called from one
            thread at a time.
    """

    gateway: ServiceContext
    tasks: Tasks
    index: IndexReader
    log: LogReader
    outgoing: OutgoingChanges
    other: PeerRegion
    observer: RegionMetrics
