"""The cluster-wide GC watermark, which protects data that a reader on any node may need.

Each node reports the minimum of its processes' watermarks and its applied position. The garbage
collector uses the minimum over all nodes.

Watermarks only rise, so the last watermark of an unreachable node remains valid. A single node must
not stop garbage collection for the whole cluster, so a node is ignored in these cases:

- The node is unreachable and has been marked out, or has been unreachable for too long.
- The node is stalled and has no open reads (`rucket.service.open_readers`). Such a node reports
  `NO_READERS`.

A read on an ignored node may fail. The read cannot return wrong data, because blob IDs are never
reused.
"""

from __future__ import annotations

import logging
import math
from typing import TYPE_CHECKING, Final

from rucket.model.errors import DeviceError
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.cluster.members import Members
    from rucket.ports.clock import Clock
    from rucket.ports.index import IndexReader
    from rucket.ports.replicas import BlobPeer
    from rucket.ports.threads import Threads

NO_READERS: Final = (1 << 63) - 1
"""The watermark reported by a node that has no readers.

It is higher than any timestamp, so it never holds back garbage collection, even if the leader runs
the previous release and treats it as an ordinary watermark.
"""

_logger = logging.getLogger(__name__)


def node_watermark(
    index: IndexReader, lowest_watermark_hlc: Callable[[], int | None], threads: Threads
) -> Callable[[], int]:
    """Returns a blocking, thread-safe function that computes this node's watermark.

    Args:
        index: An index reader for exclusive use by the function.
        lowest_watermark_hlc: Returns the lowest watermark of this node's processes
            (`rucket.store.watermark_files`).
    """
    lock = threads.lock()

    def read_applied_hlc() -> int:
        with index.snapshot() as snapshot:
            return applied_position(snapshot)[1]

    def watermark_hlc() -> int:
        with lock:
            # Read the index first. A reader that is missing from the watermarks starts later and
            # gets a newer snapshot.
            applied_hlc = read_applied_hlc()
            lowest = lowest_watermark_hlc()
            # Only the processes of a stalled node publish a watermark that is ahead of the index.
            if lowest == applied_hlc + 1 and read_applied_hlc() == applied_hlc:
                return NO_READERS
        return applied_hlc if lowest is None else min(applied_hlc, lowest)

    return watermark_hlc


def cluster_watermark(
    local_watermark: Callable[[], int | None],
    members: Members,
    clock: Clock,
    unreachable_s_max: float,
    awake_s: Callable[[], float] = lambda: math.inf,
) -> Callable[[], int | None]:
    """Returns a function that computes the lowest watermark of all nodes.

    The function blocks until the other nodes have responded or timed out.

    Args:
        local_watermark: Returns the lowest watermark of this node's processes.
        unreachable_s_max: A node that has not responded for this long is ignored.
        awake_s: Returns the time since this node was last idle. An idle node sends few requests,
            so only this time counts toward the limit.
    """
    seen: dict[BlobPeer, _ReportedWatermark] = {}

    def lowest_watermark_hlc() -> int | None:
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
        return min(
            (watermark for watermark in [local_watermark(), *watermarks] if watermark is not None),
            default=None,
        )

    return lowest_watermark_hlc


class _ReportedWatermark:
    """The last watermark that a node reported, and the time of the report."""

    def __init__(self, peer: BlobPeer, now_s: float) -> None:
        self._peer = peer
        self._responded_s = now_s
        self._watermark_hlc = 0
        self._has_warned = False

    def request(self, clock: Clock, unreachable_s_max: float) -> int | None:
        """Returns the node's watermark, or None if the node has no readers or is ignored."""
        try:
            watermark_hlc = self._peer.watermark_hlc()
        except DeviceError:
            if clock.monotonic_s() - self._responded_s < unreachable_s_max:
                return self._watermark_hlc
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
        if watermark_hlc == NO_READERS:
            return None  # Not cached, because the node may recover and serve reads at any time.
        self._watermark_hlc = watermark_hlc
        return watermark_hlc
