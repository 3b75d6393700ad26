"""Starts, kills and misconfigures the nodes of distant regions."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Final

from rucket_platform.faults.processes import kill_group
from rucket_platform.targets.local_server import LocalServers

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Mapping, Sequence

    from rucket_platform.targets.local_server import LocalServer
    from rucket_platform.targets.target import Target

_TYPO: Final = "-typo"


class DistantNodes:
    """The nodes by region. Call its methods in the event loop that serves their links."""

    def __init__(self, nodes: Mapping[str, Sequence[LocalServer]]) -> None:
        self._nodes = nodes
        self._starts: dict[str, asyncio.Task[tuple[Target, ...]]] = {}

    @asynccontextmanager
    async def run(self) -> AsyncIterator[DistantNodes]:
        """Start all nodes. No start is still in progress when the context ends.

        Raises:
            SubstrateError: A node did not start.
        """
        for region in self._nodes:
            self.begin_start(region)
        try:
            await asyncio.gather(*self._starts.values())
            yield self
        finally:
            await asyncio.gather(*self._starts.values(), return_exceptions=True)

    def begin_start(self, region: str) -> None:
        """Start the nodes of a region that are stopped or have new settings, without waiting."""
        start = asyncio.to_thread(LocalServers(self._nodes[region]).start)
        self._starts[region] = asyncio.create_task(start)

    async def kill(self, region: str) -> None:
        """Kill all processes of a region."""
        pids = [pid for target in await self._starts[region] for pid in target.pids]
        await asyncio.gather(*(asyncio.to_thread(kill_group, pid) for pid in pids))

    async def set_secret(self, region: str, *, is_wrong: bool) -> None:
        """Restart the first node of a region with a mistyped `geo.secret`, or the right one."""
        await self._starts[region]
        node = self._nodes[region][0]
        secret = str(node.plan.settings.sections["geo"]["secret"]).removesuffix(_TYPO)
        node.change_settings("geo", {"secret": secret + _TYPO * is_wrong})
        self.begin_start(region)
        await self._starts[region]
