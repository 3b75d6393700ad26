"""The requests that change a user's permissions, through the IAM API or MinIO's admin API."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket_platform.histories.regions.calls import ABSENT, ON, Call, Effect, Kind
from rucket_platform.histories.regions.workload.documents import (
    element,
    iam,
    minio,
    policy,
    reading,
)
from rucket_platform.histories.regions.workload.sites import Credentials

if TYPE_CHECKING:
    from rucket_platform.histories.regions.workload.client import Client
    from rucket_platform.histories.regions.workload.sites import Request

INLINE: Final = "inline-policy"
ATTACHMENT: Final = "attachment"
MEMBERSHIP: Final = "membership"
TAG: Final = "tag"
DOCUMENT: Final = "document"
USER_STATUS: Final = "user-status"
GROUP_STATUS: Final = "group-status"
KEY_STATUS: Final = "key-status"
EXISTENCE: Final = "existence"
OFF: Final = "off"
NARROW: Final = "narrow"
WIDE: Final = "wide"
"""A wide policy opens ``ITEM/narrow`` and ``ITEM/wide``. A narrow policy opens only the first."""


@dataclass(slots=True)
class Identity:
    """A user with a group and a managed policy. Each has a name that starts with `bucket`."""

    client: Client
    bucket: str
    policy_arn: str = ""

    @property
    def user(self) -> str:
        """The name of the user."""
        return f"{self.bucket}-user"

    @property
    def group(self) -> str:
        """The name of the group."""
        return f"{self.bucket}-group"

    @property
    def managed(self) -> str:
        """The name of the managed policy."""
        return f"{self.bucket}-policy"

    def document(self, item: str, value: str) -> str:
        """Returns the narrow or the wide policy for the prefix of a setting."""
        return policy(value, reading(self.bucket, f"{item}/" + NARROW * (value == NARROW)))

    async def create_key(
        self, region: str, user: str, actor: str, *, is_further: bool = False
    ) -> str | None:
        """Creates a key with which an actor then signs, and returns its ID.

        Args:
            is_further: Whether the user has a key already. The first key is a grant.
        """
        # The key has no ID yet. Under its user's name, the call would repeat the user's creation.
        subject = f"new key of {user}"
        call = Call(Kind.SET, "CreateAccessKey", region, subject, EXISTENCE, ON, parent=user)
        call.effect = Effect.CREATION if is_further else Effect.ORDINARY
        response = await self.client.send(call, iam(call.action, {"UserName": user}))
        if not call.is_done:
            return None
        text = response.body.decode()
        key = Credentials(element(text, "AccessKeyId"), element(text, "SecretAccessKey"))
        call.subject, self.client.credentials[actor] = key.access_key, key
        return key.access_key

    async def delete_key(self, region: str, user: str, key_id: str) -> Call:
        """Deletes a key."""
        call = Call(Kind.SET, "DeleteAccessKey", region, key_id, EXISTENCE, parent=user)
        call.effect, call.refusals = Effect.WITHDRAWAL, ("NoSuchEntity",)
        await self.client.send(call, iam(call.action, {"UserName": user, "AccessKeyId": key_id}))
        return call

    async def store(
        self, region: str, subject: str, item: str, value: str, *, prefers_minio: bool
    ) -> Call:
        """Stores a setting through the preferred API, if that API has an operation for it."""
        found = self._minio_request(item, value), self._iam_request(subject, item, value)
        action, request = next(filter(None, found if prefers_minio else reversed(found)))
        may_be_missing = value == ABSENT and item in {INLINE, ATTACHMENT, MEMBERSHIP}
        refusals = ("NoSuchEntity",) * may_be_missing
        call = Call(Kind.SET, action, region, subject, item, value, refusals=refusals)
        if item in {USER_STATUS, KEY_STATUS} and value == OFF:
            call.effect = Effect.WITHDRAWAL
        await self.client.send(call, request)
        return call

    def _iam_request(self, subject: str, item: str, value: str) -> tuple[str, Request] | None:
        if item == INLINE:
            action = "PutUserPolicy" if value else "DeleteUserPolicy"
            parameters = {"PolicyName": "main"}
            parameters |= {"PolicyDocument": self.document(item, value)} if value else {}
        elif item == ATTACHMENT:
            action = "AttachUserPolicy" if value else "DetachUserPolicy"
            parameters = {"PolicyArn": self.policy_arn}
        elif item == MEMBERSHIP:
            action = "AddUserToGroup" if value else "RemoveUserFromGroup"
            parameters = {"GroupName": self.group}
        elif item == TAG:
            action = "TagUser" if value else "UntagUser"
            tag = {"Tags.member.1.Key": "team", "Tags.member.1.Value": value}
            parameters = tag if value else {"TagKeys.member.1": "team"}
        elif item == KEY_STATUS:
            action = "UpdateAccessKey"
            parameters = {"AccessKeyId": subject, "Status": "Inactive" if value else "Active"}
        else:
            return None
        return action, iam(action, {"UserName": self.user, **parameters})

    def _minio_request(self, item: str, value: str) -> tuple[str, Request] | None:
        status, body = "disabled" if value else "enabled", ""
        if item == ATTACHMENT:
            operation, names = "set-user-or-group-policy", self.managed * bool(value)
            parameters = {"userOrGroup": self.user, "policyName": names, "isGroup": "false"}
        elif item == MEMBERSHIP:
            operation, parameters = "update-group-members", {}
            body = json.dumps({"group": self.group, "members": [self.user], "isRemove": not value})
        elif item == DOCUMENT:
            operation, parameters = "add-canned-policy", {"name": self.managed}
            body = self.document(ATTACHMENT, value)
        elif item == USER_STATUS:
            operation, parameters = "set-user-status", {"accessKey": self.user, "status": status}
        elif item == GROUP_STATUS:
            operation, parameters = "set-group-status", {"group": self.group, "status": status}
        else:
            return None
        return operation, minio(operation, parameters, body)
