"""Stories that write, delete, copy, tag and lock objects."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, override

from rucket_platform.histories.regions.calls import (
    ABSENT,
    ACL,
    ENABLED,
    HOLD,
    OBJECT_LOCK,
    ON,
    PUBLIC,
    RETENTION,
    SUSPENDED,
    TAGS,
    VERSIONING,
    Kind,
)
from rucket_platform.histories.regions.workload.bucket_settings import store
from rucket_platform.histories.regions.workload.documents import admin
from rucket_platform.histories.regions.workload.story import Story

if TYPE_CHECKING:
    import random
    from collections.abc import Sequence

    from rucket_platform.histories.regions.calls import Call, Entry
    from rucket_platform.histories.regions.workload.client import Client

_KEYS: Final = ("a", "b", "c", "d", "e")
_INITIAL_KEY_COUNT: Final = 4
_SIZES_BYTES: Final = (0, 0, 0, 5000)
_VALUES: Final = {
    TAGS: (ABSENT, "red", "blue"),
    ACL: (ABSENT, ABSENT, PUBLIC),
    HOLD: (ABSENT, ON, ON),
    RETENTION: (ON,),
}


class ObjectStory(Story):
    """Works in a bucket without versioning."""

    initial_settings: tuple[str, ...] = ()
    late_settings: tuple[str, ...] = ()
    """The settings that the story enables while it runs, in this order."""

    def __init__(self, client: Client, name: str, source: random.Random) -> None:
        super().__init__(client, name, source)
        self._keys = list(_KEYS)
        self._enabled: list[str] = []
        self._versions: dict[str, list[str]] = {key: [] for key in _KEYS}
        self._changed: dict[str, set[str]] = {}

    @override
    async def set_up(self) -> None:
        await self.create_bucket()
        for item in self.initial_settings:
            await self._enable(self.region, item)
        for key in _KEYS[:_INITIAL_KEY_COUNT]:
            await self._put(self.region, key)

    @override
    async def step(self) -> None:
        waiting = [item for item in self.late_settings if item not in self._enabled]
        if waiting and self.chance(0.5):
            await self._enable(await self.move_on(), waiting[0])
        key = self.random.choice(self._keys)
        self._changed.setdefault(key, set())
        if self.chance(0.1):
            await self.cause_backlog(self.region)
        if self.chance(0.6):
            await self._put(await self.move_on(), key)
        for _ in range(self.random.randint(1, 2)):
            await self._change(await self.move_on(), key)
            if self.chance(0.3):
                await self.bucket.get(self.random.choice((self.region, *self.regions)), key)

    async def _enable(self, region: str, item: str) -> None:
        # A region that does not know of the versioning yet cannot enable Object Lock.
        refusals = ("InvalidBucketState",) * (item in self.late_settings and item == OBJECT_LOCK)
        if (await store(self.bucket, region, item, ENABLED, *refusals)).is_done:
            self._enabled.append(item)

    async def _change(self, region: str, key: str) -> None:
        versions, is_locked = self._versions[key], OBJECT_LOCK in self._enabled
        choices = ["put", "delete", "delete", "delete many", "copy", TAGS, ACL, ACL]
        choices += ["multipart upload", "copy elsewhere", "multipart copy"]
        choices += ["delete version"] * 2 * bool(versions) + [HOLD, HOLD, RETENTION] * 2 * is_locked
        match self.random.choice(choices):
            case "put":
                await self._put(region, key)
            case "delete":
                self._note(await self.bucket.delete(region, key))
            case "delete many":
                await self.bucket.delete_many(region, (key, self._other_key()))
            case "copy":
                self._note(await self.bucket.copy(region, key))
            case "multipart upload":
                self._note(await self.bucket.put_in_parts(region, key))
            case "copy elsewhere":
                self._note(await self.bucket.copy(region, self._other_key(), key))
            case "multipart copy":
                self._note(await self.bucket.copy_in_parts(region, self._other_key(), key))
            case "delete version":
                await self._delete_version(region, key)
            case attribute:
                await self._set_attribute(region, key, attribute)

    def _other_key(self) -> str:
        """Chooses a further key for a request to change. It may be the same key."""
        key = self.random.choice(self._keys)
        self._changed.setdefault(key, set())
        return key

    async def _delete_version(self, region: str, key: str) -> None:
        version = self.random.choice(self._versions[key][-2:])
        is_lockable = OBJECT_LOCK in self.initial_settings + self.late_settings
        await self.bucket.delete_version(region, key, version, is_lockable=is_lockable)

    async def _set_attribute(self, region: str, key: str, attribute: str) -> None:
        versions = self._versions[key]
        version = versions[-1] if versions and self.chance(0.25) else ""
        self._changed[key].add(attribute)
        value = self.random.choice(_VALUES[attribute])
        await self.bucket.set_attribute(region, key, attribute, value, version)
        if versions and value == ON and self.chance(0.5):
            await self._delete_version(await self.move_on(), key)

    async def _put(self, region: str, key: str) -> None:
        attributes = {TAGS: self.random.choice(_VALUES[TAGS]), ACL: PUBLIC * self.chance(0.6)}
        is_bulk = bool(self._changed) and self.chance(0.08)
        size_bytes = (
            self.client.sites.bulk_size_bytes if is_bulk else self.random.choice(_SIZES_BYTES)
        )
        self._note(await self.bucket.put(region, key, attributes, size_bytes))

    def _note(self, call: Call) -> None:
        if call.version:
            self._versions[call.item].append(call.version)

    @override
    async def inspect(self, region: str) -> None:
        await self.bucket.list_versions(region)
        for key, attributes in self._changed.items():
            if (await self.bucket.get(region, key)).is_done:
                for attribute in sorted(attributes):
                    await self.bucket.get_attribute(region, key, attribute)

    @override
    async def follow_up(self, conflicts: Sequence[tuple[str, Entry]]) -> bool:
        """Restores one of the versions that have lost a conflict, and stops using its key."""
        versions = [
            (region, it) for region, it in conflicts if it.etag and it.item in self._changed
        ]
        if not versions or len(self._keys) == 1:
            return False
        region, entry = self.random.choice(versions)
        self._keys.remove(entry.item)
        del self._changed[entry.item]
        call = self.bucket.call(Kind.RESTORE, "RestoreConflict", region, entry.item)
        call.etag = entry.etag
        document = {"bucket": entry.subject, "key": entry.item, "id": entry.version}
        await self.client.send(call, admin("POST", "/_geo/conflicts/restore", document))
        await self.bucket.get(region, entry.item)
        return False


class VersionedStory(ObjectStory):
    """Works in a bucket with versioning."""

    initial_settings = (VERSIONING,)


class LockedStory(ObjectStory):
    """Works in a bucket with Object Lock."""

    initial_settings = (VERSIONING, OBJECT_LOCK)


class LateVersioningStory(ObjectStory):
    """Enables versioning in a bucket that is in use."""

    late_settings = (VERSIONING,)


class SuspensionStory(ObjectStory):
    """Enables and suspends versioning in a bucket that is in use."""

    @override
    async def step(self) -> None:
        if self.chance(0.5):
            value = self.random.choice((ENABLED, SUSPENDED))
            await store(self.bucket, await self.move_on(), VERSIONING, value)
        await super().step()


class LateLockStory(ObjectStory):
    """Enables Object Lock in a versioned bucket that is in use."""

    initial_settings = (VERSIONING,)
    late_settings = (OBJECT_LOCK,)
