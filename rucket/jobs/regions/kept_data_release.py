"""Paces the release of the data that was kept from a peer's overtaking deletions."""

from __future__ import annotations

import math
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.service.geo.progress.kept_data import has_kept_data, release_kept_data

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.jobs.regions.ports import StreamPorts

_PAUSE_S_MIN: Final = 2.0
_PAUSE_FACTOR: Final = 20
"""A release scans all conflicts, and the stream waits for it."""


class KeptDataRelease:
    """Runs in the stream to the peer, because only that stream notices if the peer has lost data.

    Args:
        check_peer: Repeats the handshake, and calls `keep_until_expiry` after such a loss.
    """

    def __init__(self, ports: StreamPorts, check_peer: Callable[[], Awaitable[object]]) -> None:
        self._ports = ports
        self._check_peer = check_peer
        self._due_s = -math.inf

    async def check(self) -> None:
        """Releases the data that is no longer needed, unless that was done a moment ago."""
        context, name = self._ports.gateway, self._ports.other.name
        now_s = context.clock.monotonic_s
        if now_s() < self._due_s or not context.index.read(partial(has_kept_data, region=name)):
            return
        await self._check_peer()
        started_s = now_s()
        try:
            await release_kept_data(context, name)
        finally:
            self._due_s = now_s() + max(_PAUSE_S_MIN, _PAUSE_FACTOR * (now_s() - started_s))
