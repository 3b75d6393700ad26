"""Stories whose clients race with conditional writes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, override

from rucket_platform.histories.regions.workload.bucket_settings import make_global
from rucket_platform.histories.regions.workload.story import Story

if TYPE_CHECKING:
    from rucket_platform.histories.regions.calls import Call

_KEYS: Final = ("a", "b")


class ConditionStory(Story):
    """Uses the keys of a default bucket as locks and as logs. A plain deletion releases a lock."""

    steps_per_round = 3

    @override
    async def set_up(self) -> None:
        await self.create_bucket()

    @override
    async def step(self) -> None:
        key = self.random.choice(_KEYS)
        read = await self.bucket.get(await self.move_on(), key)
        current = read if read.is_done else None
        if current is not None and self.chance(0.6):
            await self.bucket.delete(await self.move_on(), key)
            current = None
        elif self.chance(0.15):
            await self.bucket.put(await self.move_on(), key)
        await self.race(key, current)
        if self.chance(0.4):
            await self.bucket.get(self.random.choice(self.regions), key)

    async def race(self, key: str, current: Call | None) -> None:
        """Sends the same conditional write to every region."""
        await self.client.sites.gather([self._write(it, key, current) for it in self.regions])

    async def _write(self, region: str, key: str, current: Call | None) -> None:
        await self.client.sites.sleep(self.random.choice((0.005, 0.005, 0.1, 0.4)))
        await self.bucket.put_if(region, key, current)

    @override
    async def inspect(self, region: str) -> None:
        for key in _KEYS:
            await self.bucket.get(region, key)


class GlobalStory(ConditionStory):
    """Works in a ``Global`` bucket, and sometimes changes its home region."""

    steps_per_round = 2

    @override
    async def set_up(self) -> None:
        await super().set_up()
        if self.chance(0.7):
            await self._make_global()

    async def _make_global(self) -> None:
        await make_global(self.bucket, self.region, self.random.choice(self.regions))

    @override
    async def race(self, key: str, current: Call | None) -> None:
        moves = [self._make_global()] if self.chance(0.25) else []
        await self.client.sites.gather([super().race(key, current), *moves])
