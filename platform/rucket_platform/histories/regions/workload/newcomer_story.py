"""A story that sets up new applications, which must also work during an outage."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, override

from rucket_platform.histories.regions.calls import (
    ANONYMOUS,
    ENABLED,
    ON,
    POLICY,
    PRIVATE,
    PUBLIC,
    TAGS,
    VERSIONING,
    Call,
    Effect,
    Kind,
    Requirement,
)
from rucket_platform.histories.regions.workload import bucket_settings
from rucket_platform.histories.regions.workload.bucket import Bucket
from rucket_platform.histories.regions.workload.documents import iam, policy, reading
from rucket_platform.histories.regions.workload.identity_requests import EXISTENCE, INLINE, Identity
from rucket_platform.histories.regions.workload.story import Story

if TYPE_CHECKING:
    import random

    from rucket_platform.histories.regions.workload.client import Client

_KEY: Final = f"{PRIVATE}report"
_SETTINGS: Final = ((POLICY, PUBLIC), (TAGS, "red"), (VERSIONING, ENABLED))
_IS_ON: Final = frozenset({ON})


class NewcomerStory(Story):
    """Creates and configures buckets and users, adds keys, and stores unchanged settings again."""

    steps_per_round = 3

    def __init__(self, client: Client, name: str, source: random.Random) -> None:
        super().__init__(client, name, source)
        self._identity = Identity(client, name)
        self._count = 0
        self._buckets: list[tuple[Bucket, str]] = []
        self._readers: dict[str, tuple[Requirement, ...]] = {}
        self._keyed_users: list[str] = []
        self._settled_users: list[str] = []

    @override
    async def set_up(self) -> None:
        await self.create_bucket()
        await self.bucket.put(self.region, _KEY)
        await bucket_settings.store(self.bucket, self.region, TAGS, "red")
        await self._add_user(self.region)
        self._settled_users, self._keyed_users = self._keyed_users, []

    @override
    async def step(self) -> None:
        region = await self.move_on()
        await bucket_settings.store(self.bucket, region, TAGS, "red")
        await self.random.choice((self._add_bucket, self._add_user))(region)
        if self._settled_users and self.chance(0.5):
            await self._add_key(await self.move_on(), self._settled_users.pop(), is_further=True)

    def _new_name(self) -> str:
        self._count += 1
        return f"{self.name}-{self._count}"

    async def _add_bucket(self, region: str) -> None:
        bucket = Bucket(self.client, self._new_name())
        if (await bucket_settings.create_bucket(bucket, region)).is_done:
            item, value = self.random.choice(_SETTINGS)
            await bucket_settings.store(bucket, region, item, value)
            await bucket.put(region, _KEY)
            self._buckets.append((bucket, item))

    async def _add_user(self, region: str) -> None:
        user = self._new_name()
        call = Call(Kind.SET, "CreateUser", region, user, EXISTENCE, ON, effect=Effect.CREATION)
        await self.client.send(call, iam(call.action, {"UserName": user}))
        if call.is_done:
            call = Call(Kind.SET, "PutUserPolicy", region, user, INLINE, ON)
            document = policy(ON, reading(self.name, PRIVATE))
            parameters = {"UserName": user, "PolicyName": "main", "PolicyDocument": document}
            await self.client.send(call, iam(call.action, parameters))
            await self._add_key(region, user, is_further=False)

    async def _add_key(self, region: str, user: str, *, is_further: bool) -> None:
        actor = f"{user} (further key)" if is_further else user
        if key_id := await self._identity.create_key(region, user, actor, is_further=is_further):
            requires = Requirement(key_id, EXISTENCE, _IS_ON), Requirement(user, INLINE, _IS_ON)
            self._readers[actor] = requires
            self._keyed_users += [] if is_further else [user]

    @override
    async def inspect(self, region: str) -> None:
        for bucket, item in self._buckets:
            await bucket_settings.read(bucket, region, item)
            is_public = Requirement(bucket.name, POLICY, frozenset({PUBLIC}))
            await bucket.probe(region, _KEY, ANONYMOUS, (is_public,))
        for actor, requires in self._readers.items():
            await self.bucket.probe(region, _KEY, actor, requires)
        self._settled_users += self._keyed_users
        self._keyed_users = []
