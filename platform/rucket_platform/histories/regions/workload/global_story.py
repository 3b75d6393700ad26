"""A story whose clients race with conditional writes in a ``Global`` bucket."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, override

from rucket_platform.histories.regions.workload.bucket_settings import make_global
from rucket_platform.histories.regions.workload.story import Story

if TYPE_CHECKING:
    from rucket_platform.histories.regions.calls import Call

_KEYS: Final = ("a", "b")


class GlobalStory(Story):
    """Uses keys as locks, and sometimes changes the home region."""

    steps_per_round = 2
    _is_global = False

    @override
    async def set_up(self) -> None:
        await self.create_bucket()
        if self.chance(0.7):
            await self._make_global()

    async def _make_global(self) -> None:
        self._is_global = True
        await make_global(self.bucket, self.region, self.random.choice(self.regions))

    @override
    async def step(self) -> None:
        if not self._is_global:
            await self._make_global()
        key = self.random.choice(_KEYS)
        read = await self.bucket.get(await self.move_on(), key)
        writes = [
            self._write(region, key, read if read.is_done else None) for region in self.regions
        ]
        if self.chance(0.2):
            writes.append(self._make_global())
        await self.client.sites.gather(writes)

    async def _write(self, region: str, key: str, current: Call | None) -> None:
        await self.client.sites.sleep(self.random.choice((0.0, 0.0, 0.1, 0.4)))
        await self.bucket.put_if(region, key, current)

    @override
    async def inspect(self, region: str) -> None:
        for key in _KEYS:
            await self.bucket.get(region, key)
