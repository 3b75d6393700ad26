"""Adds limited bandwidth to the links between regions."""

from __future__ import annotations

from collections import Counter

from tests.simulation.geo.ways import Ways


class Links(Ways):
    """The links between all regions. Concurrent requests share the bandwidth of a link.

    Attributes:
        uplink_bytes_per_s: the bandwidth from a region to each peer. It is unlimited by default.
    """

    def __init__(self, scheduler):
        super().__init__(scheduler)
        self.uplink_bytes_per_s = {}
        self._transfer_counts = Counter()

    async def request(self, source, target, request):
        """See `Ways.request`."""
        link, remaining_bytes = (source, target), len(request.body)
        self._transfer_counts[link] += 1
        try:
            while remaining_bytes > 0 and (rate := self.uplink_bytes_per_s.get(source)):
                share = rate / self._transfer_counts[link]
                step_bytes = min(remaining_bytes, share)
                await self._tasks.sleep(step_bytes / share)
                remaining_bytes -= step_bytes
        finally:
            self._transfer_counts[link] -= 1
        return await super().request(source, target, request)
