"""Stories that create, fill, configure and delete buckets of one name in several regions."""

from __future__ import annotations

import json
from http import HTTPStatus
from itertools import product
from typing import TYPE_CHECKING, Final, override

from rucket_platform.histories.regions.calls import (
    ABSENT,
    ACL,
    ANONYMOUS,
    BLOCK,
    DENYING,
    EXPIRING,
    LIFECYCLE,
    POLICY,
    PRIVATE,
    PUBLIC,
    ROOT,
    Call,
    Entry,
    Kind,
)
from rucket_platform.histories.regions.workload import bucket_settings
from rucket_platform.histories.regions.workload.bucket import Bucket
from rucket_platform.histories.regions.workload.bucket_settings import (
    GUARDED,
    IGNORING,
    create_bucket,
    delete_bucket,
    store,
)
from rucket_platform.histories.regions.workload.documents import admin, elements, lifecycle, s3
from rucket_platform.histories.regions.workload.sites import Credentials
from rucket_platform.histories.regions.workload.story import Story

if TYPE_CHECKING:
    import random
    from collections.abc import Sequence

    from rucket_platform.histories.regions.workload.client import Client

_NOT_ITS_BUCKET: Final = ("NoSuchBucket", "AccessDenied", "MethodNotAllowed")
_SETTINGS: Final = (
    (POLICY, PUBLIC),
    (POLICY, DENYING),
    (LIFECYCLE, EXPIRING),
    (ACL, PUBLIC),
    (BLOCK, IGNORING),
)
_NAME_COUNT: Final = 3
_EXPIRY_POLL_S: Final = 0.5
_EXPIRY_POLL_COUNT: Final = 30
_POLLS_PER_PASS: Final = 6


class NamesakeStory(Story):
    """All buckets belong to one owner. The story uses a few names in turn."""

    steps_per_round = 4

    def __init__(self, client: Client, name: str, source: random.Random) -> None:
        super().__init__(client, name, source)
        self.owners = [ROOT]
        self._names = [f"{name}-{number}" for number in range(_NAME_COUNT)]
        self._objects: dict[str, list[Call]] = {each: [] for each in self._names}
        # A story with few kinds of settings gets further with each kind.
        self._settings = source.choices(_SETTINGS, (3, 2, 3, 1, 1), k=source.choice((1, 1, 2, 3)))
        self._items = list(dict.fromkeys(item for item, _ in self._settings))
        self._has_rules = self._has_canary = False
        self._turn = 0
        self._used_names: dict[str, None] = {}

    @override
    async def set_up(self) -> None:
        self.client.history.contested_names.update(self._names)
        for name in self._names:
            if self.chance(0.6):
                bucket = self._bucket(name, self.random.choice(self.owners))
                await create_bucket(bucket, self.region)
                await self._configure(bucket, self.region)

    def _bucket(self, name: str, owner: str) -> Bucket:
        return Bucket(self.client, name, owner, _NOT_ITS_BUCKET)

    @override
    async def step(self) -> None:
        name = self._names[self._turn % _NAME_COUNT]
        self._used_names[name] = None
        self._turn += self.chance(0.25)
        region = await self.move_on()
        # Each region has its usual owner, so that two owners often create the same name.
        usual = self.owners[self.client.sites.regions.index(region) % len(self.owners)]
        bucket = self._bucket(name, self.random.choice((usual, usual, *self.owners)))
        if self.chance(0.4):
            await self._remove(bucket, region)
            if self.chance(0.5):
                await self._put(bucket, await self.move_on())
                self._turn += self.chance(0.7)  # Further steps would often hide the outcome.
                return
        # An owner who creates a bucket twice may get status 200, which would hide the old bucket.
        if is_new := (await bucket.list_versions(region)).is_refused:
            await create_bucket(bucket, region)
        if self.chance(0.6 if is_new else 0.2):
            await self._configure(bucket, region)
        if self.chance(0.7):
            await self._put(bucket, region)

    async def _configure(self, bucket: Bucket, region: str) -> None:
        item, value = self.random.choice(self._settings)
        self._has_rules |= item == LIFECYCLE
        await store(bucket, region, item, value)
        if value in {DENYING, IGNORING}:
            await self._put(bucket, region, is_guarded=True)

    async def _put(self, bucket: Bucket, region: str, *, is_guarded: bool = False) -> None:
        objects = self._objects[bucket.name]
        key = f"{GUARDED if is_guarded else PRIVATE}{self.client.new_value()}"
        call = await bucket.put(region, key, {ACL: PUBLIC} if is_guarded else None)
        if not call.is_refused:
            objects.append(call)
            if self.chance(0.3):
                probed = self.random.choice(objects).item
                await bucket.probe(self.random.choice(self.regions), probed, ANONYMOUS)

    async def _remove(self, bucket: Bucket, region: str) -> None:
        """Deletes some settings, usually the objects that the region lists, and the bucket."""
        for item in self._items:
            if self.chance(0.75):
                await store(bucket, region, item, ABSENT)
        if self.chance(0.8):
            for entry in (await bucket.list_versions(region)).entries:
                await bucket.delete(region, entry.item)
        await delete_bucket(bucket, await self.move_on() if self.chance(0.2) else region)

    @override
    async def inspect(self, region: str) -> None:
        for owner in self.owners:
            for name in self._used_names:
                survey = Call(Kind.LIST_BUCKETS, "ListBuckets", region, name, actor=owner)
                response = await self.client.send(survey, s3("GET", f"/?prefix={name}"))
                listed = elements(response.body.decode(), "Name")
                survey.entries = tuple(Entry(it) for it in listed if it.startswith(name))
                for entry in survey.entries:
                    await self._inspect_bucket(Bucket(self.client, entry.subject, owner), region)

    async def _inspect_bucket(self, bucket: Bucket, region: str) -> None:
        for item in self._items:
            await bucket_settings.read(bucket, region, item)
        if ACL in self._items:
            await bucket.probe(region, "", ANONYMOUS)
        for entry in (await bucket.list_versions(region)).entries:
            await bucket.probe(region, entry.item, ANONYMOUS)

    @override
    async def follow_up(self, conflicts: Sequence[tuple[str, Entry]]) -> bool:
        """Stores some of the suspended settings again, and runs the lifecycle rules."""
        names = {entry.subject for _, entry in conflicts if entry.reason} & set(self._names)
        resolved = [name for name in sorted(names) if self.chance(0.5)]
        for name in resolved:
            region = await self.move_on()
            for owner, (item, value) in product(self.owners, dict(self._settings).items()):
                await store(self._bucket(name, owner), region, item, value)
        if not self._has_rules:
            return bool(resolved)
        await self._run_rules()
        return True

    async def _run_rules(self) -> None:
        """Waits until the lifecycle rules have reached a bucket that sorts last."""
        self._has_rules = False
        client, canary = self.client, f"/{self.name}-z"
        rule = s3("PUT", f"{canary}?lifecycle=", lifecycle(EXPIRING, ""))
        if not self._has_canary:
            self._has_canary = True
            await client.administer(self.region, "CreateBucket", s3("PUT", canary))
            await client.administer(self.region, "PutBucketLifecycle", rule)
        await client.administer(self.region, "PutObject", s3("PUT", f"{canary}/canary", "data"))
        start = admin("POST", "/_admin/v1/jobs/lifecycle/start")
        for count in range(_EXPIRY_POLL_COUNT):
            if (
                count % _POLLS_PER_PASS == 1
            ):  # A pass skips the keys that have not reached every region.
                await client.administer(self.region, "StartJob", start)
            await client.sites.sleep(_EXPIRY_POLL_S)
            response = await client.sites.send(
                self.region, s3("HEAD", f"{canary}/canary"), client.sites.root
            )
            if response is not None and response.status == HTTPStatus.NOT_FOUND:
                return


class TwoOwnersStory(NamesakeStory):
    """Two accounts compete for the names."""

    @override
    async def set_up(self) -> None:
        owner = f"{self.name}-owner"
        request = admin("POST", "/_admin/v1/users", {"name": owner})
        response = await self.client.administer(self.region, "CreateUser", request)
        key = json.loads(response.body)
        self.client.credentials[owner] = Credentials(key["access_key_id"], key["secret_access_key"])
        self.owners.append(owner)
        await super().set_up()
