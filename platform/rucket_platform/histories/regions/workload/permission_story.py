"""The steps that the stories about bucket settings and about identities share."""

from __future__ import annotations

from abc import abstractmethod
from typing import TYPE_CHECKING, NamedTuple, override

from rucket_platform.histories.regions.calls import ABSENT, Effect
from rucket_platform.histories.regions.workload.story import Story

if TYPE_CHECKING:
    import random
    from collections.abc import Mapping, Sequence

    from rucket_platform.histories.regions.calls import Call, Entry, Requirement
    from rucket_platform.histories.regions.workload.client import Client

type Setting = tuple[str, str]
"""A subject and one of its items."""


class Permission(NamedTuple):
    """An actor may read a key if, and only if, all requirements hold."""

    actor: str
    key: str
    requires: tuple[Requirement, ...]

    def depends_on(self, setting: Setting) -> bool:
        """Whether a setting can grant or withdraw the permission."""
        return any((it.subject, it.item) == setting for it in self.requires)


class PermissionStory(Story):
    """Changes settings, and tries the permissions that depend on them.

    Attributes:
        values: The settings that the story changes, each with its possible values.
        attributes: The attributes of the objects that need any, by key.
    """

    steps_per_round = 3

    def __init__(self, client: Client, name: str, source: random.Random) -> None:
        super().__init__(client, name, source)
        self.values: dict[Setting, tuple[str, ...]] = {}
        self.permissions: list[Permission] = []
        self.attributes: dict[str, Mapping[str, str]] = {}
        self._sent: dict[Setting, list[str]] = {}

    @abstractmethod
    async def store(self, region: str, setting: Setting, value: str) -> Call:
        """Sends a request that stores a value."""

    async def read(self, region: str, setting: Setting) -> None:
        """Reads a setting back. By default, a story only tries the permissions."""

    async def change(self, region: str, setting: Setting, value: str) -> None:
        """Stores a value, and remembers it for later repetitions. Retries a withdrawal once."""
        self._sent.setdefault(setting, [ABSENT]).append(value)
        call = await self.store(region, setting, value)
        if call.effect is Effect.WITHDRAWAL:
            if call.is_unavailable:
                await self._confirm(region, setting)
                await self.store(region, setting, value)
            await self._confirm(self.random.choice(self.regions), setting)

    async def put_objects(self) -> None:
        """Writes the objects that the permissions refer to."""
        for key in dict.fromkeys(it.key for it in self.permissions if it.key):
            await self.bucket.put(self.region, key, self.attributes.get(key))

    @override
    async def step(self) -> None:
        if self.chance(0.3):
            await self._publish()
            return
        needed = (it.requires[0][:2] for it in self.permissions)
        setting = self.random.choice([*self.values, *(it for it in needed if it in self.values)])
        if self.chance(0.4):
            await self._roll_back(setting)
            return
        if self.chance(0.15):
            changes = [self.change(it, setting, self._next_value(setting)) for it in self.regions]
            await self.client.sites.gather(changes)
        for _ in range(self.random.randint(1, 3)):
            await self.change(await self.move_on(), setting, self._next_value(setting))
            if self.chance(0.4):
                await self._confirm(self.random.choice(self.regions), setting)

    async def _roll_back(self, setting: Setting) -> None:
        """Changes a setting, and stores the previous value again."""
        previous = self._last_value(setting)
        others = [value for value in self.values[setting] if value != previous]
        await self.change(await self.move_on(), setting, self.random.choice(others))
        if previous in self.values[setting]:
            await self.change(await self.move_on(), setting, previous)
        await self._confirm(self.random.choice(self.regions), setting)

    def _last_value(self, setting: Setting) -> str:
        return self._sent.get(setting, [ABSENT])[-1]

    def _next_value(self, setting: Setting) -> str:
        """Often returns the last value, or the value before it."""
        values = self.values[setting]
        recent = [value for value in self._sent.get(setting, ())[-2:] if value in values]
        return self.random.choice([*values, *recent, *recent[:1]])

    async def _confirm(self, region: str, setting: Setting) -> None:
        await self.read(region, setting)
        for permission in list(self.permissions):
            if permission.depends_on(setting):
                await self.probe(region, permission)

    async def _publish(self) -> None:
        """Withdraws a permission, removes the data, and grants the permission again."""
        permission = self.random.choice(self.permissions)
        changeable = [it for it in permission.requires if (it.subject, it.item) in self.values]
        if not permission.key or not changeable:
            return
        subject, item, granting = self.random.choice(changeable)
        values = self.values[subject, item]
        if self._last_value((subject, item)) in granting:
            closing = self.random.choice([it for it in values if it not in granting])
            await self.change(await self.move_on(), (subject, item), closing)
        await self.remove_data(permission.key)
        opening = self.random.choice([it for it in values if it in granting])
        await self.change(await self.move_on(), (subject, item), opening)
        await self.try_everywhere(permission)

    async def remove_data(self, key: str) -> None:
        """Deletes or overwrites an object, usually behind a backlog."""
        region = await self.move_on()
        if self.chance(0.8):
            await self.cause_backlog(region)
        if self.chance(0.5):
            await self.bucket.delete(region, key)
        if self.chance(0.7):
            await self.bucket.put(region, key, self.attributes.get(key))

    async def try_everywhere(self, permission: Permission) -> None:
        """Tries a permission in every region, at once and a little later."""
        for pause_s in (0.0, self.random.uniform(0.2, 1.0)):
            await self.client.sites.sleep(pause_s)
            for region in self.regions:
                await self.probe(region, permission)

    async def probe(self, region: str, permission: Permission) -> None:
        """Tries a permission."""
        await self.bucket.probe(region, permission.key, permission.actor, permission.requires)

    @override
    async def inspect(self, region: str) -> None:
        for setting in self._sent:
            await self.read(region, setting)
        for permission in self.permissions:
            await self.probe(region, permission)

    @override
    async def follow_up(self, conflicts: Sequence[tuple[str, Entry]]) -> bool:
        """Stores the settings again, which must end their conflicts."""
        if not any(entry.reason for _, entry in conflicts):
            return False
        for setting in list(self._sent):
            await self.change(await self.move_on(), setting, self.resolution(setting))
        return True

    def resolution(self, setting: Setting) -> str:
        """Returns a value that no region refuses."""
        return self.random.choice([value for value in self.values[setting] if value])
