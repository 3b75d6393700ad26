"""A story that creates and deletes users of one name in several regions."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, override

from rucket_platform.histories.regions.calls import ABSENT, ON, Call, Effect, Kind, Requirement
from rucket_platform.histories.regions.workload.documents import (
    element,
    elements,
    iam,
    minio,
    policy,
    reading,
)
from rucket_platform.histories.regions.workload.identity_requests import EXISTENCE
from rucket_platform.histories.regions.workload.sites import Credentials
from rucket_platform.histories.regions.workload.story import Story

if TYPE_CHECKING:
    import random

    from rucket_platform.histories.regions.workload.client import Client

_KEYS: Final = ("a", "b", "c")
_IS_ON: Final = frozenset({ON})


class UserStory(Story):
    """A deleted user stays deleted, and a new user inherits nothing from an earlier namesake.

    Requests name a user, but the checker needs the user's ID. The story therefore lists the users
    before and after each request, and stops judging a user if the two lists leave any doubt.
    """

    def __init__(self, client: Client, name: str, source: random.Random) -> None:
        super().__init__(client, name, source)
        self._user = f"{name}-user"
        self._user_ids: list[str] = []
        self._key_ids: dict[str, str] = {}
        self._keyless_ids: set[str] = set()
        self._granted: set[tuple[str, str]] = set()

    @override
    async def set_up(self) -> None:
        await self.create_bucket()
        for key in _KEYS:
            await self.bucket.put(self.region, key)
        if self.chance(0.5):
            await self._create(self.region)
            await self._grant(self.region)
            await self._create_key(self.region)

    @override
    async def step(self) -> None:
        if self.chance(0.4):
            await self._remove(await self.move_on())
        if self.chance(0.7):
            await self._create(await self.move_on())
        for act in (self._grant, self._create_key):
            if self.chance(0.7):
                await act(await self.move_on() if self.chance(0.4) else self.region)
        if self.chance(0.5):
            await self._try_keys(self.random.choice(self.regions))

    async def _list(self, region: str, *, is_judged: bool = True) -> dict[str, str]:
        """Returns the IDs by name. The loser of a conflict has another name, but the same path."""
        call = Call(Kind.GET, "ListUsers", region, self._user, "list")
        judged_ids = self._user_ids if is_judged else ()
        further = [replace(call, subject=it, item=EXISTENCE) for it in judged_ids]
        request = iam(call.action, {"PathPrefix": f"/{self.name}/"})
        response = await self.client.send(call, request, further=further)
        members = elements(response.body.decode(), "member")
        ids = {element(it, "UserName"): element(it, "UserId") for it in members}
        for each in further:
            each.found = ON if each.subject in ids.values() else ABSENT
        return ids

    async def _create(self, region: str) -> None:
        call = Call(Kind.SET, "CreateUser", region, self._user, EXISTENCE, ON)
        call.effect, call.refusals = Effect.CREATION, ("EntityAlreadyExists",)
        request = iam(call.action, {"UserName": self._user, "Path": f"/{self.name}/"})
        response = await self.client.send(call, request)
        if call.is_done:
            call.subject = element(response.body.decode(), "UserId")
            self._user_ids.append(call.subject)
            self._keyless_ids.add(call.subject)
        else:
            call.kind = Kind.ADMINISTER

    async def _remove(self, region: str, retried_id: str = "") -> None:
        """Removes the user, and retries once if the removal is unconfirmed."""
        before = await self._list(region)
        call = Call(Kind.ADMINISTER, "remove-user", region, self._user, EXISTENCE)
        call.effect, call.refusals = Effect.WITHDRAWAL, ("XMinioAdminNoSuchUser",)
        request = replace(minio(call.action, {"accessKey": self._user}), method="DELETE")
        await self.client.send(call, request)
        after = await self._list(region, is_judged=False)  # The removed user is not known yet.
        user_id = before.pop(self._user, "")
        if retried_id and not user_id:
            call.kind, call.subject, call.parent = Kind.SET, retried_id, self._user
        if user_id and not call.is_refused and after in (before, before | {self._user: user_id}):
            call.kind, call.subject, call.parent = Kind.SET, user_id, self._user
            await self._list(region)
            if call.is_unavailable and not retried_id:
                await self._remove(region, user_id)
        elif user_id or not (call.is_refused or (retried_id and call.is_unavailable)):
            self._forget()

    async def _grant(self, region: str) -> None:
        key, user_id = self.random.choice(_KEYS), (await self._list(region)).get(self._user)
        if (user_id, key) in self._granted:
            return
        call = Call(Kind.ADMINISTER, "PutUserPolicy", region, self._user, key, ON)
        call.refusals = ("NoSuchEntity",)
        document = policy(key, reading(self.name, key))
        parameters = {"UserName": self._user, "PolicyName": key, "PolicyDocument": document}
        await self.client.send(call, iam(call.action, parameters))
        if call.is_refused:
            return
        if (
            user_id
            and user_id in self._user_ids
            and user_id == (await self._list(region)).get(self._user)
        ):
            call.kind, call.subject = Kind.SET, user_id
            self._granted.add((user_id, key))
        else:
            self._forget()

    async def _create_key(self, region: str) -> None:
        user_id = (await self._list(region)).get(self._user)
        if user_id is None or user_id not in self._keyless_ids:
            return
        self._keyless_ids.remove(user_id)
        call = Call(Kind.ADMINISTER, "CreateAccessKey", region, self._user, EXISTENCE, ON)
        call.refusals = ("NoSuchEntity", "LimitExceeded")
        response = await self.client.send(call, iam(call.action, {"UserName": self._user}))
        if call.is_done and user_id == (await self._list(region)).get(self._user):
            text = response.body.decode()
            key = Credentials(element(text, "AccessKeyId"), element(text, "SecretAccessKey"))
            call.kind, call.subject, call.parent = Kind.SET, key.access_key, user_id
            self.client.credentials[user_id], self._key_ids[user_id] = key, key.access_key
        elif call.is_done:
            self._keyless_ids.clear()

    def _forget(self) -> None:
        """Stops judging the users so far, because a request may have reached any of them."""
        self._user_ids.clear()

    async def _try_keys(self, region: str) -> None:
        for user_id in [it for it in self._user_ids if it in self._key_ids][-3:]:
            for key in _KEYS:
                settings = (
                    (user_id, key),
                    (user_id, EXISTENCE),
                    (self._key_ids[user_id], EXISTENCE),
                )
                requires = tuple(Requirement(*setting, _IS_ON) for setting in settings)
                await self.bucket.probe(region, key, user_id, requires)

    @override
    async def inspect(self, region: str) -> None:
        await self._list(region)
        await self._try_keys(region)
