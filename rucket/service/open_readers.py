"""Tracks reads in progress, so that garbage collection does not remove their blobs.

An object's blobs are opened one at a time as the client reads, which can take a long time. Each
process therefore publishes a garbage collection watermark every second, unless the server is idle.
The watermark is a log timestamp. All current and future reads use snapshots that are at least that
new. No such read can see a blob that became garbage before the watermark. The maintenance process
removes only garbage that is at least as old as every watermark and as its own snapshot.

A watermark that stops advancing, for example in a suspended process, only delays removal. The
watermark of a dead process disappears (`rucket.store.watermark_files`).

A read holds back the watermark for a limited time. If a longer read then loses a blob, its response
is aborted. A read never returns wrong data.

A cluster node is *stalled* while its index does not advance and it cannot pass a read barrier, for
example because its disk is full. New reads wait for that barrier, so they will not use the current
snapshot. A stalled process with no open reads therefore publishes the timestamp of its index plus
one, and the node stops holding back garbage collection (`rucket.cluster.gc_watermark`).
"""

from __future__ import annotations


class ReadEpoch:
    """The reads that began between two updates of the watermark.

    Attributes:
        watermark_hlc: A lower bound on the snapshot timestamps of these reads.
        closed_s: The monotonic time at which the next epoch started. The lease of the reads counts
            from this time, because an epoch can start long before its reads on an idle server.
    """

    __slots__ = ("closed_s", "open_count", "watermark_hlc")

    def __init__(self, watermark_hlc: int) -> None:
        self.watermark_hlc = watermark_hlc
        self.closed_s = float("inf")
        self.open_count = 0

    def __enter__(self) -> None:
        """Does nothing. The read has already begun, and it ends when the `with` block exits."""

    def __exit__(self, *_: object) -> None:
        """Ends the read."""
        self.end()

    def end(self) -> None:
        """Ends a read that began during this epoch."""
        self.open_count -= 1
        assert self.open_count >= 0, "a read must be ended only once"


class OpenReaders:
    """Tracks this process's open reads. Used only on the event loop.

    Args:
        lease_s_max: How long a read can hold back the watermark.
    """

    def __init__(self, lease_s_max: float = float("inf")) -> None:
        self._lease_s_max = lease_s_max
        self._current = ReadEpoch(0)
        self._earlier: list[ReadEpoch] = []

    @property
    def has_open_reads(self) -> bool:
        """Whether a read may be holding back the watermark."""
        return bool(self._current.open_count or self._earlier)

    def begin(self) -> ReadEpoch:
        """Registers a read before it takes its snapshot. The caller must always end the read."""
        self._current.open_count += 1
        return self._current

    def raise_watermark(
        self, applied_hlc: int, now_s: float, stalled_s: float | None = None
    ) -> int:
        """Returns this process's watermark, given that its index has reached `applied_hlc`.

        Args:
            stalled_s: How long the node has been stalled at `applied_hlc`, or None if it is not
                stalled.
        """
        self._current.closed_s = now_s
        self._earlier.append(self._current)
        self._current = ReadEpoch(applied_hlc)
        self._earlier = [
            epoch
            for epoch in self._earlier
            if epoch.open_count and now_s - epoch.closed_s < self._lease_s_max
        ]
        # Reads that skip the barrier can overlap indefinitely, so they share a single time limit.
        if stalled_s is not None and (not self._earlier or stalled_s >= self._lease_s_max):
            return applied_hlc + 1
        return min([applied_hlc, *(epoch.watermark_hlc for epoch in self._earlier)])
