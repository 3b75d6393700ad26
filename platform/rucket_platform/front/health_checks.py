"""Periodically checks the readiness of every node."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

from rucket_platform.clients.health import Health, probe_region

if TYPE_CHECKING:
    from rucket_platform.front.regions import Node, Regions

_RESPONSE_TIMEOUT_S = 2.0
_IDLE_TIMEOUT_S = 10.0


class HealthChecker:
    """Runs an independent health check loop for each node.

    Args:
        regions: The regions whose nodes are checked.
        interval_s: The time between two checks of a node.
        idle_timeout_s: Once a node has been unreachable for this long, its connections are reset if
            they have also been idle for this long. A dead machine does not close its connections,
            so clients would otherwise hang.
    """

    def __init__(
        self, regions: Regions, interval_s: float, idle_timeout_s: float = _IDLE_TIMEOUT_S
    ) -> None:
        self._regions = regions
        self._interval_s = interval_s
        self._idle_timeout_s = idle_timeout_s
        self._threads = ThreadPoolExecutor(len(regions.nodes), thread_name_prefix="front-check")

    async def check(self) -> None:
        """Check all nodes once."""
        await asyncio.gather(*(self._probe(node) for node in self._regions.nodes))
        self._regions.report_changes()

    async def run(self) -> None:
        """Run the checks until cancelled."""
        try:
            async with asyncio.TaskGroup() as tasks:
                for node in self._regions.nodes:
                    tasks.create_task(self._monitor(node))
        finally:
            self._threads.shutdown(wait=False, cancel_futures=True)

    async def _monitor(self, node: Node) -> None:
        loop = asyncio.get_running_loop()
        responded_s = loop.time()
        while True:
            await asyncio.sleep(self._interval_s)
            health = await self._probe(node)
            self._regions.report_changes()
            cutoff_s = loop.time() - self._idle_timeout_s
            if health is not Health.UNREACHABLE:
                responded_s = loop.time()
            elif responded_s < cutoff_s:
                for connection in tuple(node.connections):
                    if connection.last_received_s < cutoff_s:
                        connection.reset()

    async def _probe(self, node: Node) -> Health:
        loop = asyncio.get_running_loop()
        health, s3_region, degradations = await loop.run_in_executor(
            self._threads, lambda: probe_region(node.endpoint, timeout_s=_RESPONSE_TIMEOUT_S)
        )
        if health is not Health.UNREACHABLE:
            node.s3_region = s3_region
        if health is Health.READY:
            node.record_degradations(degradations)
        node.record_check(is_ready=health is Health.READY)
        return health
