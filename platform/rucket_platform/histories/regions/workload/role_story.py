"""A story that starts sessions of roles, changes what they may read, and revokes them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, override

from rucket_platform.histories.regions.calls import (
    ABSENT,
    ON,
    POLICY,
    Call,
    Effect,
    Kind,
    Requirement,
)
from rucket_platform.histories.regions.workload.client import SetupError
from rucket_platform.histories.regions.workload.documents import (
    admin,
    element,
    iam,
    policy,
    reading,
    s3,
    sts,
)
from rucket_platform.histories.regions.workload.identity_requests import (
    INLINE,
    NARROW,
    WIDE,
    Identity,
)
from rucket_platform.histories.regions.workload.permission_story import (
    Permission,
    PermissionStory,
    Setting,
)
from rucket_platform.histories.regions.workload.sites import Credentials

if TYPE_CHECKING:
    import random

    from rucket_platform.histories.regions.workload.client import Client
    from rucket_platform.histories.regions.workload.sites import Request

_REVOKED: Final = "revoked"
_VISITOR_KEY: Final = "visitor/report"
_NOT_REVOKED: Final = frozenset({ABSENT})
_SESSION_COUNT_MAX: Final = 3


class RoleStory(PermissionStory):
    """A user assumes two roles.

    The worker role has a changing policy, and its sessions are revoked one by one. The visitor role
    has one session, which ends when the story deletes that role or revokes all of its sessions.
    """

    def __init__(self, client: Client, name: str, source: random.Random) -> None:
        super().__init__(client, name, source)
        self._identity = Identity(client, name)
        self._worker, self._visitor = f"{name}-worker", f"{name}-visitor"
        self._arns: dict[str, str] = {}
        self._session_count = 0
        self._revocable: list[Setting] = []
        self._deletes_visitor = self.chance(0.5)

    @override
    async def set_up(self) -> None:
        client, region, user = self.client, self.region, self._identity.user
        await self.create_bucket()
        principal = {"AWS": await self._create("CreateUser", UserName=user)}
        trust = policy(
            "trust", {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": principal}
        )
        for role in (self._worker, self._visitor):
            self._arns[role] = await self._create(
                "CreateRole", RoleName=role, AssumeRolePolicyDocument=trust
            )
        visit = reading(self.name, _VISITOR_KEY, Principal={"AWS": self._arns[self._visitor]})
        request = s3("PUT", f"/{self.name}?{POLICY}=", policy("visit", visit))
        await client.administer(region, "PutBucketPolicy", request)
        self.values[self._worker, INLINE] = (ABSENT, NARROW, WIDE)
        await self.change(region, (self._worker, INLINE), self.random.choice((NARROW, WIDE)))
        await self._identity.create_key(region, user, user)
        await self._start_visit()
        await self._start_work(region)
        for key in (_VISITOR_KEY, f"{INLINE}/{NARROW}", f"{INLINE}/{WIDE}"):
            await self.bucket.put(region, key)

    async def _create(self, action: str, **parameters: str) -> str:
        response = await self.client.administer(self.region, action, iam(action, parameters))
        return element(response.body.decode(), "Arn")

    async def _assume(self, region: str, role: str) -> str:
        """Returns the access key ID of a new session, or an empty string after a failure."""
        call = Call(Kind.ADMINISTER, "AssumeRole", region, actor=self._identity.user)
        call.effect = Effect.LOCAL
        request = sts(call.action, {"RoleArn": self._arns[role], "RoleSessionName": "story"})
        text = (await self.client.send(call, request)).body.decode()
        names = ("AccessKeyId", "SecretAccessKey", "SessionToken")
        session = Credentials(*(element(text, name) for name in names))
        self.client.credentials[session.access_key] = session
        return session.access_key

    async def _start_visit(self) -> None:
        if not (session := await self._assume(self.region, self._visitor)):
            raise SetupError(f"cannot assume the role {self._visitor}")
        is_valid = Requirement(self._visitor, _REVOKED, _NOT_REVOKED)
        self.permissions.append(Permission(session, _VISITOR_KEY, (is_valid,)))
        self._revocable.append((self._visitor, _REVOKED))

    async def _start_work(self, region: str) -> None:
        if session := await self._assume(region, self._worker):
            width = self.random.choice((NARROW, WIDE))
            allows = Requirement(self._worker, INLINE, frozenset({width, WIDE}))
            is_valid = Requirement(session, _REVOKED, _NOT_REVOKED)
            self.permissions.append(Permission(session, f"{INLINE}/{width}", (allows, is_valid)))
            self._revocable.append((session, _REVOKED))
            self._session_count += 1

    @override
    async def step(self) -> None:
        if self._session_count < _SESSION_COUNT_MAX and self.chance(0.5):
            await self._start_work(await self.move_on())
        if self._revocable and self.chance(0.5):
            setting = self._revocable.pop(self.random.randrange(len(self._revocable)))
            await self.change(await self.move_on(), setting, ON)
        if self.chance(0.6):
            await super().step()

    @override
    async def store(self, region: str, setting: Setting, value: str) -> Call:
        subject, item = setting
        action, request = self._revocation(subject) if item == _REVOKED else self._change(value)
        call = Call(Kind.SET, action, region, subject, item, value)
        call.effect = Effect.WITHDRAWAL if item == _REVOKED else Effect.ORDINARY
        call.refusals = ("NoSuchEntity",) * action.startswith("Delete")
        await self.client.send(call, request)
        return call

    def _revocation(self, subject: str) -> tuple[str, Request]:
        if subject == self._visitor and self._deletes_visitor:
            return "DeleteRole", iam("DeleteRole", {"RoleName": subject})
        is_role = subject == self._visitor
        scope = {"role_arn": self._arns[subject]} if is_role else {"access_key_id": subject}
        return "RevokeSessions", admin("POST", "/_admin/v1/sessions/revoke", scope)

    def _change(self, value: str) -> tuple[str, Request]:
        action = "PutRolePolicy" if value else "DeleteRolePolicy"
        document = {"PolicyDocument": self._identity.document(INLINE, value)} if value else {}
        return action, iam(action, {"RoleName": self._worker, "PolicyName": "main", **document})

    @override
    def resolution(self, setting: Setting) -> str:
        return ON if setting[1] == _REVOKED else super().resolution(setting)
