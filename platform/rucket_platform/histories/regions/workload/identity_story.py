"""A story that changes what a user may read."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, override

from rucket_platform.histories.regions.calls import ABSENT, ON, Requirement
from rucket_platform.histories.regions.workload.client import SetupError
from rucket_platform.histories.regions.workload.documents import element, iam, policy, reading
from rucket_platform.histories.regions.workload.identity_requests import (
    ATTACHMENT,
    DOCUMENT,
    EXISTENCE,
    GROUP_STATUS,
    INLINE,
    KEY_STATUS,
    MEMBERSHIP,
    NARROW,
    OFF,
    TAG,
    USER_STATUS,
    WIDE,
    Identity,
)
from rucket_platform.histories.regions.workload.permission_story import (
    Permission,
    PermissionStory,
    Setting,
)

if TYPE_CHECKING:
    import random

    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.workload.client import Client

_GUEST_KEY: Final = "guest/report"


class IdentityStory(PermissionStory):
    """Uses two of the four ways to grant access, and one of the two ways to lock a user out.

    A second user, the guest, has a fixed policy and at most one key.
    """

    def __init__(self, client: Client, name: str, source: random.Random) -> None:
        super().__init__(client, name, source)
        self._identity = Identity(client, name)
        self._guest = f"{name}-guest"
        self._guest_permission: Permission | None = None
        self._guest_has_key = self._may_have_unknown_key = False
        self._may_create_key = True
        self._gate: Requirement

    @override
    async def set_up(self) -> None:
        user = self._identity.user
        await self.create_bucket()
        for name in (user, self._guest):
            await self._iam("CreateUser", UserName=name)
        await self._put_policy("User", self._guest, reading(self.name, _GUEST_KEY))
        key_id = await self._identity.create_key(self.region, user, user)
        if key_id is None:
            raise SetupError(f"cannot create an access key for {user}")
        gate = self.random.choice(((user, USER_STATUS), (key_id, KEY_STATUS)))
        self._gate = self._add(*gate, (ABSENT, OFF), ABSENT)
        self.client.history.aliases[gate] = (user,)
        ways = (self._add_inline, self._add_attachment, self._add_membership, self._add_tag)
        for add in self.random.sample(ways, 2):
            await add()
        await self.put_objects()
        await self.bucket.put(self.region, _GUEST_KEY)
        if self.chance(0.5):
            await self._create_guest_key(self.region)
        for setting, values in self.values.items():
            if setting[1] == DOCUMENT or (OFF not in values and self.chance(0.5)):
                await self.change(self.region, setting, self.random.choice(values))

    def _add(self, subject: str, item: str, values: tuple[str, ...], *granting: str) -> Requirement:
        self.values[subject, item] = values
        return Requirement(subject, item, frozenset(granting))

    def _allow(self, key: str, *requires: Requirement) -> None:
        self.permissions.append(Permission(self._identity.user, key, (*requires, self._gate)))

    async def _add_inline(self) -> None:
        is_wide = self._add(self._identity.user, INLINE, (ABSENT, NARROW, WIDE), WIDE)
        self._allow(f"{INLINE}/{WIDE}", is_wide)
        self._allow(f"{INLINE}/{NARROW}", is_wide._replace(values=frozenset({NARROW, WIDE})))

    async def _add_attachment(self) -> None:
        identity = self._identity
        document = identity.document(ATTACHMENT, NARROW)
        created = await self._iam(
            "CreatePolicy", PolicyName=identity.managed, PolicyDocument=document
        )
        identity.policy_arn = element(created, "Arn")
        is_attached = self._add(identity.user, ATTACHMENT, (ABSENT, ON), ON)
        self.client.history.aliases[identity.user, ATTACHMENT] = (identity.managed,)
        is_wide = self._add(identity.managed, DOCUMENT, (NARROW, WIDE), WIDE)
        self._allow(f"{ATTACHMENT}/{NARROW}", is_attached)
        self._allow(f"{ATTACHMENT}/{WIDE}", is_attached, is_wide)

    async def _add_membership(self) -> None:
        user, group = self._identity.user, self._identity.group
        await self._iam("CreateGroup", GroupName=group)
        await self._put_policy("Group", group, reading(self.name, f"{MEMBERSHIP}/"))
        is_member = self._add(user, MEMBERSHIP, (ABSENT, ON), ON)
        self.client.history.aliases[user, MEMBERSHIP] = (group,)
        is_enabled = self._add(group, GROUP_STATUS, (ABSENT, OFF), ABSENT)
        self._allow(f"{MEMBERSHIP}/notes", is_member, is_enabled)

    async def _add_tag(self) -> None:
        user, is_red = self._identity.user, {"StringEquals": {"aws:PrincipalTag/team": "red"}}
        await self._put_policy("User", user, reading(self.name, f"{TAG}/", Condition=is_red))
        self._allow(f"{TAG}/notes", self._add(user, TAG, (ABSENT, "red", "blue"), "red"))

    async def _put_policy(self, holder: str, name: str, statement: dict[str, object]) -> None:
        parameters = {f"{holder}Name": name, "PolicyDocument": policy("fixed", statement)}
        await self._iam(f"Put{holder}Policy", PolicyName="fixed", **parameters)

    async def _iam(self, action: str, **parameters: str) -> str:
        response = await self.client.administer(self.region, action, iam(action, parameters))
        return response.body.decode()

    @override
    def owns(self, subject: str) -> bool:
        return super().owns(subject) or subject == self._gate.subject

    @override
    async def store(self, region: str, setting: Setting, value: str) -> Call:
        return await self._identity.store(region, *setting, value, prefers_minio=self.chance(0.5))

    @override
    async def step(self) -> None:
        if self._guest_has_key and self.chance(0.4):
            await self._delete_guest_key()
        elif self._may_create_key and not self._may_have_unknown_key and self.chance(0.3):
            if self.chance(0.5):
                await self.remove_data(_GUEST_KEY)
            await self._create_guest_key(await self.move_on())
            if self._guest_has_key and self._guest_permission is not None:
                await self.try_everywhere(self._guest_permission)
        await super().step()

    async def _create_guest_key(self, region: str) -> None:
        """The first key of a user is a grant."""
        self._may_create_key = False
        key_id = await self._identity.create_key(region, self._guest, self._guest)
        self._may_have_unknown_key = key_id is None
        if key_id is not None:
            exists = Requirement(key_id, EXISTENCE, frozenset({ON}))
            self._guest_permission = Permission(self._guest, _GUEST_KEY, (exists,))
            self._guest_has_key = True

    async def _delete_guest_key(self) -> None:
        assert self._guest_permission is not None, "the guest has a key"
        key_id = self._guest_permission.requires[0].subject
        region = await self.move_on()
        call = await self._identity.delete_key(region, self._guest, key_id)
        if call.is_unavailable:
            await self.probe(region, self._guest_permission)
            call = await self._identity.delete_key(region, self._guest, key_id)
        # A region that has not received the key responds with 404, and the key stays.
        self._guest_has_key = not call.is_done
        for each in self.regions:
            await self.probe(each, self._guest_permission)

    @override
    async def inspect(self, region: str) -> None:
        await super().inspect(region)
        if self._guest_permission is not None:
            await self.probe(region, self._guest_permission)
            self._may_create_key = not self._guest_has_key  # Every region knows of the deletion.

    @override
    def resolution(self, setting: Setting) -> str:
        values = self.values[setting]
        return self.random.choice(values) if OFF in values else super().resolution(setting)
