"""The cluster-wide GC watermark, which protects data that a reader on any node may need.

Each node combines its processes' watermarks with its applied position. The garbage collector uses
the lowest timestamp of all nodes, and keeps the blobs that any node has pinned.

A watermark also covers future reads, so the last watermark of an unreachable node remains valid. A
single node must not stop garbage collection for the whole cluster, so there are two exceptions:

- A node is ignored if it is unreachable and has been marked out, or has been unreachable for too
  long.
- A stalled node whose open reads have all pinned their blobs (`rucket.service.data.open_readers`)
  reports the timestamp `NO_READERS`. Only its pinned blobs are kept.

A read on an ignored node may fail. The read cannot return wrong data, because blob IDs are never
reused.
"""

from __future__ import annotations

import logging
import math
from typing import TYPE_CHECKING, Final

from rucket.model.errors import DeviceError
from rucket.model.watermark import Watermark, combine_watermarks
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.cluster.members import Members
    from rucket.ports.clock import Clock
    from rucket.ports.index import IndexReader
    from rucket.ports.replicas import BlobPeer
    from rucket.ports.threads import Threads

NO_READERS: Final = (1 << 63) - 1
"""The timestamp reported by a node on which no read depends on a snapshot.

It is higher than any timestamp, so it never holds back garbage collection, even if the leader runs
the previous release and treats it as an ordinary watermark.
"""

_logger = logging.getLogger(__name__)


def node_watermark(
    index: IndexReader, lowest_watermark: Callable[[], Watermark | None], threads: Threads
) -> Callable[[], Watermark]:
    """Returns a blocking, thread-safe function that computes this node's watermark.

    Args:
        index: An index reader for exclusive use by the function.
        lowest_watermark: Returns the combined watermark of this node's processes
            (`rucket.store.watermark_files`).
    """
    lock = threads.lock()

    def read_applied_hlc() -> int:
        with index.snapshot() as snapshot:
            return applied_position(snapshot)[1]

    def watermark() -> Watermark:
        with lock:
            # Read the index first. A reader that is missing from the watermarks starts later and
            # gets a newer snapshot.
            applied_hlc = read_applied_hlc()
            lowest = lowest_watermark()
            if lowest is None:
                return Watermark.at(applied_hlc)
            # Only the processes of a stalled node publish a timestamp that is ahead of the index.
            is_stalled = lowest.hlc == applied_hlc + 1 and read_applied_hlc() == applied_hlc

        def limit(hlc: int) -> int:
            return NO_READERS if is_stalled and hlc > applied_hlc else min(applied_hlc, hlc)

        return Watermark(limit(lowest.hlc), limit(lowest.oldest_hlc), lowest.pinned)

    return watermark


def cluster_watermark(
    local_watermark: Callable[[], Watermark | None],
    members: Members,
    clock: Clock,
    unreachable_s_max: float,
    awake_s: Callable[[], float] = lambda: math.inf,
) -> Callable[[], Watermark | None]:
    """Returns a function that computes the combined watermark of all nodes.

    The function blocks until the other nodes have responded or timed out.

    Args:
        local_watermark: Returns the combined watermark of this node's processes.
        unreachable_s_max: A node that has not responded for this long is ignored.
        awake_s: Returns the time since this node was last idle. An idle node sends few requests,
            so only this time counts toward the limit.
    """
    seen: dict[BlobPeer, _ReportedWatermark] = {}

    def lowest_watermark() -> Watermark | None:
        now_s = clock.monotonic_s()
        known = {each: seen.get(each) or _ReportedWatermark(each, now_s) for each in members.peers}
        seen.clear()
        seen.update(known)
        out = {node.name for node in members.full_map.nodes}
        out -= {node.name for node in members.map.nodes}
        limit_s = unreachable_s_max if awake_s() >= unreachable_s_max else math.inf
        watermarks = [
            each.request(clock, 0.0 if peer.name in out else limit_s)
            for peer, each in known.items()
        ]
        return combine_watermarks([local_watermark(), *watermarks])

    return lowest_watermark


class _ReportedWatermark:
    """The last watermark that a node reported, and the time of the report."""

    def __init__(self, peer: BlobPeer, now_s: float) -> None:
        self._peer = peer
        self._responded_s = now_s
        self._watermark = Watermark.at(0)
        self._has_warned = False

    def request(self, clock: Clock, unreachable_s_max: float) -> Watermark | None:
        """Returns the node's watermark, or None if the node is ignored."""
        try:
            watermark = self._peer.watermark()
        except DeviceError:
            if clock.monotonic_s() - self._responded_s < unreachable_s_max:
                return self._watermark
            if not self._has_warned:
                self._has_warned = True
                _logger.warning(
                    "node %s has been unreachable for %.0f s. Garbage collection no longer waits "
                    "for it, so long-running reads on it may fail",
                    self._peer.name,
                    clock.monotonic_s() - self._responded_s,
                )
            return None
        self._responded_s = clock.monotonic_s()
        self._has_warned = False
        if watermark.hlc != NO_READERS:  # A stalled node may recover and serve reads at any time.
            self._watermark = watermark
        return watermark
