"""A story that renames large objects with a copy and a deletion, as ``aws s3 mv`` does."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, override

from rucket_platform.histories.regions.calls import POLICY
from rucket_platform.histories.regions.workload.bucket_settings import NARROW, store
from rucket_platform.histories.regions.workload.replication import list_conflicts
from rucket_platform.histories.regions.workload.story import Story

if TYPE_CHECKING:
    import random

    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.workload.client import Client

_OBJECT_COUNT: Final = 2
_POLL_S: Final = 0.4
_POLL_COUNT_MAX: Final = 8


class RenameStory(Story):
    """Watches both names in another region, while a grant hurries the deletion along."""

    steps_per_round = 2

    def __init__(self, client: Client, name: str, source: random.Random) -> None:
        super().__init__(client, name, source)
        self._names = [f"file{number}" for number in range(_OBJECT_COUNT)]
        self._old_names: list[str] = []
        self._is_published = False

    @override
    async def set_up(self) -> None:
        await self.create_bucket()
        for key in self._names:
            await self.bucket.put(self.region, key, size_bytes=self.client.sites.bulk_size_bytes)

    @override
    async def step(self) -> None:
        region, old = await self.move_on(), self._names.pop(0)
        new = f"file-{self.client.new_value()}"
        copy = self.random.choice(
            (*[self.bucket.copy_in_parts] * 2, self.bucket.copy, self._upload)
        )
        if not (await copy(region, new, old)).is_done:
            self._names.append(old)
            return
        self._names.append(new)
        self._old_names.append(old)
        await self.bucket.delete(region, old)
        others = [it for it in self.regions if it != region]
        watches = [self._watch(it, old, new) for it in others]
        await self.client.sites.gather([self._change_policy(region), *watches])

    async def _upload(self, region: str, key: str, _source: str) -> Call:
        """Stands for a client that downloads the object, so that the store sees no copy."""
        return await self.bucket.put(region, key, size_bytes=self.client.sites.bulk_size_bytes)

    async def _change_policy(self, region: str) -> None:
        self._is_published = not self._is_published
        await store(self.bucket, region, POLICY, NARROW * self._is_published)

    async def _watch(self, region: str, old: str, new: str) -> None:
        for _ in range(_POLL_COUNT_MAX):
            await self.client.sites.sleep(_POLL_S)
            if not (await self.bucket.get(region, old)).is_done:
                await list_conflicts(self.client, region)
                await self.bucket.get(region, new)
                return

    @override
    async def inspect(self, region: str) -> None:
        await self.bucket.list_versions(region)
        for key in (*self._old_names, *self._names):
            await self.bucket.get(region, key)
