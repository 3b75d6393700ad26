"""A story that changes the settings of a bucket."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, override

from rucket_platform.histories.regions.calls import (
    ABSENT,
    ACL,
    ANONYMOUS,
    BLOCK,
    DENYING,
    ENABLED,
    LIFECYCLE,
    POLICY,
    PRIVATE,
    PUBLIC,
    SUSPENDED,
    TAGS,
    VERSIONING,
    Requirement,
)
from rucket_platform.histories.regions.workload import bucket_settings
from rucket_platform.histories.regions.workload.bucket_settings import (
    FULL,
    GUARDED,
    IGNORING,
    NARROW,
    OPEN,
)
from rucket_platform.histories.regions.workload.permission_story import (
    Permission,
    PermissionStory,
    Setting,
)

if TYPE_CHECKING:
    from rucket_platform.histories.regions.calls import Call

_OPTIONAL_VALUES: Final = {
    ACL: (ABSENT, PUBLIC),
    BLOCK: (ABSENT, IGNORING, FULL),
    LIFECYCLE: (ABSENT, "logs", "drafts"),
    TAGS: (ABSENT, "red", "blue"),
    VERSIONING: (ENABLED, SUSPENDED),
}


class SettingsStory(PermissionStory):
    """Changes the policy and two other settings, and reads the bucket anonymously."""

    @override
    async def set_up(self) -> None:
        self.values[self.name, POLICY] = (ABSENT, NARROW, PUBLIC, DENYING)
        for item in self.random.sample(list(_OPTIONAL_VALUES), 2):
            self.values[self.name, item] = _OPTIONAL_VALUES[item]
        self._allow(f"{OPEN}logo", POLICY, NARROW, PUBLIC)
        self._allow(f"{PRIVATE}salaries", POLICY, PUBLIC)
        self._allow(f"{GUARDED}plans", POLICY, ABSENT, NARROW, PUBLIC)
        if (self.name, ACL) in self.values:
            self._allow("", ACL, PUBLIC)
        self.attributes[f"{GUARDED}plans"] = {ACL: PUBLIC}
        await self.create_bucket()
        await self.put_objects()
        for setting, values in self.values.items():
            if self.chance(0.6):
                await self.change(self.region, setting, self.random.choice(values))

    def _allow(self, key: str, item: str, *values: str) -> None:
        grant = Requirement(self.name, item, frozenset(values))
        is_unblocked = Requirement(self.name, BLOCK, frozenset({ABSENT}))
        self.permissions.append(Permission(ANONYMOUS, key, (grant, is_unblocked)))

    @override
    async def store(self, region: str, setting: Setting, value: str) -> Call:
        may_be_blocked = (self.name, BLOCK) in self.values and value in {NARROW, PUBLIC}
        refusals = ("AccessDenied",) * may_be_blocked
        return await bucket_settings.store(self.bucket, region, setting[1], value, *refusals)

    @override
    async def read(self, region: str, setting: Setting) -> None:
        await bucket_settings.read(self.bucket, region, setting[1])

    @override
    async def remove_data(self, key: str) -> None:
        # A public access block would refuse a new object with a public ACL.
        if key not in self.attributes or (self.name, BLOCK) not in self.values:
            await super().remove_data(key)

    @override
    def resolution(self, setting: Setting) -> str:
        return self.random.choice([it for it in self.values[setting] if it != FULL])
